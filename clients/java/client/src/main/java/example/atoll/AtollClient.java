package example.atoll;

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;

/**
 * Makes calls to a cluster. It is thread-safe: build one, and close it when the application stops.
 *
 * <pre>{@code
 * try (AtollClient client = AtollClient.builder().endpoints("http://127.0.0.1:7700").build()) {
 *   client.bucket("visits").change("home", Change.increment(1));
 * }
 * }</pre>
 */
public final class AtollClient implements AutoCloseable {
  private final Dispatcher dispatcher;
  private final Json json;
  private final long timeout;

  private AtollClient(Builder builder) {
    var regions = new Regions(builder.endpoints, builder.fallbackEndpoints, builder.firstTurn);
    var transport =
        new Transport(regions, builder.apiKey, builder.sslContext, builder.httpCustomizer);
    dispatcher = new Dispatcher(regions, transport, builder.tracing, builder.minHedgeDelay);
    json = builder.json;
    timeout = builder.timeout;
  }

  /** Returns a builder, which needs at least one endpoint. */
  public static Builder builder() {
    return new Builder();
  }

  /** Returns the bucket with this name. A bucket need not be created first. */
  public Bucket bucket(String name) {
    return new Bucket(dispatcher, new Requests(name, timeout, json));
  }

  /**
   * Runs any number of operations in few requests. A batch is neither atomic nor ordered, so a key
   * may appear only once. Each request of up to 1,000 operations has ten times the client's
   * timeout, and at most a minute.
   *
   * @return the results, in the order of the operations
   * @throws BatchException if any operation fails; it has all results
   */
  public List<OperationResult> batch(List<Operation> operations) {
    return batch(operations, options -> {});
  }

  /** Like {@link #batch(List)}, with options. */
  public List<OperationResult> batch(List<Operation> operations, Consumer<BatchOptions> options) {
    return new Batch(dispatcher, json, timeout, options).run(operations);
  }

  /** Returns true if calls currently go to the fallback endpoints. */
  public boolean isOnFallback() {
    return dispatcher.regions().target().region() == dispatcher.regions().fallback;
  }

  /** Ends all calls with {@link ErrorCodes#CLOSED}, and releases the connections and threads. */
  @Override
  public void close() {
    dispatcher.transport().close();
  }

  /** Returns the endpoints. It never shows the API key. */
  @Override
  public String toString() {
    return "AtollClient" + dispatcher.regions().first.endpoints;
  }

  /** The settings of a client. A builder is not thread-safe. */
  public static final class Builder {
    private List<String> endpoints = List.of();
    private List<String> fallbackEndpoints = List.of();
    private String apiKey = "";
    private SSLContext sslContext;
    private long timeout = Limits.DEFAULT_TIMEOUT;
    private Json json = Json.DEFAULT;
    private Consumer<HttpClientBuilder> httpCustomizer = http -> {};
    private Tracing tracing = Tracing.global();
    private long minHedgeDelay = Limits.MIN_HEDGE_DELAY;
    private int firstTurn = ThreadLocalRandom.current().nextInt();

    private Builder() {}

    /** Sets the URLs of routers. With several, calls continue when a host fails. */
    public Builder endpoints(String... urls) {
      return endpoints(List.of(urls));
    }

    /** Like {@link #endpoints(String...)}. */
    public Builder endpoints(Collection<String> urls) {
      endpoints = normalize("endpoint", urls);
      return this;
    }

    /**
     * Sets the routers of a second region. Calls go there when the first region cannot serve, until
     * it has caught up.
     */
    public Builder fallbackEndpoints(String... urls) {
      return fallbackEndpoints(List.of(urls));
    }

    /** Like {@link #fallbackEndpoints(String...)}. */
    public Builder fallbackEndpoints(Collection<String> urls) {
      fallbackEndpoints = normalize("fallback endpoint", urls);
      return this;
    }

    /** Sets the API key, or none if it is null. Surrounding white space is ignored. */
    public Builder apiKey(String apiKey) {
      this.apiKey = apiKey == null ? "" : Headers.checked("apiKey", apiKey.strip());
      return this;
    }

