package example.atoll;

/** Says when a replica acknowledges a write. */
public enum Durability {
  /** Once the write is on disk. */
  FSYNC,
  /** Before the write is on disk. */
  BUFFERED
}
