package atollotel

import (
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSpanContinuesTheTraceWithoutBaggage(t *testing.T) {
	const traceID, parentID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	incoming := propagation.MapCarrier{"traceparent": "00-" + traceID + "-" + parentID + "-01", "tracestate": "a=b", "baggage": "user=dana"}
	ctx := propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}).Extract(t.Context(), incoming)
	equal(t, baggage.FromContext(ctx).Len(), 1)
	for failed, status := range map[bool]codes.Code{false: codes.Unset, true: codes.Error} {
		recorder := tracetest.NewSpanRecorder()
		tracer := NewTracer(sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder)))
		header := http.Header{}
		_, end := tracer.StartSpan(ctx, "get carts", []slog.Attr{slog.String("text", "200")}, header)
		end([]slog.Attr{slog.Int("number", 7700)}, failed)

		span := recorder.Ended()[0]
		equal(t, span.Name(), "get carts")
		equal(t, span.SpanKind(), trace.SpanKindClient)
		equal(t, span.InstrumentationScope().Name, "atoll-client")
		equal(t, span.Parent().SpanID().String(), parentID)
		equal(t, span.Status(), sdk.Status{Code: status})
		equal(t, span.Attributes(), []attribute.KeyValue{attribute.String("text", "200"), attribute.Int("number", 7700)})
		traceparent := fmt.Sprintf("00-%s-%s-01", traceID, span.SpanContext().SpanID())
		equal(t, header, http.Header{"Traceparent": {traceparent}, "Tracestate": {"a=b"}})
	}
}
