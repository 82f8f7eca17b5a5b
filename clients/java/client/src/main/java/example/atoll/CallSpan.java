package example.atoll;

/**
 * The span of a call, with all its attempts and rounds. It belongs to the caller's thread. These
 * methods record nothing, and need no OpenTelemetry.
 */
interface CallSpan {
  CallSpan NONE = new CallSpan() {};

  default void noteBatchSize(int size) {}

  /** Adds the trace's headers to an attempt that is about to start. */
  default void noteStart(Attempt attempt) {}

  default void noteResult(Attempt attempt) {}

  /** Returns a task that runs within this span, on any thread. */
  default Runnable wrap(Runnable task) {
    return task;
  }

  /** The error type is null after a success. */
  default void end(String errorType) {}
}
