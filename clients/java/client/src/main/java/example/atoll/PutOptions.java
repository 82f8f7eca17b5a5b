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

  /** Sets the expiry, whatever the bucket's TTL. {@link #ttl} overrides it. */
  public PutOptions expiresAt(Instant time) {
    request.parameter("expiry", time.truncatedTo(ChronoUnit.MILLIS));
    return this;
  }

  /** Stores the value without an expiry, whatever the bucket's TTL. {@link #ttl} overrides it. */
  public PutOptions withoutExpiry() {
    request.parameter("expiry", "never");
    return this;
  }

  /** Keeps the expiry of a read. Unlike the parameter, the header yields to the bucket's TTL. */
  void keepExpiry(UpdateRead read) {
    request.parameter("expiry", read.customExpiry());
    read.state().expiresAt().ifPresent(time -> request.header(Headers.EXPIRES_AT, time.toString()));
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
    request.ifAbsent();
    return this;
  }
}
