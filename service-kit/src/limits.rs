//! The limits of this crate, each with its reason and the effect of exceeding it. Limits of the
//! protocol are in `dynamo_core::limits`. The configurable ones here are defaults of a settings
//! struct.

use std::time::Duration;

/// Default bound of the worker threads of a router or storage node. Each thread has a stack and a cache
/// of the allocator, and the chart's memory limits do not grow with the machine. This many threads take
/// more puts than the single writer of a store can commit.
pub const REQUEST_THREADS_MAX: usize = 16;

/// The same for a membership agent or worker, whose work is paced.
pub const BACKGROUND_THREADS_MAX: usize = 4;

/// Connections of one listener: each one costs a socket and two buffers. Beyond it an idle HTTP
/// connection is closed. If there is none, the new connection gets 503 `overloaded` and is closed.
pub const CONNECTIONS_MAX: usize = 4096;

/// Connections of one client address on a listener, so that one client cannot take all of them.
/// Loopback is exempt: there one address stands for every process of the host.
pub const CONNECTIONS_PER_IP_MAX: usize = 256;

/// Time for which a connection must have been idle before it is closed to make room for another. A
/// client that used it more recently may be sending its next request, whose outcome would be unknown.
pub const IDLE_BEFORE_EVICTION: Duration = Duration::from_secs(1);

/// Connections of one listener that exceed a limit, and stay open until their client has the refusal.
/// It covers a burst as large as [`LISTEN_BACKLOG`]. Further ones are closed at once, and their
/// refusal may be lost.
pub const REFUSALS_MAX: usize = 1024;

/// Such connections are also at most the limit of open files divided by this.
pub const REFUSALS_FILE_DIVISOR: usize = 32;

/// Time for which such a connection may be silent, before and after its refusal.
pub const REFUSAL_SILENCE: Duration = HEADER_READ_TIMEOUT;

/// Time in which a request head must arrive; beyond it the connection is closed without a response
/// (slow senders would otherwise hold connections for free).
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time an idle keep-alive connection is kept, unless `runtime.keep_alive_s` says otherwise. Load
/// balancers keep theirs for 60 or 600 seconds: the one that closes last loses no request.
pub const KEEP_ALIVE_IDLE: Duration = Duration::from_secs(620);

/// Time that a client may take to read a response, counted from the last byte it accepted. Beyond
/// it the connection is closed.
pub const ANSWER_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Silence of a connection without an idle limit after which the system probes its client, as
/// Redis does. So a client that has vanished gives its slot back.
pub const SILENCE_BEFORE_PROBES: Duration = Duration::from_secs(300);

/// Time after the request to stop in which a connection still gets a response to its next request,
/// with `Connection: close`. If it were closed at once, a request might already be on its way.
pub const LAST_REQUEST_GRACE: Duration = Duration::from_millis(500);

/// Time for which a refused client may go on sending. Many libraries send a whole body before they
/// read the response, and would otherwise see a reset connection instead of it. It is as long as
/// the body of an accepted request may take.
pub const LINGER: Duration = BODY_TIMEOUT;

/// Time of silence after which the server stops waiting for a refused client. One whose body
/// was left unread has [`BODY_RATE_GRACE`].
pub const LINGER_SILENCE: Duration = Duration::from_secs(1);

/// Bytes of a request head; larger: 431 and close.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Bytes of a request head of a peer. It is larger because it is also the largest single read, and
/// frames between peers have megabytes.
pub const PEER_HEAD_BYTES_MAX: usize = 64 * 1024;

/// Header lines of a request; more: 431 and close.
pub const HEADERS_MAX: usize = 64;

/// Seconds for which a browser may keep the response to a preflight. It saves a round trip for each
/// write. An origin that is no longer listed is refused all the same.
pub const PREFLIGHT_MAX_AGE_S: u32 = 600;

/// Time for a TLS handshake: two round trips and a signature; beyond it the connection is closed.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// TLS handshakes of one listener at once, a quarter of its connections: each holds buffers and
/// ends in a signature. Beyond it a connection is closed at once.
pub const TLS_HANDSHAKES_MAX: usize = 1024;

/// Shortest time between two log lines about failed handshakes of one listener; those in between
/// are counted, so that a port scan does not fill a disk.
pub const TLS_FAILURES_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Bytes of a file of certificates or of a private key; larger ones are a mistake in the path.
pub const TLS_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Requests on one client connection before it is closed, so that clients spread over the routers
/// again.
pub const CLIENT_REQUESTS_PER_CONNECTION_MAX: u64 = 100_000;

/// Requests on one peer connection before it is closed. It only bounds counters: peers are few.
pub const PEER_REQUESTS_PER_CONNECTION_MAX: u64 = 100_000;

