package atoll

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"
)

// call makes the attempts of one request, by the rules of clients/README.md. All its decisions are made
// on the caller's goroutine. Each attempt has another, which only does the HTTP exchange.
type call struct {
	client  *Client
	request *request
	span    *span
	parse   func(response) error

	beganAt, deadline time.Time
	hedgeDelay, grace time.Duration

	open     []*attempt
	finished chan *attempt
	// reported is the latest failure from the highest source, and final the first that is not retried.
	reported *failure
	final    *Error
	wasShed  bool
	// Once maybeApplied is set, no later error can promise that nothing has changed.
	maybeApplied bool

	visit
}

// visit is the part of a call's state that starts anew after a region failover.
type visit struct {
	target target
	// route has the next endpoint first.
	route          []*endpoint
	prefersServing bool
	last           *attempt
	lastAt         time.Time
	count          int
	// freeRefusals is how many more refusals to serve do not count as attempts.
	freeRefusals int
	// nextAt is when another attempt is wanted, or zero. That is a hedge unless isBackingOff.
	nextAt       time.Time
	isBackingOff bool
	// Attempts continue until one starts after noticedBy, when routers would know of an outage.
	noticedBy time.Time
	// isFailing is true if the last failure counts toward a failover.
	isFailing bool
	hasPinged bool
}

// send makes one call. Abandoned attempts may read the request afterwards, so it must not be changed.
func send[T any](ctx context.Context, c *Client, r *request, parse func(response) (T, error)) (T, *Error) {
	ctx, span := c.startSpan(ctx, r.operation, r.bucket)
	result, err := sendInSpan(ctx, c, span, r, parse)
	span.end(err)
	return result, err
}

func sendInSpan[T any](ctx context.Context, c *Client, span *span, r *request, parse func(response) (T, error)) (T, *Error) {
	var result, zero T
	_, err := c.call(ctx, span, r, func(reply response) (err error) {
		result, err = parse(reply)
		return err
	})
	if err != nil {
		return zero, err
	}
	return result, nil
}

// call also reports whether an attempt other than the successful one may have been applied.
func (c *Client) call(ctx context.Context, span *span, r *request, parse func(response) error) (bool, *Error) {
	now, timeout := time.Now(), cmp.Or(r.timeout, c.timeout)
	// A router answers a very short poll at once, so a watch would spin just before its deadline.
	if deadline, ok := ctx.Deadline(); ok && !r.isWatch {
		timeout = min(timeout, deadline.Sub(now))
	}
	state := &call{
		client: c, request: r, span: span, parse: parse, finished: make(chan *attempt),
		beganAt: now, deadline: now.Add(timeout), grace: responseGrace,
		hedgeDelay: min(max(timeout/hedgeDelayDivisor, c.minHedgeDelay), timeout/2),
	}
	if r.isBulk || r.isWatch {
		state.hedgeDelay, state.grace = timeout/2, longResponseGrace
	}
	err := cmp.Or(r.err, c.interruption(ctx))
	if err == nil {
		err = state.explainTimeout(state.run(ctx))
	}
	for _, a := range state.open {
		state.abandon(a)
	}
	if err != nil {
		err.Outcome, err.IdempotencyKey = unknownIf(state.maybeApplied), r.idempotencyKey
	}
	return state.maybeApplied, err
}

func (c *call) run(ctx context.Context) *Error {
	c.client.budget.noteCall()
	c.enter(c.client.regions.target())
	c.start(ctx)
	for {
		select {
		case a := <-c.finished:
			if a.err == errLeftQueue {
				c.requeue(ctx, a)
			}
			// An attempt that was canceled or never left the queue says nothing about its endpoint.
			isResult := a.err == nil || ctx.Err() == nil && a.startedAt.Load() != nil
			if isResult && slices.Contains(c.open, a) && c.finish(a) {
				return nil
			}
		case <-time.After(c.untilNextEvent()):
		case <-ctx.Done():
		case <-c.client.lifetime.Done():
		}
		if err := c.client.interruption(ctx); err != nil {
			return cmp.Or(c.final, err)
		}
		if !c.advance(ctx) {
			return c.reportedError()
		}
	}
}

func (c *call) enter(t target) {
	regions := c.client.regions
	c.visit = visit{target: t, route: regions.route(t), prefersServing: regions.prefersServing(), nextAt: c.beganAt}
	if c.prefersServing {
		c.freeRefusals = len(c.route)
	}
}

func (c *call) abandon(a *attempt) {
	if a.abandon() && c.request.isWrite {
		c.maybeApplied = true
	}
}

