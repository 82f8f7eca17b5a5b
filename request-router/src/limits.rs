//! The limits of the router, each with its reason and the result of exceeding it. Limits of the
//! protocol are in `dynamo_core::limits`, those of every server in `service_kit::limits`.

use std::time::Duration;

use dynamo_core::requests::budget::Allowance;

/// Nodes that are tried for one client request, unreachable ones included.
pub const CANDIDATES_MAX: usize = dynamo_core::limits::LIST_PREFIX_MAX;

/// Client requests in flight by default; beyond it 429 `overloaded`. Each one holds a connection
/// and its body. Admission usually refuses requests long before.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 4096;

/// Administrative requests in flight by default: a pool of their own, so that a flood of client
/// requests cannot lock operators out.
pub const ADMIN_REQUESTS_IN_FLIGHT_MAX: usize = 256;

/// Requests of other regions in flight; a pool of their own, so that a logout arrives during a spike.
/// Each worker of a linked region has a few.
pub const REGION_REQUESTS_MAX: usize = 512;

/// `limits.body_bytes` divided by this is the memory for the values of responses.
pub const RESPONSE_BYTES_DIVISOR: usize = 2;

/// Bytes of values that a response may have without a share of that memory. With
/// [`REQUESTS_IN_FLIGHT_MAX`] requests that is 32 MiB.
pub const SMALL_RESPONSE_BYTES: usize = 8 * 1024;

/// Connections that are closed after a refusal, so that their clients reach other routers behind a
/// TCP load balancer. Each costs a TLS handshake, so a busy router closes only a few.
pub const RELEASED_CONNECTIONS: Allowance = Allowance { burst: 10, requests_per_unit: 1, per_s: 5 };

/// Long polls in flight by default; each one is a parked task and a connection.
pub const LONG_POLLS_MAX: usize = 2048;

/// Milliseconds that a watch takes if the client names no time. Proxies usually close a connection
/// that is silent for 60 seconds.
pub const WATCH_MS_DEFAULT: u64 = 30_000;

/// Time of silence after which the node of a watch gets a ping. So a watch leaves a node that is
/// gone within seconds, and a quiet node gets one ping in this time, however many watch there.
pub const WATCH_CHECK: Duration = Duration::from_secs(2);

/// Query parameters of one request; more: 400. No route knows as many.
pub const QUERY_PARAMETERS_MAX: usize = 16;

/// Entity tags in one `If-Match` or `If-None-Match`; more: 400. A client knows one, or a few.
pub const ETAGS_MAX: usize = 32;

/// Bytes of one entity tag without its quotes; longer: 400. Ours are far shorter.
pub const ETAG_BYTES_MAX: usize = 64;

/// Bytes of an `Idempotency-Key`; longer: 400.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Media ranges in `Accept`; more: 400. Browsers send about ten.
pub const ACCEPT_RANGES_MAX: usize = 32;

/// Longest time to live in seconds: a hundred years. More: 400.
pub const TTL_S_MAX: u64 = 100 * 365 * 24 * 3600;

/// Time that a request waits for a newer ring after a coordinator said that ours is old.
pub const RING_REFRESH_WAIT: Duration = Duration::from_millis(50);

/// Time for one node to give the counts of its buckets. It leaves room for a second round within the
/// default timeout of clients.
pub const USAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sets in each of the three tables behind `atoll top`. Each has its own lock. With [`TOP_WAYS`]
/// a table has 1,024 names, and all three take under 2 MiB with the longest names.
pub const TOP_SETS: usize = 128;

/// Names in one set. An operation compares its hash with each of them.
pub const TOP_WAYS: usize = 8;

/// `atoll top` averages over the current period and the one before: long enough to even out
/// bursts, and short enough to follow an incident.
pub const TOP_PERIOD: Duration = Duration::from_secs(15);

/// Pause between two pings of a storage node that stores no writes.
pub const UNWRITABLE_CHECK: Duration = Duration::from_secs(1);

/// Calls of one fan-out to the storage nodes that run at once.
pub const FAN_OUT_PARALLEL_MAX: usize = 32;