/// Lifetime of a client connection, shortened at random by up to a fifth. The next response after
/// it closes the connection. So clients find new routers after a change of the deployment without
/// being told.
pub const CLIENT_CONNECTION_LIFETIME: Duration = Duration::from_secs(600);

/// Connections waiting in the kernel to be accepted.
pub const LISTEN_BACKLOG: i32 = 1024;

/// Pause after a failed accept (usually: no file descriptor left), so that the loop does not spin.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Bytes of request bodies in memory at once; a request that does not fit is 503 `overloaded`.
pub const BODY_BUDGET_BYTES: usize = 256 * 1024 * 1024;

/// Bytes of a body on a method that does not use one (GET, HEAD, DELETE). Up to this size it is
/// read and dropped, so that the connection stays usable; more: 413 and close. The same holds
/// for a body that its handler leaves unread, but there the handler's response closes the connection.
pub const IGNORED_BODY_BYTES_MAX: usize = 64 * 1024;

/// Time for which a response waits for such an unread body. It covers a round trip between
/// continents. After it, the response is sent, and closes the connection.
pub const UNREAD_BODY_WAIT: Duration = Duration::from_millis(250);

/// Time after which a body must arrive at [`BODY_MIN_BYTES_PER_S`]; slower: 408 and close.
pub const BODY_RATE_GRACE: Duration = Duration::from_secs(5);

/// Slowest accepted body after [`BODY_RATE_GRACE`].
pub const BODY_MIN_BYTES_PER_S: u64 = 1024;

/// Total time for a body, the longest deadline a request may have; beyond it: 408 and close.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Longest accepted `X-Request-Id`; a longer or unsafe one is replaced by a generated one.
pub const REQUEST_ID_BYTES_MAX: usize = 64;

/// Bytes of the `detail` of an error response, so that the whole stays under
/// `dynamo_core::limits::ERROR_BYTES_MAX`.
pub const ERROR_DETAIL_BYTES_MAX: usize = 400;

/// Nesting of a JSON body; deeper: 400 `bad_json`. Our own messages are at most a dozen deep.
pub const JSON_DEPTH_MAX: usize = 64;

/// Time for the host of a peer to accept a connection. Within one data centre that takes a millisecond; a
/// dead host must not use up the deadline of a request. It excludes the TLS handshake, which waits for a CPU.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Time for the name service to resolve a peer that it has resolved before. After it, the last
/// response is used. The rest of [`PEER_CONNECT_TIMEOUT`] is for the connection.
pub const PEER_LOOKUP_WAIT: Duration = Duration::from_millis(200);

/// Time for a connection to the known address of a peer before its name is looked up as well.
/// Within one data centre a connection takes a millisecond. The delay costs little, because a host
/// that moves answers at neither address for a while.
pub const PEER_NAME_DELAY: Duration = Duration::from_millis(100);

/// Idle connections kept per peer.
pub const PEER_IDLE_PER_PEER_MAX: usize = 32;

/// Connections per peer, busy ones included. A call beyond it waits within its deadline.
pub const PEER_CONNECTIONS_PER_PEER_MAX: usize = 256;

/// Time an idle connection is kept. Shorter than [`KEEP_ALIVE_IDLE`] of the server, so that the
/// client closes first.
pub const PEER_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time of silence after which the kernel probes a connection to a peer. A firewall forgets silent
/// connections, and tells neither side.
pub const PEER_KEEPALIVE_IDLE: Duration = Duration::from_secs(3);

/// Time between two such probes.
pub const PEER_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Unanswered probes after which the connection is closed.
pub const PEER_KEEPALIVE_PROBES: u32 = 3;

/// Time without an acknowledgement after which the connection of a long poll is closed. The kernel
/// sends no probes while it repeats a request, and the deadline of a long poll is too far away. It
/// is as long as the probes take.
pub const PEER_UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(6);

/// Bytes of `names.json`: [`PEER_ADDRESSES_MAX`] names of 253 bytes, each with a dozen addresses. A
/// larger file is not ours, and is replaced.
pub const NAMES_FILE_BYTES_MAX: u64 = 4 << 20;

/// Age at which a pooled connection is replaced, so that a changed DNS response takes effect.
pub const PEER_CONNECTION_AGE_MAX: Duration = Duration::from_secs(300);

/// Bytes of a request through a pipe, and of one frame of a response. Larger requests go their own
/// way: the others would wait behind them, a millisecond in a network of 1 Gbit/s.
pub const PIPE_BODY_BYTES_MAX: usize = 64 * 1024;

/// Bytes of a frame: a body, and a head. A longer one ends the pipe, as the place of the next frame
/// is unknown.
pub const PIPE_FRAME_BYTES_MAX: usize = PIPE_BODY_BYTES_MAX + PEER_HEAD_BYTES_MAX;

