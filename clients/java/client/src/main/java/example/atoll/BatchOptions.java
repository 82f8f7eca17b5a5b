package example.atoll;

import java.util.Locale;

/** The options of a batch. */
public final class BatchOptions extends CallOptions<BatchOptions> {
  BatchOptions(Request request) {
    super(request);
  }

  /** Sets {@code r}, the number of replicas that must respond. */
  public BatchOptions readQuorum(Quorum quorum) {
    request.parameter("r", quorum);
    return this;
  }

  /** Sets {@code w}, the number of replicas that must acknowledge a write. */
  public BatchOptions writeQuorum(Quorum quorum) {
    request.parameter("w", quorum);
    return this;
  }

  /**
   * Identifies the batch, so that each write counts once if it is repeated within ten minutes. A
   * write without a key of its own gets one that is made of this key and its position.
   */
  public BatchOptions idempotencyKey(String key) {
    request.name(key);
    return this;
  }

  /** Overrides the bucket's durability. */
  public BatchOptions durability(Durability durability) {
    request.parameter("durability", durability.name().toLowerCase(Locale.ROOT));
    return this;
  }
}
