package example.atoll;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Map;

/** The options of a put. */
public final class PutOptions extends WriteOptions<PutOptions> {
  PutOptions(Request request) {
    super(request);
  }

  /** Replaces exactly the versions of this {@link KeyState#context() context}. */
  public PutOptions context(String context) {
    request.context(context);
    return this;
  }

  /** Sets the time until the key expires. It is rounded up to whole seconds. */
  public PutOptions ttl(Duration ttl) {
    request.ttl(ttl);
    return this;
  }

  /** Sets the expiry, unless the call or the bucket has a TTL. */
  public PutOptions expiresAt(Instant time) {
    request.header(Headers.EXPIRES_AT, time.truncatedTo(ChronoUnit.MILLIS).toString());
    return this;
  }

  /** Overrides the content type, which otherwise follows from the class of the value. */
  public PutOptions contentType(String contentType) {
    request.header(Headers.CONTENT_TYPE, contentType);
    return this;
  }

  /** Stores ASCII metadata with the value. Names are stored in lower case. */
  public PutOptions metadata(Map<String, String> metadata) {
    metadata.forEach((name, value) -> request.header(Headers.META_PREFIX + name, value));
    return this;
  }

  /**
   * Fails with {@link ErrorCodes#PRECONDITION_FAILED} if the key has a value. It is not a lock:
   * concurrent writers can both pass it.
   */
  public PutOptions ifAbsent() {
    request.header(Headers.IF_NONE_MATCH, "*");
    return this;
  }
}
