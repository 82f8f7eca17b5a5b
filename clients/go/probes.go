package atoll

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// Values of X-Atoll-Require-Serving.
const (
	servingRegion   = "region"
	servingCaughtUp = "caught-up"
)

func (c *Client) probe(e *endpoint, path, required string, timeout time.Duration, parse func(response) error) (*attempt, *failure) {
	r := &request{method: http.MethodGet, path: path, isProbe: true}
	a := &attempt{endpoint: e, header: http.Header{headerRequireServing: {required}}, deadline: time.Now().Add(timeout)}
	ctx, cancel := context.WithDeadline(c.lifetime, a.deadline)
	defer cancel()
	a.response, a.err = c.exchange(ctx, r, a)
	if ctx.Err() != nil {
		a.noteUnanswered()
	}
	return a, classify(r, a, parse)
}

func (c *Client) ping(e *endpoint, timeout time.Duration) (*attempt, *failure) {
	return c.probe(e, "/v1/ping", servingRegion, timeout, func(response) error { return nil })
}

// pingAll pings the target's endpoints in the background, until any request succeeds there or the client
// leaves it. Calls share these pings, so an endpoint has at most one in flight.
func (c *Client) pingAll(t target, timeout time.Duration) {
	lastSuccessAt := c.regions.outageOf(t).lastSuccessAt
	isUndecided := func() bool {
		return c.lifetime.Err() == nil && c.regions.target() == t && c.regions.outageOf(t).lastSuccessAt.Equal(lastSuccessAt)
	}
	keepPinging := func(e *endpoint) {
		defer e.isPinged.Store(false)
		for isUndecided() {
			a, f := c.ping(e, timeout)
			if !isUndecided() {
				return
			}
			c.regions.noteResult(a, f, true)
			c.probeIfNeeded()
			// If both regions are lost, failed pings decide nothing.
			if t.region == nil || c.sleep(c.lifetime, unreachablePause-time.Since(*a.startedAt.Load())) != nil {
				return
			}
		}
	}
	for _, r := range c.regions.of(t) {
		for _, e := range r.endpoints {
			if e.isPinged.CompareAndSwap(false, true) {
				go keepPinging(e)
			}
		}
	}
}

// probeIfNeeded keeps one goroutine probing while a region is lost or behind.
func (c *Client) probeIfNeeded() {
	lost, isCatchingUp := c.regions.lost()
	if len(lost) == 0 && !isCatchingUp || !c.isProbing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		if c.sleep(c.lifetime, recoveryInterval) == nil {
			c.probeForRecovery()
			c.isProbing.Store(false)
			c.probeIfNeeded()
		}
	}()
}

func (c *Client) probeForRecovery() {
	round := c.probeRounds.Add(1)
	lost, _ := c.regions.lost()
	for _, r := range lost {
		// Any router may be the first to serve again.
		a, f := c.ping(r.endpoints[round%uint64(len(r.endpoints))], recoveryPingTimeout)
		c.regions.noteResult(a, f, true)
	}
	if _, isCatchingUp := c.regions.lost(); isCatchingUp && c.hasCaughtUp() {
		c.regions.noteCaughtUp()
	}
}

type health struct {
	Status string `json:"status"`
	// Links is nil if a proxy hides the document.
	Links []json.RawMessage `json:"regions"`
}

func (c *Client) hasCaughtUp() bool {
	first, ok := c.health(c.regions.first, servingCaughtUp)
	if !ok || first.Status == "unavailable" {
		return false
	}
	if first.Links == nil || len(first.Links) > 0 {
		return true
	}
	// A rebuilt cluster has no link yet, so it does not know what it lacks.
	fallback, ok := c.health(c.regions.fallback, servingRegion)
	return ok && len(fallback.Links) == 0
}

func (c *Client) health(r *region, required string) (report health, ok bool) {
	parse := func(reply response) error { return json.Unmarshal(reply.body, &report) }
	_, f := c.probe(c.regions.route(target{region: r})[0], "/v1/cluster/health", required, healthTimeout, parse)
	// A proxy that hides this route must not prevent the return.
	return report, f == nil || f.err.Status == http.StatusForbidden || f.err.Status == http.StatusNotFound
}