/// Time for one node to respond within a fan-out. Health is asked for when things are bad: a node
/// that does not respond by then counts as unreachable.
pub const FAN_OUT_TIMEOUT: Duration = Duration::from_millis(500);

/// Time for a node to ping its peers, and to report the result.
pub const LINK_CHECK_TIMEOUT: Duration =
    Duration::from_millis(dynamo_core::limits::PROBE_TIMEOUT_MS).saturating_add(FAN_OUT_TIMEOUT);

/// Time for a router or worker to respond to a probe. The survey of the storage nodes, which runs
/// meanwhile, can take as long.
pub const PROCESS_PROBE_TIMEOUT: Duration = Duration::from_millis(750);

/// Time for which a stopping router looks for another one to take its Sentinel clients. It delays
/// the stop.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which it also asks the next router, so that a frozen one does not take all of that.
pub const HANDOVER_HEDGE_DELAY: Duration = Duration::from_millis(200);

/// Time for one worker to respond within a fan-out. On a busy host background processes wait for
/// the processor; it stays well below the default deadline of clients, who wait for the slowest.
pub const WORKER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for a worker to ask other regions whether this one has caught up. Each of them asks its hosts
/// up to twice.
pub const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(6);

/// Workers that are tried for that question. If all of them fail, the link is taken to be down.
pub const CATCH_UP_WORKERS_MAX: usize = 3;

/// Time until that question is repeated after a no, however many clients wait to return.
pub const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a region waits after an outage for another that is unreachable. That one may be
/// lost, and a load balancer would then have no target at all.
pub const CATCH_UP_WAIT_MAX: Duration = Duration::from_secs(60);

/// Time between two questions to a worker whether another region has forgotten this one. The worker
/// responds from memory, and learns it only as often.
pub const FORGOTTEN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The result of a catch-up check holds this many times as long as the check took, so that a
/// router spends about a quarter of its time on checks at most.
pub const CATCH_UP_VALIDITY_FACTOR: u32 = 3;

/// The shortest time for which a yes holds. It is less than a client needs to fail over, so that
/// the client does not return on a result from before it left.
pub const CATCH_UP_VALIDITY_MIN: Duration = Duration::from_millis(200);

/// The time for which the result of a slow check holds. A client whose health check has timed out
/// asks again within it.
pub const CATCH_UP_VALIDITY_MAX: Duration = Duration::from_secs(3);

/// Time for one node's part of a bulk request: reading a page, merging one, listing keys. Most of
/// it may be spent waiting for a background permit.
pub const BULK_TIMEOUT: Duration = Duration::from_secs(20);

/// Time for a storage node to merge writes of another region. The response to that region does not
/// wait for more than a quorum, so this bounds what piles up for a frozen node.
pub const LINK_MERGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of the JSON of another region: a thousand of the longest keys, escaped. More: 413.
pub const LINK_JSON_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of the body of a merge: the largest message with records. More: 413.
pub const MERGE_BODY_BYTES_MAX: usize = dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;

/// Seconds that `/v1/stats` covers: long enough for percentiles, and short enough to be current.
pub const STATS_WINDOW_S: usize = 10;

/// Time for a call to the local membership agent.
pub const AGENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for a host to store a new API key or a revocation; a slower one is reported as unreached.
pub const KEY_FACTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two searches for nodes that are due for a probe.
pub const PROBE_TICK: Duration = Duration::from_millis(50);

/// Time for a probe. Longer silence is evidence that the node is down. A request to a node that
/// cannot answer a ping by then would take even longer.
pub const PROBE_TIMEOUT: Duration =
    Duration::from_millis(dynamo_core::limits::PEER_TIMEOUT_EVIDENCE_MS);

/// The unit in which heartbeats count silence, and the pause before a failed one is repeated.
pub const HEARTBEAT_TICK: Duration = Duration::from_millis(250);

/// Storage nodes that one router sends heartbeats to. Without a bound, their number would grow with
/// the square of the cluster's size. It divides evenly among two, three or four zones.
pub const HEARTBEAT_NODES_MAX: usize = 12;

/// Ticks between two heartbeats to a host that responds.
pub const HEARTBEAT_INTERVAL_TICKS: u32 = 4;

