package example.atoll;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.Serializable;
import java.util.Set;

/** What went wrong in one attempt, or in one operation of a batch. */
record Problem(
    String code,
    String detail,
    boolean maybeApplied,
    boolean isRetryable,
    int status,
    String requestId,
    long retryAfter,
    String context,
    Throwable cause)
    implements Serializable {
  private static final Set<String> RETRYABLE =
      Set.of(ErrorCodes.UNREACHABLE, ErrorCodes.TIMEOUT, ErrorCodes.NOT_SENT);
  private static final Set<String> SIGNS_OF_OUTAGE =
      Set.of(
          ErrorCodes.QUORUM_UNAVAILABLE,
          ErrorCodes.ABSENCE_UNCONFIRMED,
          "store_unavailable",
          "not_ready");

  /** Makes a problem that the client has found itself. */
  static Problem local(String code, String detail) {
    return local(code, detail, false, null);
  }

  static Problem local(String code, String detail, boolean maybeApplied, Throwable cause) {
    return new Problem(code, detail, maybeApplied, RETRYABLE.contains(code), 0, "", 0, "", cause);
  }

  /** Reads a router's error document, or a failed line of a batch. */
  static Problem parse(JsonNode document, int status, String context, long retryAfter) {
    String outcome = document.path("outcome").asText();
    return new Problem(
        document.path("code").asText(),
        document.path("detail").asText(),
        outcome.equals("unknown") || (status >= 500 && !outcome.equals("not_applied")),
        document.path("retryable").asBoolean(),
        status,
        document.path("request_id").asText(),
        Math.max(retryAfter, Time.seconds(document.path("retry_after_s").asInt())),
        context,
        null);
  }

  Problem withRetryable(boolean retryable) {
    return new Problem(
        code, detail, maybeApplied, retryable, status, requestId, retryAfter, context, cause);
  }

  /** Returns true for the errors of a router that has not yet noticed an outage of its region. */
  boolean mayBeOutage() {
    return SIGNS_OF_OUTAGE.contains(code);
  }
}
