package example.atoll.spring;

import example.atoll.AtollException;
import example.atoll.ErrorCodes;
import java.security.cert.CertificateException;
import java.util.Arrays;
import javax.net.ssl.SSLPeerUnverifiedException;

/** Tells a wrong configuration, which must stop a rollout, from an outage, which must not. */
final class StartupCheck {
  /** Part of the detail of the 429 that replaces a 401 after many refusals of one address. */
  private static final String THROTTLED_REFUSAL = "without valid credentials";

  private StartupCheck() {}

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
