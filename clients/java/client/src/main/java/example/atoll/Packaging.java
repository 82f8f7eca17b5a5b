package example.atoll;

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.hc.core5.http.HttpHost;

/** Tells atoll-client from atoll-client-shaded, which has private copies of its libraries. */
final class Packaging {
  static final String SHADED_PACKAGE = Packaging.class.getPackageName() + ".shaded.";
  static final boolean IS_SHADED = HttpHost.class.getName().startsWith(SHADED_PACKAGE);

  private static final String SPRING_HTTP =
      "/org/springframework/http/client/ClientHttpRequestFactory.class";
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private Packaging() {}

  static void warnIfSpringFindsHttpClient() {
    if (!IS_SHADED
        && Packaging.class.getResource(SPRING_HTTP) != null
        && !HAS_WARNED.getAndSet(true)) {
      System.getLogger(Packaging.class.getName())
          .log(
              System.Logger.Level.WARNING,
              "atoll-client adds Apache HttpClient to the class path. By default, Spring then uses"
                  + " it for your own HTTP calls, and can send a POST twice. Replace"
                  + " atoll-spring-session with atoll-spring-session-starter, and atoll-client"
                  + " with atoll-client-shaded.");
    }
  }
}
