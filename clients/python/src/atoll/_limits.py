"""All limits of the client, with their reasons. Times are seconds."""

# Time for a call. After a frozen router, it leaves more than a router's own default of two seconds.
TIMEOUT_DEFAULT = 5.0

# Routers accept no longer deadline.
TIMEOUT_MAX = 60.0

# The client waits this long beyond the deadline, so that the router's own refusal arrives with its outcome.
RESPONSE_GRACE = 0.25

# The same for a batch or a poll of a watch, whose response may be large or late.
LONG_RESPONSE_GRACE = 2.0

# A hedged attempt starts after a tenth of the timeout, but no sooner than this, to avoid adding load to a slow cluster.
HEDGE_DELAY_MIN = 1.0

# A host that drops packets must not use up a long deadline.
CONNECT_TIMEOUT = 2.0

# Attempts of a call, unless there are more endpoints. More only add load to a cluster in trouble.
ATTEMPTS = 3

# Retries and hedges that a client may make at once, the calls that earn another, and those that each second earns.
# In the long run they add a fifth to the load of an overloaded cluster.
BUDGET_BURST = 50
BUDGET_CALLS_PER_ATTEMPT = 5
BUDGET_PER_SECOND = 1

# A success within this time shows that the cluster is not overloaded. It counts for calls that begin up to the second time later.
PROMPT_TIME = 0.5
PROMPT_MEMORY = 1.0

# A hedge that the budget has denied is considered again after this time.
HEDGE_RECHECK = 0.25

# Calls for one page of a listing, or for the failed lines of a batch. A long job should outlast a short failure.
ROUNDS = 4

# The pause between attempts is random, up to a bound that doubles from the first of these to the second.
BACKOFF_BASE = 0.02
BACKOFF_MAX = 1.0

# An endpoint that failed is tried last for this long. If it is frozen, calls wait for it no more often than that.
AVOID_TIME = 30.0

# A region is left only if its endpoints fail for this long. So the restart of one host behind a load balancer causes no failover.
GONE_AFTER = 0.5

# The pause between attempts at a region that does not respond. A call notices soon that it is back, or gone.
UNANSWERED_PAUSE = 0.1

# A router notices an outage of its region within about 2 s. With a fallback, a call that lacks a quorum is retried for this long.
OUTAGE_NOTICE_TIME = 3.0

# The pause between these retries, and between the pings of a silent call. A shorter one adds load to a cluster in trouble.
OUTAGE_PAUSE = 0.5

# A region that was left is probed this often. So the client is back within seconds, at almost no cost.
PING_INTERVAL = 2.0

# A router answers a ping at once. This is time for a round trip to another continent.
PING_TIMEOUT = 1.0

# A router reports its health only after a second or two if a node hangs.
HEALTH_TIMEOUT = 5.0

# Connections to one endpoint: for calls, for watches that wait, for checks of further watches, and for pings.
# Together they stay below the 256 that a router accepts from one address.
CONNECTIONS_MAX = 128
WATCHES_MAX = 100
WATCH_CHECKS_MAX = 16
PROBES_MAX = 4

# Connections of one lane that are being opened at once. A TLS handshake takes milliseconds of CPU time. Hundreds at once would
# block an event loop for so long that they all time out on a busy machine.
OPENINGS_MAX = 16

# A watch that gets no connection in this time only checks for a change. It sees changes later, and its load stays low.
WATCH_CHECK_INTERVAL = 2.0

# With this timeout or less, a router responds to a watch after one read.
WATCH_CHECK_TIMEOUT = 0.5

# Calls of an asynchronous client whose timeout is running. Further calls wait before theirs begins, so a `gather` of any size succeeds.
# So many fit into the default timeout even if the cluster serves only 60 calls per second.
ASYNC_CALLS_MAX = 256

# A request that has waited this long for a slot looks for slots that a stopped event loop holds.
SWEEP_INTERVAL = 1.0

# A thread whose second attempt waits for a slot looks this often whether it has one.
SLOT_POLL_INTERVAL = 0.01

# Bytes of one read from a socket. Most responses fit, and the buffer is cheap to allocate.
CHUNK_BYTES = 64 * 1024

# The head of a response. A router's is much smaller, even with the largest context and metadata.
HEAD_BYTES_MAX = 100 * 1024

# Routers close idle connections after 620 s, and many load balancers after 60 s. A request should not meet that moment.
IDLE_TIMEOUT = 50.0

# Connections to one endpoint that stay open when the last request ends: for calls, and in each other lane. Pings leave none.
# Nothing closes them while the process is idle. With at most 14 each, 18 idle processes fit into the router's limit.
IDLE_MAX = 8
WATCH_IDLE_MAX = 3

# A client that has given up connections gets one back in this time. So it reconnects at most 100 times per second in the long run.
GROWTH_INTERVAL = 0.01

# A request that waits for such a connection first looks after this time, unless another request ends. Shorter would cost CPU time.
GROWTH_POLL_INTERVAL = 0.05

# After a refused connection, a client gets none back for this long. It is the router's Retry-After.
REFUSAL_PAUSE = 1.0

# Concurrent calls that were refused may all be in a pause between attempts. For this long, they still count as concurrent.
REFUSAL_MEMORY = 2 * BACKOFF_MAX

# A busy client gives up this fraction of its connections this often. A call of another process gets several chances within its timeout.
OFFER_FRACTION = 0.25
OFFER_INTERVAL = 1.0

# Reads and merges of one update that meets conflicts. Among sixteen writers of one key, a merge wins at least one time in four, so one
# update in a million needs more.
UPDATE_ROUNDS = 50
# Writes that one update repeats without a new merge, because only the ETag has changed, as it does in a touch.
UPDATE_RESENDS = 20

# A watch waits from half of this time up to it at one router, so that watches do not stay in step. A router that hangs is noticed after it.
WATCH_POLL = 20.0

# The same with a fallback. A watch follows the client to the other region after it.
WATCH_POLL_WITH_FALLBACK = 5.0

# A firewall drops idle connections without notifying either side. With these TCP options the kernel notices in six seconds.
WATCH_KEEPALIVE = {"TCP_KEEPIDLE": 3, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3}

# The pause after a poll of a feed that has caught up or failed. Each poll asks all hosts.
FEED_PAUSE = 1.0

# A stuck feed or watch repeats its warning this often, so that an outage does not flood the log.
WARNING_INTERVAL = 30.0

# Routers take no larger batch in one request.
BATCH_LINES_MAX = 1000
BATCH_BYTES_MAX = 16 * 1024 * 1024

# A request of a batch has this many times the time of a call. A router works on 32 of its lines at once.
BATCH_TIMEOUT_FACTOR = 10
