package example.atoll;

/** Says whether a failed call may have changed anything. */
public enum Outcome {
  /** Nothing has changed. This is the outcome of every failed read. */
  NOT_APPLIED,
  /** The write may have been applied. Repeat it only with the same idempotency key. */
  UNKNOWN
}