/// Bytes of frames that wait to be written. Beyond it further frames stay in their queue.
pub const PIPE_UNWRITTEN_BYTES: usize = 256 * 1024;

/// Frames of responses that wait for a pipe. Beyond it their requests wait.
pub const PIPE_ANSWERS_WAITING_MAX: usize = 64;

/// Requests of one pipe at a time, as many as a listener has connections; more: 503 `overloaded`.
pub const PIPE_REQUESTS_MAX: usize = CONNECTIONS_MAX;

/// Time without any response after which no more requests go through a pipe. The other host may
/// have lost its power. A new connection finds out sooner.
pub const PIPE_SILENCE_MAX: Duration = Duration::from_secs(1);

/// The same for requests that wait for a change: the longest deadline that a request may have, and
/// time for the response.
pub const PIPE_LONG_SILENCE_MAX: Duration = Duration::from_secs(65);

/// Open a pipe once an address gets this many requests a second. For fewer it does not pay.
pub const PIPE_PAYS_FROM: u32 = 10;

/// Time until a pipe is opened again to a host that ended it.
pub const PIPE_RETRY: Duration = Duration::from_secs(1);

/// Time until a host is asked again that has refused a pipe, as it does behind some proxies.
pub const PIPE_UNKNOWN_RETRY: Duration = Duration::from_secs(60);

/// Number of addresses with a pool; beyond it pools without connections are dropped, and the rest
/// is kept. A ring has at most `dynamo_core::limits::MEMBERS_MAX` members, each with three
/// listeners. It is also the number of names whose addresses are remembered; beyond it all names
/// are forgotten, except those that are being looked up.
pub const PEER_ADDRESSES_MAX: usize = 4096;

/// Senders whose incarnation is remembered. Beyond it the map is emptied, after which one message
/// of each outdated sender may be accepted.
pub const GATE_SENDERS_MAX: usize = 8192;

/// Default time a stopping process waits for requests in flight.
pub const DRAIN_TIMEOUT_MS: u64 = 10_000;

/// Pause between two failed polls of a watched snapshot.
pub const WATCH_RETRY: Duration = Duration::from_millis(500);

/// The same pause while the process waits for its agent to start. It adds to the time of a restart.
pub const WATCH_START_RETRY: Duration = Duration::from_millis(50);

/// Pause between two requests to the agent of another host, while the own agent is silent. Several
/// fit into the wait of a start.
pub const OTHER_AGENT_INTERVAL: Duration = Duration::from_secs(1);

/// Agents that are tried after each such pause, until one is current.
pub const OTHER_AGENTS_ASKED_MAX: usize = 4;

/// Bytes of a secret file; larger ones are a mistake in the path.
pub const SECRET_FILE_BYTES_MAX: u64 = 64 * 1024;

/// Time for one batch of spans to reach the collector; after it the batch is dropped.
pub const TELEMETRY_SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Spans that wait for the collector, as in OpenTelemetry's specification. Further ones are dropped,
/// and counted.
pub const SPAN_QUEUE: usize = 2048;

/// Largest queue that `OTEL_BSP_MAX_QUEUE_SIZE` can ask for. Its memory is reserved at the start, so
/// an absurd value would end the process.
pub const SPAN_QUEUE_MAX: usize = 65_536;

/// Default of `telemetry.slow_operation_ms`: just below the latency that raises an alert.
pub const SLOW_OPERATION_MS: u64 = 250;

/// Lines of the slow-operation log that a process may write at once.
pub const SLOW_LOG_BURST: u32 = 20;

/// Time between its further lines. A bad night then takes about 4 MB, and Kubernetes rotates a log at
/// 10 MiB.
pub const SLOW_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Time for the trace exporter to send the remaining spans when the process stops.
pub const TELEMETRY_FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes of a log level that is set while the process runs; longer: 400. It has room for a dozen
/// modules with their levels.
pub const LOG_LEVEL_BYTES_MAX: usize = 512;

/// Bytes of the request that changes the log level: the level with every byte escaped, and the
/// names of a node and a process.
pub const LOG_LEVEL_BODY_BYTES_MAX: usize = 8 * 1024;

/// Bytes of one API key file; larger ones are a mistake in the path. About ten thousand keys.
pub const API_KEY_FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Files in a directory of API keys; more: the directory is refused.
pub const API_KEY_FILES_MAX: usize = 64;

/// API keys of a cluster; more: the file is refused. Each request looks one up in a map.
pub const API_KEYS_MAX: usize = 10_000;

/// Versions of one API key; more: the file is refused. A rotation needs two, and revoked ones may
/// stay listed for a while.
pub const API_KEY_VERSIONS_MAX: usize = 8;

/// Bucket patterns of one API key; more: the file is refused. Each request tries them in order.
pub const API_KEY_BUCKETS_MAX: usize = 64;