// advance starts an attempt if one is due, and reports whether there is anything left to wait for.
func (c *call) advance(ctx context.Context) bool {
	now := time.Now()
	c.noteOverdue(now)
	isInFlight := slices.ContainsFunc(c.open, (*attempt).maybeSent)
	if c.final != nil && !(c.request.isWrite && isInFlight) {
		return false
	}
	if !now.Before(c.deadline) {
		return isInFlight && now.Sub(c.deadline) < c.grace
	}
	c.followFailover()
	if c.mayAttempt() && !now.Before(c.nextAt) {
		isHedge := c.count > 0 && !c.isBackingOff
		if isHedge && !c.client.budget.spendUnlessServed(c.request.isWrite, c.beganAt) {
			c.nextAt = now.Add(hedgeRecheck)
		} else {
			c.start(ctx)
		}
	}
	return len(c.open) > 0 || c.mayAttempt()
}

func (c *call) followFailover() {
	current := c.client.regions.target()
	// Open attempts may finish in a region that still serves.
	if current == c.target || len(c.open) > 0 && c.target.requiresServing && !c.outage().haveAllFailed {
		return
	}
	c.open = slices.DeleteFunc(c.open, func(a *attempt) bool {
		a.isOverdue = true
		if a.maybeSent() && !c.request.isWatch {
			return false
		}
		c.abandon(a)
		return true
	})
	c.enter(current)
}

func (c *call) outage() outageStatus { return c.client.regions.outageOf(c.target) }

func (c *call) hasUsedAttempts() bool { return c.count >= max(maxAttempts, len(c.route)) }

// mayAttempt reports whether an attempt starts at nextAt, unless something happens before.
func (c *call) mayAttempt() bool {
	if c.final != nil || c.nextAt.IsZero() || !c.nextAt.Before(c.deadline) || !slices.ContainsFunc(c.route, c.isFree) {
		return false
	}
	return !c.hasUsedAttempts() || c.isFailing || c.lastAt.Before(c.noticedBy) || c.outage().haveAllFailed
}

func (c *call) isFree(e *endpoint) bool {
	open := 0
	for _, a := range c.open {
		if a.endpoint == e {
			open++
		}
	}
	// A single endpoint may be a load balancer, which can pass a second attempt to another router.
	return open == 0 || open == 1 && len(c.route) == 1
}

func (c *call) start(ctx context.Context) {
	if prefers := c.client.regions.prefersServing(); prefers != c.prefersServing {
		c.prefersServing, c.route = prefers, c.client.regions.route(c.target)
	}
	i := slices.IndexFunc(c.route, c.isFree)
	a := &attempt{endpoint: c.route[i], header: http.Header{}, deadline: c.deadline, done: make(chan struct{})}
	a.wasAvoided = c.client.regions.isAvoided(a.endpoint)
	c.route = slices.Concat(c.route[i+1:], c.route[:i+1])
	if c.request.isWrite && (c.request.isRepeated || c.maybeApplied || len(c.open) > 0) {
		a.header.Set(headerRepeated, "true")
	}
	if len(c.open) > 0 {
		a.header.Set(headerHedge, "true")
	}
	if c.target.requiresServing || c.prefersServing {
		a.header.Set(headerRequireServing, servingRegion)
	}
	c.span.noteStart(a)
	c.open, c.last, c.lastAt = append(c.open, a), a, time.Now()
	c.count, c.nextAt, c.isBackingOff = c.count+1, time.Time{}, false

	ctx, a.cancel = context.WithCancel(ctx)
	go func() {
		defer a.cancel()
		a.response, a.err = c.client.exchange(ctx, c.request, a)
		close(a.done)
		select {
		case c.finished <- a:
		case <-ctx.Done():
		}
	}()
}

// requeue moves an unsent attempt to the next endpoint. That needs no budget, and counts as the same attempt.
func (c *call) requeue(ctx context.Context, a *attempt) {
	if i := slices.Index(c.open, a); i >= 0 {
		c.open, c.count = slices.Delete(c.open, i, i+1), c.count-1
		if c.final == nil && !c.isBackingOff {
			c.start(ctx)
		}
	}
}

// untilOverdue is the least time until the attempt counts as unanswered. Time in the queue does not count.
func (c *call) untilOverdue(a *attempt, now time.Time) time.Duration {
	switch startedAt := a.startedAt.Load(); {
	case startedAt == nil:
		return max(c.hedgeDelay, time.Millisecond)
	case c.request.isWatch:
		return c.deadline.Sub(now) + responseGrace
	default:
		return c.hedgeDelay - now.Sub(*startedAt)
	}
}

func (c *call) noteOverdue(now time.Time) {
	for _, a := range c.open {
		switch {
		case !a.isOverdue && c.untilOverdue(a, now) <= 0:
			a.isOverdue = true
			a.noteUnanswered()
			c.client.regions.noteOverdue(a.endpoint)
			c.client.probeIfNeeded()
			c.ping()
			if a == c.last && !c.isBackingOff {
				c.nextAt = now
			}
		case a.isOverdue && a.endpoint.region == c.target.region && now.Sub(c.outage().lastSuccessAt) >= outagePause:
			// The routers may have noticed an outage since the last ping.
			c.ping()
		}
	}
}

