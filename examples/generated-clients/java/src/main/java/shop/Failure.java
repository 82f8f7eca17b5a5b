package shop;

/** The error of a call. */
final class Failure extends Exception {
  private static final long serialVersionUID = 1;

  final String code;

  /** True if a write may have happened. Repeat it with the same idempotency key. */
  final boolean unknown;

  Failure(String code, boolean unknown, String detail) {
    super(code + ", unknown=" + unknown + ": " + detail);
    this.code = code;
    this.unknown = unknown;
  }
}
