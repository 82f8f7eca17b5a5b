//! The limits of the storage engine: commits, checkpoints, reads, space and damage.

use std::ops::RangeInclusive;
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
/// the default short log: a commit that doubles the log waits for a whole checkpoint.
pub const COMMIT_BYTES_MAX: usize = 4 * 1024 * 1024;
const _: () = assert!(
    2 * COMMIT_BYTES_MAX as u64
        <= STORE_CACHE_BYTES_DEFAULT as u64 / MEMTABLE_PART_OF_CACHE / SHORT_LOG_PART_OF_MEMTABLE
);

/// Longest time for which the writer lets a batch grow before it syncs, while several jobs arrive
/// at a time. It is a fraction of the time of a sync under load. It saves CPU time. Under load it
/// also saves waiting, because fewer syncs queue up.
pub const COMMIT_GATHER_TIME: Duration = Duration::from_micros(1_500);

/// Longest time for which a buffered write is in memory only (paper section 6.1).
pub const BUFFER_AGE_MAX: Duration = Duration::from_millis(50);

/// Largest number of buffered writes in memory. The paper found a buffer of a thousand objects to
/// be enough.
pub const BUFFER_JOBS_MAX: usize = 1_000;

/// Default size of the memtable at which a checkpoint begins, as a part of the page cache. Larger checkpoints
/// cost less per change. But while they are behind, the changes take up to four times this size.
pub const MEMTABLE_PART_OF_CACHE: u64 = 4;

/// That size is at most this part of the disk, which reserves space for the pages of the changes.
pub const MEMTABLE_PART_OF_DISK: u64 = 64;

/// Bounds of that size.
pub const MEMTABLE_BYTES: RangeInclusive<u64> = 256 * 1024..=128 * 1024 * 1024;

/// Part of a memtable above the default size by which it may grow while a checkpoint is behind. Its
/// two generations then take three times its size.
pub const MEMTABLE_EXCESS_PART: u64 = 2;

/// Memory of a row in the memtable beyond its key and value: its entry in a partly filled node of the
/// map, and the rounding of two allocations.
pub const MEMTABLE_ROW_BYTES: u64 = 160;

/// Most memory for the changes of the key index that are carried across checkpoints: about 150,000 names.
/// Otherwise they get as much as the memtable.
pub const CARRY_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Slices in which that many are logged again, each after a small commit. One takes about a millisecond.
pub const CARRY_SLICES: u64 = 32;

/// A slice grows by this many times the size of its commit, so that the checkpoint starts in the first quarter
/// of the generation.
pub const CARRY_TIMES_COMMIT: u64 = 4;

/// Largest part of a generation's log that they may take.
pub const CARRY_PART_OF_LOG: u64 = 4;

/// Size of the commit log at which a checkpoint begins, as a multiple of the memtable. So many writes
/// of a row can share one write of its page.
pub const LOG_TIMES_MEMTABLE: u64 = 8;

/// Largest part of the disk that a file of the log has at that point.
pub const LOG_PART_OF_DISK: u64 = 16;

/// Bytes of commit log at which a checkpoint begins in any case. A start reads both files, which
/// takes four to six seconds at the 125 MB/s of a cloud volume.
pub const LOG_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Size of a short log, as a part of the bytes by which the memtable may grow beyond its size.
pub const SHORT_LOG_PART_OF_MEMTABLE: u64 = 2;

/// Bytes of one read of a replay, unless a frame is larger.
pub const LOG_READ_BYTES: usize = 4 * 1024 * 1024;

/// Unreadable blocks in a file of the log at which a replay gives up. A disk can take seconds for each.
pub const LOG_BAD_BLOCKS_MAX: usize = 1024;

/// Time after which a stop abandons its checkpoint. The next start then replays the log.
pub const CHECKPOINT_STOP_TIME: Duration = Duration::from_secs(3);

/// A file of the log grows to this part of the main file, over several checkpoints, before the main
/// file must have its changes durably. That saves the allocator's state, which writes up to a 3,000th
/// of the file. It matters from 64 GiB on. A start after a crash replays this much.
pub const LOG_PART_OF_FILE: u64 = 8 * 1024;

/// Largest size that a file of the log gets for that reason, as a start keeps its rows in memory. So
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
/// room. It then waits less for syncs.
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

/// See [`CHECKPOINT_CALM_BYTES`]. With the default cache it means up to 500 changed rows of 1 KiB a
/// second.
pub const CHECKPOINT_CALM_TIME: Duration = Duration::from_secs(12);

/// Time by which such a checkpoint may be late before it hurries. The disk is then the limit.
pub const CHECKPOINT_LAG: Duration = Duration::from_secs(1);

