package example.atoll;

/** What the function of {@link Bucket#update} can return instead of a value. */
public enum UpdateAction {
  /** Writes nothing. */
  KEEP,
  /** Deletes the versions that were read. */
  DELETE
}
