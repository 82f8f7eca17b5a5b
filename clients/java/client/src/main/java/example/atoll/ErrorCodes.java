package example.atoll;

/**
 * Common values of {@link AtollException#code()}. They are strings because a cluster can add codes;
 * the manual's page on errors lists all. An error response from a proxy has a code such as {@code
 * http_502}.
 */
public final class ErrorCodes {
  /** The key has no value. */
  public static final String NOT_FOUND = "not_found";

  /** The condition {@code ifMatch} or {@code ifAbsent} did not hold. */
  public static final String PRECONDITION_FAILED = "precondition_failed";

  /** The causal context is too old. Read again. */
  public static final String CONFLICT = "conflict";

  /** The key's siblings must be merged first. */
  public static final String TOO_MANY_SIBLINGS = "too_many_siblings";

  /** The write does not fit the type of the value. */
  public static final String WRONG_TYPE = "wrong_type";

  /** The session was deleted after the read. */
  public static final String KEY_DELETED = "key_deleted";

  /** The feed must be read from its start. */
  public static final String CURSOR_EXPIRED = "cursor_expired";

  /** The API key is missing or invalid. */
  public static final String UNAUTHORIZED = "unauthorized";

  /** The API key lacks a scope or the bucket. */
  public static final String FORBIDDEN = "forbidden";

  /** The cluster is too busy. */
  public static final String OVERLOADED = "overloaded";

  /** Too few replicas responded to tell that a key is absent. */
  public static final String ABSENCE_UNCONFIRMED = "absence_unconfirmed";

  /** Too few replicas responded. */
  public static final String QUORUM_UNAVAILABLE = "quorum_unavailable";

  /** The connection failed or broke. */
  public static final String UNREACHABLE = "unreachable";

  /** No response arrived before the deadline. */
  public static final String TIMEOUT = "timeout";

  /** The calling thread was interrupted. Its interrupt status stays set. */
  public static final String CANCELED = "canceled";

  /** The client was closed. */
  public static final String CLOSED = "closed";

  /** The response is not from a router. */
  public static final String BAD_ANSWER = "bad_answer";

  /** One value was expected, but the key has several. */
  public static final String SIBLINGS = "siblings";

  /** Some operations of a batch failed. */
  public static final String BATCH_FAILED = "batch_failed";

  /** An earlier request of the batch failed. */
  public static final String NOT_SENT = "not_sent";

  private ErrorCodes() {}
}