/// Bytes of the id of an API key.
pub const API_KEY_ID_BYTES_MAX: usize = 32;

/// Bytes of a pattern of bucket names: a bucket name, and some stars.
pub const BUCKET_PATTERN_BYTES_MAX: usize = 80;

/// Time before the expiry of a certificate or API key at which warnings begin, at most.
pub const EXPIRY_NOTICE: Duration = Duration::from_secs(7 * 86_400);

/// Time between two updates of the warnings about expiry in logs and metrics.
pub const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Age from which a peer's connection ends once its certificate is no longer trusted. Hosts have
/// replaced theirs by then, so a change of the CA fails no request.
pub const TLS_RECHECK_AGE: Duration =
    PEER_CONNECTION_AGE_MAX.saturating_add(Duration::from_secs(15));

/// Time between two checks of files that may be replaced while the process runs. Revoked keys must
/// be refused within five seconds.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Sources whose failed authentications are counted. Beyond it quiet sources are forgotten, and
/// further sources are refused as if they had failed too often.
pub const FAILED_SOURCES_MAX: usize = 4096;

/// Failed authentications of one source at once; beyond it 429 until time has passed. Valid
/// credentials are never refused for this reason.
pub const FAILED_AUTH_BURST: u32 = 20;

/// Failed authentications that one source is granted per second in the long run.
pub const FAILED_AUTH_PER_S: u32 = 1;

/// Client addresses whose rate of requests is counted, if there is a limit; about 4 MiB. Beyond it
/// quiet addresses are forgotten, and further addresses are served uncounted.
pub const RATED_ADDRESSES_MAX: usize = 65_536;

/// Keys in a keyring of peers: the new one, the one in use, and one that some host still uses.
pub const PEER_KEYS_MAX: usize = 3;

/// Bytes of a shared secret; shorter: the start is refused. 32 random bytes cannot be guessed.
pub const SHARED_SECRET_BYTES_MIN: usize = 32;

/// Distinct bytes in a shared secret; fewer: the start is refused, because it is a placeholder.
pub const SHARED_SECRET_DISTINCT_BYTES_MIN: usize = 8;

/// Largest difference between the clocks of two hosts. Beyond it a signed message is refused with
/// `clock_skew`, so that nobody can keep it and send it later.
pub const PEER_SKEW_MAX: Duration = Duration::from_secs(60);

/// Streams of signed messages that a process remembers: one per sending process and address of
/// ours. Beyond it new streams are refused with 503, unless an old one has been quiet for long.
pub const PEER_STREAMS_MAX: usize = 16_384;

/// Largest distance by which messages of one stream may overtake each other. A stream has at most
/// [`PEER_CONNECTIONS_PER_PEER_MAX`] messages in flight, so the sender has given up on older ones.
pub const PEER_REORDER_MAX: u64 = 4096;

/// Bytes of one field of an entry of the audit log; the rest is cut off.
pub const AUDIT_FIELD_BYTES_MAX: usize = 512;

/// Bytes of an entry of the audit log: all fields, each byte escaped to six at worst.
pub const AUDIT_LINE_BYTES_MAX: u64 = 16 * 1024;

/// Bytes of a file that are kept in memory until they are on disk. Beyond it the file is synced. A
/// commit of the store has half as many.
pub const UNSYNCED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Time for which a file must keep failing on a working volume before it counts as damaged. It
/// outlasts the 30 seconds after which Linux resets a disk that does not respond.
pub const DAMAGE_TIME: Duration = Duration::from_secs(45);

/// Longest time for which a hung read can keep the runtime from its sockets and timers. It is well
/// within the time limit of a peer's probe.
pub const BLOCKED_WORKER_TICK: Duration = Duration::from_millis(100);

/// Pause between two attempts of a start to open its files.
pub const OPEN_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Time of opening the files after which probes are answered, and between two updates of the
/// progress in `/readyz`.
pub const OPENING_TICK: Duration = Duration::from_millis(500);

/// Time between two lines of the log with the progress of a start.
pub const OPENING_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Time over which the deletes of a client are summed into one audit entry. It bounds the growth
/// of the log, whatever the rate of deletes.
pub const BULK_DELETE_INTERVAL: Duration = Duration::from_secs(60);

/// Single deletes of one client in one bucket and interval that count as a bulk delete. Fewer are
/// everyday traffic, such as logouts.
pub const BULK_DELETE_MIN: u64 = 100;

/// Combinations of API key, address and bucket whose deletes are counted, in under 2 MiB. Further
/// ones are counted by their API key alone.
pub const BULK_DELETE_CLIENTS_MAX: usize = 4096;

/// Time for which a bulk delete waits for its audit entry. A slow disk must leave it most of its
/// deadline.
pub const BULK_DELETE_ENTRY_WAIT: Duration = Duration::from_millis(250);
