package example.atoll.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.atoll.AtollClient;
import example.atoll.AtollException;
import example.atoll.Bucket;
import example.atoll.Change;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Stream;
import org.apache.hc.core5.http.HttpRequestInterceptor;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The repository against a secured cluster, which tests/java starts. */
@Tag("cluster")
class AtollSessionRepositoryTest {
  @AutoClose private static final AtollClient CLIENT = builder().build();

  private final Bucket bucket = CLIENT.bucket("sessions");
  private final AtollSessionRepository repository = new AtollSessionRepository(bucket);
  private final AtollSession created = repository.createSession();
  private final String id = created.getId();

  private static AtollClient.Builder builder() {
    return AtollClient.builder()
        .endpoints(System.getenv("ATOLL_ENDPOINTS").split(","))
        .caFile(Path.of(System.getenv("ATOLL_CA_FILE")))
        .apiKey(System.getenv("ATOLL_API_KEY"))
        .timeout(Duration.ofMinutes(1));
  }

  @BeforeEach
  void logIn() {
    save(created, "user", "alice");
  }

  private void save(AtollSession session, String name, Object value) {
    session.setAttribute(name, value);
    repository.save(session);
  }

  private AtollSession find() {
    return repository.findById(id);
  }

  @Test
  void formatMatchesTheGoldenFile() throws IOException {
    assertEquals(created.getCreationTime(), find().getCreationTime());
    bucket.change(id, Change.update("created_ms", Change.assign(1_700_000_000_000L)));
    assertEquals(
        Files.readString(Path.of("src/test/resources/session-1.json")).strip(),
        bucket.get(id).text().orElseThrow());
    assertEquals("alice", find().getAttribute("user"));
  }

  @Test
  void parallelChangesOfDifferentAttributesAreKept() {
    List<AtollSession> copies = List.of(find(), find(), find());
    save(copies.get(0), "theme", "dark");
    save(copies.get(1), "user", null);
    save(copies.get(2), "language", "nb");
    assertEquals(Set.of("theme", "language"), find().getAttributeNames());
  }

  @Test
  void touchThatLosesToLogoutIsNoError() {
    // The cluster refuses a touch with this context as it refuses one that a delete has overtaken.
    String stale = bucket.get(id).context();
    HttpRequestInterceptor addContext =
        (request, entity, context) -> {
          if (request.getMethod().equals("PATCH")) {
            request.setHeader("X-Atoll-Context", stale);
          }
        };
    try (AtollClient late =
        builder().httpCustomizer(http -> http.addRequestInterceptorLast(addContext)).build()) {
      var slow = new AtollSessionRepository(late.bucket("sessions"));
      AtollSession view = slow.findById(id);
      repository.deleteById(id);
      bucket.change(id, Change.update("other", Change.assign(1)));
      view.setLastAccessedTime(Instant.now());
      slow.save(view);
      assertTrue(view.isExpired());
    }
  }

  @Test
  void unreadableAttributeIsAbsentAndCanBeReplaced() {
    bucket.change(id, Change.update("attributes", Change.update("old", Change.assign("AAAA"))));
    AtollSession view = find();
    assertEquals(Set.of("user"), view.getAttributeNames());
    assertNull(view.getAttribute("old"));
    save(view, "theme", "dark");
    assertTrue(bucket.get(id).text().orElseThrow().contains("\"AAAA\""));
    save(view, "old", "new");
    assertEquals("new", find().getAttribute("old"));
  }

  @Test
  void beanThatWasOnlyReadDoesNotOverwriteParallelChange() {
    var emptied = new HashMap<String, Integer>(Map.of("book", 1));
    emptied.clear();
    save(created, "scopedTarget.cart", emptied);
    AtollSession view = find();
    Object read = view.getAttribute("scopedTarget.cart");
    save(find(), "scopedTarget.cart", Map.of("pen", 1));
    save(view, "scopedTarget.cart", read);
    assertEquals(Map.of("pen", 1), find().getAttribute("scopedTarget.cart"));
  }

  @Test
  void untrustedCertificateStopsTheStartBesideFrozenRouter() throws IOException {
    String working = System.getenv("ATOLL_ENDPOINTS").split(",")[0];
    try (var frozen = new ServerSocket(0, 9, InetAddress.getLoopbackAddress());
        AtollClient client =
            AtollClient.builder()
                .endpoints(working, "https://127.0.0.1:" + frozen.getLocalPort())
                .timeout(Duration.ofSeconds(10))
                .build()) {
      var untrusting = new AtollSessionRepository(client.bucket("sessions"));
      assertThrows(IllegalStateException.class, untrusting::afterPropertiesSet);
    }
  }

  @Test
  void wrongKeyStopsTheStartAlsoWhenItsAddressIsThrottled() {
    String last = System.getenv("ATOLL_ENDPOINTS").replaceAll(".*,", "");
    // The timeout leaves no time to wait for the end of the throttling.
    try (AtollClient client =
        builder().endpoints(last).apiKey("mistyped").timeout(Duration.ofMillis(900)).build()) {
      AtollException throttled =
          Stream.generate(() -> assertThrows(AtollException.class, client.bucket("b")::properties))
              .limit(500)
              .filter(error -> error.status() == 429)
              .findFirst()
              .orElseThrow();
      assertThrows(IllegalStateException.class, () -> StartupCheck.failIfMisconfigured(throttled));
    }
  }

  @Test
  void scopedBeanIsSavedBeforeSpringSetsItAgain() {
    save(created, "scopedTarget.clicks", new int[] {1});
    AtollSession view = find();
    view.<int[]>getAttribute("scopedTarget.clicks")[0]++;
    repository.save(view);
    assertEquals(2, find().<int[]>getAttribute("scopedTarget.clicks")[0]);
  }

