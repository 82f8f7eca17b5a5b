package example.atoll;

import java.time.Duration;

/** The options of a touch. */
public final class TouchOptions extends WriteOptions<TouchOptions> {
  TouchOptions(Request request) {
    super(request);
  }

  /** Sets the time until the key expires. It is rounded up to whole seconds. */
  public TouchOptions ttl(Duration ttl) {
    request.ttl(ttl);
    return this;
  }

  /** Removes the expiry. {@link #ttl} overrides it. */
  public TouchOptions withoutExpiry() {
    request.parameter("expiry", "never");
    return this;
  }
}
