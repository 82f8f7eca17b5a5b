package example.atoll;

/** A number of replicas. */
public final class Quorum {
  /** One replica. */
  public static final Quorum ONE = new Quorum("one");

  /** More than half of the replicas. */
  public static final Quorum MAJORITY = new Quorum("quorum");

  /** All replicas. */
  public static final Quorum ALL = new Quorum("all");

  /** One copy on any node. It is valid only as a write quorum. */
  public static final Quorum ANY = new Quorum("any");

  private final String value;

  private Quorum(String value) {
    this.value = value;
  }

  /** Returns the quorum of so many replicas. */
  public static Quorum of(int replicas) {
    Arguments.check(replicas >= 0, "a quorum must not be negative");
    return new Quorum(Integer.toString(replicas));
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Quorum quorum && value.equals(quorum.value);
  }

  @Override
  public int hashCode() {
    return value.hashCode();
  }

  @Override
  public String toString() {
    return value;
  }
}
