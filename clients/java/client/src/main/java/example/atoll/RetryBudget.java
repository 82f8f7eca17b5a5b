package example.atoll;

import java.util.concurrent.ThreadLocalRandom;

/** Limits the retries and hedges of a client, so that they add only a fifth to an overload. */
final class RetryBudget {
  private static final double BURST = 50;
  private static final double PER_CALL = 0.2;
  private static final double REFILL_INTERVAL = Time.seconds(1);

  // A success within PROMPT_TIME shows that there is no overload, for the next PROMPT_MEMORY.
  private static final long PROMPT_TIME = Time.millis(500);
  private static final long PROMPT_MEMORY = Time.seconds(1);

  private static final long MIN_BACKOFF = Time.millis(20);
  private static final long MAX_BACKOFF = Time.seconds(1);

  private double spent;
  private long refilledAt = Time.now();
  private long promptReadAt = Time.LONG_AGO;
  private long promptWriteAt = Time.LONG_AGO;

  /** Returns a random pause, whose bound doubles with each failure. */
  static long backoff(int earlierFailures) {
    long bound = MIN_BACKOFF;
    for (int i = 0; i < earlierFailures && bound < MAX_BACKOFF; i++) {
      bound *= 2;
    }
    return ThreadLocalRandom.current().nextLong(Math.min(bound, MAX_BACKOFF));
  }

  synchronized void noteCall() {
    spent = Math.max(spent - PER_CALL, 0);
  }

  synchronized void noteSuccess(boolean isWrite, long sentAt) {
    if (Time.since(sentAt) >= PROMPT_TIME) {
      return;
    }
    if (isWrite) {
      promptWriteAt = Time.now();
    } else {
      promptReadAt = Time.now();
    }
  }

  /** Takes one attempt, if there is one. */
  synchronized boolean spend() {
    spent = Math.max(spent - Time.since(refilledAt) / REFILL_INTERVAL, 0);
    refilledAt = Time.now();
    if (spent + 1 > BURST) {
      return false;
    }
    spent++;
    return true;
  }

  /** Charges nothing while similar calls succeed promptly: only some hosts are in trouble then. */
  synchronized boolean spendUnlessServed(boolean isWrite, long beganAt) {
    return beganAt - (isWrite ? promptWriteAt : promptReadAt) <= PROMPT_MEMORY || spend();
  }
}
