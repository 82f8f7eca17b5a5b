package atoll

import "time"

// Calls.
const (
	// After a hedge, this still leaves more than a router's own default of two seconds.
	defaultTimeout = 5 * time.Second
	// Routers accept no longer deadline.
	maxTimeout = time.Minute
	// A call waits this long after its deadline for the router's error, which has the outcome.
	responseGrace = 250 * time.Millisecond
	// The same for batches and polls, whose responses can be large or late.
	longResponseGrace = 2 * time.Second
	// Attempts per call, unless there are more endpoints. More would only add load.
	maxAttempts = 3
	// A hedge starts after this part of the timeout, so that most of the time is left for it.
	hedgeDelayDivisor = 10
	// Earlier hedges would add load to a cluster that is merely slow.
	minHedgeDelay = time.Second
	// A hedge without budget is reconsidered this often, as other calls may have earned some.
	hedgeRecheck = 250 * time.Millisecond
	// The bound of the random backoff doubles from the first to the second, which spreads retries out.
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
	// Calls per page or batch request, so that a long job outlasts a short failure.
	maxRounds = 4
	// Merges per update. A key that still conflicts has too many writers for another to help.
	maxUpdateRounds = 50
	// Writes that one update repeats without a new merge, because only the ETag has changed, as it does in a touch.
	maxUpdateResends = 20
)

// The retry budget. In the long run, retries add a fifth to the load of an overloaded cluster.
const (
	budgetBurst     = 50
	budgetPerCall   = 0.2
	budgetPerSecond = 1
	// A success within promptTime shows that there is no overload, to calls that begin within promptMemory.
	promptTime   = 500 * time.Millisecond
	promptMemory = time.Second
)

// Connections.
const (
	// Requests in flight per endpoint, without watches. More would only queue at the router.
	maxInFlight = 128
	// A host that drops packets must not use up a long deadline.
	connectTimeout = 2 * time.Second
	// net/http continues a handshake after its request is canceled. This ends those with a frozen host.
	handshakeTimeout = 5 * time.Second
	// Many load balancers close idle connections after a minute. No request should meet that moment.
	idleTimeout = 50 * time.Second
	// With these, a watch notices within six seconds that a firewall has dropped its connection.
	keepAliveIdle     = 3 * time.Second
	keepAliveInterval = time.Second
	keepAliveCount    = 3
)

// Failover.
const (
	// A failed endpoint is tried last for this long, so a frozen one rarely delays a call.
	avoidTime = 30 * time.Second
	// A region must fail for this long, so that a restart behind a load balancer causes no failover.
	outageConfirmTime = 500 * time.Millisecond
	// The pause between requests to an unreachable region. They add no load, and a call is waiting.
	unreachablePause = 100 * time.Millisecond
	// Routers report an outage within 2.5 s. With a fallback, a missed quorum is retried until then.
	outageNoticeTime = 3 * time.Second
	// The pause between those retries, which do add load.
	outagePause = 500 * time.Millisecond
	// A region that was left is probed this often, so the client returns within seconds.
	recoveryInterval = 2 * time.Second
	// Routers answer a ping at once. This allows for a round trip to another continent.
	pingTimeout = time.Second
	// No call waits for the ping of a region that was left, so it has time for a slow handshake.
	recoveryPingTimeout = 2 * time.Second
	// A health report takes a few seconds if a node hangs.
	healthTimeout = 5 * time.Second
)

// Batches, watches and feeds.
const (
	// Routers accept no larger batch request.
	maxBatchLines = 1000
	maxBatchBytes = 16 << 20
	// A router runs only some lines at once, so a batch request gets a multiple of a call's timeout.
	batchTimeoutFactor = 10
	// The longest poll of a watch, and so the time in which it notices a frozen router.
	watchPoll = 20 * time.Second
	// With a fallback, it is also the time in which a watch follows the client to the other region.
	watchPollWithFallback = 5 * time.Second
	// The pause of a feed that has caught up or failed. Each poll asks all hosts.
	feedPause = time.Second
	// A stuck feed or watch repeats its warning this often, so that an outage does not flood the log.
	warningInterval = 30 * time.Second
)
