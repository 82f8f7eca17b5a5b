package example.atoll;

import example.atoll.Regions.Target;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * Makes the attempts of one request, by the rules of clients/README.md. All decisions are made on
 * the caller's thread. Each attempt in flight has a worker, which only does the HTTP exchange.
 */
final class Call<T> {
  private final Dispatcher dispatcher;
  private final Regions regions;
  private final RetryBudget budget;
  private final CallSpan span;
  private final Request request;
  private final Function<Response, T> parser;
  private final long beganAt = Time.now();
  private final long deadline;
  private final long hedgeDelay;
  private final long grace;
  private final List<Attempt> open = new ArrayList<>();
  private final BlockingQueue<Attempt> finished = new LinkedBlockingQueue<>();

  /** The latest one of each endpoint. The reported failure may hide them. */
  private final Map<Endpoint, Exception> networkErrors = new LinkedHashMap<>();

  private Visit visit;
  private T result;
  private boolean wasShed;

  /** The latest failure from the highest source. */
  private Failure reported;

  /** The first problem that is not retried. */
  private Problem fatal;

  /** Once this is set, no later error can promise that nothing has changed. */
  private boolean maybeApplied;

  /** The part of a call's state that starts anew after a region failover. */
  private final class Visit {
    final Target target;

    /** The endpoints, with the next one first. */
    List<Endpoint> route;

    boolean prefersServing = regions.prefersServing();
    Attempt last;
    long lastAt = Time.LONG_AGO;
    int count;
    boolean hasPinged;
    boolean isBackingOff;

    /** When another attempt is wanted. That is a hedge, unless the call is backing off. */
    long nextAt = beganAt;

    /** How many more refusals to serve do not count as attempts. */
    int freeRefusals;

    /** Attempts continue until one starts after this time, when routers would know of an outage. */
    long noticedBy = Time.LONG_AGO;

    /** Whether the last failure counts toward a failover. */
    boolean isFailing;

    Visit(Target target) {
      this.target = target;
      route = regions.route(target);
      freeRefusals = prefersServing ? route.size() : 0;
    }

    boolean hasUsedAttempts() {
      return count >= Math.max(Limits.MAX_ATTEMPTS, route.size());
    }

    boolean suspectsOutage() {
      return noticedBy != Time.LONG_AGO;
    }

    boolean haveAllFailed() {
      return regions.haveAllFailed(target);
    }
  }

  Call(Dispatcher dispatcher, CallSpan span, Request request, Function<Response, T> parser) {
    this.dispatcher = dispatcher;
    this.span = span;
    this.request = request;
    this.parser = parser;
    regions = dispatcher.regions();
    budget = dispatcher.budget();
    deadline = beganAt + request.timeout;
    boolean isLong = request.isBulk || request.isWatch;
    long usualDelay =
        Math.max(request.timeout / Limits.HEDGE_DELAY_DIVISOR, dispatcher.minHedgeDelay());
    hedgeDelay = isLong ? request.timeout / 2 : Math.min(usualDelay, request.timeout / 2);
    grace = isLong ? Limits.LONG_RESPONSE_GRACE : Limits.RESPONSE_GRACE;
  }

  T execute() {
    Problem problem = dispatcher.interruption();
    if (problem == null) {
      try {
        problem = run();
      } finally {
        open.forEach(this::abandon);
      }
    }
    if (problem != null) {
      var error = new AtollException(problem, maybeApplied, request.idempotencyKey());
      networkErrors.values().remove(problem.cause());
      networkErrors.values().forEach(error::addSuppressed);
      throw error;
    }
    return result;
  }

  /** Returns true if an attempt other than the successful one may have been applied. */
  boolean maybeApplied() {
    return maybeApplied;
  }

  /** Returns null after a success. */
  private Problem run() {
    budget.noteCall();
    visit = new Visit(regions.target());
    start();
    do {
      for (Attempt attempt = awaitEvent(); attempt != null; attempt = finished.poll()) {
        if (attempt.hasLeftQueue) {
          requeue(attempt);
        } else if (attempt.hasStarted() && open.remove(attempt) && finish(attempt)) {
          return null;
        }
      }
      Problem interruption = dispatcher.interruption();
      if (interruption != null) {
        return Objects.requireNonNullElse(fatal, interruption);
      }
    } while (advance());
    return reportedProblem();
  }

