package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ForkJoinTask;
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
            .hedgeLate()
            .build();
    return client.bucket("b");
  }

  @Test
  void sendsTheApiKeyButNeverShowsIt() throws IOException {
    Bucket bucket = connect("reset");
    AtollException error = assertThrows(AtollException.class, () -> bucket.put("secret", "secret"));
    assertEquals("Bearer secret", scene.headers("authorization").get(0));
    assertEquals(scene.headers("idempotency-key").get(0), error.idempotencyKey().orElseThrow());
    AtollClient.Builder builder = AtollClient.builder().apiKey("secret");
    assertFalse(List.of(client, bucket, builder).toString().contains("secret"));
    assertFalse(reportOf(error).contains("secret"));
    assertFalse(new String(serialize(error), UTF_8).contains("secret"));
  }

  /** Returns the messages of an error, its causes and its suppressed errors. */
  private static String reportOf(Exception error) {
    var report = new StringWriter();
    error.printStackTrace(new PrintWriter(report));
    return report.toString();
  }

  @Test
  void debugLogOfHttpClientHasNoApiKeyOrValue() throws IOException {
    client =
        AtollClient.builder()
            .endpoints(scene.start(List.of(List.of("stored"))))
            .apiKey("hush-api-key")
            .timeout(Scene.PATIENCE)
            .hedgeLate()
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
            () -> AtollClient.builder().apiKey("secret\0"),
            () -> AtollClient.builder().apiKey("“secret”"),
            () -> AtollClient.builder().apiKey("secret").caFile(Path.of("pom.xml")),
            () -> AtollClient.builder().apiKey("secret").caFile(Path.of("missing.crt")),
            () -> AtollClient.builder().timeout(Duration.ofSeconds(61)),
            () -> client.bucket(""),
            () -> bucket.get(""),
            () -> bucket.get("\ud800"),
            () -> bucket.put("k", Map.of("field", Change.increment(1))),
            () -> bucket.put("k", new KeyState(List.of(), "", "", false)),
            () -> bucket.put("k", Optional.of("v")),
            () -> bucket.put("k", "v", o -> o.ttl(Duration.ZERO)),
            () -> bucket.put("k", "v", o -> o.metadata(Map.of("name", "Zoë"))),
            () -> Change.update("a", Change.increment(1)).andUpdate("a", Change.increment(1)),
            () -> client.batch(List.of(Operation.get("b", "k"), Operation.delete("b", "k"))));
    checkRefused(mistakes);
  }

  @Test
  void refusesToDropConditionOrContext() throws IOException {
    Bucket bucket = connect("stored");
    KeyState absent = KeyState.of();
    Change add = Change.increment(1);
    List<Executable> mistakes =
        new ArrayList<>(
            List.of(
                () -> bucket.change("k", Change.drop("pen"), o -> o.ifMatch(absent.etag())),
                () -> bucket.touch("k", o -> o.ifMatch(absent.etag())),
                () -> bucket.delete("k", o -> o.ifMatch(absent.etag())),
                () -> bucket.delete("k", o -> o.context(absent.context()))));
    List<Operation> operations =
        new ArrayList<>(
            List.of(
                Operation.put("b", "k", "v", PutOptions::ifAbsent),
                Operation.put("b", "k", "v", o -> o.ifMatch("e")),
                Operation.change("b", "k", add, ChangeOptions::ifAbsent),
                Operation.change("b", "k", add, o -> o.ifMatch("e")),
                Operation.change("b", "k", Change.assign(5), o -> o.context(absent.context())),
                Operation.touch("b", "k", o -> o.ifMatch("e")),
                Operation.delete("b", "k", o -> o.ifMatch("e")),
                Operation.delete("b", "k", o -> o.context(absent.context()))));
    for (Change removal :
        List.of(
            Change.remove("pen"),
            Change.add("ink").andRemove("pen"),
            Change.update("ink", add).andDrop("pen"),
            Change.update("cart", Change.update("lines", Change.drop("pen"))))) {
      mistakes.add(() -> bucket.change("k", removal, o -> o.context(absent.context())));
      mistakes.add(() -> bucket.changeAndGet("k", removal, o -> o.context(absent.context())));
      operations.add(Operation.change("b", "k", removal, o -> o.context(absent.context())));
    }
    for (Operation operation : operations) {
      mistakes.add(() -> client.batch(List.of(Operation.put("b", "first", "v"), operation)));
    }
    checkRefused(mistakes);
  }

  private void checkRefused(List<Executable> mistakes) {
    for (Executable mistake : mistakes) {
      Exception error =
          assertThrows(
              IllegalArgumentException.class, mistake, "mistake " + mistakes.indexOf(mistake));
      assertFalse(reportOf(error).contains("secret"));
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
        .forEach((url, expected) -> {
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
    scene.threads.submit(() -> {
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

  @Test
  void errorsKeepTheirMeaningWhenSerialized() throws Exception {
    Bucket bucket = connect("reset");
    List<Executable> calls =
        List.of(
            () -> bucket.get("k"),
            () -> bucket.put("k", "v"),
            () -> client.batch(List.of(Operation.get("b", "j"), Operation.put("b", "k", "v"))));
    for (Executable call : calls) {
      AtollException error = assertThrows(AtollException.class, call);
      assertEquals(meaningOf(error), meaningOf(copy(error)));
      // A task of a pool rebuilds an error that has a suitable constructor.
      ForkJoinTask<?> task = ForkJoinTask.adapt(() -> {});
      scene.threads.submit(() -> task.completeExceptionally(error));
      assertEquals(meaningOf(error), meaningOf(assertThrows(AtollException.class, task::join)));
    }
  }

  @Test
  void serializedBatchKeepsAllResults() throws Exception {
    List<OperationResult> results =
        List.of(
            KeyState.of(Version.of(1)),
            KeyState.of(Version.of(2, new ObjectMapper())),
            new WriteResult("context", "", 1),
            new OperationResult.Changed(),
            new OperationResult.Touched(true),
            new OperationResult.Failed(new AtollException("timeout", Outcome.UNKNOWN, true, "k")));
    var error = new BatchException(results, Outcome.UNKNOWN);
    BatchException copy = (BatchException) copy(error);
    assertEquals(meaningOf(error), meaningOf(copy));
    assertEquals(Optional.of(1), ((KeyState) copy.results().get(0)).json(Integer.class));
    KeyState withOwnMapper = (KeyState) copy.results().get(1);
    assertThrows(IllegalStateException.class, () -> withOwnMapper.json(Integer.class));
  }

  private static List<Object> meaningOf(AtollException error) {
    List<Object> meaning =
        new ArrayList<>(
            List.of(error.code(), error.outcome(), error.isRetryable(), error.idempotencyKey()));
    if (error instanceof BatchException batch) {
      for (OperationResult result : batch.results()) {
        meaning.add(
            result instanceof OperationResult.Failed failed ? meaningOf(failed.error()) : result);
      }
    }
    return meaning;
  }

  private static byte[] serialize(AtollException error) throws IOException {
    var bytes = new ByteArrayOutputStream();
    try (var output = new ObjectOutputStream(bytes)) {
      output.writeObject(error);
    }
    return bytes.toByteArray();
  }

  private static AtollException copy(AtollException error) throws Exception {
    try (var input = new ObjectInputStream(new ByteArrayInputStream(serialize(error)))) {
      return (AtollException) input.readObject();
    }
  }
}
