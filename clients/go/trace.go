package atoll

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strconv"
)

// Tracer records calls as spans. For OpenTelemetry, use the package atollotel, which is a module of its own.
type Tracer interface {
	// StartSpan starts a client span as a child of the span in ctx, and returns a context with the new span.
	// It adds to header what each attempt must send, such as traceparent.
	// The client calls end once, with further attributes. All attributes are strings or integers.
	StartSpan(ctx context.Context, name string, attributes []slog.Attr, header http.Header) (_ context.Context, end func(attributes []slog.Attr, failed bool))
}

// span describes a call by OpenTelemetry's conventions for database clients. It gets no key, value
// or error message. It belongs to the goroutine of the call. A nil span records nothing.
type span struct {
	header   http.Header
	finish   func([]slog.Attr, bool)
	endpoint *endpoint
	status   int
}

// startSpan returns a nil span if the client has no tracer. The bucket may be empty.
func (c *Client) startSpan(ctx context.Context, operation, bucket string, more ...slog.Attr) (context.Context, *span) {
	if c.tracer == nil {
		return ctx, nil
	}
	name := operation
	attributes := []slog.Attr{slog.String("db.system.name", "atoll"), slog.String("db.operation.name", operation)}
	if bucket != "" {
		name += " " + bucket
		attributes = append(attributes, slog.String("db.collection.name", bucket))
	}
	s := &span{header: http.Header{}}
	ctx, s.finish = c.tracer.StartSpan(ctx, name, append(attributes, more...), s.header)
	return ctx, s
}

func (s *span) noteStart(a *attempt) {
	if s != nil {
		s.endpoint = a.endpoint
		maps.Copy(a.header, s.header)
	}
}

func (s *span) noteResult(a *attempt) {
	if s != nil && a.err == nil {
		s.endpoint = a.endpoint
		s.status = a.response.status
	}
}

func (s *span) end(err *Error) {
	if s == nil {
		return
	}
	var attributes []slog.Attr
	if s.endpoint != nil {
		attributes = serverAttributes(s.endpoint.base)
	}
	if s.status != 0 {
		attributes = append(attributes, slog.String("db.response.status_code", strconv.Itoa(s.status)))
	}
	if err != nil {
		attributes = append(attributes, slog.String("error.type", string(err.Code)))
	}
	s.finish(attributes, err != nil)
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

func serverAttributes(base string) []slog.Attr {
	// New has checked the URL.
	u, _ := url.Parse(base)
	port, _ := strconv.Atoi(cmp.Or(u.Port(), defaultPorts[u.Scheme]))
	return []slog.Attr{slog.String("server.address", u.Hostname()), slog.Int("server.port", port)}
}
