package example.atoll;

import java.util.Locale;

/**
 * The options that all writes of one key have.
 *
 * @param <T> the class of the options, for chaining
 */
public abstract class WriteOptions<T extends WriteOptions<T>> extends CallOptions<T> {
  WriteOptions(Request request) {
    super(request);
  }

  /**
   * Identifies the write, so that it counts once if it is repeated within ten minutes. By default,
   * each call has a random key.
   */
  public T idempotencyKey(String key) {
    request.name(key);
    return self();
  }

  /**
   * Fails with {@link ErrorCodes#PRECONDITION_FAILED} unless the key has this ETag, or for {@code
   * "*"} any value. It is not a lock: concurrent writers can both pass it.
   *
   * <p>The empty ETag of an absent key requires that the key is still absent. A delete or touch
   * refuses it, and so does a change that removes anything without a context.
   */
  public T ifMatch(String etag) {
    request.ifMatch(etag);
    return self();
  }

  /** Sets {@code w}, the number of replicas that must acknowledge a write. */
  public T writeQuorum(Quorum quorum) {
    request.parameter("w", quorum);
    return self();
  }

  /** Sets {@code pw}, the number of primary replicas that must acknowledge a write. */
  public T primaryWriteQuorum(Quorum quorum) {
    request.parameter("pw", quorum);
    return self();
  }

  /** Overrides the bucket's durability. */
  public T durability(Durability durability) {
    request.parameter("durability", durability.name().toLowerCase(Locale.ROOT));
    return self();
  }
}
