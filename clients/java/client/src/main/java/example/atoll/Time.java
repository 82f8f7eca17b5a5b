package example.atoll;

import java.util.concurrent.TimeUnit;

/** The monotonic clock. In this package, a time or duration of type long is in nanoseconds. */
final class Time {
  /** Earlier than any reading of the clock, and safe to subtract from one. */
  static final long LONG_AGO = Long.MIN_VALUE / 2;

  /** Later than any deadline. */
  static final long NEVER = Long.MAX_VALUE / 2;

  private static final long ORIGIN = System.nanoTime();

  private Time() {}

  static long now() {
    return System.nanoTime() - ORIGIN;
  }

  static long since(long time) {
    return now() - time;
  }

  static long until(long time) {
    return time - now();
  }

  static long millis(long millis) {
    return TimeUnit.MILLISECONDS.toNanos(millis);
  }

  static long seconds(long seconds) {
    return TimeUnit.SECONDS.toNanos(seconds);
  }
}
