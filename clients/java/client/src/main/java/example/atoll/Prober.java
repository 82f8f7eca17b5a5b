package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.MissingNode;
import example.atoll.Regions.Target;
import java.io.IOException;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;

/** Finds out in the background whether a region is lost, and when it has recovered. */
final class Prober {
  // The values of X-Atoll-Require-Serving.
  static final String SERVING = "region";
  private static final String CAUGHT_UP = "caught-up";

  /** A region that was left is probed this often, so the client returns within seconds. */
  private static final long RECOVERY_INTERVAL = Time.seconds(2);

  /** No call waits for the ping of a region that was left, so it has time for a slow handshake. */
  private static final long RECOVERY_PING_TIMEOUT = Time.seconds(2);

  /** A health report takes a few seconds if a node hangs. */
  private static final long HEALTH_TIMEOUT = Time.seconds(5);

  private final Regions regions;
  private final Transport transport;
  private final AtomicBoolean isProbing = new AtomicBoolean();
  private int round;

  /** A finished probe. The failure is null for a success. */
  private record Probe(Attempt attempt, Failure failure) {}

  Prober(Regions regions, Transport transport) {
    this.regions = regions;
    this.transport = transport;
  }

  /**
   * Pings the target's endpoints until any request succeeds there, or the client leaves it. Calls
   * share these pings, so an endpoint has at most one in flight.
   */
  void pingAll(Target target, long timeout) {
    long lastSuccessAt = regions.lastSuccessAt(target);
    BooleanSupplier isUndecided =
        () -> regions.target().equals(target) && regions.lastSuccessAt(target) == lastSuccessAt;
    for (Region region : regions.of(target)) {
      for (Endpoint endpoint : region.endpoints) {
        if (endpoint.isPinged.compareAndSet(false, true)) {
          transport.execute(() -> keepPinging(endpoint, target, timeout, isUndecided));
        }
      }
    }
  }

  private void keepPinging(
      Endpoint endpoint, Target target, long timeout, BooleanSupplier isUndecided) {
    try {
      while (isUndecided.getAsBoolean()) {
        Probe ping = probe(endpoint, "/v1/ping", SERVING, timeout);
        if (!isUndecided.getAsBoolean()) {
          return;
        }
        regions.noteResult(ping.attempt, ping.failure);
        probeIfNeeded();
        long pause = Limits.UNREACHABLE_PAUSE - Time.since(ping.attempt.startedAt());
        // If both regions are lost, failed pings decide nothing.
        if (!target.canFailOver() || !transport.pause(pause)) {
          return;
        }
      }
    } finally {
      endpoint.isPinged.set(false);
    }
  }

  /** Keeps one worker probing while a region is lost or behind. */
  void probeIfNeeded() {
    boolean isNeeded = !regions.lost().isEmpty() || regions.isCatchingUp();
    if (isNeeded && isProbing.compareAndSet(false, true)) {
      transport.execute(this::probeForRecovery);
    }
  }

  private void probeForRecovery() {
    if (!transport.pause(RECOVERY_INTERVAL)) {
      return;
    }
    try {
      round++;
      for (Region region : regions.lost()) {
        // Any router may be the first to serve again.
        Endpoint endpoint = region.endpoints.get(Math.floorMod(round, region.endpoints.size()));
        Probe ping = probe(endpoint, "/v1/ping", SERVING, RECOVERY_PING_TIMEOUT);
        regions.noteResult(ping.attempt, ping.failure);
      }
      if (regions.isCatchingUp() && hasCaughtUp()) {
        regions.noteCaughtUp();
      }
    } finally {
      isProbing.set(false);
      probeIfNeeded();
    }
  }

  private boolean hasCaughtUp() {
    Optional<JsonNode> first = health(regions.first, CAUGHT_UP);
    if (first.isEmpty() || first.get().path("status").asText().equals("unavailable")) {
      return false;
    }
    JsonNode links = first.get().path("regions");
    if (!links.isArray() || !links.isEmpty()) {
      return true;
    }
    // A rebuilt cluster has no link yet, so it does not know what it lacks.
    return health(regions.fallback, SERVING)
        .filter(report -> report.path("regions").isEmpty())
        .isPresent();
  }

  private Optional<JsonNode> health(Region region, String required) {
    Endpoint endpoint = regions.route(new Target(region, false)).get(0);
    Probe probe = probe(endpoint, "/v1/cluster/health", required, HEALTH_TIMEOUT);
    if (probe.failure == null) {
      return Optional.of(probe.attempt.response.json()).filter(JsonNode::isObject);
    }
    // A proxy that hides this route must not prevent the return.
    int status = probe.failure.problem().status();
    return status == 403 || status == 404
        ? Optional.of(MissingNode.getInstance())
        : Optional.empty();
  }

  private Probe probe(Endpoint endpoint, String path, String required, long timeout) {
    var request = new Request("probe", "", "GET", path, timeout);
    request.isProbe = true;
    var attempt = new Attempt(request, endpoint, Time.now() + timeout);
    attempt.headers.put(Headers.REQUIRE_SERVING, required);
    var done = new CountDownLatch(1);
    transport.start(attempt, finished -> done.countDown());
    try {
      if (done.await(timeout, TimeUnit.NANOSECONDS)) {
        return new Probe(attempt, Failure.classify(attempt, response -> {}));
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    attempt.noteUnanswered();
    transport.cancel(attempt);
    return new Probe(attempt, Failure.unreachable(attempt, new IOException("no response")));
  }
}
