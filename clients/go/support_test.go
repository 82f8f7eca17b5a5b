package atoll

import (
	"cmp"
	"errors"
	"iter"
	"net/http"
	"os"
	"testing"
	"time"
)

const (
	// patience is long enough for a machine that stalls.
	patience     = time.Minute
	pollInterval = 50 * time.Millisecond
)

// isNightly adds the tests that take much CPU time, and gives the shared cluster three hosts instead of one.
var isNightly = os.Getenv("NIGHTLY") != ""

func skipUnlessNightly(t *testing.T) {
	if !isNightly {
		t.Skip("it is left to the nightly run")
	}
}

// connect returns a client that starts at its first endpoint. Without a timeout, a stall causes no hedge,
// and fails no connection.
func connect(t *testing.T, config Config) *Client {
	isPatient := config.Timeout == 0
	config.Timeout = cmp.Or(config.Timeout, patience)
	client := must(New(config))(t)
	if isPatient {
		client.minHedgeDelay = patience
		if client.ownsTransport {
			client.http.Transport.(*http.Transport).DialContext = dialSilentLast(newDialer(patience))
		}
	}
	t.Cleanup(func() { client.Close() })
	for _, r := range client.regions.all {
		r.turn = 0
	}
	return client
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return value
	}
}

func errOf[T any](_ T, err error) error { return err }

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	check(t, differs("value", got, want))
}

func fails(t *testing.T, err, target error, outcome Outcome) *Error {
	t.Helper()
	var e *Error
	if !errors.Is(err, target) || !errors.As(err, &e) || e.Outcome != outcome || errors.Is(err, ErrOutcomeUnknown) != (outcome == Unknown) {
		t.Fatalf("got %v, want %v with the outcome %s", err, target, outcome)
	}
	return e
}

func collect[T any](items iter.Seq2[T, error]) (all []T, last error) {
	for item, err := range items {
		all, last = append(all, item), err
	}
	return all, last
}

// until counts polls, so that a stall does not use up its time.
func until(t *testing.T, holds func() bool) {
	t.Helper()
	for range patience / pollInterval {
		if holds() {
			return
		}
		time.Sleep(pollInterval)
	}
	t.Fatal("the condition never held")
}
