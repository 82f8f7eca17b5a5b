package example.atoll;

import java.util.concurrent.atomic.AtomicBoolean;

/** A router or a load balancer. The lock of {@link Regions} guards the mutable fields. */
final class Endpoint {
  final String url;
  final Region region;
  final Slots slots = new Slots();
  final Addresses addresses = new Addresses();
  final IdleConnections idle = new IdleConnections();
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
