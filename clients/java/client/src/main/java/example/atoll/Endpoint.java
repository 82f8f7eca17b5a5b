package example.atoll;

import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;

/** A router or a load balancer. The lock of {@link Regions} guards the mutable fields. */
final class Endpoint {
  final String url;
  final Region region;
  final Semaphore slots = new Semaphore(Limits.MAX_IN_FLIGHT, true);
  final AtomicBoolean isPinged = new AtomicBoolean();
  long avoidUntil = Time.LONG_AGO;
  boolean isRefusing;

  Endpoint(String url, Region region) {
    this.url = url;
    this.region = region;
  }

  boolean isHealthy() {
    return Time.now() >= avoidUntil;
  }

  @Override
  public String toString() {
    return url;
  }
}