/// Part of the time in which the memtable or the log filled up that a checkpoint may take. So it ends
/// well before the next one is due. If writes come faster, the checkpoint runs without pauses.
pub const CHECKPOINT_PART_OF_TIME: u32 = 2;

/// Longest time that a checkpoint takes if nothing waits for it. Until it ends, its changes are in
/// memory, and a start after a crash reads them.
pub const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(20);

/// Bounds of a checkpoint's estimated remaining time, as multiples of its elapsed time. Its progress
/// is zero at the start, and too high before a large durable commit.
pub const CHECKPOINT_TIME_LEFT: RangeInclusive<f64> = 0.25..=16.0;

/// Writes are slowed so that the log outlasts this multiple of that estimate. If it fills up, one
/// write waits for all the rest.
pub const CHECKPOINT_TIME_MARGIN: f64 = 1.5;

/// Time for which any commit may wait for a checkpoint that is behind. On a fast disk it is about one
/// commit of the checkpoint. Longer waits are proportional to a commit's size.
pub const CHECKPOINT_WAIT: Duration = Duration::from_millis(25);

/// A commit takes only as many values as make it wait this long for a checkpoint, because all later
/// writes wait with it.
pub const COMMIT_WAIT_MAX: Duration = Duration::from_millis(250);

/// Bytes of the values that wait aside meanwhile. Beyond it the largest are refused with `overloaded`.
pub const DELAYED_BYTES_MAX: usize = STORE_QUEUE_BYTES_MAX;

/// Time that the disk should need for one slice of the main file. A sync of the log may wait that
/// long. Each slice costs a sync of its own, so shorter ones leave less throughput.
pub const SYNC_SLICE_TIME: Duration = Duration::from_millis(40);

/// Bytes that a cloud volume writes in about the time that its IOPS allow for one operation.
pub const SYNC_OPERATION_BYTES: u64 = 128 * 1024;

/// Operations of a slice. With fewer, the syncs would take much of the disk. The most take a second if
/// a fast volume suddenly falls to 500 IOPS.
pub const SYNC_SLICE_OPERATIONS: RangeInclusive<u64> = 12..=512;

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

/// Reads under way on threads of requests from which the file counts as cold. Reads from a cache
/// hardly overlap, so these wait for the disk.
pub const INLINE_READS_COLD: usize = 16;

/// Such reads from which further ones are refused. Each has a thread, and the runtime has only 512.
pub const INLINE_READS_MAX: usize = 128;

/// Largest part of the time for which the threads of requests and the writer wait for the disk together.
/// Beyond it the file is cold. Rarer misses cost less than a switch of threads for every request.
pub const INLINE_WAIT_PART: u32 = 20;

/// Time for which they may wait at once, after a time without misses. One read of a cloud volume takes longer.
pub const INLINE_WAIT_BURST: Duration = Duration::from_micros(800);

/// Longest time for which the file stays cold after its last miss.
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

/// Bytes after which the copy of a compaction is synced. Until then they are in memory.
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

/// Values of `store.damage_s`. A host that waits for more than a day is as good as lost.
pub const DAMAGE_S: std::ops::RangeInclusive<u64> = 1..=86_400;

/// Signs of damage after which the hint file counts as damaged although every check passes. A single
/// one may be a passing fault of memory.
pub const DAMAGES_MAX: u32 = 3;

/// The same for the records, whose rebuild is costly. Such damage returns with each use, while passing
/// faults of a disk come a few at a time.
pub const RECORDS_DAMAGES_MAX: u32 = 10;

/// Time without a sign of damage after which earlier ones no longer count.
pub const DAMAGE_CALM: Duration = Duration::from_secs(3_600);

/// Unreadable records at one time at which the file is reopened. If that does not help, it is
/// replaced. A few are repaired one by one from other replicas. So many mean that the disk or the
/// file is failing. A full copy is then safer than finding the rest one by one.
pub const UNREADABLE_RECORDS_MAX: usize = 1_000;

/// Pause of a writer that waits for the other hosts' word on its store.
pub const CONSENT_TICK: Duration = Duration::from_millis(100);

/// Copies set aside that are kept of each file: the newest and the largest. A rebuild needs their
/// space, so all are deleted when the disk is nearly full. Records stay unless other hosts vouch.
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

/// The unit in which the time of a probe, or of a call on a file, is counted.
pub const DISK_PROBE_TICK: Duration = Duration::from_millis(500);

/// Ticks after which either shows that the disk is stalled.
pub const DISK_STALL_TICKS: u32 =
    (dynamo_core::limits::DISK_STALL_TIME.as_millis() / DISK_PROBE_TICK.as_millis()) as u32;
