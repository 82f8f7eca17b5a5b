//! All limits of the client, with their reasons.

use std::ops::RangeInclusive;
use std::time::Duration;

use dynamo_core::requests::budget::Allowance;

/// Default time for a call, retries included. After a host freezes, a call may wait a second for
/// its router, and the next router another second for its coordinator.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// Longest timeout of a call. It is the longest deadline that the server accepts.
pub const TIMEOUT_MAX: Duration = Duration::from_millis(dynamo_core::limits::TIMEOUT_MS_MAX);

/// Time that a call waits beyond the deadline that it sent to the server. So the server's own
/// response ("deadline exceeded", with the outcome) arrives, and the client need not guess.
pub const ANSWER_GRACE: Duration = Duration::from_millis(100);

/// Time for the TCP handshake with one address: an eighth of the time that a call has left, within these
/// bounds. A host that is up responds in one round trip. One that drops packets must not use up the
/// whole deadline.
pub(crate) const TCP_TIME: RangeInclusive<Duration> =
    Duration::from_millis(500)..=Duration::from_secs(2);

/// The lookup of the name, TCP and TLS together may take half of the time that a call has left, but at
/// least this long.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum attempts of one call, the first included, unless there are more endpoints. More only add
/// load to a cluster in trouble.
pub const ATTEMPTS_MAX: usize = 3;

/// The budget for retries and hedges. In the long run they add a fifth to the load of an overloaded
/// cluster.
pub const RETRY_BUDGET: Allowance = Allowance { burst: 50, requests_per_unit: 5, per_s: 1 };

/// A success within this time shows that the cluster is not overloaded.
pub const PROMPT_TIME: Duration = Duration::from_millis(500);

/// It counts for calls that begin up to this much later.
pub const PROMPT_MEMORY: Duration = Duration::from_secs(1);

/// A hedge that the budget has denied is considered again after this time.
pub const HEDGE_RECHECK: Duration = Duration::from_millis(250);

/// The hedge delay is the timeout divided by this. After it, a silent attempt is joined by one at the
/// next endpoint. A caller that allows much time expects slow calls, and should not double them.
pub const HEDGE_DELAY_DIVISOR: u32 = 10;

/// Shortest hedge delay. A healthy cluster responds much sooner.
pub const HEDGE_DELAY_MIN: Duration = Duration::from_secs(1);

/// The hedge delay is at most the timeout divided by this, so that the next attempt has time too.
pub const HEDGE_DELAY_MAX_DIVISOR: u32 = 2;

/// Requests in flight to one endpoint, apart from watches. Further calls wait, within their timeout.
/// It is half of the connections that a router accepts from one address by default.
pub const CONNECTIONS_MAX: usize = 128;

/// Base of the backoff between attempts: full jitter over 20 ms times 2^k.
pub const BACKOFF_BASE: Duration = Duration::from_millis(20);

/// Longest backoff between two attempts.
pub const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// First pause before a suspect endpoint is probed; doubles up to [`PROBE_PAUSE_MAX`].
pub const PROBE_PAUSE_MIN: Duration = Duration::from_millis(200);

/// Longest pause between two probes of a suspect endpoint.
pub const PROBE_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Time that a probe waits for any response at all.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which a silent probe counts as a failure. It is a little more than [`FALLBACK_AFTER`],
/// so a call with the default timeout still has time for the fallback.
pub const PROBE_SILENCE: Duration = Duration::from_millis(600);

/// Time for which all endpoints of a region must fail before calls go to the other one. Behind one
/// URL, the restart of one host breaks connections too, but the next attempts succeed.
pub const FALLBACK_AFTER: Duration = Duration::from_millis(500);

/// Pause of a call between its rounds at a region that fails, and not yet gone.
pub const FALLBACK_PAUSE: Duration = Duration::from_millis(100);

/// With a fallback, a call that lacks a quorum is retried for this long. A router notices an outage
/// of its region within about 2 s.
pub const OUTAGE_NOTICE_TIME: Duration = Duration::from_secs(3);

/// Pause between these retries, and between pings that look for an outage. A shorter one adds load to
/// a cluster in trouble.
pub const OUTAGE_PAUSE: Duration = Duration::from_millis(500);

/// With a fallback, calls bypass the routers only for this long after a router has last served.
/// Storage nodes do not know if their region is behind.
pub const DIRECT_LEASE: Duration = Duration::from_secs(2);

/// Time between two looks at the health of a first region that was left. Each asks all its nodes.
pub const FALLBACK_RETURN_POLL: Duration = Duration::from_secs(2);

