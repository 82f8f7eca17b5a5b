// Package atoll is the client of Atoll, an always-writeable, eventually consistent key-value store.
//
// Create one [Client] with [New], share it among goroutines, and use its [Bucket] values.
// Calls retry, hedge and fail over within their timeout, and a retried write counts once.
// A failed call returns an [*Error], which says whether a write may have been applied.
//
// A causal context, such as [Object.Context], is unrelated to [context.Context]. It is an opaque
// string that identifies the versions that a read returned.
package atoll

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Config has the settings of a [Client]. Only Endpoints is required.
type Config struct {
	// Endpoints are the URLs of routers. With several, calls continue when a host fails.
	Endpoints []string
	// FallbackEndpoints are routers of a second region. Calls go there when the first
	// region cannot serve, until it has caught up.
	FallbackEndpoints []string
	// APIKey authenticates the client. Surrounding white space is ignored.
	APIKey string
	// CAFile is a PEM file with the CAs to trust instead of the system's.
	CAFile string
	// TLS has further settings for https endpoints. CAFile replaces its RootCAs.
	TLS *tls.Config
	// Timeout limits a call with all its attempts, unless its context ends sooner.
	// The default is 5 seconds, and the maximum a minute.
	Timeout time.Duration
	// HTTPClient replaces the default client, and excludes CAFile and TLS. Its Timeout and
	// CheckRedirect are ignored. Its transport should not retry; see [NewTransport].
	// It sees the header "idempotency-key" in lower case, which keeps net/http from retrying.
	HTTPClient *http.Client
	// Logger gets a warning with the cause while a feed or watch is retrying: at once, and then
	// every 30 seconds. The default is [slog.Default].
	Logger *slog.Logger
	// Tracer records each call as a span, and passes the trace on to the cluster. The default is none.
	Tracer Tracer
}

// Format prints the settings without the API key.
func (c Config) Format(state fmt.State, verb rune) {
	type redactedConfig Config // It has no Format method.
	if c.APIKey != "" {
		c.APIKey = "REDACTED"
	}
	fmt.Fprintf(state, fmt.FormatString(state, verb), redactedConfig(c))
}

// MarshalText returns what Format prints for %+v. It keeps the API key out of JSON and other encodings,
// also those of a struct that contains the Config.
func (c Config) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%+v", c), nil }

// LogValue keeps the API key out of structured logs.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }

// Client makes calls to a cluster. It is safe for concurrent use.
type Client struct {
	http          http.Client
	ownsTransport bool
	warnings      retryWarnings
	tracer        Tracer
	timeout       time.Duration
	// minHedgeDelay is a field, so that tests can put it beyond a stall of the machine.
	minHedgeDelay time.Duration
	regions       *regions
	budget        budget
	isProbing     atomic.Bool
	probeRounds   atomic.Uint64
	// header returns the headers of all requests. They include the API key, which no printer finds in a function.
	header func() http.Header
	// lifetime ends with Close.
	lifetime context.Context
	stop     context.CancelFunc
}

// New checks the configuration and returns a client. It sends nothing.
func New(config Config) (*Client, error) {
	header := http.Header{"User-Agent": {"atoll-client-go"}, "Accept-Encoding": {"identity"}}
	if key := strings.TrimSpace(config.APIKey); key != "" {
		header.Set("Authorization", "Bearer "+key)
	}
	c := &Client{
		timeout:       cmp.Or(config.Timeout, defaultTimeout),
		header:        func() http.Header { return header },
		warnings:      retryWarnings{logger: config.Logger},
		tracer:        config.Tracer,
		minHedgeDelay: minHedgeDelay,
	}
	if err := cmp.Or(checkTimeout(c.timeout), checkHeader(header), c.setRegions(config), c.setHTTP(config)); err != nil {
		return nil, err
	}
	c.lifetime, c.stop = context.WithCancel(context.Background())
	return c, nil
}

// NewTransport returns a transport like the default one, to be wrapped for [Config.HTTPClient].
// It uses no proxy, and keeps enough idle connections. tlsConfig may be nil.
func NewTransport(tlsConfig *tls.Config) *http.Transport {
	return newTransport(tlsConfig, newDialer(connectTimeout))
}

