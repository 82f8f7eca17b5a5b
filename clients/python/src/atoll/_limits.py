"""All limits of the client, with their reasons. Times are seconds."""

# Time for a call. Half of it is for the first host, and that is more than a router's own default of two seconds.
TIMEOUT_DEFAULT = 5.0

# Routers accept no longer deadline.
TIMEOUT_MAX = 60.0

# The client waits this long beyond the deadline, so that the router's own refusal arrives with its outcome.
RESPONSE_GRACE = 0.25

# A host that drops packets must not use up a long deadline.
CONNECT_TIMEOUT = 2.0

# Attempts of a call, unless there are more endpoints. More only add load to a cluster in trouble.
ATTEMPTS = 3

# The pause between attempts is random, up to a bound that doubles from the first of these to the second.
BACKOFF_BASE = 0.02
BACKOFF_MAX = 1.0

# An endpoint that failed is tried last for this long. If it is frozen, calls wait for it no more often than that.
AVOID_TIME = 30.0

# The first region is gone only if its endpoints fail for this long. So the restart of one host behind a load balancer moves nobody.
GONE_AFTER = 0.5

# The pause between attempts at a first region that does not answer. A call notices soon that it is back, or gone.
UNANSWERED_PAUSE = 0.1

# A region that is gone is asked for its health this often. So the client is back within seconds, at almost no cost.
PING_INTERVAL = 2.0

# A router answers a ping at once. This is time for a round trip to another continent.
PING_TIMEOUT = 1.0

# A router tells its health only after a second or two if a node hangs.
HEALTH_TIMEOUT = 5.0

# Connections for calls. A router takes 256 from one address, and watches need some of them.
CONNECTIONS_MAX = 64

# Calls of an asynchronous client at a time. The pool of httpx takes more processor time for each request the more are in flight.
ASYNC_CALLS_MAX = 16

# Routers close idle connections after 60 s. A request should not meet that moment.
IDLE_TIMEOUT = 50.0

# Reads and merges of one update that meets conflicts.
UPDATE_ROUNDS = 5

# A watch waits this long at one router. A router that hangs is noticed after it.
WATCH_POLL = 20.0

# The same with a fallback. A watch follows the client to the other region after it.
WATCH_POLL_WITH_FALLBACK = 5.0

# A firewall forgets silent connections and tells neither side. With these TCP options the kernel notices in six seconds.
WATCH_KEEPALIVE = {"TCP_KEEPIDLE": 3, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3}

# Routers take no larger batch in one request.
BATCH_LINES_MAX = 1000
BATCH_BYTES_MAX = 16 * 1024 * 1024

# A request of a batch has this many times the time of a call. A router works on 32 of its lines at once.
BATCH_TIMEOUT_FACTOR = 10
