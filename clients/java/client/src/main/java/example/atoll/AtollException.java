package example.atoll;

import java.time.Duration;
import java.util.Optional;

/** A call has failed. The client puts no keys, values or API keys into the message. */
public class AtollException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final Problem problem;
  private final Outcome outcome;
  private final String idempotencyKey;

  /** Creates an error for the tests of an application. The idempotency key is null for a read. */
  public AtollException(String code, Outcome outcome, boolean isRetryable, String idempotencyKey) {
    this(
        Problem.local(code, "created by the application").withRetryable(isRetryable),
        outcome == Outcome.UNKNOWN,
        idempotencyKey);
  }

  AtollException(Problem problem) {
    this(problem, problem.maybeApplied(), null);
  }

  AtollException(Problem problem, boolean maybeApplied, String idempotencyKey) {
    super(messageOf(problem, maybeApplied), problem.cause());
    this.problem = problem;
    this.outcome = maybeApplied ? Outcome.UNKNOWN : Outcome.NOT_APPLIED;
    this.idempotencyKey = idempotencyKey;
  }

  /** Returns the kind of the error, such as one of the {@link ErrorCodes}. */
  public String code() {
    return problem.code();
  }

  /** Returns true if the error has this code. */
  public boolean hasCode(String code) {
    return code().equals(code);
  }

  /** Returns the explanation for people. */
  public String detail() {
    return problem.detail();
  }

  /** Returns whether any attempt of the call may have been applied. */
  public Outcome outcome() {
    return outcome;
  }

  /** Returns true if the same call may succeed later. */
  public boolean isRetryable() {
    return problem.isRetryable();
  }

  /**
   * Returns the key of a failed write. Repeat the write with {@link WriteOptions#idempotencyKey},
   * or a batch with {@link BatchOptions#idempotencyKey}, and it counts once.
   */
  public Optional<String> idempotencyKey() {
    return Optional.ofNullable(idempotencyKey);
  }

  /** Returns the HTTP status of the error response, or 0 if there was none. */
  public int status() {
    return problem.status();
  }

  /** Returns the ID of the request in the cluster's logs. */
  public Optional<String> requestId() {
    return Parser.nonEmpty(problem.requestId());
  }

  /** Returns the pause that the cluster has asked for, or zero. */
  public Duration retryAfter() {
    return Duration.ofNanos(problem.retryAfter());
  }

  /** Returns the key's causal context, if the response had one. */
  public Optional<String> context() {
    return Parser.nonEmpty(problem.context());
  }

  private static String messageOf(Problem problem, boolean maybeApplied) {
    String message = problem.code() + ": " + problem.detail();
    String writes =
        ErrorCodes.BATCH_FAILED.equals(problem.code()) ? "some writes of the batch" : "the write";
    return maybeApplied ? message + " (" + writes + " may have been applied)" : message;
  }

  Problem problem() {
    return problem;
  }
}
