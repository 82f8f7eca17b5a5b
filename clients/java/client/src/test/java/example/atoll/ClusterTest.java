package example.atoll;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The client against a secured cluster, which tests/java starts. */
@Tag("cluster")
class ClusterTest {
  private static final Duration HOUR = Duration.ofHours(1);

  record Order(String item, Instant time) {}

  /** The time left after the put is null if the value never expires. */
  record ExpiryCase(String name, Consumer<PutOptions> options, Duration left, boolean slides) {}

  @AutoClose
  private final AtollClient client = trusting().apiKey(System.getenv("ATOLL_API_KEY")).build();

  private final Bucket bucket = client.bucket("b" + UUID.randomUUID());

  private static AtollClient.Builder builder() {
    return AtollClient.builder()
        .endpoints(System.getenv("ATOLL_ENDPOINTS").split(","))
        .timeout(Scene.PATIENCE);
  }

  private static AtollClient.Builder trusting() {
    return builder().caFile(Path.of(System.getenv("ATOLL_CA_FILE")));
  }

  private static void checkFails(String code, Runnable call) {
    assertEquals(code, assertThrows(AtollException.class, call::run).code());
  }

  @Test
  void needsTheCaAndTheKey() {
    try (AtollClient untrusting = builder().build();
        AtollClient anonymous = trusting().build()) {
      checkFails("unreachable", () -> untrusting.bucket("b").get("k"));
      checkFails("unauthorized", () -> anonymous.bucket("b").get("k"));
    }
  }

  @Test
  void untrustedCertificateIsReportedWhateverOtherEndpointsDo() throws Exception {
    String router = System.getenv("ATOLL_ENDPOINTS").split(",")[0];
    try (var scene = new Scene();
        var frozen = new ServerSocket(0, 50, InetAddress.getLoopbackAddress())) {
      String down = scene.start(List.of("refuse")).get(0).replace("http:", "https:");
      // The last of the three attempts is at the endpoint that is down.
      awaitUntrusted("unreachable", builder().endpoints(down, router));
      String silent = "https://127.0.0.1:" + frozen.getLocalPort();
      awaitUntrusted("timeout", builder().endpoints(router, silent).timeout(Duration.ofSeconds(1)));
    }
  }

  /** Repeats the call, because a stalled router shows no certificate in time. */
  private static void awaitUntrusted(String code, AtollClient.Builder builder) throws Exception {
    Scene.await(() -> {
      try (AtollClient untrusting = builder.startAtFirstEndpoint().build()) {
        var error = assertThrows(AtollException.class, () -> untrusting.bucket("b").get("k"));
        return error.hasCode(code) && error.detail().contains("certification path");
      }
    });
  }

  @Test
  void refusalOfLargeBodyIsReported() {
    bucket.put("k", new byte[1 << 20]);
    checkFails("payload_too_large", () -> bucket.put("k", new byte[32 << 20]));
    try (AtollClient anonymous = trusting().build()) {
      checkFails("unauthorized", () -> anonymous.bucket("b").put("k", new byte[1 << 20]));
    }
    assertEquals(1 << 20, bucket.get("k").bytes().orElseThrow().length);
  }

  @Test
  void refusesCertificateOfAnotherHost() throws IOException {
    URI router = URI.create(System.getenv("ATOLL_ENDPOINTS").split(",")[0]);
    try (var scene = new Scene();
        var relay = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.99"));
        AtollClient misled =
            trusting().endpoints("https://127.0.0.99:" + relay.getLocalPort()).build()) {
      scene.threads.submit(() -> {
        while (true) {
          Socket near = relay.accept();
          var far = new Socket(router.getHost(), router.getPort());
          scene.threads.submit(() -> copy(near, far));
          scene.threads.submit(() -> copy(far, near));
        }
      });
      AtollException error = assertThrows(AtollException.class, () -> misled.bucket("b").get("k"));
      assertTrue(error.detail().contains("subject alternative names"), error.detail());
    }
  }

  private static long copy(Socket from, Socket to) throws IOException {
    try (to) {
      return from.getInputStream().transferTo(to.getOutputStream());
    }
  }

  @Test
  void closingEndsWatch() {
    Iterator<KeyState> states = bucket.watch("k").iterator();
    states.next();
    CompletableFuture.delayedExecutor(1, TimeUnit.SECONDS).execute(client::close);
    checkFails("closed", () -> states.forEachRemaining(state -> {}));
  }

