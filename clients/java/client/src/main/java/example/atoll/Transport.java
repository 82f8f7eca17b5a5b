package example.atoll;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import org.apache.hc.client5.http.SystemDefaultDnsResolver;
import org.apache.hc.client5.http.auth.AuthCache;
import org.apache.hc.client5.http.classic.ExecChain;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;
import org.apache.hc.client5.http.config.ConnectionConfig;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.client5.http.config.TlsConfig;
import org.apache.hc.client5.http.impl.ChainElement;
import org.apache.hc.client5.http.impl.auth.BasicAuthCache;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;
import org.apache.hc.client5.http.io.HttpClientConnectionManager;
import org.apache.hc.client5.http.protocol.HttpClientContext;
import org.apache.hc.client5.http.ssl.DefaultClientTlsStrategy;
import org.apache.hc.client5.http.ssl.DefaultHostnameVerifier;
import org.apache.hc.client5.http.ssl.HostnameVerificationPolicy;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpEntity;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpStatus;
import org.apache.hc.core5.http.io.SocketConfig;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.ssl.SSLContexts;
import org.apache.hc.core5.util.TimeValue;
import org.apache.hc.core5.util.Timeout;

/** Runs attempts on worker threads. It sends each at most once, and makes no retries of its own. */
final class Transport implements AutoCloseable {
  /** A host that drops packets or is frozen must not use up a long deadline. */
  private static final Timeout CONNECT_TIMEOUT = Timeout.ofSeconds(2);

  private static final Timeout HANDSHAKE_TIMEOUT = Timeout.ofSeconds(5);

  /** Many load balancers close idle connections after a minute. */
  private static final TimeValue IDLE_TIMEOUT = TimeValue.ofSeconds(50);

  /** Calls cancel their attempts. This later timeout only ensures that every worker ends. */
  private static final long READ_GRACE = 2 * Limits.LONG_RESPONSE_GRACE;

  /** With these, a watch notices within six seconds that a firewall has dropped its connection. */
  private static final SocketConfig SOCKETS =
      SocketConfig.custom()
          .setSoKeepAlive(true)
          .setTcpKeepIdle(3)
          .setTcpKeepInterval(1)
          .setTcpKeepCount(3)
          .build();

  private static final String ATTEMPT = Attempt.class.getName();
  private static final AtomicInteger WORKER_COUNT = new AtomicInteger();

  /** The attempt of a worker. HttpClient passes no context to its resolver and connections. */
  private static final ThreadLocal<Attempt> CURRENT = new ThreadLocal<>();

  /** With it, a proxy has to ask for its password only once. */
  private final AuthCache proxyLogins = new BasicAuthCache();

  private final ExecutorService workers = Executors.newCachedThreadPool(Transport::newWorker);
  private final CountDownLatch closed = new CountDownLatch(1);
  private final Regions regions;
  private final String apiKey;
  private final CloseableHttpClient http;

  Transport(
      Regions regions, String apiKey, SSLContext tls, Consumer<HttpClientBuilder> customizer) {
    this.regions = regions;
    this.apiKey = apiKey;
    HttpClientBuilder builder =
        HttpClientBuilder.create()
            .setConnectionManager(newPool(tls))
            .setUserAgent("atoll-client-java")
            .setKeepAliveStrategy((response, context) -> IDLE_TIMEOUT)
            .evictExpiredConnections()
            .disableConnectionState()
            .disableCookieManagement();
    customizer.accept(builder);
    // A redirect could turn a write into a GET, or take the API key elsewhere.
    http =
        builder
            .disableRedirectHandling()
            .disableAutomaticRetries()
            .disableContentCompression()
            .addExecInterceptorBefore(
                ChainElement.MAIN_TRANSPORT.name(), ATTEMPT, Transport::sendConnected)
            .build();
  }

  private static HttpClientConnectionManager newPool(SSLContext tls) {
    return PoolingHttpClientConnectionManagerBuilder.create()
        .setConnectionFactory(socket -> QuietConnection.create(socket, CURRENT::get))
        .setDnsResolver(new Resolver())
        // The slots of the endpoints limit the connections.
        .setMaxConnTotal(Integer.MAX_VALUE)
        .setMaxConnPerRoute(Integer.MAX_VALUE)
        .setDefaultSocketConfig(SOCKETS)
        .setDefaultConnectionConfig(
            ConnectionConfig.custom()
                .setConnectTimeout(CONNECT_TIMEOUT)
                // QuietConnection decides how to check.
                .setValidateAfterInactivity(TimeValue.ZERO_MILLISECONDS)
                .build())
        .setDefaultTlsConfig(TlsConfig.custom().setHandshakeTimeout(HANDSHAKE_TIMEOUT).build())
        .setTlsSocketStrategy(
            new DefaultClientTlsStrategy(
                tls == null ? SSLContexts.createDefault() : tls,
                HostnameVerificationPolicy.BOTH,
                new DefaultHostnameVerifier()))
        .build();
  }

  private static final class Resolver extends SystemDefaultDnsResolver {
    @Override
    public InetAddress[] resolve(String host) throws UnknownHostException {
      Attempt attempt = CURRENT.get();
      attempt.untried.clear();
      attempt.untried.addAll(attempt.endpoint.addresses.order(super.resolve(host)));
      return attempt.untried.toArray(InetAddress[]::new);
    }
  }

  private static Thread newWorker(Runnable task) {
    var thread = new Thread(null, task, "atoll-client-" + WORKER_COUNT.incrementAndGet(), 0, false);
    thread.setDaemon(true);
    return thread;
  }

