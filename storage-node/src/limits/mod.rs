//! The limits of the storage node. Each has its reason and its effect. Limits of the protocol are
//! in `dynamo_core::limits`. The values called default can be changed in the settings.

mod engine;

use std::time::Duration;

pub use self::engine::*;

/// Time for which a starting node waits for the newer ring that a peer uses. Gossip brings it within
/// seconds. After that the node serves under its stored ring: its agent may be down.
pub const RING_CATCH_UP: Duration = Duration::from_secs(10);

/// Time for which a store may be neither readable nor writable before the node reports that it is
/// not ready. Most reopenings take milliseconds, and probes should not see them.
pub const STORE_READY_GRACE: Duration = Duration::from_secs(2);

/// Keys of unreadable records that are remembered. So one bad record ends the epoch once, not at
/// every read. Beyond this number, every read of another bad record ends the epoch.
pub const CORRUPT_KEYS_MAX: usize = 10_000;

/// Lost records that are read from the other replicas at once. Each may be as large as any record.
pub const LOSS_REPAIRS_MAX: usize = 8;

/// Time for which such a read is awaited. A restore waits for it, so it is well below its timeout.
pub const LOSS_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Time after which an unrepaired record is tried again, so that it is repaired soon after a host
/// returns.
pub const LOSS_RETRY: Duration = Duration::from_secs(2);

/// Time between two searches for stray copies. It is far below the interval of the settled time's sweeps.
pub const STRAY_INTERVAL: Duration = Duration::from_secs(5);

/// Shortest time between two passes over the lost records, however fast the store finds more.
pub const LOSS_PAUSE: Duration = Duration::from_millis(200);

/// Rows of one page of a scan, so that no read transaction stays open for long.
pub const SCAN_ROWS_MAX: usize = 1_024;

/// Bytes of one page of a scan.
pub const SCAN_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Records in the sample from which the size of the store is estimated, for plans of membership
/// changes.
pub const SIZE_SAMPLE_ROWS: usize = 256;

/// Bytes after which that sample ends, so that the estimate is cheap even if objects are large.
pub const SIZE_SAMPLE_BYTES_MAX: usize = 1024 * 1024;

/// Time between two estimates of the store's size.
pub const SIZE_INTERVAL: Duration = Duration::from_secs(5);

/// Pause between two checks for targets that are due for delivery.
pub const HINT_TICK: Duration = Duration::from_millis(250);

/// Time limit of one delivery message. A slower target is tried again later.
pub const HINT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Targets that get deliveries at once, so that handoff leaves room for requests.
pub const HINT_DELIVERIES_MAX: usize = 4;

/// Pause between two rounds in which hints that are too old are dropped, unless that age is less.
pub const HINT_EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// Sync points that are remembered. Beyond it the oldest is forgotten.
pub const SYNC_POINTS_MAX: usize = 256;

/// Operations waiting to be sent to one peer. Beyond it an operation fails at once as not sent, and
/// a fallback takes its place.
pub const PEER_QUEUE_MAX: usize = 4_096;

/// Requests to one peer in flight at once. Operations that arrive meanwhile wait and share the next
/// one.
pub const PEER_REQUESTS_MAX: usize = 2;

/// Operations that must wait for one peer before a second request is sent beside the first. Fewer
/// wait and share the next request: a request costs more than its operations, and the peer syncs
/// once for all of them.
pub const PEER_GATHER_OPS: usize = 32;

/// Bytes of records that also trigger a second request. Gathering does not pay off for large
/// values.
pub const PEER_GATHER_BYTES: usize = 256 * 1024;

/// Bytes of records in one request to a peer, well below `PEER_MESSAGE_BYTES_MAX`. A single larger
/// operation is sent alone.
pub const PEER_BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of records in one response to a replica message, well below `PEER_MESSAGE_BYTES_MAX`.
/// Beyond it a read is refused, and the sender repeats it in a message of its own. A single larger
/// record is sent alone.
pub const REPLICA_ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Time limit of a short question to a peer that may be down, for which a start or a request waits.
pub const SHORT_CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Time limit of a ping, which shows that a node is up again. It is all the time that the failure detector
/// allows, because a busy peer that stayed down would fail requests which it could serve.
pub const PING_TIMEOUT: Duration = Duration::from_millis(dynamo_core::limits::PROBE_TIMEOUT_MS);

