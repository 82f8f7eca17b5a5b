package atoll

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// spanLog has a line for each span that has ended. A span sends its name as the traceparent.
type spanLog []string

func (l *spanLog) StartSpan(ctx context.Context, name string, first []slog.Attr, header http.Header) (context.Context, func([]slog.Attr, bool)) {
	header.Set("traceparent", name)
	return ctx, func(last []slog.Attr, failed bool) { *l = append(*l, fmt.Sprint(name, " ", first, last, failed)) }
}

func TestCallIsOneSpan(t *testing.T) {
	t.Parallel()
	get := func(c *Client) { c.Bucket("b").Get(t.Context(), "secret") }
	list := func(c *Client) { collect(c.Bucket("b").List(t.Context(), "secret")) }
	batch := func(second string) func(*Client) {
		return func(c *Client) { c.Batch(t.Context(), []Op{OpDelete("b", "secret"), OpDelete(second, "other")}) }
	}
	const busy = `503 {"code":"overloaded","outcome":"not_applied","retryable":true}`
	const start = "[db.system.name=atoll db.operation.name="
	for _, c := range []struct {
		call      func(*Client)
		responses []string
		want      string
	}{
		{get, []string{busy, "200 v"}, "get b " + start + "get db.collection.name=b] [SERVER db.response.status_code=200] false"},
		{get, []string{`404 {"code":"not_found"}`}, "get b " + start + "get db.collection.name=b] [SERVER db.response.status_code=404] false"},
		{get, []string{`403 {"code":"forbidden","detail":"secret"}`}, "get b " + start + "get db.collection.name=b] [SERVER db.response.status_code=403 error.type=forbidden] true"},
		{get, []string{"", "", ""}, "get b " + start + "get db.collection.name=b] [SERVER error.type=unreachable] true"},
		{list, []string{busy, busy, busy, `200 {"keys":[]}`}, "list b " + start + "list db.collection.name=b] [SERVER db.response.status_code=200] false"},
		{
			batch("b"), []string{"200 {\"status\":204}\n{\"status\":503,\"code\":\"overloaded\",\"retryable\":true}", `200 {"status":204}`},
			"batch b " + start + "batch db.collection.name=b db.operation.batch.size=2] [SERVER db.response.status_code=200] false",
		},
		{
			batch("c"), []string{"200 {\"status\":204}\n{\"status\":403,\"code\":\"forbidden\"}"},
			"batch " + start + "batch db.operation.batch.size=2] [SERVER db.response.status_code=200 error.type=batch_failed] true",
		},
	} {
		parents := make(chan string, len(c.responses))
		endpoints := serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
			parents <- r.Header.Get("traceparent")
			respondWith(w, c.responses[number-1])
		})
		var spans spanLog
		c.call(connect(t, Config{Endpoints: endpoints, Tracer: &spans}))
		server := "server.address=127.0.0.1 server.port=" + must(url.Parse(endpoints[0]))(t).Port()
		equal(t, spans, spanLog{strings.Replace(c.want, "SERVER", server, 1)})
		equal(t, len(parents), len(c.responses))
		name, _, _ := strings.Cut(c.want, " [")
		for range c.responses {
			equal(t, <-parents, name)
		}
	}
}

// respondWith takes a status and a body. An empty text breaks the connection.
func respondWith(w http.ResponseWriter, text string) {
	var status int
	if _, err := fmt.Sscan(text, &status); err != nil {
		panic(http.ErrAbortHandler)
	}
	if status >= http.StatusBadRequest {
		w.Header().Set("Content-Type", "application/problem+json")
	}
	w.WriteHeader(status)
	_, body, _ := strings.Cut(text, " ")
	fmt.Fprint(w, body)
}

func TestEachOperationNamesItsSpan(t *testing.T) {
	t.Parallel()
	endpoints := serve(t, func(_ int32, w http.ResponseWriter, _ *http.Request) { refuse(w, 403, ErrForbidden) })
	var spans spanLog
	b := connect(t, Config{Endpoints: endpoints, Tracer: &spans}).Bucket("b")
	b.Put(t.Context(), "k", "v")
	b.Delete(t.Context(), "k")
	b.ChangeAndGet(t.Context(), "k", Increment(1))
	b.TouchAndGet(t.Context(), "k")
	collect(b.Watch(t.Context(), "k", WithCausalContext("c0")))
	collect(b.Feed(t.Context(), ""))
	var names []string
	for _, span := range spans {
		name, _, _ := strings.Cut(span, " [")
		names = append(names, name)
	}
	equal(t, names, []string{"put b", "delete b", "change b", "touch b", "watch b", "feed b"})
}
