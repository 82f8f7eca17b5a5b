package example.atoll;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.net.URI;
import java.util.Arrays;
import java.util.Map;
import java.util.function.Supplier;

/**
 * Describes calls by OpenTelemetry's conventions for database clients. A span gets no key, value or
 * error message. Only this class uses OpenTelemetry, which is the application's own, also in the
 * shaded jar.
 */
final class OpenTelemetryTracing implements Tracing {
  private final Supplier<OpenTelemetry> source;

  private OpenTelemetryTracing(Supplier<OpenTelemetry> source) {
    this.source = source;
  }

  static Tracing of(Object instance) {
    Arguments.check(instance instanceof OpenTelemetry, "this is not an instance of OpenTelemetry");
    return new OpenTelemetryTracing(() -> (OpenTelemetry) instance);
  }

  /**
   * Looks for the global instance in each call, because the application may set it later. Without
   * the agent, {@code GlobalOpenTelemetry.get} would set an empty one, and make that fail.
   */
  static Tracing global() {
    if (Packaging.hasOpenTelemetryAgent()) {
      return new OpenTelemetryTracing(GlobalOpenTelemetry::get);
    }
    boolean hasGetOrNoop =
        Arrays.stream(GlobalOpenTelemetry.class.getMethods())
            .anyMatch(method -> method.getName().equals("getOrNoop"));
    if (hasGetOrNoop) {
      return new OpenTelemetryTracing(GlobalOpenTelemetry::getOrNoop);
    }
    return new OpenTelemetryTracing(OpenTelemetry::noop);
  }

  @Override
  public CallSpan start(String operation, String bucket) {
    OpenTelemetry instance = source.get();
    // Even an empty span would initialize the context storage, which the application may yet wrap.
    if (instance == OpenTelemetry.noop()) {
      return CallSpan.NONE;
    }
    SpanBuilder builder =
        instance
            .getTracer("atoll-client")
            .spanBuilder(bucket.isEmpty() ? operation : operation + " " + bucket)
            .setSpanKind(SpanKind.CLIENT)
            .setAttribute("db.system.name", "atoll")
            .setAttribute("db.operation.name", operation);
    if (!bucket.isEmpty()) {
      builder.setAttribute("db.collection.name", bucket);
    }
    return new Recording(builder.startSpan());
  }

  private static final class Recording implements CallSpan {
    private final Span span;
    private final Context context;
    private Endpoint endpoint;

    Recording(Span span) {
      this.span = span;
      context = Context.current().with(span);
    }

    @Override
    public void noteBatchSize(int size) {
      span.setAttribute("db.operation.batch.size", size);
    }

    @Override
    public void noteStart(Attempt attempt) {
      endpoint = attempt.endpoint;
      // Routers read only this format. The application's propagator may use another, or add
      // baggage.
      W3CTraceContextPropagator.getInstance().inject(context, attempt.headers, Map::put);
    }

    @Override
    public void noteResult(Attempt attempt) {
      if (attempt.response != null) {
        endpoint = attempt.endpoint;
        span.setAttribute("db.response.status_code", Integer.toString(attempt.response.status()));
      }
    }

    @Override
    public Runnable wrap(Runnable task) {
      return context.wrap(task);
    }

    @Override
    public void end(String errorType) {
      if (endpoint != null && span.isRecording()) {
        describeServer(URI.create(endpoint.url));
      }
      if (errorType != null) {
        span.setAttribute("error.type", errorType);
        span.setStatus(StatusCode.ERROR);
      }
      span.end();
    }

    /** URI finds no host or port in a name with an underscore, which containers can have. */
    private void describeServer(URI url) {
      String address = url.getAuthority();
      int port = url.getScheme().equals("https") ? 443 : 80;
      int colon = address.lastIndexOf(':');
      if (colon > address.lastIndexOf(']')) {
        port = Integer.parseInt(address.substring(colon + 1));
        address = address.substring(0, colon);
      }
      span.setAttribute("server.address", address.replace("[", "").replace("]", ""));
      span.setAttribute("server.port", port);
    }
  }
}
