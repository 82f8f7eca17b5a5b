package example.atoll;

/** The options of a listing. */
public final class ListOptions extends CallOptions<ListOptions> {
  ListOptions(Request request) {
    super(request);
  }

  /** Lists only this key and the keys after it. */
  public ListOptions start(String key) {
    request.parameter("start", key);
    return this;
  }

  /** Lists only the keys before this one. An empty key sets no limit. */
  public ListOptions end(String key) {
    request.parameter("end", key);
    return this;
  }

  /** Lists the same keys, but starts with the last one. */
  public ListOptions reverse() {
    request.parameter("reverse", true);
    return this;
  }

  /** Sets the number of keys per request, from 1 to 1,000. */
  public ListOptions pageSize(int keys) {
    request.parameter("limit", keys);
    return this;
  }

  /** Sets {@code r}, the number of replicas that must respond. */
  public ListOptions readQuorum(Quorum quorum) {
    request.parameter("r", quorum);
    return this;
  }
}