// ping finds out whether the region is lost, or only this call is slow.
func (c *call) ping() {
	if c.client.regions.fallback == nil {
		return
	}
	left := c.deadline.Sub(c.beganAt) - c.hedgeDelay
	// Half of the time is kept for the other region.
	c.client.pingAll(c.target, min(max(left/2, unreachablePause), pingTimeout))
	c.hasPinged = true
}

func (c *call) untilNextEvent() time.Duration {
	now := time.Now()
	wait := c.deadline.Sub(now)
	if wait > 0 && c.mayAttempt() {
		wait = c.nextAt.Sub(now)
	} else if wait <= 0 && slices.ContainsFunc(c.open, (*attempt).maybeSent) {
		wait += c.grace
	}
	// Pings and other calls can change the target, or end the retries, at any time.
	if c.hasPinged || len(c.open) == 0 {
		wait = min(wait, unreachablePause)
	}
	for _, a := range c.open {
		if !a.isOverdue {
			wait = min(wait, c.untilOverdue(a, now))
		}
	}
	return wait
}

// finish records the result of an attempt, and reports whether it is a success.
func (c *call) finish(a *attempt) bool {
	c.open = slices.DeleteFunc(c.open, func(other *attempt) bool { return other == a })
	c.span.noteResult(a)
	f := classify(c.request, a, c.parse)
	// A second connection means that the application's transport has resent the request.
	if c.request.isWrite && (a.connections.Load() > 1 || f != nil && f.err.Outcome == Unknown) {
		c.maybeApplied = true
	}
	c.client.regions.noteResult(a, f, false)
	c.client.probeIfNeeded()
	if f == nil {
		c.client.budget.noteSuccess(c.request.isWrite, *a.startedAt.Load())
		return true
	}
	// Other routers may still serve, and a proxy may end a poll only because it is long.
	if f.isNotServing || f.isDown && c.request.isWatch {
		c.ping()
	}
	if c.reported == nil || f.source >= c.reported.source {
		c.reported = f
	}
	if !f.isRetried {
		c.final = cmp.Or(c.final, f.err)
	} else if slices.Contains(c.route, a.endpoint) {
		c.planRetry(f)
	}
	return false
}

func (c *call) planRetry(f *failure) {
	now, retryAfter := time.Now(), f.err.RetryAfter
	switch {
	case f.isNotServing:
		retryAfter = 0
		if c.freeRefusals > 0 {
			c.count, c.freeRefusals = c.count-1, c.freeRefusals-1
		}
	case f.isShed() && !c.wasShed && len(c.route) > 1:
		// This router may be the only busy one.
		c.count, c.wasShed, retryAfter = c.count-1, true, 0
	}
	if c.target.requiresServing && f.err.mayBeOutage() && c.noticedBy.IsZero() {
		c.noticedBy = now.Add(outageNoticeTime)
	}
	c.isFailing = c.target.region != nil && (f.isDown || f.isNotServing)

	pause := backoff(c.count - 1)
	switch {
	case c.isFailing && (c.hasUsedAttempts() || c.outage().haveAllFailed):
		pause = unreachablePause
	case !c.noticedBy.IsZero() && c.hasUsedAttempts():
		pause = backoff(0) + max(retryAfter, outagePause)
	case f.err.Status == http.StatusTooManyRequests || c.count >= len(c.route):
		pause += retryAfter
	}
	// An earlier Retry-After, or the budget's denial, still holds.
	if at := now.Add(pause); !c.isBackingOff || at.After(c.nextAt) {
		c.nextAt = at
	}
	c.isBackingOff = true
	if c.mayAttempt() && !c.payForRetry(f) {
		c.nextAt = c.deadline
	}
}

func (c *call) payForRetry(f *failure) bool {
	if f.isShed() {
		return c.client.budget.spend()
	}
	// These add no load to the cluster, or lead to a failover.
	isFree := f.source != fromRouter || f.isNotServing || f.err.Status == http.StatusTooManyRequests || !c.noticedBy.IsZero()
	return isFree || c.client.budget.spendUnlessServed(c.request.isWrite, c.beganAt)
}

// explainTimeout adds a rejected certificate to a timeout, which would otherwise hide it.
func (c *call) explainTimeout(err *Error) *Error {
	if err == nil || err.Code != ErrTimeout || c.reported == nil || c.reported.source != fromCertificate {
		return err
	}
	err.Detail += "; before that, " + c.reported.err.Detail
	err.cause = errors.Join(err.cause, c.reported.err.cause)
	return err
}

func (c *call) reportedError() *Error {
	switch {
	case c.final != nil:
		return c.final
	case len(c.open) > 0 && c.open[0].startedAt.Load() == nil:
		return newError(ErrTimeout, "no connection to %s was free in time", c.open[0].endpoint.base)
	case len(c.open) > 0:
		return newError(ErrTimeout, "%s did not respond in time", c.open[0].endpoint.base)
	}
	return c.reported.err
}
