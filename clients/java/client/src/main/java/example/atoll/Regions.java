package example.atoll;

import java.util.ArrayList;
import java.util.List;

/**
 * Chooses endpoints from the results of attempts and pings. Calls go to a region that serves, or
 * else to one that responds, or else to both.
 */
final class Regions {
  /** Where calls go. The region is null if there is nothing to fail over to. */
  record Target(Region region, boolean requiresServing) {
    static final Target ANYWHERE = new Target(null, false);

    boolean canFailOver() {
      return region != null;
    }

    private Region.Outage outage() {
      return requiresServing ? region.notServing : region.notResponding;
    }
  }

  final Region first;
  final Region fallback;
  private final List<Region> all;

  /** Holds from a call in the fallback until the first region has caught up. */
  private boolean isFirstBehind;

  private long caughtUpAt = Time.LONG_AGO;

  Regions(List<String> urls, List<String> fallbackUrls, int firstTurn) {
    first = new Region(urls, firstTurn);
    fallback = new Region(fallbackUrls, firstTurn);
    all = hasFallback() ? List.of(first, fallback) : List.of(first);
  }

  boolean hasFallback() {
    return !fallback.endpoints.isEmpty();
  }

  List<Region> of(Target target) {
    return target.canFailOver() ? List.of(target.region()) : all;
  }

  synchronized Target target() {
    if (!hasFallback()) {
      return Target.ANYWHERE;
    }
    for (Region region : isFirstBehind ? List.of(fallback, first) : all) {
      if (!region.notServing.isConfirmed) {
        return new Target(region, true);
      }
    }
    for (Region region : all) {
      if (!region.notResponding.isConfirmed) {
        return new Target(region, false);
      }
    }
    return Target.ANYWHERE;
  }

  synchronized List<Endpoint> route(Target target) {
    List<Endpoint> route = new ArrayList<>();
    of(target).forEach(region -> route.addAll(region.route()));
    return route;
  }

  /** Returns true if the endpoint has failed, and another of its region has not. */
  synchronized boolean isAvoided(Endpoint endpoint) {
    return !endpoint.isHealthy()
        && endpoint.region.endpoints.stream().anyMatch(Endpoint::isHealthy);
  }

  synchronized boolean haveAllFailed(Target target) {
    return target.canFailOver() && target.outage().haveAllFailed();
  }

  synchronized long lastSuccessAt(Target target) {
    return target.canFailOver() ? target.outage().lastSuccessAt : Time.LONG_AGO;
  }

  /**
   * Returns true if a client without a fallback asks for a router that serves. A single endpoint
   * may be a proxy, which makes that choice itself.
   */
  synchronized boolean prefersServing() {
    return !hasFallback() && first.endpoints.size() > 1 && !first.isLastResort();
  }

  /** Records a finished attempt. The failure is null for a success. */
  synchronized void noteResult(Attempt attempt, Failure failure) {
    Region region = attempt.endpoint.region;
    boolean isProbe = attempt.request.isProbe;
    if (failure != null && failure.isDown()) {
      region.noteFailure(attempt.endpoint, isProbe ? attempt.startedAt() : Time.now());
    } else if (failure != null && failure.isNotServing()) {
      region.noteRefusal(attempt.endpoint);
    } else {
      region.noteResponse(attempt);
      isFirstBehind |= !isProbe && region == fallback && attempt.startedAt() > caughtUpAt;
    }
  }

  /** Records an unanswered attempt. With a fallback, pings decide whether it is a failure. */
  synchronized void noteOverdue(Endpoint endpoint) {
    if (hasFallback()) {
      endpoint.avoidUntil = Time.now() + Limits.AVOID_TIME;
    } else {
      endpoint.region.noteFailure(endpoint, Time.now());
    }
  }

  synchronized void noteCaughtUp() {
    caughtUpAt = Time.now();
    isFirstBehind = false;
  }

  /** Returns the regions whose recovery only a probe can show. */
  synchronized List<Region> lost() {
    return all.stream()
        .filter(region -> hasFallback() ? region.notServing.isConfirmed : region.isLastResort())
        .toList();
  }

  synchronized boolean isCatchingUp() {
    return isFirstBehind && !first.notServing.isConfirmed;
  }
}
