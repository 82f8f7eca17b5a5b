package example.atoll;

import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;

/**
 * What a call sends, to any endpoint and any number of times. It belongs to the caller's thread: an
 * attempt copies what it sends.
 */
final class Request {
  /** Precedes the token in the context of a read that found nothing. */
  static final String ABSENT_MARK = "~";

  /** With the bucket, it names the span. */
  String operation;

  final String bucket;
  final String method;
  final String path;
  final Map<String, String> query = new TreeMap<>();
  final Map<String, String> headers = new TreeMap<>();
  byte[] body;
  long timeout;
  boolean isWrite;
  boolean isWatch;
  boolean isProbe;

  /** Whether it concerns many values, and is therefore hedged late. */
  boolean isBulk;

  /** Whether an earlier call may have applied the write. */
  boolean isRepeated;

  /** Whether the caller has chosen the idempotency key. */
  boolean isNamed;

  /** Whether not_found is a result. */
  boolean mayBeAbsent;

  // The caller has passed the context or the ETag of a read that found nothing.
  private boolean hasAbsentContext;
  private boolean hasEmptyEtag;

  Request(String operation, String bucket, String method, String path, long timeout) {
    this.operation = operation;
    this.bucket = bucket;
    this.method = method;
    this.path = path;
    this.timeout = timeout;
  }

  String pathAndQuery() {
    var parameters = new StringJoiner("&", "?", "").setEmptyValue("");
    query.forEach((name, value) -> parameters.add(name + "=" + Keys.escape(value)));
    return path + parameters;
  }

  /** Sets a query parameter, or removes it if the value is empty. */
  Request parameter(String name, Object value) {
    String text = value.toString();
    if (text.isEmpty()) {
      query.remove(name);
    } else {
      query.put(name, text);
    }
    return this;
  }

  void header(String name, String value) {
    headers.put(name.toLowerCase(Locale.ROOT), Headers.checked(name, value));
  }

  void context(String context) {
    boolean isMarked = context.startsWith(ABSENT_MARK);
    String token = isMarked ? context.substring(ABSENT_MARK.length()) : context;
    hasAbsentContext = isMarked || token.isEmpty();
    if (token.isEmpty()) {
      headers.remove(Headers.CONTEXT);
    } else {
      header(Headers.CONTEXT, token);
    }
  }

  void name(String idempotencyKey) {
    Arguments.check(!idempotencyKey.isEmpty(), "the idempotency key is empty");
    header(Headers.IDEMPOTENCY_KEY, idempotencyKey);
    isNamed = true;
    isRepeated = true;
  }

  void ifMatch(String etag) {
    if (etag.isEmpty()) {
      Arguments.check(
          method.equals("PUT") || method.equals("POST"),
          "the ETag is empty: the read found nothing to " + operation);
      hasEmptyEtag = true;
      ifAbsent();
    } else {
      header(Headers.IF_MATCH, etag.equals("*") ? etag : '"' + etag + '"');
    }
  }

  void ifAbsent() {
    header(Headers.IF_NONE_MATCH, "*");
  }

  /** Refuses a removal that could remove what the caller has not read. */
  void checkRemoval() {
    Arguments.check(
        !hasAbsentContext && (headers.containsKey(Headers.CONTEXT) || !hasEmptyEtag),
        "the read found nothing to remove");
  }

  /** Keeps an assignment from overwriting what was written since a read that found nothing. */
  void protectAssignment() {
    if (hasAbsentContext) {
      ifAbsent();
    }
  }

  void ttl(Duration ttl) {
    Arguments.check(ttl.compareTo(Duration.ZERO) > 0, "a TTL must be positive");
    parameter("ttl_s", ttl.minusNanos(1).toSeconds() + 1);
  }

  /** Returns the idempotency key, or null for a read or a batch. */
  String idempotencyKey() {
    return headers.get(Headers.IDEMPOTENCY_KEY);
  }
}
