package example.atoll;

import java.time.Duration;

/**
 * The options that all calls except watches have. A call passes its options to a function of yours,
 * and they are valid only in that function:
 *
 * <pre>{@code
 * bucket.put("key", "value", o -> o.ttl(Duration.ofMinutes(30)).ifAbsent());
 * }</pre>
 *
 * @param <T> the class of the options, for chaining
 */
public abstract class CallOptions<T extends CallOptions<T>> {
  final Request request;

  CallOptions(Request request) {
    this.request = request;
  }

  /**
   * Overrides the client's timeout. It applies to each try for a page of a listing or feed, and to
   * each request of a batch.
   */
  public T timeout(Duration timeout) {
    request.timeout = Arguments.timeout(timeout);
    return self();
  }

  @SuppressWarnings("unchecked") // Each subclass passes itself as T.
  final T self() {
    return (T) this;
  }
}
