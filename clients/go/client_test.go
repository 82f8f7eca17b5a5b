package atoll

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// serve starts a server that keeps connections open, unlike the scripted ones. The first request is number 1.
func serve(t *testing.T, handle func(number int32, w http.ResponseWriter, r *http.Request)) []string {
	var count atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Atoll-Context", "c1")
		handle(count.Add(1), w, r)
	}))
	t.Cleanup(server.Close)
	return []string{server.URL}
}

func refuse(w http.ResponseWriter, status int, code Code) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"code":%q,"outcome":"not_applied"}`, code)
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestWriteOnBrokenReusedConnectionIsNotResentSilently(t *testing.T) {
	for _, value := range []string{"", "v"} {
		var repeated atomic.Value
		b := connect(t, Config{Endpoints: serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
			if number == 2 {
				panic(http.ErrAbortHandler)
			}
			repeated.Store(r.Header.Get("X-Atoll-Repeated"))
			refuse(w, 412, ErrPreconditionFailed)
		})}).Bucket("b")
		fails(t, errOf(b.Put(t.Context(), "k", value)), ErrPreconditionFailed, NotApplied)
		fails(t, errOf(b.Put(t.Context(), "k", value)), ErrPreconditionFailed, Unknown)
		equal(t, repeated.Load(), "true")
	}
}

func TestCustomTransportKeepsOutcomesHonest(t *testing.T) {
	endpoints := serve(t, func(_ int32, w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/", http.StatusFound) })
	remove := func(transport transportFunc) error {
		client := connect(t, Config{Endpoints: endpoints, HTTPClient: &http.Client{Transport: transport}})
		return errOf(client.Bucket("b").Delete(t.Context(), "secret"))
	}
	inner := NewTransport(nil)
	fails(t, remove(inner.RoundTrip), Code("http_302"), NotApplied)
	fails(t, remove(func(r *http.Request) (*http.Response, error) {
		if first, err := inner.RoundTrip(r); err == nil {
			first.Body.Close()
		}
		return inner.RoundTrip(r)
	}), Code("http_302"), Unknown)
	err := fails(t, remove(func(*http.Request) (*http.Response, error) { return nil, io.EOF }), io.EOF, Unknown)
	equal(t, strings.Contains(err.Error(), "secret"), false)
}

func TestCanceledWriteIsUnknownOnlyIfSent(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	b := connect(t, Config{Endpoints: serve(t, func(_ int32, _ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})}).Bucket("b")
	sent := fails(t, b.Change(ctx, "k", Increment(1)), context.Canceled, Unknown)
	var rebuilt Error
	check(t, json.Unmarshal(must(json.Marshal(sent))(t), &rebuilt))
	for _, same := range []error{&rebuilt, fmt.Errorf("wrapped: %w", sent), errors.Join(io.EOF, sent)} {
		equal(t, fails(t, same, context.Canceled, Unknown).IdempotencyKey, sent.IdempotencyKey)
	}
	fails(t, b.Change(ctx, "k", Increment(1)), context.Canceled, NotApplied)
}

func TestRouterGetsTheDeadlineOfTheContext(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience/2)
	defer cancel()
	b := connect(t, Config{Endpoints: serve(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Header.Get("X-Atoll-Timeout-Ms"))
	})}).Bucket("b")
	var ms int64
	check(t, must(b.Get(ctx, "k"))(t).Decode(&ms))
	equal(t, ms <= patience.Milliseconds()/2, true)
}

func TestCallsQueueBeyondTheLimitUntilClose(t *testing.T) {
	var open atomic.Int32
	endpoints := serve(t, func(_ int32, _ http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("watch") {
			open.Add(1)
			<-r.Context().Done()
		}
	})
	goroutines := runtime.NumGoroutine()
	b, errs := connect(t, Config{Endpoints: endpoints}).Bucket("b"), make(chan error, maxInFlight)
	for range maxInFlight {
		go func() { errs <- errOf(b.Get(t.Context(), "k")) }()
	}
	until(t, func() bool { return open.Load() == maxInFlight })
	fails(t, errOf(b.Put(t.Context(), "k", "v", WithTimeout(pollInterval))), context.DeadlineExceeded, NotApplied)
	for _, err := range b.Watch(t.Context(), "k", WithCausalContext("c0")) {
		check(t, err)
		break
	}
	equal(t, open.Load(), maxInFlight)
	b.client.Close()
	for range maxInFlight {
		fails(t, <-errs, ErrClosed, NotApplied)
	}
	until(t, func() bool { return runtime.NumGoroutine() <= goroutines })
}

func TestQueuedCallsLeaveAFrozenRouter(t *testing.T) {
	var firstAttempts atomic.Int32
	frozen := serve(t, func(_ int32, _ http.ResponseWriter, r *http.Request) {
		if r.Header.Get(headerHedge) == "" {
			firstAttempts.Add(1)
		}
		<-r.Context().Done()
	})
	healthy := serve(t, func(int32, http.ResponseWriter, *http.Request) {})
	b, errs := connect(t, Config{Endpoints: append(frozen, healthy...), Timeout: maxTimeout}).Bucket("b"), make(chan error, 4*maxInFlight)
	for range cap(errs) {
		go func() { errs <- errOf(b.Get(t.Context(), "k")) }()
	}
	for range cap(errs) {
		check(t, <-errs)
	}
	equal(t, firstAttempts.Load() < 2*maxInFlight, true)
}

func TestCompressedResponseIsNoValue(t *testing.T) {
	endpoints := serve(t, func(_ int32, w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Encoding", "gzip") })
	fails(t, errOf(connect(t, Config{Endpoints: endpoints}).Bucket("b").Get(t.Context(), "k")), ErrBadAnswer, NotApplied)
}

func TestUpdateIsNotRetryableAfterAnUnknownOutcome(t *testing.T) {
	b := connect(t, Config{Endpoints: serve(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusBadGateway)
		}
	})}).Bucket("b")
	err := errOf(b.Update(t.Context(), "k", func([]Version) (any, error) { return "v", nil }))
	equal(t, fails(t, err, ErrOutcomeUnknown, Unknown).Retryable, false)
}

func TestUpdateMergesAgainUnlessItsWriteMayHaveBeenApplied(t *testing.T) {
	b := connect(t, Config{Endpoints: serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		if number == 4 {
			panic(http.ErrAbortHandler)
		} else if r.Method == http.MethodPut {
			refuse(w, 409, ErrConflict)
		}
	})}).Bucket("b")
	merges := 0
	fails(t, errOf(b.Update(t.Context(), "k", func([]Version) (any, error) { merges++; return "v", nil })), ErrConflict, Unknown)
	equal(t, merges, 2)
}

func TestUpdateNoticesAWriteThatEqualsWhatItsMergeMadeInPlace(t *testing.T) {
	b := connect(t, Config{Endpoints: serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		w.Header().Set(headerReconciliation, "lww")
		if r.Method == http.MethodGet {
			value := byte(min(number, 2))
			w.Header().Set("Etag", `"`+string('0'+value)+`"`)
			w.Write([]byte{value})
		} else if r.Header.Get("If-Match") != `"2"` {
			refuse(w, 412, ErrPreconditionFailed)
		}
	})}).Bucket("b")
	var last byte
	_, err := b.Update(t.Context(), "k", func(siblings []Version) (any, error) {
		siblings[0].Value[0]++
		last = siblings[0].Value[0]
		return siblings[0].Value, nil
	})
	equal(t, err, nil)
	equal(t, last, 3)
}

func TestLargeBatchStopsAtItsFirstFailedRequest(t *testing.T) {
	t.Parallel()
	client, value := connect(t, Config{Endpoints: []string{refusingEndpoint(t)}}), make([]byte, maxBatchBytes*2/5)
	results, err := client.Batch(t.Context(), []Op{OpPut("b", "0", value), OpPut("b", "1", value)})
	equal(t, fails(t, err, ErrUnreachable, NotApplied).Code, ErrBatchFailed)
	fails(t, results[1].Err, ErrNotSent, NotApplied)
}

func TestFeedRetriesOnlyOnceARouterHasResponded(t *testing.T) {
	b := connect(t, Config{Endpoints: serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		if number%(maxAttempts+1) != 0 {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprintf(w, `{"changes":[],"cursor":"%sx","more":true}`, r.URL.Query().Get("cursor"))
	})}).Bucket("b")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	fails(t, errOf(collect(b.Feed(ctx, ""))), Code("http_502"), NotApplied)
	for page, err := range b.Feed(ctx, "") {
		if must(page, err)(t).Cursor == "xx" {
			break
		}
	}
}

func TestInvalidArgumentsAreRefusedWithoutShowingSecrets(t *testing.T) {
	ctx, plain := t.Context(), []string{refusingEndpoint(t)}
	secure, b := []string{strings.Replace(plain[0], "http", "https", 1)}, connect(t, Config{Endpoints: plain}).Bucket("b")
	errs := []error{
		errOf(b.Get(ctx, "")), errOf(b.Put(ctx, "k", nil)), errOf(b.Put(ctx, "k", Increment(1))), errOf(b.Put(ctx, "k", func() {})),
		b.Change(ctx, "k", Fields{"a": nil}), b.Change(ctx, "k", Add("secret\xff")), errOf(b.Update(ctx, "k", nil, IfAbsent())),
		errOf(b.Put(ctx, "k", Version{})), errOf(b.Put(ctx, "k", strings.NewReader("secret"))), errOf(b.Put(ctx, "k", DeleteValue)),
		errOf(b.Put(ctx, "k", (*int)(nil))), errOf(b.Put(ctx, "k", map[string]Change{"n": Increment(1)})),
		errOf(b.Delete(ctx, "k", WithCausalContext(""))), errOf(b.client.Batch(ctx, []Op{OpDelete("b", "k", WithCausalContext(""))})),
		b.Change(ctx, "k", Fields{"a": Remove("x")}, WithCausalContext("")), b.Change(ctx, "k", Drop("x"), WithCausalContext("")),
		errOf(collect(b.Watch(ctx, "k", WithTimeout(time.Second)))),
		errOf(b.client.Batch(ctx, []Op{OpGet("b", "secret"), OpDelete("b", "secret")})),
		errOf(b.client.Batch(ctx, []Op{OpPut("b", "k", 1, IfAbsent())})), errOf(b.client.Batch(ctx, []Op{{}})),
		errOf(b.client.Batch(ctx, []Op{OpDelete("b", "k", IfMatch("e1"))})), errOf(b.client.Batch(ctx, nil, WithCausalContext("c1"))),
		errOf(b.Put(ctx, "k", 1, IfMatch("e1"), IfMatch("*"))), errOf(b.Touch(ctx, "k", WithCausalContext("c1"))),
	}
	for _, option := range []Option{
		WithReverse(), WithTTL(0), WithTimeout(time.Hour), WithIdempotencyKey(""), WithIdempotencyKey("secret\n"),
		WithMeta(map[string]string{"a": "secret é"}), WithMeta(map[string]string{"a b": "c"}),
	} {
		errs = append(errs, errOf(b.Put(ctx, "k", "v", option)))
	}
	for _, config := range []Config{
		{}, {Endpoints: []string{"router:7700"}}, {Endpoints: []string{"http://user:secret@router"}},
		{Endpoints: plain, TLS: &tls.Config{}}, {Endpoints: plain, FallbackEndpoints: []string{plain[0] + "/"}},
		{Endpoints: plain, Timeout: -1}, {Endpoints: plain, APIKey: "secret\nsecret"},
		{Endpoints: secure, CAFile: "missing"}, {Endpoints: secure, CAFile: "go.mod"},
		{Endpoints: secure, TLS: &tls.Config{}, HTTPClient: &http.Client{}},
	} {
		errs = append(errs, errOf(New(config)))
	}
	for _, err := range errs {
		equal(t, strings.Contains(fails(t, err, ErrInvalidArgument, NotApplied).Error(), "secret"), false)
	}
}
