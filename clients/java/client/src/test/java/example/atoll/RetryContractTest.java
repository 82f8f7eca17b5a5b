package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.atoll.Contract.Case;
import example.atoll.Contract.Expectation;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class RetryContractTest {
  private record Result(Object value, Object error, Object lines) {}

  /** Shorter than the timers that the cases depend on. */
  private static final Duration STALL = Duration.ofMillis(250);

  /** After this time, a run counts although the machine has stalled. */
  private static final Duration PATIENCE = Duration.ofSeconds(90);

  static List<Case> cases() {
    return Contract.FILE.cases();
  }

  @ParameterizedTest
  @MethodSource("cases")
  void followsTheContract(Case scenario) throws Exception {
    if (scenario.stallTimeoutMs() == 0) {
      play(scenario, scenario.timeoutMs() == 0 ? 60_000 : scenario.timeoutMs());
    } else {
      playUndisturbed(scenario).get();
    }
  }

  /**
   * Some timers of the client are fixed, so a stall of the machine changes the outcome of some
   * cases. Returns the first run without a stall. Its result has no part in that choice.
   */
  private static FutureTask<Void> playUndisturbed(Case scenario) throws InterruptedException {
    long began = System.nanoTime();
    while (true) {
      var run =
          new FutureTask<Void>(() -> {
            play(scenario, scenario.stallTimeoutMs());
            return null;
          });
      new Thread(run).start();
      if (endsWithoutStall(run) || System.nanoTime() - began > PATIENCE.toNanos()) {
        return run;
      }
      run.cancel(true);
    }
  }

  private static boolean endsWithoutStall(FutureTask<Void> run) throws InterruptedException {
    long last = System.nanoTime();
    while (true) {
      Thread.sleep(20);
      boolean isDone = run.isDone();
      long now = System.nanoTime();
      if (now - last > STALL.toNanos()) {
        return false;
      }
      if (isDone) {
        return true;
      }
      last = now;
    }
  }

  private static void play(Case scenario, int timeoutMs) throws Exception {
    Expectation expect = scenario.expect();
    AtollClient.Builder builder = AtollClient.builder();
    if (scenario.timeoutMs() == 0 && scenario.stallTimeoutMs() == 0) {
      builder.hedgeLate();
    }
    try (var scene = new Scene();
        AtollClient client =
            builder
                .endpoints(scene.start(scenario.endpoints()))
                .fallbackEndpoints(
                    scene.start(Objects.requireNonNullElse(scenario.fallback(), List.of())))
                .timeout(Duration.ofMillis(timeoutMs))
                .startAtFirstEndpoint()
                .build()) {
      if (scenario.forgotten() != null) {
        scene.openAndForgetConnections(client, scenario.forgotten());
      }
      for (int i = 0; i < Math.max(scenario.calls(), 1); i++) {
        assertEquals(
            new Result(expect.result(), expect.error(), expect.lines()), operate(scenario, client));
      }
      assertEquals(expect.onFallback(), client.isOnFallback(), "on fallback");
      if (expect.laterOnFallback() != null) {
        scene.isLater = true;
        Thread.sleep(3000);
        Scene.await(() -> client.isOnFallback() == expect.laterOnFallback());
      }
      checkCounts(expect, scene);
      checkHeaders(scenario, scene);
      if (scenario.operation().equals("batch") && !scene.requests.isEmpty()) {
        checkBatches(expect, scene);
      }
    }
  }

  private static Result operate(Case scenario, AtollClient client) {
    Bucket bucket = client.bucket("b");
    Object value = "ok";
    try {
      switch (scenario.operation()) {
        case "get" -> value = bucket.get("k").text().orElse(null);
        case "watch" ->
            value = bucket.watch("k", o -> o.context("c0")).iterator().next().text().orElse(null);
        case "list" -> value = bucket.list("").toList();
        case "put" -> bucket.put("k", new byte[Math.max(scenario.valueBytes(), 1)]);
        case "change" -> bucket.change("k", Change.increment(1));
        case "batch" -> {
          return lines(
              client.batch(List.of(Operation.put("b", "k0", "v"), Operation.put("b", "k1", "v"))));
        }
        default -> throw new AssertionError(scenario.operation());
      }
      return new Result(value, null, null);
    } catch (BatchException e) {
      return lines(e.results());
    } catch (AtollException e) {
      return new Result(null, facts(e), null);
    }
  }

  private static Result lines(List<OperationResult> results) {
    return new Result(
        null,
        null,
        results.stream()
            .map(result ->
                result instanceof OperationResult.Failed failed ? facts(failed.error()) : "ok")
            .toList());
  }

  private static Object facts(AtollException error) {
    String outcome = error.outcome().name().toLowerCase(Locale.ROOT);
    return Map.of("code", error.code(), "outcome", outcome, "retryable", error.isRetryable());
  }

  private static void checkCounts(Expectation expect, Scene scene) {
    for (int i = 0; expect.requests() != null && i < expect.requests().size(); i++) {
      checkIfGiven(expect.requests().get(i), scene.count(i), "requests of server " + i);
    }
    if (expect.requestsMax() != null) {
      assertTrue(scene.requests.size() <= expect.requestsMax(), "too many requests");
    }
    if (expect.minGapMs() != null) {
      long gap = scene.requests.get(1).at() - scene.requests.get(0).at();
      assertTrue(gap >= Time.millis(expect.minGapMs()), "the retry came too early");
    }
  }

  private static void checkHeaders(Case scenario, Scene scene) {
    int total = scene.requests.size();
    Object repeated = scenario.expect().repeated();
    checkIfGiven(
        "all_but_one".equals(repeated) ? total - 1 : repeated,
        Collections.frequency(scene.headers("x-atoll-repeated"), "true"),
        "repeated");
    checkIfGiven(
        scenario.expect().hedges(),
        Collections.frequency(scene.headers("x-atoll-hedge"), "true"),
        "hedges");
    assertEquals(total, scene.headers("x-atoll-timeout-ms").size());
    if (total > 0 && Set.of("put", "change").contains(scenario.operation())) {
      List<String> keys = scene.headers("idempotency-key");
      assertEquals(total, keys.size());
      assertEquals(Math.max(scenario.calls(), 1), Set.copyOf(keys).size());
    }
  }

  private static void checkBatches(Expectation expect, Scene scene) {
    List<List<String>> bodies =
        scene.requests.stream().map(request -> request.body().get().lines().toList()).toList();
    checkIfGiven(expect.batchSizes(), bodies.stream().map(List::size).toList(), "batch sizes");
    List<String> keys =
        bodies.stream()
            .flatMap(List::stream)
            .distinct()
            .map(line -> Json.tree(line.getBytes(UTF_8)).get("idempotency_key").asText())
            .toList();
    assertEquals(2, keys.size());
    assertNotEquals(keys.get(0), keys.get(1));
  }

  private static void checkIfGiven(Object expected, Object actual, String what) {
    if (expected != null) {
      assertEquals(expected, actual, what);
    }
  }
}
