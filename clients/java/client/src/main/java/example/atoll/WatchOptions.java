package example.atoll;

/** The options of a watch. */
public final class WatchOptions {
  private final Request request;

  WatchOptions(Request request) {
    this.request = request;
  }

  /** Starts at the first state that this {@link KeyState#context() context} does not cover. */
  public WatchOptions context(String context) {
    request.context(context);
    return this;
  }

  /** Sets {@code r}, the number of replicas that must respond. */
  public WatchOptions readQuorum(Quorum quorum) {
    request.parameter("r", quorum);
    return this;
  }
}