    /** Trusts the CAs of a PEM file instead of the JVM's. It replaces any {@link #sslContext}. */
    public Builder caFile(Path file) {
      try (InputStream pem = Files.newInputStream(file)) {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        for (Certificate ca : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
          store.setCertificateEntry("ca-" + store.size(), ca);
        }
        Arguments.check(store.size() > 0, "the CA file " + file + " has no certificate");
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return sslContext(context);
      } catch (IOException | GeneralSecurityException e) {
        throw new IllegalArgumentException("cannot read the CA file " + file, e);
      }
    }

    /** Sets the trusted CAs and any client certificate. It replaces any {@link #caFile}. */
    public Builder sslContext(SSLContext sslContext) {
      this.sslContext = Objects.requireNonNull(sslContext, "sslContext");
      return this;
    }

    /** Limits a call with all its attempts. The default is 5 seconds, and the maximum a minute. */
    public Builder timeout(Duration timeout) {
      this.timeout = Arguments.timeout(timeout);
      return this;
    }

    /**
     * Sets an {@code ObjectMapper} of Jackson 2 or 3 for your values. The client uses a copy, which
     * refuses the types and annotations of the other version. The default ignores unknown fields,
     * and writes the types of {@code java.time} in ISO 8601.
     */
    public Builder objectMapper(Object mapper) {
      json = Json.of(mapper);
      return this;
    }

    /**
     * Adjusts the HTTP client, for example to add a proxy or an interceptor. Its own retries,
     * redirects and compression stay off. Interceptors run on the client's worker threads.
     */
    public Builder httpCustomizer(Consumer<HttpClientBuilder> customizer) {
      httpCustomizer = Objects.requireNonNull(customizer, "customizer");
      return this;
    }

    /**
     * Sets the instance of {@code io.opentelemetry.api.OpenTelemetry} that records calls as spans.
     * The default is that of the Java agent, or else the global one if it is set.
     *
     * @param openTelemetry an {@code Object}, so that reflection on this class needs no
     *     OpenTelemetry
     */
    public Builder openTelemetry(Object openTelemetry) {
      tracing = Tracing.of(openTelemetry);
      return this;
    }

    /** Makes the order of the endpoints predictable, for tests. */
    Builder startAtFirstEndpoint() {
      firstTurn = 0;
      return this;
    }

    /**
     * Hedges only after half the timeout, for tests that a stall of the machine must not change.
     */
    Builder hedgeLate() {
      minHedgeDelay = Time.NEVER;
      return this;
    }

    /** Checks the settings, and returns a client. It sends nothing. */
    public AtollClient build() {
      Arguments.check(!endpoints.isEmpty(), "a client needs at least one endpoint");
      Arguments.check(
          Collections.disjoint(endpoints, fallbackEndpoints),
          "an endpoint is also a fallback endpoint");
      boolean isEncrypted =
          Stream.concat(endpoints.stream(), fallbackEndpoints.stream())
              .allMatch(url -> url.startsWith("https:"));
      Arguments.check(
          isEncrypted || sslContext == null,
          "with a CA file or an SSL context, all endpoints must be https://");
      return new AtollClient(this);
    }

    private static List<String> normalize(String role, Collection<String> urls) {
      int position = 1;
      for (String url : urls) {
        // Credentials, a query or a misplaced API key must not be shown.
        String shown = url.matches("(\\w+://)?[\\w.-]+:\\d{1,5}/?") ? " (" + url + ")" : "";
        Arguments.check(
            isEndpoint(url),
            "%s %s%s must be http://host:port or https://host:port, without credentials or query"
                .formatted(role, position, shown));
        position++;
      }
      return urls.stream().map(url -> url.replaceFirst("/+$", "")).distinct().toList();
    }

    private static boolean isEndpoint(String url) {
      try {
        // URI finds no host in a name with an underscore, which containers can have.
        return url.matches("https?://([\\w.-]+|\\[[\\w:.]+])(:\\d{1,5})?(/[^?#]*)?")
            && new URI(url).getPort() <= 0xFFFF;
      } catch (URISyntaxException e) {
        return false;
      }
    }
  }
}
