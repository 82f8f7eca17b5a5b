package example.atoll;

import java.time.Duration;

/** The options of a change. */
public final class ChangeOptions extends WriteOptions<ChangeOptions> {
  ChangeOptions(Request request) {
    super(request);
  }

  /**
   * Removes or replaces only what the read with this {@link KeyState#context() context} returned.
   * If that read found nothing, a change that removes anything is refused. An assignment is then
   * applied only if the key is still absent, and is refused in a batch.
   */
  public ChangeOptions context(String context) {
    request.context(context);
    return this;
  }

  /** Sets the time until the key expires. It is rounded up to whole seconds. */
  public ChangeOptions ttl(Duration ttl) {
    request.ttl(ttl);
    return this;
  }

  /**
   * Fails with {@link ErrorCodes#PRECONDITION_FAILED} if the key has a value. It is not a lock:
   * concurrent writers can both pass it.
   */
  public ChangeOptions ifAbsent() {
    request.ifAbsent();
    return this;
  }

  /** First converts a plain JSON value to a CRDT. */
  public ChangeOptions convert() {
    request.parameter("convert", true);
    return this;
  }
}
