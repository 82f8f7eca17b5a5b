package example.atoll;

/**
 * Decides which idle connections of an endpoint may be used. When one connection fails, the others
 * have often failed unnoticed, for example because a load balancer has forgotten them.
 */
final class IdleConnections {
  private volatile long failedAt = Time.LONG_AGO;

  /**
   * Records an attempt that has failed or is unanswered. An attempt from before the last failure is
   * ignored, so that calls that fail together replace the connections only once.
   */
  synchronized void noteFailure(long startedAt) {
    if (startedAt >= failedAt) {
      failedAt = Time.now();
    }
  }

  boolean isSuspect(long idleSince) {
    return idleSince < failedAt;
  }
}
