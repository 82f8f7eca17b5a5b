//! The limits of the storage node. Each has its reason and its effect. Limits of the protocol are
//! in `dynamo_core::limits`. The values called default can be changed in the settings.

use std::time::Duration;

/// Jobs waiting for the writer of one file. Beyond it a write is refused with `overloaded`: the
/// queue is then some seconds of disk time long, more than any deadline.
pub const STORE_QUEUE_MAX: usize = 16 * 1024;

/// Bytes of records waiting for the writer of one file. Beyond it a write is refused, too.
pub const STORE_QUEUE_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Jobs in one commit. Jobs that arrive during a commit form the next batch, so this only limits
/// the time of one commit.
pub const COMMIT_JOBS_MAX: usize = 1024;

/// Bytes of records in one commit. This limits the time of one commit, too. It is at most half of
/// the default log: a commit that doubles the log waits for a whole checkpoint.
pub const COMMIT_BYTES_MAX: usize = 4 * 1024 * 1024;
const _: () =
    assert!(2 * COMMIT_BYTES_MAX as u64 <= STORE_CACHE_BYTES_DEFAULT as u64 / LOG_PART_OF_CACHE);

/// Longest time for which the writer lets a batch grow before it syncs, while several jobs arrive
/// at a time. It is a fraction of the time of a sync under load. It saves CPU time. Under load it
/// also saves waiting, because fewer syncs queue up.
pub const COMMIT_GATHER_TIME: Duration = Duration::from_micros(1_500);

/// Longest time for which a buffered write is in memory only (paper section 6.1).
pub const BUFFER_AGE_MAX: Duration = Duration::from_millis(50);

/// Largest number of buffered writes in memory. The paper found a buffer of a thousand objects to
/// be enough.
pub const BUFFER_JOBS_MAX: usize = 1_000;

/// Size of the commit log at which a checkpoint begins, as a part of the page cache. The checkpoint
/// writes the changes of the log into the main file. Larger checkpoints cost less per change. But
/// until then the changes are in memory, up to four times this size, and a start after a crash
/// reads them.
pub const LOG_PART_OF_CACHE: u64 = 8;

/// Bytes of commit log at which a checkpoint begins in any case. A start after a crash then takes
/// seconds.
pub const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Largest part of the disk that the commit log may have at that point.
pub const LOG_PART_OF_DISK: u64 = 64;

/// Bytes of commit log on the smallest disks.
pub const LOG_BYTES_MIN: u64 = 256 * 1024;

/// A file of the log grows to this part of the main file, over several checkpoints, before the main
/// file must have its changes durably. That saves the allocator's state, which writes up to a 3,000th
/// of the file. It matters from 64 GiB on. A start after a crash replays this much.
pub const LOG_PART_OF_FILE: u64 = 8 * 1024;

/// Largest size that a file of the log gets for that reason, as a start reads both into memory. So
/// writes cost more again beyond 1 TiB.
pub const LOG_FILE_BYTES_MAX: u64 = 128 * 1024 * 1024;

/// Part of the main file that checkpoints may write between two durable commits. Replaced pages are
/// not free until the next one.
pub const UNSYNCED_PART_OF_FILE: u64 = 1024;

/// That part is estimated from the rows. The bytes really written may be this many times as much,
/// which is the room that values leave free.
pub const UNSYNCED_EXCESS: u64 = 4;

/// Bytes of pages that one commit of a checkpoint writes. Each row may take one page. Longer
/// commits delay requests. Shorter ones cost more together, because each durable one also saves the
/// allocator's state. The value is far below [`SPACE_LOW_BYTES`], so a checkpoint finds room
/// when values are refused already. On a small disk it is at most the size of the log.
pub const CHECKPOINT_BYTES: u64 = 1024 * 1024;

/// Least bytes of pages between two durable commits of a checkpoint that is behind, if the disk has
/// room. It then waits less for syncs. A sync of this size delays those of the log only briefly.
pub const CHECKPOINT_HURRY_BYTES: u64 = 8 * CHECKPOINT_BYTES;

