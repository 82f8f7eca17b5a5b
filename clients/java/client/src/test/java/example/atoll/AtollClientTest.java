package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.logging.StreamHandler;
import java.util.stream.IntStream;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

class AtollClientTest {
  private static final Object PAGE =
      Map.of(
          "status",
          200,
          "body",
          "{\"changes\":[{\"key\":\"dune\",\"status\":404}],\"cursor\":\"n\",\"more\":true}");

  @AutoClose private final Scene scene = new Scene();
  @AutoClose private AtollClient client;

  private Bucket connect(Object... steps) throws IOException {
    client =
        AtollClient.builder()
            .endpoints(scene.start(List.of(List.of(steps))))
            .apiKey(" secret\n")
            .timeout(Scene.PATIENCE)
            .build();
    return client.bucket("b");
  }

  @Test
  void sendsTheApiKeyButNeverShowsIt() throws IOException {
    Bucket bucket = connect("reset");
    AtollException error = assertThrows(AtollException.class, () -> bucket.put("secret", "secret"));
    assertEquals("Bearer secret", scene.headers("authorization").get(0));
    assertEquals(scene.headers("idempotency-key").get(0), error.idempotencyKey().orElseThrow());
    assertFalse(
        List.of(client, bucket, error, AtollClient.builder().apiKey("secret"))
            .toString()
            .contains("secret"));
  }

  @Test
  void debugLogOfHttpClientHasNoApiKeyOrValue() throws IOException {
    client =
        AtollClient.builder()
            .endpoints(scene.start(List.of(List.of("stored"))))
            .apiKey("hush-api-key")
            .timeout(Scene.PATIENCE)
            .build();
    String log = logOf("org.apache.hc", () -> client.bucket("logged").put("k", "hush-value"));
    assertTrue(log.contains("PUT /v1/kv/logged/k"), log);
    assertFalse(log.contains("hush"), log);
  }

  @Test
  void refusesInvalidArgumentsWithoutSending() throws Exception {
    Bucket bucket = connect("stored");
    String url = scene.start(List.of("refuse")).get(0);
    List<Executable> mistakes =
        List.of(
            () -> AtollClient.builder().build(),
            () -> AtollClient.builder().endpoints("localhost:7700"),
            () -> AtollClient.builder().endpoints(url.replace("//", "//user:secret@")),
            () -> AtollClient.builder().endpoints(url).fallbackEndpoints(url + "/").build(),
            () -> AtollClient.builder().endpoints(url).sslContext(SSLContext.getDefault()).build(),
            () -> AtollClient.builder().apiKey("secret\nmore"),
            () -> AtollClient.builder().caFile(Path.of("pom.xml")),
            () -> AtollClient.builder().timeout(Duration.ofSeconds(61)),
            () -> client.bucket(""),
            () -> bucket.get(""),
            () -> bucket.get("\ud800"),
            () -> bucket.put("k", Map.of("field", Change.increment(1))),
            () -> bucket.put("k", new KeyState(List.of(), "", "", false)),
            () -> bucket.put("k", Optional.of("v")),
            () -> bucket.put("k", "v", o -> o.ttl(Duration.ZERO)),
            () -> bucket.put("k", "v", o -> o.ifMatch("")),
            () -> bucket.put("k", "v", o -> o.metadata(Map.of("name", "Zoë"))),
            () -> bucket.delete("k", o -> o.context("")),
            () ->
                bucket.change("k", Change.update("lines", Change.drop("pen")), o -> o.context("")),
            () -> Change.update("a", Change.increment(1)).andUpdate("a", Change.increment(1)),
            () -> client.batch(List.of(Operation.get("b", "k"), Operation.delete("b", "k"))),
            () -> client.batch(List.of(Operation.put("b", "k", "v", PutOptions::ifAbsent))));
    for (Executable mistake : mistakes) {
      Exception error =
          assertThrows(
              IllegalArgumentException.class, mistake, "mistake " + mistakes.indexOf(mistake));
      assertFalse(error.getMessage().contains("secret"));
    }
    assertEquals(List.of(), scene.requests);
  }

  @Test
  void namesTheInvalidEndpoint() {
    Map.of(
            "localhost:7700", "endpoint 2 (localhost:7700) must",
            "redis://db:7702", "endpoint 2 (redis://db:7702) must",
            "redis://:secret@db:7702", "endpoint 2 must",
            "http://db:7700?key=secret", "endpoint 2 must")
        .forEach(
            (url, expected) -> {
              Executable mistake = () -> AtollClient.builder().endpoints("http://db:7700", url);
              String message = assertThrows(IllegalArgumentException.class, mistake).getMessage();
              assertTrue(message.startsWith(expected), message);
            });
  }

