package example.atoll;

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.hc.core5.http.HttpHost;

/**
 * Finds out what the class path has. It tells atoll-client from atoll-client-shaded, which has
 * private copies of its libraries.
 */
final class Packaging {
  static final String SHADED_PACKAGE = Packaging.class.getPackageName() + ".shaded.";
  static final boolean IS_SHADED = HttpHost.class.getName().startsWith(SHADED_PACKAGE);

  /** Every release of atoll-client has this file, and the shaded jar leaves it out. */
  private static final String UNSHADED_MARKER =
      "/META-INF/maven/" + "example.atoll:atoll-client".replace(':', '/') + "/pom.properties";

  private static final AtomicBoolean HAS_CHECKED = new AtomicBoolean();

  private Packaging() {}

  static boolean hasOpenTelemetry() {
    return hasClass("io.opentelemetry.api.OpenTelemetry");
  }

  static boolean hasOpenTelemetryAgent() {
    return hasClass("io.opentelemetry.javaagent.OpenTelemetryAgent");
  }

  /** Either jar may come first on the class path, and so provide this class. */
  static void warnOfUnshadedJar() {
    if (HAS_CHECKED.getAndSet(true)) {
      return;
    }
    boolean hasUnshaded = !IS_SHADED || Packaging.class.getResource(UNSHADED_MARKER) != null;
    if (!hasUnshaded) {
      return;
    }
    String effect =
        "atoll-client adds Apache HttpClient to the class path. By default, Spring then uses it for"
            + " your own HTTP calls, and can send a POST twice.";
    if (hasClass(SHADED_PACKAGE + "hc.core5.http.HttpHost")) {
      warn(
          "Both atoll-client and atoll-client-shaded are on the class path. Exclude atoll-client"
              + " from the dependency that brings it. "
              + effect);
    } else if (hasClass("org.springframework.http.client.ClientHttpRequestFactory")) {
      warn(
          effect
              + " Replace atoll-spring-session with atoll-spring-session-starter, and atoll-client"
              + " with atoll-client-shaded.");
    }
  }

  private static void warn(String message) {
    System.getLogger(Packaging.class.getName()).log(System.Logger.Level.WARNING, message);
  }

  private static boolean hasClass(String name) {
    try {
      Class.forName(name, false, Packaging.class.getClassLoader());
      return true;
    } catch (ClassNotFoundException | LinkageError e) {
      return false;
    }
  }
}
