package example.atoll.spring;

import example.atoll.AtollException;
import example.atoll.Bucket;
import example.atoll.Change;
import example.atoll.ErrorCodes;
import java.security.cert.CertificateException;
import java.util.Arrays;
import javax.net.ssl.SSLPeerUnverifiedException;

/** Tells a wrong configuration, which must stop a rollout, from an outage, which must not. */
final class StartupCheck {
  /** Part of the detail of the 429 that replaces a 401 after many refusals of one address. */
  private static final String THROTTLED_REFUSAL = "without valid credentials";

  /** No session has this ID. */
  private static final String ABSENT_KEY = "permission-check";

  private static final String INVALID_CONTEXT = "!";

  private StartupCheck() {}

  /**
   * Sends writes that cannot be applied. A router checks their scopes, including read for the
   * condition, and then refuses the context without asking a replica.
   *
   * @throws IllegalStateException if the API key lacks a scope that sessions need
   * @throws AtollException if no router has decided that
   */
  static void checkScopes(Bucket bucket) {
    expectPermitted(
        bucket,
        () ->
            bucket.change(
                ABSENT_KEY, Change.increment(0), o -> o.context(INVALID_CONTEXT).ifMatch("*")));
    expectPermitted(
        bucket, () -> bucket.delete(ABSENT_KEY, o -> o.context(INVALID_CONTEXT).ifMatch("*")));
  }

  private static void expectPermitted(Bucket bucket, Runnable write) {
    try {
      write.run();
    } catch (AtollException e) {
      if (e.hasCode(ErrorCodes.FORBIDDEN)) {
        throw new IllegalStateException(
            "The API key needs the scopes read, write and delete for the session bucket "
                + bucket.name(),
            e);
      }
      if (e.status() != 400) {
        throw e;
      }
    }
  }

  static void failIfMisconfigured(AtollException error) {
    if (error.hasCode(ErrorCodes.UNAUTHORIZED) || error.detail().contains(THROTTLED_REFUSAL)) {
      throw new IllegalStateException(
          "Atoll refuses the API key. Check ATOLL_API_KEY or atoll.api-key.", error);
    }
    // Another endpoint may have failed in another way, for example because it is down.
    if (isUntrusted(error)
        || Arrays.stream(error.getSuppressed()).anyMatch(StartupCheck::isUntrusted)) {
      throw new IllegalStateException(
          "Atoll's certificate is not trusted. Check atoll.ca-file and atoll.endpoints.", error);
    }
  }

  private static boolean isUntrusted(Throwable error) {
    return error instanceof CertificateException
        || error instanceof SSLPeerUnverifiedException
        || (error != null && isUntrusted(error.getCause()));
  }
}