  private Attempt awaitEvent() {
    try {
      return finished.poll(untilNextEvent(), TimeUnit.NANOSECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return null;
    }
  }

  private void abandon(Attempt attempt) {
    dispatcher.transport().cancel(attempt);
    maybeApplied |= request.isWrite && attempt.maybeSent();
  }

  private boolean isInFlight() {
    return open.stream().anyMatch(Attempt::maybeSent);
  }

  /** Starts an attempt if one is due. Returns false if there is nothing left to wait for. */
  private boolean advance() {
    long now = Time.now();
    noteOverdue(now);
    if (fatal != null && !(request.isWrite && isInFlight())) {
      return false;
    }
    if (now >= deadline) {
      return isInFlight() && now - deadline < grace;
    }
    followFailover();
    if (mayAttempt() && now >= visit.nextAt) {
      boolean isHedge = visit.count > 0 && !visit.isBackingOff;
      if (isHedge && !budget.spendUnlessServed(request.isWrite, beganAt)) {
        visit.nextAt = now + Limits.HEDGE_RECHECK;
      } else {
        start();
      }
    }
    return !open.isEmpty() || mayAttempt();
  }

  private void followFailover() {
    Target current = regions.target();
    // Open attempts may finish in a region that still serves.
    if (current.equals(visit.target)
        || (!open.isEmpty() && visit.target.requiresServing() && !visit.haveAllFailed())) {
      return;
    }
    for (Attempt attempt : List.copyOf(open)) {
      attempt.isOverdue = true;
      if (!attempt.maybeSent() || request.isWatch) {
        abandon(attempt);
        open.remove(attempt);
      }
    }
    visit = new Visit(current);
  }

  /** Returns true if an attempt starts at the visit's next time, unless something happens first. */
  private boolean mayAttempt() {
    if (fatal != null || visit.nextAt >= deadline || visit.route.stream().noneMatch(this::isFree)) {
      return false;
    }
    return !visit.hasUsedAttempts()
        || visit.isFailing
        || visit.lastAt < visit.noticedBy
        || visit.haveAllFailed();
  }

  private boolean isFree(Endpoint endpoint) {
    long count = open.stream().filter(attempt -> attempt.endpoint == endpoint).count();
    // A single endpoint may be a load balancer, which can pass a second attempt to another router.
    return count == 0 || (count == 1 && visit.route.size() == 1);
  }

  private void start() {
    if (regions.prefersServing() != visit.prefersServing) {
      visit.prefersServing = !visit.prefersServing;
      visit.route = regions.route(visit.target);
    }
    Endpoint endpoint = visit.route.stream().filter(this::isFree).findFirst().orElseThrow();
    Collections.rotate(visit.route, -(visit.route.indexOf(endpoint) + 1));
    var attempt = new Attempt(request, endpoint, deadline);
    if (request.isWrite && (request.isRepeated || maybeApplied || !open.isEmpty())) {
      attempt.headers.put(Headers.REPEATED, "true");
    }
    if (!open.isEmpty()) {
      attempt.headers.put(Headers.HEDGE, "true");
    }
    if (visit.target.requiresServing() || visit.prefersServing) {
      attempt.headers.put(Headers.REQUIRE_SERVING, Prober.SERVING);
    }
    attempt.span = span;
    span.noteStart(attempt);
    dispatcher.transport().start(attempt, finished::add);
    open.add(attempt);
    visit.last = attempt;
    visit.lastAt = Time.now();
    visit.count++;
    visit.nextAt = Time.NEVER;
    visit.isBackingOff = false;
  }

  /** Moves an unsent attempt to the next endpoint. That needs no budget, and is not counted. */
  private void requeue(Attempt attempt) {
    if (open.remove(attempt)) {
      visit.count--;
      if (fatal == null && !visit.isBackingOff) {
        start();
      }
    }
  }

  /** Returns the least time until the attempt counts as unanswered. Queue time does not count. */
  private long untilOverdue(Attempt attempt, long now) {
    if (!attempt.hasStarted()) {
      return Math.max(hedgeDelay, Time.millis(1));
    }
    return (request.isWatch ? deadline + Limits.RESPONSE_GRACE : attempt.startedAt() + hedgeDelay)
        - now;
  }

  private void noteOverdue(long now) {
    for (Attempt attempt : open) {
      if (!attempt.isOverdue && untilOverdue(attempt, now) <= 0) {
        attempt.isOverdue = true;
        attempt.noteUnanswered();
        regions.noteOverdue(attempt.endpoint);
        dispatcher.prober().probeIfNeeded();
        ping();
        if (attempt == visit.last && !visit.isBackingOff) {
          visit.nextAt = now;
        }
      } else if (attempt.isOverdue
          && attempt.endpoint.region == visit.target.region()
          && now - regions.lastSuccessAt(visit.target) >= Limits.OUTAGE_PAUSE) {
        // The routers may have noticed an outage since the last ping.
        ping();
      }
    }
  }

  /** Finds out whether the region is lost, or only this call is slow. */
  private void ping() {
    if (regions.hasFallback()) {
      // Half of the time is kept for the other region.
      long timeout = Math.max((request.timeout - hedgeDelay) / 2, Limits.UNREACHABLE_PAUSE);
      dispatcher.prober().pingAll(visit.target, Math.min(timeout, Limits.PING_TIMEOUT));
      visit.hasPinged = true;
    }
  }

  private long untilNextEvent() {
    long now = Time.now();
    long wait = deadline - now;
    if (wait > 0 && mayAttempt()) {
      wait = visit.nextAt - now;
    } else if (wait <= 0 && isInFlight()) {
      wait += grace;
    }
    // Pings and other calls can change the target, or end the retries, at any time.
    if (visit.hasPinged || open.isEmpty()) {
      wait = Math.min(wait, Limits.UNREACHABLE_PAUSE);
    }
    for (Attempt attempt : open) {
      if (!attempt.isOverdue) {
        wait = Math.min(wait, untilOverdue(attempt, now));
      }
    }
    return wait;
  }

  /** Records the result of an attempt, and returns true if it is a success. */
  private boolean finish(Attempt attempt) {
    span.noteResult(attempt);
    Failure failure = Failure.classify(attempt, response -> result = parser.apply(response));
    regions.noteResult(attempt, failure);
    dispatcher.prober().probeIfNeeded();
    if (failure == null) {
      budget.noteSuccess(request.isWrite, attempt.startedAt());
      return true;
    }
    maybeApplied |= request.isWrite && failure.problem().maybeApplied();
    if (attempt.error != null) {
      networkErrors.put(attempt.endpoint, attempt.error);
    }
    // Other routers may still serve, and a proxy may end a poll only because it is long.
    if (failure.isNotServing() || (failure.isDown() && request.isWatch)) {
      ping();
    }
    if (reported == null || failure.source().compareTo(reported.source()) >= 0) {
      reported = failure;
    }
    if (!failure.isRetried()) {
      fatal = Objects.requireNonNullElse(fatal, failure.problem());
    } else if (visit.route.contains(attempt.endpoint)) {
      planRetry(failure);
    }
    return false;
  }

  private void planRetry(Failure failure) {
    long retryAfter = failure.problem().retryAfter();
    if (failure.isNotServing()) {
      retryAfter = 0;
      if (visit.freeRefusals > 0) {
        visit.freeRefusals--;
        visit.count--;
      }
    } else if (failure.isShed() && !wasShed && visit.route.size() > 1) {
      // This router may be the only busy one.
      retryAfter = 0;
      wasShed = true;
      visit.count--;
    }
    if (visit.target.requiresServing()
        && failure.problem().mayBeOutage()
        && !visit.suspectsOutage()) {
      visit.noticedBy = Time.now() + Limits.OUTAGE_NOTICE_TIME;
    }
    visit.isFailing = visit.target.canFailOver() && (failure.isDown() || failure.isNotServing());

    long retryAt = Time.now() + pauseAfter(failure, retryAfter);
    // An earlier Retry-After, or the budget's denial, still holds.
    visit.nextAt = visit.isBackingOff ? Math.max(visit.nextAt, retryAt) : retryAt;
    visit.isBackingOff = true;
    if (mayAttempt() && !payForRetry(failure)) {
      visit.nextAt = Time.NEVER;
    }
  }

  private long pauseAfter(Failure failure, long retryAfter) {
    if (visit.isFailing && (visit.hasUsedAttempts() || visit.haveAllFailed())) {
      return Limits.UNREACHABLE_PAUSE;
    }
    if (visit.suspectsOutage() && visit.hasUsedAttempts()) {
      return RetryBudget.backoff(0) + Math.max(retryAfter, Limits.OUTAGE_PAUSE);
    }
    boolean mustWait = failure.isThrottled() || visit.count >= visit.route.size();
    return RetryBudget.backoff(visit.count - 1) + (mustWait ? retryAfter : 0);
  }

  private boolean payForRetry(Failure failure) {
    if (failure.isShed()) {
      return budget.spend();
    }
    // These add no load to the cluster, or lead to a failover.
    boolean isFree =
        failure.source() != Failure.Source.ROUTER
            || failure.isNotServing()
            || failure.isThrottled()
            || visit.suspectsOutage();
    return isFree || budget.spendUnlessServed(request.isWrite, beganAt);
  }

  private Problem reportedProblem() {
    if (fatal != null) {
      return fatal;
    }
    if (open.isEmpty()) {
      return reported.problem();
    }
    Attempt oldest = open.get(0);
    String detail =
        oldest.hasStarted() ? "%s did not respond in time" : "no connection to %s was free in time";
    String timeout = detail.formatted(oldest.endpoint);
    if (reported == null || reported.source() != Failure.Source.CERTIFICATE) {
      return Problem.local(ErrorCodes.TIMEOUT, timeout);
    }
    Problem untrusted = reported.problem();
    String both = timeout + "; before that, " + untrusted.detail();
    return Problem.local(ErrorCodes.TIMEOUT, both, false, untrusted.cause());
  }
}
