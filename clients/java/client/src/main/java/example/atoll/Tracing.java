package example.atoll;

import java.util.function.Function;

/** Runs calls in spans if the application has OpenTelemetry. Otherwise it loads none of that. */
interface Tracing {
  /** The bucket is empty for a batch that has several. */
  CallSpan start(String operation, String bucket);

  static Tracing global() {
    if (Packaging.hasOpenTelemetry()) {
      return OpenTelemetryTracing.global();
    }
    return (operation, bucket) -> CallSpan.NONE;
  }

  static Tracing of(Object openTelemetry) {
    Arguments.check(Packaging.hasOpenTelemetry(), "opentelemetry-api is not on the class path");
    return OpenTelemetryTracing.of(openTelemetry);
  }

  default <T> T run(String operation, String bucket, Function<CallSpan, T> call) {
    CallSpan span = start(operation, bucket);
    String errorType = null;
    try {
      return call.apply(span);
    } catch (RuntimeException | Error e) {
      errorType = e instanceof AtollException failure ? failure.code() : e.getClass().getName();
      throw e;
    } finally {
      span.end(errorType);
    }
  }
}