/// Pause between two checks for peers that are due for a probe.
pub const PROBE_TICK: Duration = Duration::from_millis(50);

/// Default number of client requests that one node coordinates at once. More are refused with
/// `overloaded`.
pub const COORDINATED_MAX_DEFAULT: usize = 4_096;

/// Default number of replica messages that one node handles at once. More are refused with
/// `overloaded`. It is lower than for client requests, because each message carries many
/// operations.
pub const REPLICA_MESSAGES_MAX_DEFAULT: usize = 1_024;

/// Pages of listings read at once; more are refused with `overloaded`. Each reads some thousand rows
/// on a thread that may block.
pub const NAMES_REQUESTS_MAX: usize = 64;

/// Least number of rows of the key index that one read fetches for a listing. It saves reads if
/// most keys are deleted. More would be read in vain if few keys are wanted.
pub const NAMES_ROWS_MIN: usize = 64;

/// Bytes of records after which a page of a listing ends. It reads the record of every key with a TTL.
/// This is enough for a full page of sessions of 16 KiB.
pub const NAMES_RECORD_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Records of one step that builds the key index. The step is one job on the writer, which takes
/// about a millisecond. Requests wait for it.
pub const NAMES_BUILD_ROWS: usize = 256;

/// Bytes of records after which such a step ends, so that large values do not make it longer.
pub const NAMES_BUILD_BYTES: usize = 256 * 1024;

/// Pause for each timer that the build of the expiry index adds. They come in random order, so each
/// may cost a page: up to 200 writes a second.
pub const EXPIRY_BUILD_PAUSE: Duration = Duration::from_millis(5);

/// Rows of that index up to which no such pause is needed. All its pages are then about one checkpoint.
pub const EXPIRY_BUILD_UNPACED_ROWS: u64 = 500_000;

/// Gets that wait for a change at once; more are refused with `overloaded`. Each has a connection, and
/// half of those that a listener takes are left for other requests.
pub const WATCHES_MAX: usize = service_kit::limits::CONNECTIONS_MAX / 2;

/// Requests of operators and for hints at once.
pub const ADMIN_REQUESTS_MAX: usize = 64;

/// Time limit of a replica write that no caller waits for any more (repair, late replicas).
pub const BACKGROUND_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause between two reports to the local membership agent if nothing changed.
pub const ADVERTISE_INTERVAL: Duration = Duration::from_secs(1);

/// Pause between two looks at damaged files, and between two rounds of questions about them.
pub const INQUIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time limit of one such question. A host that misses it counts as silent for that round.
pub const INQUIRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for which an operator's order to set the store aside waits for the storage node. It covers
/// several rounds with silent hosts.
pub const ORDER_WAIT: Duration = Duration::from_secs(30);

/// Time limit of one call to the local membership agent.
pub const AGENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before the local agent is asked again for this host's identity at the first start.
pub const AGENT_RETRY: Duration = Duration::from_millis(200);

/// Largest size of `node.json`. A larger file is not one of this program.
pub const NODE_FILE_BYTES_MAX: u64 = 64 * 1024;

/// Time for a hint by reference to become durable. A response waits for it. If the hint store takes
/// longer, the write stands without the hint and is left to read repair.
pub const KEEP_HINT_TIME: Duration = Duration::from_millis(500);

/// Changes in the log of the tree at which it is folded into the blocks. A fold writes every block
/// that changed, at most a megabyte per replication factor. With this value the log costs every
/// write some 250 bytes, and opening reads a few thousand small rows.
pub const TREE_LOG_ENTRIES_MAX: usize = 4_096;

/// Changes before that fold at which a cold store preloads the blocks.
pub const TREE_PRELOAD_ENTRIES: usize = 512;

/// Changes in one row of the log. A larger batch writes several rows.
pub const TREE_ROW_ENTRIES_MAX: usize = 16_384;

/// Bytes of records after which one step of the scrub ends, once its leaf is complete. A step is
/// one read transaction, and the disk keeps the old pages of everything that is overwritten
/// meanwhile.
pub const SCRUB_STEP_BYTES: u64 = 8 * 1024 * 1024;