/// New rows in one gap of a table from which a checkpoint inserts them at once.
pub const CHECKPOINT_RUN_ROWS_MIN: usize = 8;

/// Rows after which a checkpoint looks for such a gap again. Each look costs as much as a row.
pub const CHECKPOINT_RUN_PAUSE_ROWS: usize = 32;

/// Bytes of a leaf with a value of the default maximum size, which redb rounds up. A change of a
/// small row beside it rewrites all of it.
pub const CHECKPOINT_LEAF_BYTES: u64 = 2 * 1024 * 1024;

/// Free bytes from which two commits of a checkpoint fit even if each row rewrites such a leaf, with
/// as much to spare. Below this a checkpoint makes smaller commits.
pub const CHECKPOINT_ROOM_BYTES: u64 =
    4 * CHECKPOINT_BYTES / STORE_PAGE_BYTES * CHECKPOINT_LEAF_BYTES;

/// [`CHECKPOINT_BYTES`] for a checkpoint that has at least [`CHECKPOINT_CALM_TIME`]. Writes are few
/// then, so there is CPU time for more commits, and each keeps the disk from requests for less
/// long.
pub const CHECKPOINT_CALM_BYTES: u64 = 256 * 1024;

/// See [`CHECKPOINT_CALM_BYTES`]. With the default cache it means up to 400 commits a second.
pub const CHECKPOINT_CALM_TIME: Duration = Duration::from_millis(2_500);

/// Part of the time in which the log filled up that a checkpoint may take. So it ends well before
/// the log is full again. If writes come faster, the checkpoint runs without pauses.
pub const CHECKPOINT_PART_OF_TIME: u32 = 2;

/// Longest time that a checkpoint takes if nothing waits for it. Until it ends, its changes are in
/// memory, and a start after a crash reads them.
pub const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(5);

/// Longest time for which one commit waits for a checkpoint that is behind, while the log has room.
/// It is about one commit of the checkpoint, and well below the time at which a write looks late.
pub const CHECKPOINT_WAIT_MAX: Duration = Duration::from_millis(25);

/// The last part of the log is for requests: background writes leave it free until the previous
/// checkpoint has ended. So they wait for a checkpoint, and requests do not.
pub const LOG_PART_FOR_REQUESTS: u64 = 8;

/// Longest such wait of one message. So a transfer also advances while requests alone keep the
/// checkpoints behind.
pub const BACKGROUND_CHECKPOINT_WAIT: Duration = Duration::from_millis(500);

/// Pause between two looks at the checkpoint during that wait.
pub const BACKGROUND_CHECKPOINT_TICK: Duration = Duration::from_millis(2);

/// Reads of one file that requests have in progress at once. Further ones wait for their turn. At a
/// millisecond each that is more reads a second than a network volume gives. Each takes a thread,
/// and memory for its record.
pub const READERS_MAX: usize = 64;

/// The same for background work, which leaves most of the disk to requests.
pub const BACKGROUND_READERS_MAX: usize = 8;

/// Part of a page of a transfer that is read first, to find out if the rest needs those readers.
pub const PAGE_SAMPLE_PART: usize = 4 * BACKGROUND_READERS_MAX;

/// Expected wait for the disk of all rows that one reader takes in turn. A thread for each row would
/// cost more than the reads if most pages are cached, or the disk is fast.
pub const READER_WAIT: Duration = Duration::from_millis(1);

/// Time after a page miss for which requests leave their reads to the readers. So a thread of
/// requests, or the writer, waits for the disk at most once in this time.
pub const COLD_TIME: Duration = Duration::from_secs(5);

/// Time for which the pages of a preloaded row are taken to stay in a cache.
pub const PRELOADED_TIME: Duration = Duration::from_millis(500);

