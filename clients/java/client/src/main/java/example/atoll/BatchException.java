package example.atoll;

import java.util.ArrayList;
import java.util.List;

/**
 * Some operations of a batch have failed. The outcome is {@link Outcome#NOT_APPLIED} only if
 * nothing can have been written. The cause is the failure of a whole request, if there was one.
 */
public final class BatchException extends AtollException {
  private static final long serialVersionUID = 1;

  @SuppressWarnings("serial") // The JDK's immutable lists are serializable.
  private final List<OperationResult> results;

  /** Creates an error for the tests of an application. At least one result must be a failure. */
  public BatchException(List<OperationResult> results, Outcome outcome) {
    this(List.copyOf(results), outcome == Outcome.UNKNOWN, null, null);
  }

  BatchException(
      List<OperationResult> results, boolean maybeApplied, AtollException cause, String key) {
    super(summarize(results, maybeApplied, cause), maybeApplied, key);
    this.results = results;
  }

  /** Returns the results of all operations, in their order. */
  public List<OperationResult> results() {
    return results;
  }

  private static Problem summarize(
      List<OperationResult> results, boolean maybeApplied, AtollException cause) {
    List<AtollException> errors = new ArrayList<>();
    for (OperationResult result : results) {
      if (result instanceof OperationResult.Failed failed) {
        errors.add(failed.error());
      }
    }
    Arguments.check(!errors.isEmpty(), "no operation has failed");
    AtollException first = errors.get(0);
    String detail =
        "%s of %s operations failed, the first with %s: %s"
            .formatted(errors.size(), results.size(), first.code(), first.detail());
    // With a new idempotency key, a repetition would apply the successful writes twice.
    return Problem.local(ErrorCodes.BATCH_FAILED, detail, maybeApplied, cause)
        .withRetryable(!maybeApplied && errors.stream().allMatch(AtollException::isRetryable));
  }
}