/// Leaves of one step of the regular scrub.
pub const SCRUB_STEP_LEAVES: u16 = 16;

/// Leaves of one step while the tree is being built, which should end soon.
pub const BUILD_STEP_LEAVES: u16 = 256;

/// Requests of background workers at once, including those that wait for a permit. More are refused
/// with `overloaded`.
pub const BACKGROUND_REQUESTS_MAX: usize = 512;

/// Longest wait for a permit of background work. Then the request fails with 503 `overloaded`, so
/// that a worker can turn to another node.
pub const SLICE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Seconds after which refused background work may be tried again.
pub const SLICE_RETRY_AFTER_S: u32 = 2;

/// Pause after a failed step of the scrub, and while there is nothing to scrub.
pub const SCRUB_RETRY: Duration = Duration::from_secs(2);

/// Default seconds of a full pass of the scrub: a week. A terabyte is then read at less than two
/// megabytes per second.
pub const SCRUB_INTERVAL_S_DEFAULT: u64 = 7 * 24 * 60 * 60;

/// Longest wait of a delivery of hints for a permit. Then its target backs off.
pub const HINT_SLICE_WAIT: Duration = Duration::from_secs(30);

/// Time between two estimates of the freshness of reads. Metrics are usually scraped as often. Each
/// estimate takes a few milliseconds of computing.
pub const FRESHNESS_INTERVAL: Duration = Duration::from_secs(10);

/// Pause before nodes are asked again if this store is too old, and between two looks at its time in
/// use.
pub const AGE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a node keeps sending its horizon to a peer that has refused a message as not ready.
pub const REFUSAL_MEMORY: Duration = Duration::from_secs(60);

/// Time that a request for an empty outbox waits for a write. An orderly stop waits as long.
pub const OUTBOX_WAIT: Duration = Duration::from_secs(1);

/// Rows of the outbox that are counted for one of several regions, for each page. If it has more,
/// the number of all rows stands for them.
pub const OUTBOX_COUNTED_MAX: usize = 10_000;

/// A put is cached at most this long before its outbox row gets its time.
pub const OUTBOX_PUTS_MARGIN: Duration = Duration::from_millis(250);

/// Time for the agent to store the credentials of a link, and to announce them to the other hosts.
pub const VAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Least time between two log lines about objects near a size limit. One busy object would
/// otherwise flood the log.
pub const SIZE_WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Longest wait for a commit of the put ids that came without a write to the store, such as those in
/// hints. Old ids are removed from the disk as often.
pub const PUT_IDS_INTERVAL: Duration = Duration::from_secs(1);

/// Bytes of put ids on disk for each byte that their cache may have. An id takes up to twice as much
/// there. Beyond it the oldest are removed early.
pub const PUT_IDS_DISK_FACTOR: usize = 2;

/// Bytes of put ids that a full disk keeps: about 80,000 ids. The space that it has left is for deletes,
/// each of which adds an id. The cache still has the others, until a restart.
pub const PUT_IDS_FULL_DISK_BYTES: usize = 8 * 1024 * 1024;

/// Rows of put ids that one job removes, or ids that it takes from a journal. Requests wait in the
/// writer's queue for about a millisecond behind it.
pub const PUT_IDS_PER_JOB: usize = 512;

/// Pause between two such removals. The settled time advances in steps, each of which frees the rows of
/// several minutes. This removes up to 50,000 rows a second, which is more than a store commits.
pub const PUT_IDS_TRIM_PAUSE: Duration = Duration::from_millis(10);

/// Operations in flight with the put ids of keys that this node gives up. They share the queue of a peer
/// with requests, so this is a small part of [`PEER_QUEUE_MAX`].
pub const HAND_OVER_OPS_MAX: usize = 128;

/// Time for an owner to store them. A new ring waits as long if the owner hangs.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Keys that one step of a feed's walk examines, and the records and bytes of these that it indexes.
/// Requests wait in the writer's queue for about a millisecond behind it.
pub const FEED_WALK_NAMES: usize = 1_024;
pub const FEED_WALK_ROWS: usize = 256;
pub const FEED_WALK_BYTES: usize = 1024 * 1024;

/// Pause between two checks of the feed indexes. It matters only after damage or an error.
pub const FEED_UPKEEP_PAUSE: Duration = Duration::from_secs(2);