func newDialer(timeout time.Duration) net.Dialer {
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: keepAliveIdle, Interval: keepAliveInterval, Count: keepAliveCount}
	return net.Dialer{Timeout: timeout, KeepAliveConfig: keepAlive}
}

func newTransport(tlsConfig *tls.Config, dialer net.Dialer) *http.Transport {
	return &http.Transport{
		DialContext:         dialSilentLast(dialer),
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: handshakeTimeout,
		MaxIdleConnsPerHost: maxInFlight,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
}

// Close ends all calls with [ErrClosed], and stops probing. It closes the connections, unless they
// belong to [Config.HTTPClient]. It always returns nil.
func (c *Client) Close() error {
	c.stop()
	if c.ownsTransport {
		c.http.CloseIdleConnections()
	}
	return nil
}

// OnFallback reports whether calls currently go to [Config.FallbackEndpoints].
func (c *Client) OnFallback() bool {
	return c.regions.fallback != nil && c.regions.target().region == c.regions.fallback
}

func (c *Client) setRegions(config Config) *Error {
	if len(config.Endpoints) == 0 {
		return invalid("a client needs at least one endpoint")
	}
	var bases [2][]string
	regionOf := map[string]int{}
	for i, texts := range [][]string{config.Endpoints, config.FallbackEndpoints} {
		for _, text := range texts {
			u, err := url.Parse(text)
			if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "?#") {
				// The URL may contain a password, so it is not shown.
				return invalid("an endpoint has the form http://host:port or https://host:port, without credentials or query")
			}
			base := strings.TrimRight(u.String(), "/")
			if u.Scheme == "http" && (config.CAFile != "" || config.TLS != nil) {
				return invalid("%s would be plaintext: with CAFile or TLS, all endpoints must be https://", base)
			}
			if earlier, seen := regionOf[base]; !seen {
				regionOf[base], bases[i] = i, append(bases[i], base)
			} else if earlier != i {
				return invalid("%s is in both Endpoints and FallbackEndpoints", base)
			}
		}
	}
	c.regions = newRegions(bases[0], bases[1])
	return nil
}

func (c *Client) setHTTP(config Config) *Error {
	// A redirect could turn a write into a GET, or take the API key elsewhere.
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if config.HTTPClient != nil {
		if config.CAFile != "" || config.TLS != nil {
			return invalid("with HTTPClient, configure TLS in its transport instead of CAFile or TLS")
		}
		c.http.Transport, c.http.Jar = config.HTTPClient.Transport, config.HTTPClient.Jar
		return nil
	}
	tlsConfig := cmp.Or(config.TLS.Clone(), &tls.Config{})
	if config.CAFile != "" {
		pem, err := os.ReadFile(config.CAFile)
		if err != nil {
			return invalid("CAFile: %w", err)
		}
		tlsConfig.RootCAs = x509.NewCertPool()
		if !tlsConfig.RootCAs.AppendCertsFromPEM(pem) {
			return invalid("CAFile %s has no PEM certificate", config.CAFile)
		}
	}
	if tlsConfig.RootCAs == nil && slices.ContainsFunc(slices.Concat(config.Endpoints, config.FallbackEndpoints), isHTTPS) {
		// The first handshake would read the system's CAs within its time limit, and if that passes, net/http drops the verdict.
		// A failure here is reported by the handshake.
		x509.SystemCertPool()
	}
	c.http.Transport, c.ownsTransport = NewTransport(tlsConfig), true
	return nil
}

func isHTTPS(endpoint string) bool { return strings.HasPrefix(strings.ToLower(endpoint), "https:") }

// interruption returns an error if the context has ended or the client is closed.
func (c *Client) interruption(ctx context.Context) *Error {
	switch err := ctx.Err(); {
	case c.lifetime.Err() != nil:
		return newError(ErrClosed, "the client is closed")
	case errors.Is(err, context.DeadlineExceeded):
		return newError(ErrTimeout, "%w", err)
	case err != nil:
		return newError(ErrCanceled, "%w", err)
	}
	return nil
}

func (c *Client) sleep(ctx context.Context, pause time.Duration) *Error {
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	case <-c.lifetime.Done():
	}
	return c.interruption(ctx)
}
