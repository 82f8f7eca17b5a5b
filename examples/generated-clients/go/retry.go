package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"shop/atoll"
)

const (
	attempts = 3
	// A bounded pool cannot overload a struggling router.
	connectionsPerRouter = 128
	// The router's own error arrives a moment after its deadline.
	grace = 250 * time.Millisecond
)

// Routers sends calls to one router until it fails, and retries them as docs/retries.md describes.
type Routers struct {
	clients []*atoll.Client
	timeout time.Duration
	current atomic.Uint64
}

// Attempt has the client and the header values for one request.
type Attempt struct {
	*atoll.Client
	Repeated  bool
	TimeoutMs int32
}

// Reply is a successful response.
type Reply struct {
	Header http.Header
	Body   []byte
}

// Failure is the error of a call.
type Failure struct {
	Code, Detail string
	// Unknown is true if a write may have happened. Repeat it with the same idempotency key.
	Unknown    bool
	retried    bool
	retryAfter time.Duration
	// Every router would respond like this, as with not_found.
	definite bool
}

func (f *Failure) Error() string {
	return fmt.Sprintf("%s, unknown=%t: %s", f.Code, f.Unknown, f.Detail)
}

type request func(context.Context, Attempt) (*http.Response, error)

// NewRouters takes the timeout of a whole call, at most a minute, and at least one endpoint.
func NewRouters(timeout time.Duration, endpoints []string) (*Routers, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxConnsPerHost, transport.MaxIdleConnsPerHost = connectionsPerRouter, connectionsPerRouter
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	pool := &http.Client{Transport: transport, CheckRedirect: noRedirect}
	routers := &Routers{timeout: timeout}
	routers.current.Store(uint64(rand.N(len(endpoints))))
	for _, endpoint := range endpoints {
		client, err := atoll.NewClient(endpoint, atoll.WithHTTPClient(pool))
		if err != nil {
			return nil, err
		}
		routers.clients = append(routers.clients, client)
	}
	return routers, nil
}

func (r *Routers) read(ctx context.Context, send request) (Reply, error) {
	return r.call(ctx, false, send)
}

func (r *Routers) write(ctx context.Context, send request) (Reply, error) {
	return r.call(ctx, true, send)
}

func (r *Routers) call(ctx context.Context, isWrite bool, send request) (Reply, error) {
	deadline, at, unknown := time.Now().Add(r.timeout), r.current.Load(), false
	for try := 0; ; try++ {
		wait, isLast := time.Until(deadline), try == attempts-1
		if !isLast {
			wait /= 2
		}
		client := r.clients[at%uint64(len(r.clients))]
		timed, cancel := context.WithTimeout(ctx, wait+grace)
		attempt := Attempt{client, try > 0, int32(max(wait.Milliseconds(), 1))}
		reply, failure := attempt.run(timed, isWrite, send)
		cancel()
		if failure == nil {
			return reply, nil
		}
		if failure.Code == "deadline_exceeded" && !isLast {
			// The attempt had only a part of the time, and this router now knows which host is silent.
			failure.retried = true
		} else if !failure.definite {
			r.current.CompareAndSwap(at, at+1)
			at++
		}
		unknown = isWrite && (unknown || failure.Unknown)
		failure.Unknown = unknown
		pause := failure.retryAfter + rand.N(20*time.Millisecond<<try)
		if isLast || !failure.retried || pause >= time.Until(deadline) {
			return Reply{}, failure
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return Reply{}, failure
		}
	}
}

var objectPath = regexp.MustCompile(`/v1/kv/[^/]+/.`)

// isFromRouter tells a router's success from that of a proxy, such as a login page.
func isFromRouter(response *http.Response) bool {
	if response.StatusCode == 204 || response.Header.Get("X-Atoll-Context") != "" {
		return true
	}
	// Listings and batches have no context.
	isObject := objectPath.MatchString(response.Request.URL.EscapedPath())
	return !isObject && strings.Contains(response.Header.Get("Content-Type"), "json")
}

// run makes one attempt, and looks up its result in the first table of docs/retries.md.
func (a Attempt) run(ctx context.Context, isWrite bool, send request) (Reply, *Failure) {
	var body []byte
	response, err := send(ctx, a)
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
	}
	if err != nil {
		code := "unreachable"
		if ctx.Err() != nil {
			code = "timeout"
		}
		return Reply{}, &Failure{Code: code, Detail: err.Error(), Unknown: true, retried: true}
	}
	status, header := response.StatusCode, response.Header
	if status < 300 {
		if !isFromRouter(response) {
			return Reply{}, &Failure{Code: "bad_answer", Detail: "no router has sent this", Unknown: true}
		}
		return Reply{header, body}, nil
	}
	seconds, _ := strconv.Atoi(header.Get("Retry-After"))
	failure := &Failure{retryAfter: time.Duration(seconds) * time.Second}
	var problem atoll.Problem
	isProblem := strings.HasPrefix(header.Get("Content-Type"), "application/problem+json")
	if isProblem && json.Unmarshal(body, &problem) == nil && problem.Code != "" {
		failure.Code, failure.Detail, failure.Unknown = string(problem.Code), problem.Detail, problem.Outcome == "unknown"
		failure.retried = problem.Retryable && slices.Contains([]int{421, 429, 503}, status) && !(isWrite && failure.Unknown)
		failure.definite = status < 500 && !failure.retried
	} else {
		// 300 means siblings, which this shop never makes. The write may have happened.
		failure.Code, failure.Detail, failure.Unknown = fmt.Sprint("http_", status), response.Status, status >= 500 || status == 300
		failure.retried = slices.Contains([]int{429, 502, 503, 504}, status)
	}
	return Reply{}, failure
}
