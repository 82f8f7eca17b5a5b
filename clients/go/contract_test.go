package atoll

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"reflect"
	"testing"
	"time"
)

type retryCase struct {
	Name, Operation     string
	Forgotten           string
	Calls               int
	ValueBytes          int `json:"value_bytes"`
	TimeoutMs           int `json:"timeout_ms"`
	StallTimeoutMs      int `json:"stall_timeout_ms"`
	Endpoints, Fallback []any
	Expect              struct {
		callResult
		Requests        []*int
		Hedges          *int
		Repeated        any
		RequestsMax     int   `json:"requests_max"`
		BatchSizes      []int `json:"batch_sizes"`
		MinGapMs        int64 `json:"min_gap_ms"`
		OnFallback      bool  `json:"on_fallback"`
		LaterOnFallback *bool `json:"later_on_fallback"`
	}
}

type callResult struct {
	Result, Error any
	Lines         []any
}

// decodeStrictly fails for a field that these tests would ignore.
func decodeStrictly(t *testing.T, text []byte, into any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	check(t, decoder.Decode(into))
}

// runContract runs the cases that depend on time, or the others.
func runContract(t *testing.T, areTimed bool, run func(*testing.T, retryCase, *scene)) {
	t.Parallel()
	var contract struct {
		Format []string
		Steps  map[string]step
		Cases  []retryCase
	}
	decodeStrictly(t, must(os.ReadFile("../retry-cases.json"))(t), &contract)
	for _, c := range contract.Cases {
		if isTimed := c.TimeoutMs > 0 || c.StallTimeoutMs > 0; isTimed == areTimed {
			t.Run(c.Name, func(t *testing.T) {
				t.Parallel()
				run(t, c, &scene{named: contract.Steps})
			})
		}
	}
}

func TestRetryContract(t *testing.T) {
	runContract(t, false, func(t *testing.T, c retryCase, s *scene) { check(t, c.play(t, s)) })
}

func (c retryCase) play(t *testing.T, s *scene) error {
	s.t, s.ctx = t, t.Context()
	s.forgotten = c.Forgotten
	client := connect(t, Config{Endpoints: s.start(c.Endpoints), FallbackEndpoints: s.start(c.Fallback), Timeout: time.Duration(cmp.Or(c.TimeoutMs, c.StallTimeoutMs)) * time.Millisecond})
	transport := client.http.Transport.(*http.Transport)
	if s.inMemory != nil {
		transport.DialContext = s.dial
	} else {
		// No case is about the time limit of a connection, which a stall of the machine can exceed.
		transport.DialContext = dialSilentLast(net.Dialer{Timeout: patience})
	}
	defer client.Close()
	if c.Forgotten != "" {
		s.warmUp(client)
	}
	for range cmp.Or(c.Calls, 1) {
		if err := differs("result", c.operate(t.Context(), client), c.Expect.callResult); err != nil {
			return err
		}
	}
	if err := differs("on fallback", client.OnFallback(), c.Expect.OnFallback); err != nil {
		return err
	}
	if later := c.Expect.LaterOnFallback; later != nil {
		s.isLater.Store(true)
		time.Sleep(3 * time.Second)
		until(t, func() bool { return client.OnFallback() == *later })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(c.checkCounts(s), c.checkHeaders(s.requests), c.checkBatches(t, s.requests))
}

func (c retryCase) operate(ctx context.Context, client *Client) (got callResult) {
	var object Object
	var err error
	switch bucket := client.Bucket("b"); c.Operation {
	case "get":
		object, err = bucket.Get(ctx, "k")
	case "watch":
		for object, err = range bucket.Watch(ctx, "k", WithCausalContext("c0")) {
			break
		}
	case "put":
		_, err = bucket.Put(ctx, "k", make([]byte, cmp.Or(c.ValueBytes, 1)))
		got.Result = "ok"
	case "change":
		got.Result, err = "ok", bucket.Change(ctx, "k", Increment(1))
	case "list":
		var keys []any
		for key, failure := range bucket.List(ctx, "") {
			keys, err = append(keys, key), failure
		}
		got.Result = keys
	case "batch":
		results, _ := client.Batch(ctx, []Op{OpPut("b", "k0", "v"), OpPut("b", "k1", "v")})
		for _, result := range results {
			got.Lines = append(got.Lines, facts(result.Err))
		}
	}
	if object.Exists() {
		got.Result, err = object.Text()
	}
	if err != nil {
		return callResult{Error: facts(err)}
	}
	return got
}

func facts(err error) any {
	if err == nil {
		return "ok"
	}
	e := err.(*Error)
	return map[string]any{"code": string(e.Code), "outcome": string(e.Outcome), "retryable": e.Retryable}
}

func differs(what string, got, want any) error {
	if reflect.DeepEqual(got, want) {
		return nil
	}
	return fmt.Errorf("%s: got %+v, want %+v", what, got, want)
}

func (c retryCase) checkCounts(s *scene) error {
	for i, want := range c.Expect.Requests {
		if want != nil && *s.counts[i] != *want {
			return fmt.Errorf("server %d got %d requests, want %d", i, *s.counts[i], *want)
		}
	}
	if limit := c.Expect.RequestsMax; limit > 0 && len(s.requests) > limit {
		return fmt.Errorf("got %d requests, want at most %d", len(s.requests), limit)
	}
	if gap := c.Expect.MinGapMs; gap > 0 && s.requests[1].at.Sub(s.requests[0].at).Milliseconds() < gap {
		return fmt.Errorf("the retry came within %d ms", gap)
	}
	return nil
}

func (c retryCase) checkHeaders(requests []*received) (err error) {
	hedges, repeated, keys := map[string]int{}, map[string]int{}, map[string]int{}
	for _, r := range requests {
		hedges[r.header.Get("X-Atoll-Hedge")]++
		repeated[r.header.Get("X-Atoll-Repeated")]++
		if key := r.header.Get("Idempotency-Key"); key != "" {
			keys[key]++
		} else if c.Operation == "put" || c.Operation == "change" {
			return errors.New("a write has no idempotency key")
		}
		if r.header.Get("X-Atoll-Timeout-Ms") == "" {
			return errors.New("a request has no timeout")
		}
	}
	switch want := c.Expect.Repeated.(type) {
	case float64:
		err = differs("repeated", repeated["true"], int(want))
	case string:
		err = differs(want, repeated["true"], len(requests)-1)
	}
	if c.Expect.Hedges != nil {
		err = errors.Join(err, differs("hedges", hedges["true"], *c.Expect.Hedges))
	}
	if len(keys) > 0 {
		err = errors.Join(err, differs("idempotency keys", len(keys), cmp.Or(c.Calls, 1)))
	}
	return err
}

func (c retryCase) checkBatches(t *testing.T, requests []*received) (err error) {
	if c.Operation != "batch" || len(requests) == 0 {
		return nil
	}
	sizes, keys, pairs := make([]int, len(requests)), map[string]bool{}, map[string]bool{}
	for i, r := range requests {
		for text := range bytes.Lines(r.body) {
			var op map[string]string
			check(t, json.Unmarshal(text, &op))
			keys[op["idempotency_key"]], pairs[op["key"]+op["idempotency_key"]] = true, true
			sizes[i]++
		}
	}
	if c.Expect.BatchSizes != nil {
		err = differs("batch sizes", sizes, c.Expect.BatchSizes)
	}
	return errors.Join(err, differs("idempotency keys", []int{len(keys), len(pairs)}, []int{2, 2}))
}