  @Test
  void keysAreArbitraryBytes() {
    List<String> keys =
        List.of(
            ".", "..", "/eu/../a b//Zoë 東京 🛒+%2F?#&;", Keys.fromBytes(new byte[] {-1, 0, -61}));
    for (String key : keys) {
      bucket.put(key, Keys.toBytes(key));
      assertArrayEquals(Keys.toBytes(key), bucket.get(key).bytes().orElseThrow());
      assertEquals(key, bucket.list(key).findFirst().orElseThrow());
    }
    assertEquals(keys, bucket.list("", o -> o.pageSize(1)).toList());
    assertEquals(keys, bucket.listDetails("").map(KeyDetails::key).toList());
    assertEquals(
        keys,
        bucket
            .listValues("")
            .map(entry -> Keys.fromBytes(entry.state().bytes().orElseThrow()))
            .toList());
    assertEquals(
        List.of(keys.get(2), ".."),
        bucket.list("", o -> o.start("..").end(keys.get(3)).reverse()).toList());
  }

  @Test
  void valuesKeepTheirAttributes() {
    var order = new Order("book", Instant.now());
    Instant expiry = Instant.now().plus(HOUR).truncatedTo(ChronoUnit.SECONDS);
    WriteResult written =
        bucket.put(
            "k",
            order,
            o ->
                o.ifAbsent()
                    .expiresAt(expiry)
                    .metadata(Map.of("Shop", "eu"))
                    .writeQuorum(Quorum.ALL)
                    .primaryWriteQuorum(Quorum.of(2))
                    .durability(Durability.FSYNC));
    KeyState read =
        bucket.get(
            "k", o -> o.readQuorum(Quorum.MAJORITY).primaryReadQuorum(Quorum.of(1)).notFoundOk());
    for (KeyState state : List.of(read, bucket.listValues("").toList().get(0).state())) {
      Version version = state.version().orElseThrow();
      assertEquals(order, version.json(Order.class));
      assertEquals("application/json", version.contentType());
      assertEquals(Map.of("shop", "eu"), version.metadata());
      assertEquals(Optional.of(expiry), version.expiresAt());
      assertFalse(version.etag().isEmpty());
      assertTrue(version.lastModified().isPresent());
    }
    checkFails("precondition_failed", () -> bucket.put("k", "v", PutOptions::ifAbsent));
    // If two hosts have taken the put, a read can show another ETag, but this one still matches.
    bucket.delete("k", o -> o.ifMatch(written.etag()));
    assertTrue(bucket.get("k").deleted());
  }

  @Test
  void updateMergesSiblingsAndKeepsTheExpiry() {
    bucket.put("k", "a", o -> o.ttl(HOUR));
    bucket.put("k", "b", o -> o.ttl(HOUR));
    KeyState both = bucket.get("k");
    checkFails("siblings", both::text);
    bucket.update(
        "k",
        siblings -> siblings.stream().map(Version::text).sorted().collect(Collectors.joining()),
        o -> o.writeQuorum(Quorum.ALL));
    bucket.update("k", siblings -> UpdateAction.KEEP);
    assertEquals(Optional.of("ab"), bucket.get("k").text());
    assertEquals(both.expiresAt().orElseThrow(), bucket.get("k").expiresAt().orElseThrow());
    bucket.update("k", siblings -> UpdateAction.DELETE);
    assertFalse(bucket.get("k").exists());
  }

  @Test
  void ttlOfBucketIsOnlyTheDefault() throws InterruptedException {
    // The README creates these buckets.
    for (String name : List.of("sessions", "recent-sales")) {
      Bucket expiring = client.bucket(name);
      Duration ttl = expiring.properties().ttl();
      Duration half = ttl.dividedBy(2);
      Duration twice = ttl.multipliedBy(2);
      Instant now = Instant.now();
      for (ExpiryCase row :
          List.of(
              new ExpiryCase("default", o -> {}, ttl, true),
              new ExpiryCase("short", o -> o.ttl(half), half, false),
              new ExpiryCase("long", o -> o.expiresAt(now.plus(twice)), twice, false),
              new ExpiryCase("equal", o -> o.expiresAt(Instant.now().plus(ttl)), ttl, false),
              new ExpiryCase("never", PutOptions::withoutExpiry, null, false),
              new ExpiryCase("both", o -> o.ttl(half).withoutExpiry(), half, false))) {
        String key = row.name() + "-" + UUID.randomUUID();
        expiring.put(key, "1", row.options());
        client.batch(List.of(Operation.put(name, "batch-" + key, "1", row.options())));
        checkUpdates(expiring, key, row);
        checkUpdates(expiring, "batch-" + key, row);
      }
    }
  }

