package atoll

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"
)

// errLeftQueue ends an attempt whose endpoint has failed while it was waiting for a slot.
var errLeftQueue = errors.New("another endpoint is healthier")

// attempt is one HTTP request to one endpoint.
type attempt struct {
	endpoint *endpoint
	// header is sent in addition to those of the client and the request.
	header   http.Header
	deadline time.Time
	cancel   context.CancelFunc
	// wasAvoided is true if the endpoint was chosen although it had failed.
	wasAvoided bool
	// isOverdue belongs to the goroutine of the call.
	isOverdue bool

	// startedAt is nil while the attempt is in the endpoint's queue.
	startedAt   atomic.Pointer[time.Time]
	isTraced    atomic.Bool
	connections atomic.Int32
	// hasClosedSuspect is true if the attempt has closed its latest connection without using it.
	hasClosedSuspect atomic.Bool
	// address is the IP address and port that the attempt uses or is dialing, as a string.
	address atomic.Value

	// done is closed when response or err is set.
	done     chan struct{}
	response response
	err      error
}

type response struct {
	status int
	header http.Header
	body   []byte
}

// maybeSent is false only if no byte can have left so far. A transport without httptrace gives no such proof.
func (a *attempt) maybeSent() bool {
	return a.startedAt.Load() != nil && (!a.isTraced.Load() || a.connections.Load() > 0)
}

// abandon cancels the attempt, and reports whether it may have been sent.
func (a *attempt) abandon() bool {
	a.cancel()
	if a.maybeSent() {
		return true
	}
	// If it gets a connection at this moment, net/http still writes the request.
	<-a.done
	return a.maybeSent()
}

// exchange sends the attempt, and reads the whole response.
func (c *Client) exchange(ctx context.Context, r *request, a *attempt) (response, error) {
	if !r.isWatch && !r.isProbe {
		select {
		case a.endpoint.slots <- struct{}{}:
			defer func() { <-a.endpoint.slots }()
		case <-ctx.Done():
			return response{}, ctx.Err()
		}
		if ctx.Err() != nil || time.Until(a.deadline) <= 0 {
			// The slot came too late. The call is about to end.
			return response{}, context.DeadlineExceeded
		}
		// The slots of a frozen router become free when its calls have succeeded elsewhere.
		if !a.wasAvoided && c.regions.isAvoided(a.endpoint) {
			return response{}, errLeftQueue
		}
	}
	now := time.Now()
	a.startedAt.Store(&now)
	reply, err := c.roundTrip(ctx, r, a)
	for err != nil && a.hasClosedSuspect.Swap(false) {
		reply, err = c.roundTrip(ctx, r, a)
	}
	if err != nil && ctx.Err() == nil {
		a.endpoint.idle.noteFailure(now)
	}
	return reply, err
}

