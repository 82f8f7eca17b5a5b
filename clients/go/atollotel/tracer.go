// Package atollotel records the calls of an Atoll client as OpenTelemetry spans:
//
//	atoll.Config{Endpoints: endpoints, Tracer: atollotel.NewTracer(otel.GetTracerProvider())}
//
// It is a module of its own, so that the client needs only the standard library.
package atollotel

import (
	"context"
	"log/slog"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Tracer is a value for the field Tracer of the client's Config.
type Tracer struct {
	tracer trace.Tracer
}

// NewTracer returns a tracer that records to provider. The global provider may be passed before the application sets it.
func NewTracer(provider trace.TracerProvider) *Tracer {
	return &Tracer{provider.Tracer("atoll-client")}
}

// StartSpan is called by the client.
func (t *Tracer) StartSpan(ctx context.Context, name string, attributes []slog.Attr, header http.Header) (context.Context, func([]slog.Attr, bool)) {
	ctx, span := t.tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(convert(attributes)...))
	// Routers read only this format. The application's propagator may use another, or add baggage.
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
	return ctx, func(attributes []slog.Attr, failed bool) {
		span.SetAttributes(convert(attributes)...)
		if failed {
			span.SetStatus(codes.Error, "")
		}
		span.End()
	}
}

func convert(attributes []slog.Attr) []attribute.KeyValue {
	converted := make([]attribute.KeyValue, len(attributes))
	for i, a := range attributes {
		if a.Value.Kind() == slog.KindInt64 {
			converted[i] = attribute.Int64(a.Key, a.Value.Int64())
		} else {
			converted[i] = attribute.String(a.Key, a.Value.String())
		}
	}
	return converted
}