  private static void checkUpdates(Bucket expiring, String key, ExpiryCase row)
      throws InterruptedException {
    Optional<Instant> first = expiring.get(key).expiresAt();
    assertEquals(Optional.ofNullable(row.left()), first.map(ClusterTest::timeLeft), key);
    for (String value : List.of("2", "3")) {
      Thread.sleep(5);
      expiring.update(key, siblings -> value);
    }
    Optional<Instant> last = expiring.get(key).expiresAt();
    if (row.slides()) {
      assertTrue(last.orElseThrow().isAfter(first.orElseThrow()), key);
    } else {
      assertEquals(first, last, key);
    }
    expiring.update(key, siblings -> "4", o -> o.ttl(HOUR.multipliedBy(5)));
    assertEquals(HOUR.multipliedBy(5), timeLeft(expiring.get(key).expiresAt().orElseThrow()), key);
  }

  /** Rounds to a quarter of an hour. */
  private static Duration timeLeft(Instant expiry) {
    long minutes = Duration.between(Instant.now(), expiry).toMinutes();
    return Duration.ofMinutes(15 * Math.round(minutes / 15.0));
  }

  @Test
  void changesCountOnce() {
    assertFalse(bucket.changeAndGet("absent", Change.remove("a")).exists());
    assertFalse(bucket.touch("absent", o -> o.ttl(HOUR)));
    bucket.put("k", Map.of("n", 1, "old", true, "s", List.of("a")));
    Change change =
        Change.update("n", Change.increment(2))
            .andUpdate("r", Change.assign(null))
            .andUpdate("s", Change.add("b").andRemove("a"))
            .andDrop("old");
    for (int i = 0; i < 2; i++) {
      bucket.change("k", change, o -> o.convert().ttl(HOUR).idempotencyKey("click"));
    }
    KeyState state = bucket.touchAndGet("k", TouchOptions::withoutExpiry);
    assertEquals(Optional.of("{\"n\":3,\"r\":null,\"s\":[\"b\"]}"), state.text());
    assertEquals(Optional.empty(), state.expiresAt());
    checkFails("wrong_type", () -> bucket.update("k", siblings -> "plain"));
  }

  @Test
  void batchHasOneResultForEachOperation() {
    String name = bucket.name();
    client.batch(
        List.of(
            Operation.put(name, "a b", new byte[0], o -> o.ttl(HOUR).metadata(Map.of("m", "1"))),
            Operation.put(name, "plain", "v"),
            Operation.put(name, "old", "v"),
            Operation.change(name, "n", Change.increment(1))));
    List<Operation> mixed =
        List.of(
            Operation.get(name, "a b"),
            Operation.get(name, "absent"),
            Operation.touch(name, "n", o -> o.ttl(HOUR)),
            Operation.change(name, "plain", Change.increment(1)),
            Operation.delete(name, "old"));
    List<OperationResult> results =
        assertThrows(BatchException.class, () -> client.batch(mixed)).results();
    Version version = ((KeyState) results.get(0)).version().orElseThrow();
    assertEquals("", version.text());
    assertEquals(Map.of("m", "1"), version.metadata());
    assertTrue(version.expiresAt().isPresent());
    assertFalse(((KeyState) results.get(1)).exists());
    assertEquals(new OperationResult.Touched(true), results.get(2));
    assertEquals("wrong_type", ((OperationResult.Failed) results.get(3)).error().code());
    assertFalse(bucket.get("old").exists());
  }

  @Test
  void watchSeesWriteAndDelete() {
    Iterator<KeyState> states = bucket.watch("k").iterator();
    assertFalse(states.next().exists());
    bucket.put("k", "v");
    assertTrue(Stream.generate(states::next).anyMatch(KeyState::exists));
    bucket.delete("k");
    assertTrue(Stream.generate(states::next).anyMatch(KeyState::deleted));
  }

  @Test
  void feedDeliversItsPage() {
    Bucket prices = client.bucket("prices");
    prices.put("dune", "9.99", o -> o.writeQuorum(Quorum.ALL));
    Iterator<FeedPage> pages = prices.feed("", o -> o.shard(1, 1).pageSize(10)).iterator();
    KeyEntry change =
        Stream.generate(pages::next)
            .flatMap(page -> page.changes().stream())
            .findFirst()
            .orElseThrow();
    assertEquals("dune", change.key());
    assertEquals(Optional.of("9.99"), change.state().text());
    checkFails("feed_disabled", () -> bucket.feed("").iterator().next());
  }
}
