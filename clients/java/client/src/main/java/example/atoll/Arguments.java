package example.atoll;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;

/** Checks of the application's arguments. */
final class Arguments {
  private Arguments() {}

  static void check(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }

  static long timeout(Duration timeout) {
    check(
        timeout.compareTo(Duration.ZERO) > 0
            && timeout.compareTo(Duration.ofNanos(Limits.MAX_TIMEOUT)) <= 0,
        "a timeout must be positive and at most a minute");
    return timeout.toNanos();
  }

  /** Refuses a string that UTF-8 would alter. */
  static String unicode(String text) {
    check(UTF_8.newEncoder().canEncode(text), "a string has an unpaired surrogate");
    return text;
  }
}
