package example.atoll;

/** The options of a get. */
public final class GetOptions extends CallOptions<GetOptions> {
  GetOptions(Request request) {
    super(request);
  }

  /** Sets {@code r}, the number of replicas that must respond. */
  public GetOptions readQuorum(Quorum quorum) {
    request.parameter("r", quorum);
    return this;
  }

  /** Sets {@code pr}, the number of primary replicas that must respond. */
  public GetOptions primaryReadQuorum(Quorum quorum) {
    request.parameter("pr", quorum);
    return this;
  }

  /** Reports the key as absent even if too few replicas confirm that. */
  public GetOptions notFoundOk() {
    request.parameter("notfound_ok", true);
    return this;
  }
}