/// Ticks for which a response proves that a host is reachable.
pub const HEARTBEAT_RECENT_TICKS: u32 = 10;

/// Ticks of silence after which a host is lost. A stall of three seconds stays below it, and a
/// load balancer still moves clients within ten.
pub const HEARTBEAT_LOST_TICKS: u32 = 20;

/// Time for a heartbeat. If its connection is dead, one on a new connection comes in time.
pub const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause between two requests for the Kubernetes Lease. A failover needs two of them.
pub const LEASE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for such a request.
pub const LEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// Time for which a taken Lease proves that another router can serve. It covers one failed request,
/// and bounds the wait of a partitioned pod for its return to the Service when all others have died.
pub const LEASE_EVIDENCE: Duration = Duration::from_secs(7);

/// Client addresses that are remembered to use Sentinel: as many as can be connected, in 200 KiB.
pub const SENTINEL_CLIENTS_MAX: usize = 4096;

/// Subscriptions of one Redis connection: more than Sentinel has events.
pub const SENTINEL_SUBSCRIPTIONS_MAX: usize = 64;

/// Bytes of a channel or pattern: more than the name of any event.
pub const SENTINEL_CHANNEL_BYTES_MAX: usize = 64;

/// Probes that run at once.
pub const PROBES_MAX: usize = 32;

/// Hedges, and retries after the refusal of a live node. In the long run at most one request in
/// twenty is sent twice. Leaving a node that turns out to be slow or down needs no budget.
pub const HEDGES: Allowance = Allowance { burst: 100, requests_per_unit: 20, per_s: 10 };

/// Bytes of a request for records by name: 128 of the longest keys, escaped. More: 413.
pub const FETCH_BODY_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of the JSON body of an administrative request; more: 413.
pub const ADMIN_BODY_BYTES_MAX: usize = 64 * 1024;

/// Bytes that are reserved for the head of each part in the buffer of a response. The store limits
/// the number of siblings in one multipart or JSON response.
pub const PART_HEAD_BYTES: usize = 256;

/// Reads at once for one page of a listing, for details, and of keys that are deleted at some
/// replicas only.
pub const LIST_READS_MAX: usize = 32;

/// Time for the page of a node that counts as down. If it is back, it answers by then; if not, a
/// listing for which incomplete pages are enough need not wait for its deadline.
pub const LIST_DOWN_NODE_TIMEOUT: Duration = Duration::from_millis(250);

/// Time that slower nodes have to respond after a page is ready. Longer would pile up calls to a
/// node that is frozen.
pub const LIST_LINGER: Duration = Duration::from_millis(250);

/// Pause before a page is asked for again in the middle of a listing that was answered as a stream.
pub const LIST_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Bytes of the entries of a page of a feed, or of a listing with values. The first one may be larger.
/// A link that carries the largest value within a timeout then also carries a page.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;

/// Time for which a poll waits for further nodes after its quorum. The changes of a later one are
/// delivered again.
pub const FEED_STRAGGLER_WAIT: Duration = Duration::from_millis(250);

/// Items of a batch; more: 400. All of them are parsed before the first is done.
pub const BATCH_ITEMS_MAX: usize = 1_000;

/// Bytes of the body of a batch; more: 413.
pub const BATCH_BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Items of one batch that are done at once, so that a batch is no way to use up a cluster.
pub const BATCH_PARALLEL_MAX: usize = 32;

/// Bytes of a batch that are parsed before other requests get their turn: half a millisecond of
/// work.
pub const BATCH_PARSED_AT_ONCE: usize = 256 * 1024;

/// Bytes of finished lines that wait for an earlier one, or for the client. Beyond it no further
/// item begins. One slow item may hold back many small lines, but only a few large ones.
pub const BATCH_WAITING_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of a line that may wait for its turn without a share of the memory for reading ahead. So a
/// batch of small values is never slowed by others. All that run at once fit into
/// [`BATCH_WAITING_BYTES_MAX`].
pub const BATCH_SMALL_LINE_BYTES: usize = BATCH_WAITING_BYTES_MAX / BATCH_PARALLEL_MAX;

