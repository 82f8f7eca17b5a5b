package atoll

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// regions chooses endpoints from the results of attempts and pings. Calls go to a region that serves,
// or else to one that responds, or else to both.
type regions struct {
	// fallback may be nil.
	first, fallback *region
	all             []*region

	// mu guards the fields below, and those of regions and endpoints that change.
	mu sync.Mutex
	// isFirstBehind holds from a call in the fallback until the first region has caught up.
	isFirstBehind bool
	caughtUpAt    time.Time
}

type region struct {
	endpoints []*endpoint
	turn      uint
	// A refusal to serve is a failure for the first, and a success for the second.
	notServing, notResponding outage
}

type endpoint struct {
	base   string
	region *region
	// slots has an element for each request in flight.
	slots      chan struct{}
	addresses  addresses
	idle       idleConnections
	isPinged   atomic.Bool
	avoidUntil time.Time
	isRefusing bool
}

// target is where calls go. A nil region stands for all regions: there is nothing to fail over to.
type target struct {
	region          *region
	requiresServing bool
}

// outage has the failures of a region since its last success.
type outage struct {
	outageStatus
	failed                         []*endpoint
	firstFailureAt, firstRefusalAt time.Time
	isConfirmed                    bool
}

type outageStatus struct {
	lastSuccessAt time.Time
	haveAllFailed bool
}

func (o *outage) end() { *o = outage{lastSuccessAt: time.Now()} }

func (o *outage) noteFailure(e *endpoint, since time.Time) {
	if since.Before(o.lastSuccessAt) {
		since = o.lastSuccessAt
	}
	if len(o.failed) == 0 || since.Before(o.firstFailureAt) {
		o.firstFailureAt = since
	}
	if !slices.Contains(o.failed, e) {
		o.failed = append(o.failed, e)
	}
	o.haveAllFailed = len(o.failed) == len(e.region.endpoints)
	o.isConfirmed = o.haveAllFailed && time.Since(o.firstFailureAt) >= outageConfirmTime
}

func newRegions(first, fallback []string) *regions {
	rs := &regions{first: newRegion(first)}
	rs.all = []*region{rs.first}
	if len(fallback) > 0 {
		rs.fallback = newRegion(fallback)
		rs.all = append(rs.all, rs.fallback)
	}
	return rs
}

func newRegion(bases []string) *region {
	r := &region{turn: rand.Uint()}
	for _, base := range bases {
		r.endpoints = append(r.endpoints, &endpoint{base: base, region: r, slots: make(chan struct{}, maxInFlight)})
	}
	return r
}

// route returns the healthy endpoints in turn, then those that refuse to serve, then those that have failed.
func (r *region) route() []*endpoint {
	var healthy, refusing, failed []*endpoint
	now := time.Now()
	for _, e := range r.endpoints {
		switch {
		case !now.Before(e.avoidUntil):
			healthy = append(healthy, e)
		case e.isRefusing:
			refusing = append(refusing, e)
		default:
			failed = append(failed, e)
		}
	}
	oldestFirst := func(a, b *endpoint) int { return a.avoidUntil.Compare(b.avoidUntil) }
	slices.SortFunc(refusing, oldestFirst)
	slices.SortFunc(failed, oldestFirst)
	start := r.turn % uint(max(len(healthy), 1))
	r.turn++
	return slices.Concat(healthy[start:], healthy[:start], refusing, failed)
}

// isLastResort is true if no router serves, but some respond.
func (r *region) isLastResort() bool {
	return r.notServing.haveAllFailed && !r.notServing.firstRefusalAt.IsZero()
}

func (r *region) noteFailure(e *endpoint, since time.Time) {
	e.avoidUntil, e.isRefusing = time.Now().Add(avoidTime), false
	r.notResponding.noteFailure(e, since)
	r.notServing.noteFailure(e, since)
}

func (r *region) noteRefusal(e *endpoint) {
	now := time.Now()
	r.notResponding.end()
	if r.notServing.firstRefusalAt.IsZero() {
		r.notServing.firstRefusalAt = now
	}
	r.notServing.noteFailure(e, now)
	e.avoidUntil, e.isRefusing = now.Add(avoidTime), true
	if r.notServing.isConfirmed {
		// No router serves, so one that responds is the best choice.
		e.avoidUntil = time.Time{}
	}
}

// isAvoided is true if the endpoint has failed, and another of its region has not.
func (rs *regions) isAvoided(e *endpoint) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	isHealthy := func(e *endpoint) bool { return !time.Now().Before(e.avoidUntil) }
	return !isHealthy(e) && slices.ContainsFunc(e.region.endpoints, isHealthy)
}

func (rs *regions) of(t target) []*region {
	if t.region == nil {
		return rs.all
	}
	return []*region{t.region}
}

func (rs *regions) target() target {
	if rs.fallback == nil {
		return target{}
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	preferred := rs.all
	if rs.isFirstBehind {
		preferred = []*region{rs.fallback, rs.first}
	}
	for _, r := range preferred {
		if !r.notServing.isConfirmed {
			return target{region: r, requiresServing: true}
		}
	}
	for _, r := range rs.all {
		if !r.notResponding.isConfirmed {
			return target{region: r}
		}
	}
	return target{}
}

func (rs *regions) route(t target) (route []*endpoint) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.of(t) {
		route = append(route, r.route()...)
	}
	return route
}

// outageOf describes the outage that would make calls leave the target.
func (rs *regions) outageOf(t target) outageStatus {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	switch {
	case t.region == nil:
		return outageStatus{}
	case t.requiresServing:
		return t.region.notServing.outageStatus
	}
	return t.region.notResponding.outageStatus
}

// prefersServing is true if a client without a fallback asks for a router that serves.
// A single endpoint may be a proxy, which makes that choice itself.
func (rs *regions) prefersServing() bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.fallback == nil && len(rs.first.endpoints) > 1 && !rs.first.isLastResort()
}

// noteResult records a finished attempt. f is nil for a success.
func (rs *regions) noteResult(a *attempt, f *failure, isPing bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	e, r, sentAt := a.endpoint, a.endpoint.region, *a.startedAt.Load()
	switch {
	case f != nil && f.isDown && isPing:
		r.noteFailure(e, sentAt)
	case f != nil && f.isDown:
		r.noteFailure(e, time.Now())
	case f != nil && f.isNotServing:
		r.noteRefusal(e)
	default:
		e.avoidUntil, e.isRefusing = time.Time{}, false
		r.notResponding.end()
		// A router still finishes the requests that it accepted before it noticed an outage.
		if a.header.Get(headerRequireServing) != "" && !sentAt.Before(r.notServing.firstRefusalAt) {
			r.notServing.end()
		}
		if !isPing && r == rs.fallback && sentAt.After(rs.caughtUpAt) {
			rs.isFirstBehind = true
		}
	}
}

// noteOverdue records an unanswered attempt. With a fallback, pings decide whether its endpoint has failed.
func (rs *regions) noteOverdue(e *endpoint) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.fallback == nil {
		e.region.noteFailure(e, time.Now())
	} else {
		e.avoidUntil = time.Now().Add(avoidTime)
	}
}

func (rs *regions) noteCaughtUp() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.caughtUpAt, rs.isFirstBehind = time.Now(), false
}

// lost returns the regions whose recovery only a probe can show, and whether the first is catching up.
func (rs *regions) lost() (lost []*region, isCatchingUp bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.all {
		if rs.fallback == nil && r.isLastResort() || rs.fallback != nil && r.notServing.isConfirmed {
			lost = append(lost, r)
		}
	}
	return lost, rs.isFirstBehind && !rs.first.notServing.isConfirmed
}