/// Preloaded rows that are remembered for that time, in 8 bytes each.
pub const PRELOADED_ROWS: usize = 8_192;

/// Rows whose pages a checkpoint reads ahead after a miss: those of about one commit.
pub const CHECKPOINT_AHEAD_ROWS: usize = 256;

/// Reads that it has in progress for them.
pub const CHECKPOINT_READERS: usize = 32;

/// Bytes of a page of the main file.
pub const STORE_PAGE_BYTES: u64 = 4096;

/// Default bytes of the page cache of the main file. The operating system has a cache of its own,
/// so a larger one hardly helps. And a small pod must not be killed for it.
pub const STORE_CACHE_BYTES_DEFAULT: usize = 64 * 1024 * 1024;

/// Bytes of the page cache of the hint file, which is written and read in order.
pub const HINT_CACHE_BYTES: usize = 8 * 1024 * 1024;

/// File size from which commits save the allocator's state, so that the file opens at once after a
/// crash. A smaller file is read as a whole instead, which takes less than a second.
pub const QUICK_REPAIR_FILE_BYTES: u64 = 128 * 1024 * 1024;

/// A row that shrinks to half its size less this is removed and inserted again, so that its page is
/// merged with a neighbour. Smaller gains do not pay for that.
pub const SHRINK_BYTES_MIN: usize = 64;

/// Pages of one read of the check of a file: 8 MiB, so that even a network volume streams.
pub const CHECK_READ_PAGES: u64 = 2 * 1024;

/// Pages that the check reads in vain rather than begin another read. At 125 MB/s they take a
/// millisecond, as a read does.
pub const CHECK_GAP_PAGES: u64 = 32;

/// Time between two lines of the log with the progress of a check.
pub const CHECK_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Time of opening the files after which probes are answered, and between two updates of the
/// progress in `/readyz`.
pub const OPENING_TICK: Duration = Duration::from_millis(500);

/// Time between two counts of the pages in use. A count of a changed file below
/// [`QUICK_REPAIR_FILE_BYTES`] takes a commit.
pub const USAGE_INTERVAL: Duration = Duration::from_secs(10);

/// Time after which a count first makes a checkpoint, so that it sees the last deletes of an idle
/// store.
pub const USAGE_FLUSH_INTERVAL: Duration = Duration::from_secs(600);

/// Bytes of changes for which a count makes that checkpoint as soon as writes have stopped. An idle
/// node's own notes are fewer.
pub const USAGE_FLUSH_BYTES_MIN: u64 = 1024;

/// Size of the files up to which it does so. In larger ones a checkpoint costs more, and the last
/// changes are a small part.
pub const USAGE_FLUSH_FILE_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// Free bytes that a compaction needs: two commits, each with the allocator's state.
pub const COMPACTION_ROOM_BYTES: u64 = 4 * CHECKPOINT_BYTES;

/// The same as a part of a large file: the pages between two durable commits, and their parents.
pub const ROOM_PART_OF_FILE: u64 = UNSYNCED_PART_OF_FILE / 2;

/// Bytes after which the copy of a compaction is synced. Syncs of the log may wait for that.
pub const COPY_SYNC_BYTES: u64 = 4 * 1024 * 1024;

/// Pages of one hole. Writes to the file wait while it is punched.
pub const PUNCH_PAGES_MAX: u64 = 4 * 1024;

/// Pause of the compactor while it waits for a checkpoint, or for the last reader of an old file.
pub const UPKEEP_PAUSE: Duration = Duration::from_millis(10);

/// First pause before a failed store is reopened. It doubles up to [`REOPEN_BACKOFF_MAX`].
pub const REOPEN_BACKOFF_MIN: Duration = Duration::from_millis(100);

/// Longest pause before a failed store is reopened. So a node is back within seconds after the disk
/// has space again.
pub const REOPEN_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Time without failure after which the next pause starts at [`REOPEN_BACKOFF_MIN`] again.
pub const REOPEN_CALM: Duration = Duration::from_secs(30);