  @Test
  void feedContinuesAtItsCursorAndSaysWhyItIsStuck() throws IOException {
    connect(PAGE, "reset", "reset", "reset", "reset", "reset", "reset", PAGE);
    Iterator<FeedPage> pages = client.bucket("stuck-feed").feed("").iterator();
    assertEquals("dune", pages.next().changes().get(0).key());
    checkOneWarning("stuck-feed is retrying after unreachable: http://127.0.0.1", pages::next);
    assertEquals("/v1/feeds/stuck-feed?cursor=n", scene.requests.get(7).target());
  }

  @Test
  void watchSaysWhyItIsStuck() throws IOException {
    connect("value", "no_quorum", "no_quorum", "no_quorum", "value");
    Iterator<KeyState> states = client.bucket("stuck-watch").watch("secret").iterator();
    states.next();
    checkOneWarning("stuck-watch is retrying after quorum_unavailable", states::next);
  }

  private static void checkOneWarning(String expected, Runnable action) {
    String log = logOf("example.atoll", action);
    assertEquals(1, log.lines().filter(line -> line.contains(expected)).count(), log);
    assertFalse(log.contains("secret"));
  }

  /** Returns what these loggers write during an action, at any level and for any thread. */
  private static String logOf(String loggerPrefix, Runnable action) {
    var output = new ByteArrayOutputStream();
    var handler = new StreamHandler(output, new SimpleFormatter());
    handler.setLevel(Level.ALL);
    Logger logger = Logger.getLogger(loggerPrefix);
    logger.setLevel(Level.ALL);
    logger.addHandler(handler);
    try {
      action.run();
    } finally {
      logger.removeHandler(handler);
      logger.setLevel(null);
      handler.close();
    }
    return output.toString(UTF_8);
  }

  @Test
  void feedFailsIfItHasNeverReachedAnyRouter() throws IOException {
    Iterator<FeedPage> pages = connect("reset").feed("").iterator();
    assertEquals("unreachable", assertThrows(AtollException.class, pages::next).code());
  }

  @Test
  void interruptedWriteHasUnknownOutcome() throws IOException {
    Bucket bucket = connect("hang");
    Thread caller = Thread.currentThread();
    scene.threads.submit(
        () -> {
          Scene.await(() -> !scene.requests.isEmpty());
          caller.interrupt();
          return null;
        });
    AtollException error = assertThrows(AtollException.class, () -> bucket.put("k", "v"));
    assertTrue(Thread.interrupted());
    assertEquals("canceled", error.code());
    assertEquals(Outcome.UNKNOWN, error.outcome());
  }

  @Test
  void callsQueueForConnectionsAndEndWithTheClient() throws Exception {
    Bucket bucket = connect("hang");
    List<Future<AtollException>> calls = new ArrayList<>();
    for (int i = 0; i < Limits.MAX_IN_FLIGHT; i++) {
      calls.add(
          scene.threads.submit(() -> assertThrows(AtollException.class, () -> bucket.get("k"))));
    }
    Scene.await(() -> scene.requests.size() == Limits.MAX_IN_FLIGHT);
    AtollException queued =
        assertThrows(
            AtollException.class,
            () -> bucket.put("k", "v", o -> o.timeout(Duration.ofMillis(100))));
    assertEquals("timeout", queued.code());
    assertEquals(Outcome.NOT_APPLIED, queued.outcome());
    client.close();
    for (Future<AtollException> call : calls) {
      assertEquals("closed", call.get(30, TimeUnit.SECONDS).code());
    }
    assertEquals("closed", assertThrows(AtollException.class, () -> bucket.get("k")).code());
  }

  @Test
  void updateIsNotRetryableAfterUnknownOutcome() throws IOException {
    Bucket bucket = connect("value", "reset");
    AtollException error =
        assertThrows(AtollException.class, () -> bucket.update("k", siblings -> "new"));
    assertEquals(Outcome.UNKNOWN, error.outcome());
    assertFalse(error.isRetryable());
  }

  @Test
  void batchStopsAfterFailedRequest() throws IOException {
    connect("reset");
    List<Operation> puts =
        IntStream.range(0, 1001).mapToObj(i -> Operation.put("b", "k" + i, "v")).toList();
    BatchException error = assertThrows(BatchException.class, () -> client.batch(puts));
    assertFalse(error.isRetryable());
    assertEquals(
        Outcome.UNKNOWN, ((OperationResult.Failed) error.results().get(999)).error().outcome());
    assertEquals("not_sent", ((OperationResult.Failed) error.results().get(1000)).error().code());
  }
}
