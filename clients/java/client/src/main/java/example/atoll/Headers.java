package example.atoll;

import java.util.HashMap;
import java.util.Map;
import java.util.regex.Pattern;

/** The names of HTTP headers, in lower case. */
final class Headers {
  static final String CONTENT_TYPE = "content-type";
  static final String CONTEXT = "x-atoll-context";
  static final String CUSTOM_EXPIRY = "x-atoll-custom-expiry";
  static final String EXPIRES_AT = "x-atoll-expires-at";
  static final String HEDGE = "x-atoll-hedge";
  static final String IDEMPOTENCY_KEY = "idempotency-key";
  static final String IF_MATCH = "if-match";
  static final String IF_NONE_MATCH = "if-none-match";
  static final String META_PREFIX = "x-atoll-meta-";
  static final String NOT_SERVING = "x-atoll-not-serving";
  static final String RECONCILIATION = "x-atoll-reconciliation";
  static final String REPEATED = "x-atoll-repeated";
  static final String REQUIRE_SERVING = "x-atoll-require-serving";
  static final String TIMEOUT = "x-atoll-timeout-ms";

  private static final Pattern NAME = Pattern.compile("[\\w!#$%&'*+.^`|~-]+");

  private Headers() {}

  /** Refuses what HTTP would not carry unchanged. It never shows the value, which may be secret. */
  static String checked(String name, String value) {
    Arguments.check(NAME.matcher(name).matches(), name + " is not a valid header name");
    Arguments.check(
        value.equals(value.strip())
            && value.chars().allMatch(c -> c == '\t' || (c >= ' ' && c <= '~')),
        name + " must be printable ASCII, without leading or trailing spaces");
    return value;
  }

  static Map<String, String> metadata(Map<String, String> headers) {
    Map<String, String> metadata = new HashMap<>();
    headers.forEach((name, value) -> {
      if (name.startsWith(META_PREFIX)) {
        metadata.put(name.substring(META_PREFIX.length()), value);
      }
    });
    return metadata;
  }
}