  @Test
  void copyRemovesWhatItHasSaved() {
    save(created, "flash", "hello");
    save(created, "flash", null);
    assertEquals(Set.of("user"), find().getAttributeNames());
  }

  @Test
  void settingTheSameValueOverwritesNothing() {
    AtollSession view = find();
    save(find(), "user", "bob");
    save(view, "user", "alice");
    assertEquals("bob", find().getAttribute("user"));
  }

  @Test
  void removalWinsOverEarlierParallelChange() {
    save(find(), "user", "bob");
    save(created, "user", null);
    assertEquals(Set.of(), find().getAttributeNames());
  }

  @Test
  void loginReplacesWhatParallelRequestsHaveSaved() {
    save(find(), "user", "bob");
    save(find(), "token", "old");
    String newId = created.changeSessionId();
    created.removeAttribute("token");
    save(created, "user", "alice");
    assertEquals(Set.of("user"), repository.findById(newId).getAttributeNames());
    assertEquals("alice", repository.findById(newId).getAttribute("user"));
  }

  @Test
  void incompleteResponseDoesNotDiscardLaterSaves() {
    // A fallback node responds with such a map.
    bucket.change(id, Change.drop("created_ms"));
    save(created, "theme", "dark");
    bucket.change(id, Change.update("created_ms", Change.assign(1)));
    save(created, "language", "nb");
    assertEquals(Set.of("user", "theme", "language"), find().getAttributeNames());
    created.changeSessionId();
    assertNull(find());
  }

  @Test
  void noSaveUndoesLogout() {
    checkStaysGone(() -> repository.deleteById(id));
  }

  @Test
  void noSaveUndoesChangeOfId() {
    checkStaysGone(() -> find().changeSessionId());
  }

  private void checkStaysGone(Runnable end) {
    List<AtollSession> copies = List.of(created, find(), find(), find(), find());
    end.run();
    copies.get(0).setAttribute("late", 1);
    copies.get(1).removeAttribute("user");
    copies.get(2).setMaxInactiveInterval(Duration.ofDays(1));
    copies.get(3).changeSessionId();
    for (AtollSession copy : copies) {
      repository.save(copy);
      save(copy, "later", 2);
      assertFalse(bucket.get(id).exists());
      assertFalse(bucket.get(copy.getId()).exists());
    }
  }

  @Test
  void changeOfIdKeepsParallelAndUnsavedChanges() {
    AtollSession login = find();
    save(find(), "theme", "dark");
    login.removeAttribute("user");
    String newId = login.changeSessionId();
    save(login, "role", "admin");
    assertEquals(Set.of("theme", "role"), repository.findById(newId).getAttributeNames());
    assertNull(find());
  }

  @Test
  void saveAfterExpiryLeavesNoSession() throws InterruptedException {
    bucket.touch(id, o -> o.ttl(Duration.ofSeconds(1)));
    Thread.sleep(2000);
    assertNull(find());
    created.setMaxInactiveInterval(Duration.ofSeconds(-1));
    save(created, "late", 1);
    assertNull(find());
    assertTrue(bucket.get(id).expiresAt().isPresent());
  }

  @Test
  void lastAccessFollowsFromTheExpiryAndOnlySaveRenews() {
    Instant expiry =
        bucket.touchAndGet(id, o -> o.ttl(Duration.ofMinutes(10))).expiresAt().orElseThrow();
    assertEquals(expiry.minus(Duration.ofMinutes(30)), find().getLastAccessedTime());
    assertEquals(Optional.of(expiry), bucket.get(id).expiresAt());
    repository.save(find());
    assertTrue(find().getLastAccessedTime().isAfter(expiry.minus(Duration.ofMinutes(11))));
  }

  @Test
  void ownTtlSurvivesParallelRequests() {
    for (long hours : new long[] {48, 2, -1, 5}) {
      List<AtollSession> copies = List.of(find(), find(), find());
      copies.get(0).setMaxInactiveInterval(Duration.ofHours(hours));
      copies.get(1).setAttribute("hours", hours);
      for (AtollSession copy : copies) {
        repository.save(copy);
        Instant earlier = Instant.now().minus(Duration.ofMinutes(10));
        assertEquals(
            hours,
            bucket
                .get(id)
                .expiresAt()
                .map(expiry -> Duration.between(earlier, expiry).toHours())
                .orElse(-1L));
      }
    }
    created.setMaxInactiveInterval(Duration.ZERO);
    repository.save(created);
    assertNull(find());
  }

  @Test
  void inventedIdIsNoSession() {
    String partial = UUID.randomUUID().toString();
    bucket.change(partial, Change.update("format", Change.assign(1)));
    for (String invented : List.of("", "x".repeat(5000), UUID.randomUUID().toString(), partial)) {
      assertNull(repository.findById(invented));
    }
  }

  @Test
  void refusesBucketWithoutDeleteWins() {
    var unsafe = new AtollSessionRepository(CLIENT.bucket("plain"));
    for (Runnable use :
        List.<Runnable>of(
            unsafe::afterPropertiesSet,
            () -> unsafe.findById(id),
            () -> unsafe.save(unsafe.createSession()))) {
      assertTrue(
          assertThrows(IllegalStateException.class, use::run)
              .getMessage()
              .endsWith("atoll bucket set plain --delete-wins"));
    }
  }

  @Test
  void propertiesShowNoApiKey() {
    assertFalse(
        new AtollProperties(List.of(), List.of(), "secret", null, null, null)
            .toString()
            .contains("secret"));
  }
}
