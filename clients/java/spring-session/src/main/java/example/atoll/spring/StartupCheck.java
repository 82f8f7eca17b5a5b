package example.atoll.spring;

import example.atoll.AtollException;
import example.atoll.ErrorCodes;
import java.security.cert.CertificateException;
import javax.net.ssl.SSLPeerUnverifiedException;

/** Tells a wrong configuration, which must stop a rollout, from an outage, which must not. */
final class StartupCheck {
  private StartupCheck() {}

  static void failIfMisconfigured(AtollException error) {
    if (error.hasCode(ErrorCodes.UNAUTHORIZED)) {
      throw new IllegalStateException(
          "Atoll refuses the API key. Check ATOLL_API_KEY or atoll.api-key.", error);
    }
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException || cause instanceof SSLPeerUnverifiedException) {
        throw new IllegalStateException(
            "Atoll's certificate is not trusted. Check atoll.ca-file and atoll.endpoints.", error);
      }
    }
  }
}