/// Time for one such look. The router waits for nodes that hang.
pub const FALLBACK_HEALTH_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum endpoints of one client. More are a mistake: use a load balancer or a direct mode.
pub const ENDPOINTS_MAX: usize = 256;

/// Maximum bytes of one response. It fits the largest sibling set of a key (100 values of 1 MiB),
/// in base64, with room for its metadata. Larger responses are refused while they arrive.
pub const ANSWER_BYTES_MAX: usize = 160 * 1024 * 1024;

/// Idle connections that are kept open to one address. Further ones are closed after use.
pub const IDLE_CONNECTIONS_MAX: usize = CONNECTIONS_MAX;

/// Time after which an idle connection is no longer used. It is shorter than the server's 60 s, so that a
/// request seldom uses a connection that the server is about to close.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

/// Time for a connection to become ready again after a response. It takes longer only if the server
/// has responded without reading the whole request, and the connection is then closed.
pub(crate) const REUSE_WAIT: Duration = Duration::from_millis(10);

/// TCP keepalive idle time and interval, which keep a firewall from forgetting an idle connection.
pub(crate) const KEEPALIVE_TIME: Duration = Duration::from_secs(15);

/// Keepalive probes without a response after which a connection is closed. One may be lost by chance.
pub(crate) const KEEPALIVE_PROBES: u32 = 3;

/// Time without an acknowledgement after which a connection is closed. Linux would wait 15 minutes.
pub(crate) const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(30);

/// Time between two polls of a random node's ring (paper section 6.4).
pub const RING_POLL: Duration = Duration::from_secs(10);

/// Shortest time between two polls of the ring, even if it is known to be stale. A burst of
/// failures must not become a burst of ring downloads.
pub const RING_REFRESH_PAUSE: Duration = Duration::from_millis(100);

/// Maximum rounds of one [`update`](crate::Bucket::update). Each reads and merges. Among sixteen writers of one
/// key, a round wins at least one time in four, so one update in a million needs more.
pub const UPDATE_ROUNDS_MAX: usize = 50;

/// Times that one update sends its result again without a merge, because the key was only touched.
pub const UPDATE_RESENDS_MAX: usize = 20;

/// Rounds for one page of a listing. Each is a call with attempts of its own. A listing of a
/// million keys has a thousand pages, and a host that restarts must not end it.
pub const PAGE_ROUNDS_MAX: usize = 4;

/// Time that a watch waits at one router before it asks again. A router that hangs is noticed after
/// this time. Each poll costs the cluster one get.
pub const WATCH_POLL: Duration = Duration::from_secs(20);

/// TCP keepalive idle time for a watch. Firewalls drop idle connections without notifying either
/// side.
pub const WATCH_PROBE_IDLE: Duration = Duration::from_secs(3);

/// Time between two such probes.
pub const WATCH_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Time without an acknowledgement after which a watch goes on over a new connection.
pub const WATCH_UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(6);

/// Time that a batch or a watch waits beyond the deadline that it sent to the server. The last
/// response comes at the deadline, and slow networks need time for it. Without it the router would
/// count as failed.
pub const SLOW_ANSWER_GRACE: Duration = Duration::from_secs(2);

/// Calls in one request of a batch. The servers take no more.
pub const BATCH_ITEMS_MAX: usize = 1_000;

/// Bytes in one request of a batch. The servers take no more.
pub const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Time for one request of a batch, in multiples of the time for a single call. The servers work on
/// 32 calls of a batch at once, so a full one takes as long as 32 single calls in a row.
pub const BATCH_TIMEOUT_FACTOR: u32 = 10;

/// Rounds for the calls of one request of a batch. Calls that still fail then keep their error.
pub const BATCH_ROUNDS_MAX: usize = 4;

/// Calls of a batch that are made alone at the same time, if no batch can carry them.
pub const ALONE_MAX: usize = 32;

/// Least timeout of a change of bucket properties. In an outage, each attempt waits seconds for other hosts.
pub(crate) const BUCKET_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Least timeout of a call that asks all hosts of two regions. A router tries three workers for 6 s each.
pub(crate) const REGION_SYNC_TIMEOUT: Duration = Duration::from_secs(20);

/// Least timeout of the check before a stop. With a broken link, the hosts' pings take 2.5 s, and a call may
/// first wait for those of another.
pub(crate) const STOP_CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between two polls of a feed that has caught up, or has failed. More frequent polls would more
/// often fall between the replicas of a write, and deliver it twice.
pub const FEED_PAUSE: Duration = Duration::from_secs(1);

/// A stuck feed or watch repeats its warning this often, so that an outage does not flood the log.
pub const WARNING_INTERVAL: Duration = Duration::from_secs(30);
