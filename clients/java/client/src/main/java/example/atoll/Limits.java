package example.atoll;

import static example.atoll.Time.millis;
import static example.atoll.Time.seconds;

/** The numbers of the retry contract in clients/README.md. */
final class Limits {
  /** After a hedge, this still leaves more than a router's own default of two seconds. */
  static final long DEFAULT_TIMEOUT = seconds(5);

  /** Routers accept no longer deadline. */
  static final long MAX_TIMEOUT = seconds(60);

  /** A call waits this long after its deadline for the router's error, which has the outcome. */
  static final long RESPONSE_GRACE = millis(250);

  /** The same for batches and polls, whose responses can be large or late. */
  static final long LONG_RESPONSE_GRACE = seconds(2);

  /** Attempts per call, unless there are more endpoints. More would only add load. */
  static final int MAX_ATTEMPTS = 3;

  /** A hedge starts after this part of the timeout, so that most of the time is left for it. */
  static final int HEDGE_DELAY_DIVISOR = 10;

  /** Earlier hedges would add load to a cluster that is merely slow. */
  static final long MIN_HEDGE_DELAY = seconds(1);

  /** A hedge without budget is reconsidered this often, as other calls may have earned some. */
  static final long HEDGE_RECHECK = millis(250);

  /** Calls per page or batch request, so that a long job outlasts a short failure. */
  static final int MAX_ROUNDS = 4;

  /** Requests in flight per endpoint, without watches. More would only queue at the router. */
  static final int MAX_IN_FLIGHT = 128;

  /** A failed endpoint is tried last for this long, so a frozen one rarely delays a call. */
  static final long AVOID_TIME = seconds(30);

  /** A region must fail for this long, so that a restart causes no failover. */
  static final long OUTAGE_CONFIRM_TIME = millis(500);

  /** The pause between requests to an unreachable region. They add no load. */
  static final long UNREACHABLE_PAUSE = millis(100);

  /** Routers report an outage in this time. With a fallback, a missed quorum is retried so long. */
  static final long OUTAGE_NOTICE_TIME = seconds(3);

  /** The pause between the retries of a missed quorum, which do add load. */
  static final long OUTAGE_PAUSE = millis(500);

  /** Routers answer a ping at once. This allows for a round trip to another continent. */
  static final long PING_TIMEOUT = seconds(1);

  private Limits() {}
}
