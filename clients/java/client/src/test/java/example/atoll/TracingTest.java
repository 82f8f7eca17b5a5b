package example.atoll;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.baggage.Baggage;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.data.StatusData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.io.IOException;
import java.net.URI;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

@Isolated("It sets the global instance of OpenTelemetry.")
class TracingTest {
  private final InMemorySpanExporter exporter = InMemorySpanExporter.create();
  private final OpenTelemetrySdk sdk =
      OpenTelemetrySdk.builder()
          .setTracerProvider(
              SdkTracerProvider.builder()
                  .addSpanProcessor(SimpleSpanProcessor.create(exporter))
                  .build())
          .build();
  @AutoClose private final Scene scene = new Scene();
  @AutoClose private AtollClient client;
  private long port;

  private AtollClient.Builder builder(Object... steps) throws IOException {
    List<String> urls = scene.start(List.of(List.of(steps)));
    port = URI.create(urls.get(0)).getPort();
    return AtollClient.builder().endpoints(urls).timeout(Scene.PATIENCE).hedgeLate();
  }

  private Bucket connect(Object... steps) throws IOException {
    client = builder(steps).openTelemetry(sdk).build();
    return client.bucket("b");
  }

  /** Checks that there is one span, which all requests name as their parent. */
  private SpanData check(String name, int requests, Map<String, Object> further) {
    assertEquals(List.of(name), names());
    SpanData span = exporter.getFinishedSpanItems().get(0);
    Map<String, Object> expected = new HashMap<>(further);
    expected.put("db.system.name", "atoll");
    expected.put("db.operation.name", name.split(" ")[0]);
    if (name.endsWith(" b")) {
      expected.put("db.collection.name", "b");
    }
    expected.put("server.address", "127.0.0.1");
    expected.put("server.port", port);
    Map<String, Object> actual = new HashMap<>();
    span.getAttributes().forEach((key, value) -> actual.put(key.getKey(), value));
    assertEquals(expected, actual);
    boolean isError = further.containsKey("error.type");
    assertEquals(isError ? StatusData.error() : StatusData.unset(), span.getStatus());
    assertEquals(SpanKind.CLIENT, span.getKind());
    assertEquals("atoll-client", span.getInstrumentationScopeInfo().getName());
    assertEquals(List.of(), span.getEvents());
    String flags = span.getSpanContext().getTraceFlags().asHex();
    String parent = String.join("-", "00", span.getTraceId(), span.getSpanId(), flags);
    assertEquals(Collections.nCopies(requests, parent), scene.headers("traceparent"));
    return span;
  }

  private List<String> names() {
    return exporter.getFinishedSpanItems().stream().map(SpanData::getName).toList();
  }

  @Test
  void retriesShareOneSpanBelowTheCurrentOne() throws IOException {
    Bucket bucket = connect("overloaded", "value");
    TraceState state = TraceState.builder().put("a", "b").build();
    SpanContext parent =
        SpanContext.create("1".repeat(32), "2".repeat(16), TraceFlags.getSampled(), state);
    Baggage baggage = Baggage.builder().put("user", "dana").build();
    Context.root().with(Span.wrap(parent)).with(baggage).wrapSupplier(() -> bucket.get("k")).get();
    SpanData span = check("get b", 2, Map.of("db.response.status_code", "200"));
    assertEquals(parent, span.getParentSpanContext());
    assertEquals(List.of("a=b", "a=b"), scene.headers("tracestate"));
    assertEquals(List.of(), scene.headers("baggage"));
  }

  @Test
  void absentKeyIsNoError() throws IOException {
    connect(Map.of("status", 404, "problem", Map.of("code", "not_found"))).get("k");
    check("get b", 1, Map.of("db.response.status_code", "404"));
  }

  @Test
  void errorHasOnlyItsCode() throws IOException {
    Bucket bucket = connect("forbidden");
    assertThrows(AtollException.class, () -> bucket.put("k", "v"));
    check("put b", 1, Map.of("db.response.status_code", "403", "error.type", "forbidden"));
  }

  @Test
  void callWithoutResponseHasNoStatusCode() throws IOException {
    Bucket bucket = connect(Map.of("fault", "reset"));
    assertThrows(AtollException.class, () -> bucket.delete("k"));
    check("delete b", 3, Map.of("error.type", "unreachable"));
  }

  @Test
  void roundsOfPageShareOneSpan() throws IOException {
    Object page = Map.of("status", 200, "body", "{\"keys\": []}");
    assertEquals(0, connect("overloaded", "overloaded", "overloaded", page).list("").count());
    check("list b", 4, Map.of("db.response.status_code", "200"));
  }

  @Test
  void roundsOfBatchShareOneSpan() throws IOException {
    connect("lines_without_quorum", "both_stored");
    client.batch(List.of(Operation.delete("b", "k0"), Operation.delete("b", "k1")));
    check("batch b", 2, Map.of("db.response.status_code", "200", "db.operation.batch.size", 2L));
  }

  @Test
  void batchOfSeveralBucketsNamesNone() throws IOException {
    connect("both_stored");
    client.batch(List.of(Operation.delete("b", "k"), Operation.delete("c", "k")));
    check("batch", 1, Map.of("db.response.status_code", "200", "db.operation.batch.size", 2L));
  }

  @Test
  void eachOperationNamesItsSpan() throws IOException {
    Bucket bucket = connect("forbidden");
    List<Runnable> calls =
        List.of(
            () -> bucket.change("k", Change.increment(1)),
            () -> bucket.touch("k"),
            () -> bucket.watch("k").iterator().next(),
            () -> bucket.feed("").iterator().next(),
            bucket::properties);
    calls.forEach(call -> assertThrows(AtollException.class, call::run));
    assertEquals(List.of("change b", "touch b", "watch b", "feed b", "properties b"), names());
  }

  @Test
  void applicationCanSetTheGlobalInstanceAfterItsFirstCall() throws IOException {
    client = builder("value").build();
    client.bucket("b").get("k");
    try {
      GlobalOpenTelemetry.set(sdk);
      client.bucket("b").get("k");
    } finally {
      GlobalOpenTelemetry.resetForTest();
    }
    check("get b", 1, Map.of("db.response.status_code", "200"));
  }

  @Test
  void otherObjectIsRefused() throws IOException {
    AtollClient.Builder builder = builder("value");
    assertThrows(IllegalArgumentException.class, () -> builder.openTelemetry("sdk"));
    client = builder.build();
  }
}