/// `limits.body_bytes` divided by this is the memory of all batches for larger lines that wait for
/// their turn. A value that does not fit is dropped, and read again in its turn.
pub const BATCH_READ_AHEAD_DIVISOR: usize = 4;

/// Bytes of the lines that a streamed response gathers for one write.
pub const BATCH_WRITE_BYTES: usize = 64 * 1024;

/// Bytes of the response to a batch that is sent as a whole, with its length. A longer one is
/// streamed, so that it is never in memory at once.
pub const BATCH_WHOLE_BYTES_MAX: usize = 256 * 1024;

/// Default of `limits.connections_per_address`. All clients behind a load balancer share its
/// address, so one address may have most of the connections. A quarter is left for the others.
pub const CONNECTIONS_PER_ADDRESS: usize = 3_072;

/// Strings of one Redis command; more: an error. A hash or set has no more entries.
pub const REDIS_ARGUMENTS_MAX: usize = 10_000;

/// Bytes that a Redis command may have besides one value; more: an error. It is room for a
/// thousand of the longest keys.
pub const REDIS_EXTRA_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of a Redis command that is typed as a line; longer: the connection ends.
pub const REDIS_LINE_BYTES_MAX: usize = 4096;

/// Largest length that a Redis client may announce, as in Redis; more: the connection ends. A
/// shorter command that is too large is skipped, so that its client gets to read the error.
pub const REDIS_LENGTH_MAX: i64 = 512 * 1024 * 1024;

/// Strings of a command, and commands of a connection, before the client has shown an API key;
/// more: the connection ends. The handshake of every known client fits.
pub const REDIS_STRANGER_COMMANDS_MAX: usize = 16;

/// Least time between two log lines about refusals of one Redis command. An application may send
/// it with every request.
pub const REDIS_REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Age after which `INFO` asks the storage nodes for their counts again. Some clients send it on every
/// new connection.
pub const REDIS_COUNTS_AGE_MAX: Duration = Duration::from_secs(5);

/// Time for which `INFO` waits for these counts; longer: it gives the earlier ones.
pub const REDIS_COUNTS_WAIT: Duration = Duration::from_millis(100);

/// Time for which a new Redis connection waits for the cluster's API keys; longer: `AUTH` gets
/// `TRYAGAIN`. A restarting host waits up to four seconds for its peers before it uses them.
pub const REDIS_API_KEYS_WAIT: Duration = Duration::from_secs(5);

/// Time in which a Redis client must show an API key; later: the connection ends.
pub const REDIS_STRANGER_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for one command to arrive, and for the client to take waiting replies; longer: the
/// connection ends. An idle connection stays, as the pools of clients expect it.
pub const REDIS_STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Time between two checks of these times, and of the API key of an idle connection.
pub const REDIS_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Commands of one connection between arrival and reply. Beyond it nothing more is parsed.
pub const REDIS_PIPELINE_MAX: usize = 128;

/// Bytes of these commands, and of their finished replies. Beyond it no more are parsed or begun.
pub const REDIS_PIPELINE_BYTES_MAX: usize = 1024 * 1024;

/// `limits.body_bytes` divided by this is the input that is buffered for one client that does not
/// read its replies yet. That is half of the router's memory for reading ahead.
pub const REDIS_BACKLOG_DIVISOR: usize = 2 * BATCH_READ_AHEAD_DIVISOR;

/// Time for which a client with a full backlog may read no reply; longer: it counts as blocked in
/// its write, and the rest of its pipeline is refused.
pub const REDIS_BACKLOG_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a command waits for its share of `limits.body_bytes`; longer: `TRYAGAIN`. Commands
/// that have arrived in part may be waiting for each other's, and a client that leaves meanwhile is
/// not noticed.
pub const REDIS_MEMORY_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for which commands still wait for admission after their connection's input has ended; longer:
/// `TRYAGAIN`. A client that has given up must not have its write applied after later ones, but one
/// that only closes its output, as `nc` does, still expects replies.
pub const REDIS_DEPARTURE_GRACE: Duration = Duration::from_millis(500);

/// Time without running after which the router counts as paused. Few clients give up sooner.
pub const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Time after a pause in which the router reads the requests that arrived during it.
pub const PAUSE_RECOVERY: Duration = Duration::from_secs(2);