func (c *Client) roundTrip(ctx context.Context, r *request, a *attempt) (response, error) {
	message, err := c.newHTTPRequest(ctx, r, a)
	if err != nil {
		return response{}, withoutURL(err)
	}
	reply, err := c.http.Do(message)
	if err != nil {
		return response{}, withoutURL(err)
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	return response{reply.StatusCode, reply.Header, body}, err
}

func (c *Client) newHTTPRequest(ctx context.Context, r *request, a *attempt) (*http.Request, error) {
	ctx = httptrace.WithClientTrace(context.WithValue(ctx, attemptKey{}, a), &httptrace.ClientTrace{
		GetConn: func(string) {
			a.isTraced.Store(true)
			a.hasClosedSuspect.Store(false)
		},
		DNSDone: func(info httptrace.DNSDoneInfo) { a.endpoint.addresses.noteLookup(len(info.Addrs)) },
		GotConn: func(info httptrace.GotConnInfo) {
			if a.endpoint.idle.isSuspect(info) {
				a.hasClosedSuspect.Store(true)
				info.Conn.Close()
				return
			}
			a.connections.Add(1)
			if info.Conn != nil && info.Conn.RemoteAddr() != nil {
				a.address.Store(info.Conn.RemoteAddr().String())
			}
		},
	})
	message, err := http.NewRequestWithContext(ctx, r.method, a.endpoint.base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	message.URL.RawQuery = r.query.Encode()
	maps.Copy(message.Header, c.header())
	maps.Copy(message.Header, r.header)
	maps.Copy(message.Header, a.header)
	message.Header.Set(headerTimeout, strconv.FormatInt(max(time.Until(a.deadline).Milliseconds(), 1), 10))
	// If a reused connection breaks, net/http resends a request that has "Idempotency-Key" in this spelling
	// and a body that it can rewind, or none. That copy would lack X-Atoll-Repeated.
	message.GetBody = nil
	if r.idempotencyKey != "" {
		message.Header[headerIdempotencyKey] = []string{r.idempotencyKey}
	}
	return message, nil
}

// withoutURL keeps the key, which may be a session ID, out of the application's logs.
func withoutURL(err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return withURL.Err
	}
	return err
}

// source is where a failure comes from. A call reports the highest.
type source int

const (
	fromNetwork source = iota
	// fromCertificate is a certificate that the client does not trust. Unlike other failures to connect, it will not pass.
	fromCertificate
	fromProxy
	fromRouter
)

// failure is a failed attempt, classified by the first table of docs/retries.md.
type failure struct {
	err       *Error
	source    source
	isRetried bool
	// isNotServing is true if the router refused because of X-Atoll-Require-Serving.
	isNotServing bool
	isDown       bool
}

func (f *failure) isShed() bool {
	return f.err.Status == http.StatusTooManyRequests && f.err.Code == ErrOverloaded
}

// classify passes a successful response to parse, and returns nil if that accepts it.
func classify(r *request, a *attempt, parse func(response) error) *failure {
	if a.err != nil {
		err := newError(ErrUnreachable, "%s: %w", a.endpoint.base, a.err)
		err.Outcome = unknownIf(r.isWrite && a.maybeSent())
		f := &failure{err: err, source: fromNetwork, isRetried: true, isDown: true}
		if errors.As(a.err, new(*tls.CertificateVerificationError)) {
			f.source = fromCertificate
		}
		return f
	}
	status := a.response.status
	if status < http.StatusOK || status > http.StatusMultipleChoices && !(r.isWatch && status == http.StatusNotModified) {
		if f := classifyRefusal(r, a.response); !r.mayBeAbsent || f.err.Code != ErrNotFound {
			return f
		}
	}
	if cmp.Or(a.response.header.Get("Content-Encoding"), "identity") != "identity" || parse(a.response) != nil {
		// The parser's error may quote a value, so it is left out.
		err := newError(ErrBadAnswer, "the response of %s is not from an Atoll router (status %d)", a.endpoint.base, status)
		err.Outcome = unknownIf(r.isWrite)
		return &failure{err: err, source: fromProxy}
	}
	return nil
}

func classifyRefusal(r *request, reply response) *failure {
	var p problem
	status, f := reply.status, &failure{source: fromRouter}
	mediaType, _, _ := mime.ParseMediaType(reply.header.Get("Content-Type"))
	if mediaType != "application/problem+json" || json.Unmarshal(reply.body, &p) != nil || p.Code == "" {
		f.source, f.isDown = fromProxy, status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
		p = problem{
			Code:      Code("http_" + strconv.Itoa(status)),
			Detail:    "the response has no problem document; is the endpoint an Atoll router?",
			Retryable: f.isDown || status == http.StatusTooManyRequests,
		}
	}
	f.err = p.toError(status, reply.header.Get(headerContext))
	if !r.isWrite {
		f.err.Outcome = NotApplied
	}
	if seconds, err := strconv.ParseUint(reply.header.Get("Retry-After"), 10, 32); err == nil {
		f.err.RetryAfter = time.Duration(seconds) * time.Second
	}
	switch {
	case f.source == fromProxy || status == http.StatusTooManyRequests:
		f.isRetried = p.Retryable
	case status == http.StatusMisdirectedRequest || status == http.StatusServiceUnavailable:
		f.isRetried = p.Retryable && f.err.Outcome == NotApplied
		f.isNotServing = reply.header.Get(headerNotServing) != ""
	}
	return f
}
