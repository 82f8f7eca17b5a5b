package example.atoll;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** The endpoints of one cluster, and their failures. The lock of {@link Regions} guards it. */
final class Region {
  final List<Endpoint> endpoints;

  // A refusal to serve is a failure for the first, and a success for the second.
  final Outage notServing = new Outage();
  final Outage notResponding = new Outage();

  private int turn;

  Region(List<String> urls, int firstTurn) {
    endpoints = urls.stream().map(url -> new Endpoint(url, this)).toList();
    turn = firstTurn;
  }

  /** Returns the healthy endpoints in turn, then the refusing ones, then the failed ones. */
  List<Endpoint> route() {
    List<Endpoint> route = new ArrayList<>();
    List<Endpoint> avoided = new ArrayList<>();
    for (Endpoint endpoint : endpoints) {
      (endpoint.isHealthy() ? route : avoided).add(endpoint);
    }
    Collections.rotate(route, -turn);
    turn++;
    avoided.sort(
        Comparator.comparing((Endpoint endpoint) -> !endpoint.isRefusing)
            .thenComparingLong(endpoint -> endpoint.avoidUntil));
    route.addAll(avoided);
    return route;
  }

  /** Returns true if no router serves, but some respond. */
  boolean isLastResort() {
    return notServing.haveAllFailed() && notServing.firstRefusalAt != Time.LONG_AGO;
  }

  void noteFailure(Endpoint endpoint, long since) {
    endpoint.avoidUntil = Time.now() + Limits.AVOID_TIME;
    endpoint.isRefusing = false;
    notResponding.noteFailure(endpoint, since);
    notServing.noteFailure(endpoint, since);
  }

  void noteRefusal(Endpoint endpoint) {
    long now = Time.now();
    notResponding.end();
    if (notServing.firstRefusalAt == Time.LONG_AGO) {
      notServing.firstRefusalAt = now;
    }
    notServing.noteFailure(endpoint, now);
    endpoint.isRefusing = true;
    // If no router serves, one that responds is the best choice.
    endpoint.avoidUntil = notServing.isConfirmed ? Time.LONG_AGO : now + Limits.AVOID_TIME;
  }

  void noteResponse(Attempt attempt) {
    attempt.endpoint.avoidUntil = Time.LONG_AGO;
    attempt.endpoint.isRefusing = false;
    notResponding.end();
    // A router still finishes the requests that it accepted before it noticed an outage.
    if (attempt.headers.containsKey(Headers.REQUIRE_SERVING)
        && attempt.startedAt() >= notServing.firstRefusalAt) {
      notServing.end();
    }
  }

  /** The failures of the region since its last success. */
  final class Outage {
    long lastSuccessAt = Time.LONG_AGO;
    boolean isConfirmed;
    private final Set<Endpoint> failed = new HashSet<>();
    private long firstFailureAt = Time.NEVER;
    private long firstRefusalAt = Time.LONG_AGO;

    boolean haveAllFailed() {
      return failed.size() == endpoints.size();
    }

    private void noteFailure(Endpoint endpoint, long since) {
      firstFailureAt = Math.min(firstFailureAt, Math.max(since, lastSuccessAt));
      failed.add(endpoint);
      isConfirmed = haveAllFailed() && Time.since(firstFailureAt) >= Limits.OUTAGE_CONFIRM_TIME;
    }

    private void end() {
      lastSuccessAt = Time.now();
      isConfirmed = false;
      failed.clear();
      firstFailureAt = Time.NEVER;
      firstRefusalAt = Time.LONG_AGO;
    }
  }
}
