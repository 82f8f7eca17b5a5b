package example.atoll;

import java.io.Serializable;

/**
 * The result of an {@link Operation}. That of a get is a {@link KeyState}, and that of a put or
 * delete a {@link WriteResult}.
 */
public sealed interface OperationResult extends Serializable
    permits KeyState,
        WriteResult,
        OperationResult.Changed,
        OperationResult.Touched,
        OperationResult.Failed {
  /** The result of a change. */
  record Changed() implements OperationResult {}

  /**
   * The result of a touch.
   *
   * @param found whether the key has a value
   */
  record Touched(boolean found) implements OperationResult {}

  /**
   * A failed operation, which occurs only in {@link BatchException#results()}.
   *
   * @param error the error, with the outcome and idempotency key of this operation
   */
  record Failed(AtollException error) implements OperationResult {}
}