  /** Starts an attempt, and passes it to the consumer when it has ended. */
  void start(Attempt attempt, Consumer<Attempt> finished) {
    attempt.message = newMessage(attempt);
    boolean needsSlot = !attempt.request.isWatch && !attempt.request.isProbe;
    boolean wasAvoided = regions.isAvoided(attempt.endpoint);
    if (!needsSlot) {
      attempt.markStarted();
    }
    Runnable work =
        attempt.span.wrap(() -> {
          if (needsSlot) {
            exchangeInSlot(attempt, wasAvoided);
          } else {
            exchange(attempt);
          }
          finished.accept(attempt);
        });
    Slots slots = attempt.endpoint.slots;
    if (!needsSlot) {
      dispatch(work);
    } else if (slots.takeOrQueue(attempt, work)) {
      dispatch(() -> useSlot(slots, work));
    }
  }

  private void dispatch(Runnable work) {
    if (!execute(work)) {
      // The client is closed, so the work fails at once, and wakes its call.
      work.run();
    }
  }

  /** Runs the first work, and then any that is queued. */
  private void useSlot(Slots slots, Runnable first) {
    Runnable work = first;
    try {
      while (work != null) {
        work.run();
        work = slots.nextOrRelease();
      }
    } finally {
      if (work != null) {
        // An Error ends this worker, so another takes over the slot.
        dispatch(() -> useSlot(slots, slots.nextOrRelease()));
      }
    }
  }

  void cancel(Attempt attempt) {
    attempt.abandon();
    if (!attempt.endpoint.slots.remove(attempt)) {
      // Closing a TLS connection can block.
      execute(attempt.message::cancel);
    }
  }

  /** Runs a task in the background. Returns false if the client is closed. */
  boolean execute(Runnable task) {
    try {
      workers.execute(task);
      return true;
    } catch (RejectedExecutionException e) {
      return false;
    }
  }

  private HttpUriRequestBase newMessage(Attempt attempt) {
    Request request = attempt.request;
    var message =
        new HttpUriRequestBase(
            request.method, URI.create(attempt.endpoint.url + request.pathAndQuery()));
    message.setHeader("accept-encoding", "identity");
    if (!apiKey.isEmpty()) {
      message.setHeader("authorization", "Bearer " + apiKey);
    }
    request.headers.forEach(message::setHeader);
    attempt.headers.forEach(message::setHeader);
    if (request.body != null) {
      message.setEntity(new ByteArrayEntity(request.body, null));
    }
    message.setConfig(
        RequestConfig.custom()
            // Only the challenge of a proxy is answered.
            .setTargetPreferredAuthSchemes(List.of())
            .setProtocolUpgradeEnabled(false)
            .setResponseTimeout(request.timeout + READ_GRACE, TimeUnit.NANOSECONDS)
            .build());
    return message;
  }

  private void exchangeInSlot(Attempt attempt, boolean wasAvoided) {
    // The slots of a frozen router become free when its calls have succeeded elsewhere.
    if (Time.now() < attempt.deadline) {
      attempt.hasLeftQueue = !wasAvoided && regions.isAvoided(attempt.endpoint);
      if (!attempt.hasLeftQueue) {
        attempt.markStarted();
        exchange(attempt);
      }
    }
  }

  private void exchange(Attempt attempt) {
    if (isClosed()) {
      attempt.error = new IOException("the client is closed");
      return;
    }
    HttpClientContext context = HttpClientContext.create();
    context.setAuthCache(proxyLogins);
    CURRENT.set(attempt);
    try {
      attempt.response = http.execute(attempt.message, context, Transport::read);
    } catch (IOException | RuntimeException e) {
      // HttpClient reports a cancellation or a closed pool with unchecked exceptions.
      attempt.fail(e);
    } finally {
      CURRENT.remove();
    }
  }

  /** Runs between the TLS handshake and the first byte of the request. */
  private static ClassicHttpResponse sendConnected(
      ClassicHttpRequest message, ExecChain.Scope scope, ExecChain chain)
      throws IOException, HttpException {
    Attempt attempt = CURRENT.get();
    if (!attempt.beginSending()) {
      throw new InterruptedIOException("the attempt was abandoned, or has already been sent");
    }
    long millisLeft = TimeUnit.NANOSECONDS.toMillis(Time.until(attempt.deadline));
    message.setHeader(Headers.TIMEOUT, Math.max(millisLeft, 1));
    ClassicHttpResponse response = chain.proceed(message, scope);
    if (response.getCode() == HttpStatus.SC_PROXY_AUTHENTICATION_REQUIRED) {
      attempt.noteProxyChallenge();
    }
    return response;
  }

  private static Response read(ClassicHttpResponse response) throws IOException {
    Map<String, String> headers = new HashMap<>();
    for (Header header : response.getHeaders()) {
      headers.putIfAbsent(header.getName().toLowerCase(Locale.ROOT), header.getValue());
    }
    HttpEntity entity = response.getEntity();
    byte[] body = entity == null ? new byte[0] : entity.getContent().readAllBytes();
    return new Response(response.getCode(), headers, body);
  }

  /** Sleeps. Returns false as soon as the client is closed or the thread is interrupted. */
  boolean pause(long duration) {
    try {
      return !closed.await(duration, TimeUnit.NANOSECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return false;
    }
  }

  boolean isClosed() {
    return closed.getCount() == 0;
  }

  /** Ends all attempts, which wakes their calls. */
  @Override
  public void close() {
    closed.countDown();
    workers.shutdownNow();
    http.close(CloseMode.IMMEDIATE);
  }
}
