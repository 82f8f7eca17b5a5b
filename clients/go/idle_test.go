package atoll

import (
	"net/http"
	"net/http/httptrace"
	"sync"
	"testing"
	"time"
)

func TestFailureReplacesOnlyTheIdleConnectionsOfItsEndpoint(t *testing.T) {
	t.Parallel()
	const idle = 4
	var together sync.WaitGroup
	together.Add(idle + 1)
	release := make(chan struct{})
	var mu sync.Mutex
	peers := map[int32]string{}
	failing := serve(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		peers[number] = r.RemoteAddr
		mu.Unlock()
		if number <= idle+1 {
			together.Done()
			together.Wait()
		}
		if r.URL.Path == "/v1/kv/b/slow" {
			<-release
		}
		if number == idle+2 {
			panic(http.ErrAbortHandler)
		}
	})
	shared := &http.Client{Transport: NewTransport(nil)}
	client := connect(t, Config{Endpoints: failing, HTTPClient: shared})
	put := func(key string) error {
		r := objectRequest(forPut, http.MethodPut, "b", key, nil)
		r.setValue("v")
		_, err := send(t.Context(), client, r, parseWrite)
		return err.orNil()
	}
	healthy := serve(t, func(int32, http.ResponseWriter, *http.Request) {})
	other := connect(t, Config{Endpoints: healthy, HTTPClient: shared}).Bucket("b")
	check(t, errOf(other.Put(t.Context(), "k", "v")))

	results := make(chan error)
	go func() { results <- put("slow") }()
	for range idle {
		go func() { results <- put("k") }()
	}
	for range idle {
		check(t, <-results)
	}
	check(t, put("k"))
	close(release)
	check(t, <-results)

	mu.Lock()
	defer mu.Unlock()
	// The slow call was not repeated, and the retry came on a new connection.
	equal(t, len(peers), idle+3)
	for number := range int32(idle + 3) {
		equal(t, peers[number] == peers[idle+3], false)
	}
	wasReused := false
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { wasReused = info.Reused }}
	check(t, errOf(other.Put(httptrace.WithClientTrace(t.Context(), trace), "k", "v")))
	equal(t, wasReused, true)
}

func TestAttemptsThatFailTogetherReplaceConnectionsOnce(t *testing.T) {
	var idle idleConnections
	startedAt := time.Now().Add(-time.Second)
	idle.noteFailure(startedAt)
	first := idle.failedAt
	idle.noteFailure(startedAt)
	equal(t, idle.failedAt, first)
}
