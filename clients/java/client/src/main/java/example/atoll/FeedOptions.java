package example.atoll;

/** The options of a feed. */
public final class FeedOptions extends CallOptions<FeedOptions> {
  FeedOptions(Request request) {
    super(request);
  }

  /** Sets the number of keys per request, from 1 to 1,000. */
  public FeedOptions pageSize(int keys) {
    request.parameter("limit", keys);
    return this;
  }

  /** Follows only one of several parts of the keys. The first part is 1. */
  public FeedOptions shard(int part, int parts) {
    request.parameter("shard", part + "/" + parts);
    return this;
  }
}