/// Delay of each write in that time, so that its connection first reads what follows the request.
pub const PAUSE_WRITE_DELAY: Duration = Duration::from_millis(20);

/// A client that ends its input this long after a command has given up on it. `nc` ends it at once.
pub const REDIS_ABANDON_WAIT_MIN: Duration = Duration::from_millis(20);

/// Bytes of the largest response that takes its memory from the part that is kept for such responses.
/// A few clients that stall on much larger ones cannot use that part up.
pub const MEDIUM_RESPONSE_BYTES: usize = 256 * 1024;

/// Commands of one connection that run at once, and keys of one command that are worked on at once.
pub const REDIS_PARALLEL_MAX: usize = 32;

/// Bytes of a command that needs no share of `limits.body_bytes`, so that uploads stop no read.
pub const REDIS_SMALL_COMMAND_BYTES: usize = 1024;

/// Bytes of a reply that may wait for its turn without a share of the memory for reading ahead.
pub const REDIS_SMALL_REPLY_BYTES: usize = REDIS_PIPELINE_BYTES_MAX / REDIS_PARALLEL_MAX;

/// Bytes of the reply to `MGET` or `KEYS`; more: an error. It is in memory as a whole.
pub const REDIS_REPLY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Commands between `MULTI` and `EXEC`; more: `EXECABORT`. They must make one write.
/// Deletes have the next limit instead.
pub const REDIS_QUEUED_MAX: usize = 16;

/// Memory of the deletes between `MULTI` and `EXEC`; more: `EXECABORT`. It is about that of the
/// largest `DEL`, and holds 10,000 deletes with keys of 128 bytes.
pub const REDIS_QUEUED_DELETE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Bytes of the names of fields or members that a command passes to a coordinator, so that only these
/// are returned. They travel in a message's header, like a context. A command with more reads all.
pub const REDIS_ENTRY_NAMES_BYTES_MAX: usize = 2 * 1024;

/// Tries of a Redis write whose key changes between the read and the write. A try fails only if
/// another client's write has succeeded.
pub const REDIS_RACES_MAX: usize = 16;

/// Keys that `KEYS` and `DBSIZE` look at; more: an error. They hold up their connection meanwhile.
pub const REDIS_KEYS_MAX: usize = 100_000;

/// Cursors of `SCAN` that a router remembers; the oldest is forgotten. Each takes the bytes of a key.
pub const REDIS_CURSORS_MAX: usize = 4096;

/// Time for which other routers can continue a cursor of `SCAN`. It covers the work on one page.
pub const REDIS_CURSOR_TTL: Duration = Duration::from_secs(3600);

/// Bytes of a pattern; longer: an error. Matching takes up to this many steps for each byte of a key.
pub const REDIS_PATTERN_BYTES_MAX: usize = 512;

/// Databases of the Redis listener: as many buckets can have properties of their own.
pub const REDIS_DATABASES_MAX: usize = 1024;

/// Time for which a bucket that cannot become a database is not looked at again.
pub const REDIS_REFUSAL_MEMORY: Duration = Duration::from_secs(2);

/// Time for which a Redis read counts as the basis of a later write. A web request saves its
/// session sooner.
pub const REDIS_READ_MEMORY: Duration = Duration::from_secs(30);

/// The same once it has caused a refusal. Flask saves again while it handles that error.
pub const REDIS_REFUSED_READ_MEMORY: Duration = Duration::from_secs(2);

/// Entries of each of the two tables of such reads, which take 8 MiB together. A read has two
/// entries, so at 10,000 reads a second it is remembered for at least five seconds.
pub const REDIS_READS_MAX: usize = 100_000;

/// Reads that one page of a restore makes at once. Few, as they compete with clients.
pub const RESTORE_READS_MAX: usize = 16;

/// Time for a worker or a storage node in a step of `atoll region link`. A probe takes up to 6 s.
pub const LINK_STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for a storage node to return its context keys, and the nodes that are asked in turn. Together
/// they stay within the time of a handshake between regions.
pub const LINK_CONFIG_TIMEOUT: Duration = Duration::from_secs(2);
pub const VAULTS_ASKED_MAX: usize = 2;
