//! The bounds of the worker, each with its reason and what happens when it is hit. Bounds of the
//! protocol are in `dynamo_core::limits`; the defaults of tunable settings are here too.

use std::time::Duration;

/// Default seconds between two comparisons of a pair of nodes. Both ends start comparisons, each at
/// half this rate.
pub const EXCHANGE_INTERVAL_S_DEFAULT: u64 = 60;

/// Shortest settable interval, in seconds: below it one round would not end before the next.
pub const EXCHANGE_INTERVAL_S_MIN: u64 = 1;

/// Longest settable interval, in seconds: replicas must be compared well within the maximum age of
/// a hint. Otherwise the loss of a dropped hint is noticed late.
pub const EXCHANGE_INTERVAL_S_MAX: u64 = 24 * 60 * 60;

/// Share of an interval by which it is shortened at random, in percent, so that the rounds of many
/// nodes do not coincide.
pub const EXCHANGE_JITTER_PERCENT: u32 = 30;

/// Default number of comparisons that one worker runs at once. Each may hold the keys of some
/// leaves and one batch of records on each side. The admission of the storage nodes limits the
/// repairs.
pub const EXCHANGES_MAX_DEFAULT: usize = 2;

/// Longest settable grace of tombstones, in seconds: a year. Deleted data must be gone some day.
pub const TOMBSTONE_GRACE_S_MAX: u64 = 365 * 24 * 60 * 60;

/// Largest settable number of comparisons at once.
pub const PARALLEL_MAX: usize = 64;

/// Pause before an early comparison, after a peer is reachable again or the ring changed. Hints are
/// delivered first, and changes come in groups.
pub const EARLY_ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Pause between two checks for due comparisons.
pub const SCHEDULE_TICK: Duration = Duration::from_millis(200);

/// Time for one call to a storage node, its wait for admission included. Longer than any page takes
/// to read or merge on a slow disk; after it the call counts as a timeout of the peer.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Tries of one call that is refused as `overloaded`: background work waits until there is room.
/// After the last one the work is aborted. The next round repeats it.
pub const OVERLOADED_TRIES_MAX: u32 = 6;

/// First pause after a call was refused as `overloaded`; doubled by each further refusal.
pub const OVERLOADED_PAUSE_MIN: Duration = Duration::from_millis(100);

/// Longest pause after a call was refused as `overloaded`.
pub const OVERLOADED_PAUSE_MAX: Duration = Duration::from_secs(3);

/// Time for one probe of an unreachable storage node.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause between two checks for due probes of storage nodes.
pub const PROBE_TICK: Duration = Duration::from_millis(200);

/// Time for one call to the local membership agent.
pub const AGENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before the local agent is asked again for this host's identity at the first start.
pub const AGENT_RETRY: Duration = Duration::from_millis(200);

/// Bytes of page cache of the progress file, which has a few rows per running transfer.
pub const PROGRESS_CACHE_BYTES: usize = 1024 * 1024;

/// Pause between two checks for new transfers while nothing happens. Also the pause between two
/// requests for the inventory of the local store while partitions are being moved.
pub const MOVE_TICK: Duration = Duration::from_secs(1);

/// Pause between two requests for the inventory of the local store while no partition is being
/// moved. If the store is replaced while the ring stays the same, the worker notices it after this
/// time.
pub const OWN_INTERVAL_IDLE: Duration = Duration::from_secs(5);

/// Time without progress of a running transfer after which it is logged.
pub const STALL_WARN_AFTER: Duration = Duration::from_secs(60);

/// Pause between two checks for partitions to scan for deleted or expired records, if no comparison
/// has ended meanwhile.
pub const REAP_TICK: Duration = Duration::from_secs(5);

/// Longest pause between two scans of a partition for deleted or expired records. Each round syncs
/// at every replica, so it should find many.
pub const DEAD_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);

/// The same limit in intervals of the settled time, so that the scans keep up with a test's faster pace.
pub const DEAD_INTERVAL_SWEEPS_MAX: u32 = 12;

/// Pause between two scans of a partition for long clocks. A clock grows by about one entry per
/// restart of a node, and no entry is retired before it is a day old.
pub const CLOCKS_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Pause before a partition is scanned again if not every node responded.
pub const REAP_RETRY: Duration = Duration::from_secs(30);

/// Share of these pauses by which they are shortened at random, in percent.
pub const VISIT_JITTER_PERCENT: u32 = 20;

/// Age of a comparison, in exchange intervals, up to which its result counts as recent.
pub const FRESH_INTERVALS: u32 = 4;

/// Pause between two updates of the ages and totals in the metrics.
pub const SHOW_INTERVAL: Duration = Duration::from_secs(1);

/// Requests of operators at once; more are shed with `overloaded`.
pub const ADMIN_REQUESTS_MAX: usize = 64;

/// Number of requested repairs that are remembered. Beyond it the oldest finished one is forgotten.
/// If none is finished, the request is refused.
pub const REPAIRS_MAX: usize = 64;

/// Default and largest number of seconds between two comparisons with another region. The outbox
/// brings nearly all writes there, and a lost host starts a comparison at once.
pub const REGION_INTERVAL_S_DEFAULT: u64 = 60 * 60;
pub const REGION_INTERVAL_S_MAX: u64 = 7 * 24 * 60 * 60;

/// The longest pause after a comparison with another region that did not end in agreement. The
/// first is short, as a tree that is being built is the usual cause.
pub const REGION_COMPARE_RETRY_MAX: Duration = Duration::from_secs(30);

/// Interval between handshakes with a region whose link is up. Bucket changes are detected within
/// this time.
pub const REGION_HANDSHAKE_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two looks at the ring for new links and for changed bucket properties.
pub const REGION_RING_POLL: Duration = Duration::from_millis(250);

/// Time to connect to a router of another region, TLS included; then the next one is tried.
pub const REGION_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the whole handshake with such a router, which responds without contacting other
/// hosts. After it, the next router is tried.
pub const REGION_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(6);

/// Time that such a router may be silent in a call. It waits up to 20 s for its storage nodes.
pub const REGION_SILENCE_MAX: Duration = Duration::from_secs(30);

/// Time between two looks for rows of forgotten regions.
pub const FORGOTTEN_INTERVAL: Duration = Duration::from_secs(10);

/// Time for one call of a sweep. A host or region that is silent for longer is asked again in the next
/// tick. A router of another region waits some seconds for its own hosts.
pub const SETTLING_CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest settable interval of sweeps, in seconds. Replicas keep what has not settled.
pub const SETTLE_INTERVAL_S_MAX: u64 = 60 * 60;
