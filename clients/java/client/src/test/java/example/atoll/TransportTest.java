package example.atoll;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hc.client5.http.impl.auth.CredentialsProviderBuilder;
import org.apache.hc.core5.http.HttpHost;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

@Isolated("It counts the threads of the JVM.")
class TransportTest {
  @AutoClose private final Scene scene = new Scene();
  @AutoClose private AtollClient client;
  private final AtollClient.Builder builder = AtollClient.builder().timeout(Scene.PATIENCE);
  private final List<HttpServer> servers = new ArrayList<>();

  @AfterEach
  void stopServers() {
    servers.forEach(server -> server.stop(0));
  }

  @Test
  void queuedCallsTakeNoWorkerAndEndWithTheClient() throws Exception {
    client = builder.endpoints(scene.start(List.of(List.of("hang")))).build();
    final long before = countWorkers();
    List<Thread> callers = new ArrayList<>();
    var closed = new AtomicInteger();
    for (int i = 0; i < 3 * Limits.MAX_IN_FLIGHT; i++) {
      callers.add(
          new Thread(() -> {
            assertEquals(
                "closed",
                assertThrows(AtollException.class, () -> client.bucket("b").get("k")).code());
            closed.incrementAndGet();
          }));
    }
    callers.forEach(Thread::start);
    Scene.await(
        () -> callers.stream().allMatch(caller -> caller.getState() == Thread.State.TIMED_WAITING));
    assertTrue(countWorkers() - before < 2 * Limits.MAX_IN_FLIGHT);
    client.close();
    Scene.await(() -> closed.get() == callers.size());
  }

  private static long countWorkers() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().startsWith("atoll-client-"))
        .count();
  }

  private void useProxy(String scheme, Object afterChallenge) throws Exception {
    Object challenge =
        Map.of("status", 407, "headers", Map.of("Proxy-Authenticate", "Basic realm=shop"));
    HttpHost proxy =
        HttpHost.create(scene.start(List.of(List.of(challenge, afterChallenge))).get(0));
    var password =
        CredentialsProviderBuilder.create().add(proxy, "shop", "pw".toCharArray()).build();
    client =
        builder
            .endpoints(scheme + proxy.toHostString())
            .apiKey("key")
            .hedgeLate()
            .httpCustomizer(http -> http.setProxy(proxy).setDefaultCredentialsProvider(password))
            .build();
  }

  @Test
  void proxyGetsItsPassword() throws Exception {
    useProxy("http://", "stored");
    client.bucket("b").put("k", "v");
    Scene.Received request = scene.requests.get(1);
    assertEquals("Basic c2hvcDpwdw==", request.headers().get("proxy-authorization"));
    assertEquals("Bearer key", request.headers().get("authorization"));
    assertEquals("v", request.body().get());
  }

  @Test
  void tunnelGetsThePasswordButNotTheApiKey() throws Exception {
    useProxy("https://", Map.of("status", 403));
    assertThrows(AtollException.class, () -> client.bucket("b").get("k"));
    assertEquals("Basic c2hvcDpwdw==", scene.headers("proxy-authorization").get(0));
    assertEquals(List.of(), scene.headers("authorization"));
  }

  /** The file src/test/resources/hosts gives the name two addresses. */
  @Test
  void hedgeAvoidsFrozenAddressAndItsIdleConnections() throws Exception {
    int connections = 4;
    var together = new Phaser(connections);
    var received = new AtomicInteger();
    int port =
        listen(
            "127.0.0.1",
            0,
            exchange -> {
              if (received.incrementAndGet() <= connections) {
                together.arriveAndAwaitAdvance();
                respond(exchange);
              }
            });
    listen("127.0.0.2", port, TransportTest::respond);
    client = builder.endpoints("http://routers.test:" + port).build();
    Callable<KeyState> read =
        () -> client.bucket("b").get("k", o -> o.timeout(Duration.ofSeconds(30)));
    scene.threads.invokeAll(Collections.nCopies(connections, read));
    for (int i = 0; i < 10; i++) {
      assertTrue(read.call().exists());
    }
    assertTrue(received.get() < connections + 5, "later calls have returned to the frozen address");
  }

  private int listen(String address, int port, HttpHandler handler) throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress(address, port), 0);
    servers.add(server);
    server.setExecutor(scene.threads);
    server.createContext("/", handler);
    server.start();
    return server.getAddress().getPort();
  }

  private static void respond(HttpExchange exchange) throws IOException {
    try (exchange) {
      Contract.step("value").headers().forEach(exchange.getResponseHeaders()::set);
      exchange.sendResponseHeaders(200, 1);
      exchange.getResponseBody().write('v');
    }
  }
}
