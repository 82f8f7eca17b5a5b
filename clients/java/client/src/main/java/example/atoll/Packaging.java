package example.atoll;

/** Finds out what the class path has. */
final class Packaging {
  static final String SHADED_PACKAGE = Packaging.class.getPackageName() + ".shaded.";

  private Packaging() {}

  static boolean hasOpenTelemetry() {
    return hasClass("io.opentelemetry.api.OpenTelemetry");
  }

  static boolean hasOpenTelemetryAgent() {
    return hasClass("io.opentelemetry.javaagent.OpenTelemetryAgent");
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