/// Replace the file after this many corruption errors, even if its check passes. A
/// single one may be a passing fault of memory.
pub const DAMAGES_MAX: u32 = 3;

/// Time without a sign of damage after which earlier ones no longer count.
pub const DAMAGE_CALM: Duration = Duration::from_secs(3_600);

/// Failed attempts in a row to read a file from the disk before the file is replaced.
pub const UNREADABLE_OPENS_MAX: u32 = 5;

/// Pause between these attempts at the start of the process.
pub const UNREADABLE_PAUSE: Duration = Duration::from_millis(200);

/// Unreadable records at one time at which the file is reopened. If that does not help, it is
/// replaced. A few are repaired one by one from other replicas. So many mean that the disk or the
/// file is failing. A full copy is then safer than finding the rest one by one.
pub const UNREADABLE_RECORDS_MAX: usize = 1_000;

/// Files set aside that are kept per file. The oldest is deleted first. They are evidence for an
/// operator and useless to the node, so all are deleted when the disk is full.
pub const SET_ASIDE_MAX: usize = 2;

/// Bytes reserved for deletes on a full disk: their log, and the pages that two commits of a
/// checkpoint replace. It is a 512th of a main file beyond 8 GiB, and at most a sixteenth of the file
/// system.
pub const SPACE_RESERVE_BYTES: u64 = 16 * 1024 * 1024;

/// Bytes that a writer claims for values at a time, unless its batch needs more. Each claim looks at
/// the disk. On a small file system it is a 64th of it.
pub const SPACE_CLAIM_BYTES: u64 = 4 * 1024 * 1024;

/// Time without a claim after which the reserve shrinks. Until then the next claims may need it.
pub const SPACE_RESERVE_CALM: Duration = Duration::from_secs(10);

/// Bytes of the reserve that a write on a full disk releases at least. On ext4 each release waits for
/// a commit of the journal.
pub const SPACE_RELEASE_BYTES: u64 = 128 * 1024;

/// Free bytes below which values are refused, so that the disk is never quite full: two largest
/// commits. It is a 256th of a main file beyond 16 GiB, and at most a twentieth of the file system.
pub const SPACE_LOW_BYTES: u64 = 64 * 1024 * 1024;

/// Bytes of a small commit. A full disk leaves this much to other processes, needs as much in its
/// reserve to take deletes again, and begins a checkpoint at this size of the log.
pub const SPACE_COMMIT_BYTES: u64 = 1024 * 1024;

/// Pause between two checks of the free space. So a node is back within seconds.
pub const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Pause between two probes of the disk. Each costs one sync.
pub const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The unit in which the time of a probe is counted.
pub const DISK_PROBE_TICK: Duration = Duration::from_millis(500);

/// Ticks after which a probe shows that the disk is stalled. No busy disk needs so long for a sync,
/// and it is well beyond the default timeout of requests.
pub const DISK_STALL_TICKS: u32 = 10;

/// Time for which a starting node waits for the newer ring that a peer uses. Gossip brings it within
/// seconds. After that the node serves under its stored ring: its agent may be down.
pub const RING_CATCH_UP: Duration = Duration::from_secs(10);

/// Time for which a store may be neither readable nor writable before the node reports that it is
/// not ready. Most reopenings take milliseconds, and probes should not see them.
pub const STORE_READY_GRACE: Duration = Duration::from_secs(2);

/// Keys of unreadable records that are remembered. So one bad record ends the epoch once, not at
/// every read. Beyond this number, every read of another bad record ends the epoch.
pub const CORRUPT_KEYS_MAX: usize = 10_000;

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

/// Pause between two rounds in which hints that are too old are dropped.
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

/// Time limit of one probe of a peer that is considered down.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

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

/// Pause between two writes of the journal of the deduplication cache. A crash loses this much of it.
pub const DEDUP_JOURNAL_INTERVAL: Duration = Duration::from_millis(100);
