//! The bounds of background work: exchanges, transfers, reaping, and their permits.

use super::{GOSSIP_INTERVAL_MS, HINT_BACKOFF_MS_MAX, PARTITIONS_MAX, TIMEOUT_MS_MAX};

/// Bits of a leaf of the Merkle tree: 65,536 leaves are a megabyte of sums, and a leaf of a node
/// with thirty million keys lists some hundred of them. No partition is smaller than a leaf.
pub const TREE_LEAF_BITS: u8 = 16;

/// Subtrees in one request for digests: every partition of the largest ring. More: 400.
pub const TREE_PREFIXES_MAX: usize = PARTITIONS_MAX as usize;

/// Leaves in one request for keys; more: 400. The scan behind it stays short.
pub const TREE_LEAVES_MAX: usize = 256;

/// Keys in one page of keys: with the longest names still below [`super::PEER_MESSAGE_BYTES_MAX`].
pub const TREE_KEYS_MAX: usize = 2_048;

/// Records in one page of a transfer: merging a page stays one short commit.
pub const TRANSFER_PAGE_RECORDS_MAX: usize = 1_024;

/// Bytes of the records in one page of a transfer; a single larger record goes alone.
pub const TRANSFER_PAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Partitions that one node copies at a time. Each fetches and merges its pages in turn, so several
/// keep both sides busy. Each has up to two pages in the worker's memory.
pub const TRANSFERS_MAX: usize = 8;

/// Number of these transfers from one source: a node that joins draws on all holders evenly (paper
/// section 4.9). Beyond it a partition waits if no other holder is left.
pub const TRANSFERS_PER_SOURCE_MAX: usize = 4;

/// Partitions that one node gives up at a time.
pub const RELEASES_MAX: usize = 4;

/// Milliseconds until a failed step of a transfer is tried again; doubled after each failure.
pub const TRANSFER_BACKOFF_MS_MIN: u64 = 500;

/// Longest time in milliseconds between two attempts of a step of a transfer.
pub const TRANSFER_BACKOFF_MS_MAX: u64 = 30_000;

/// Milliseconds between releasing a partition and deleting its data. By then gossip has spread the
/// release to every node, and all earlier requests have ended.
pub const RELEASE_GRACE_MS: u64 = TIMEOUT_MS_MAX + 10 * GOSSIP_INTERVAL_MS;

/// Bytes of the durable progress of one transfer: a cursor with the longest key, and numbers. A
/// longer one is invalid, and the partition starts over.
pub const PROGRESS_BYTES_MAX: usize = 4 * 1024;

/// Keys in one check or one order of the reaper; more: 400.
pub const REAP_KEYS_MAX: usize = 1_024;

/// Default age in milliseconds below which no deleted or expired record is removed: older than any
/// request or hint still on its way ([`TIMEOUT_MS_MAX`], [`HINT_BACKOFF_MS_MAX`]).
pub const TOMBSTONE_GRACE_MS_DEFAULT: u64 = 24 * 60 * 60 * 1000;

/// Least grace that may be configured, for tests: the longest request and the longest pause between
/// two deliveries of a hint. A record also stays for this time after a node first received one of
/// its versions, as far as the node remembers ([`super::DEDUP_PART_FOR_OLD`]). This protects the
/// record if the clock of its writer was behind.
pub const TOMBSTONE_GRACE_MS_MIN: u64 = TIMEOUT_MS_MAX + HINT_BACKOFF_MS_MAX;

/// Time after its expiry in which a session may be removed early, and keeps its bytes for that. It covers
/// [`LIFESPAN_EXCESS_MAX`] and one of the hourly scans, with room for a retry.
pub const EARLY_REMOVAL_PERIOD: std::time::Duration = std::time::Duration::from_secs(3 * 60 * 60);

/// The most by which a replaced version may outlive a session that is removed early. Beyond it, the bytes of
/// the session would stay too long.
pub const LIFESPAN_EXCESS_MAX: std::time::Duration = std::time::Duration::from_secs(60 * 60);

/// A store notes this often that it is in use. It is well below [`TOMBSTONE_GRACE_MS_MIN`], so that a
/// store that was only stopped is never taken for an old snapshot.
pub const IN_USE_INTERVAL_MS: u64 = TOMBSTONE_GRACE_MS_MIN / 3;

/// Samples of the settled time in one grace period. A tombstone stays longer by at most the pause
/// between two, which is an hour by default.
pub const SPREAD_SAMPLES_PER_GRACE: u32 = 24;

/// Samples that a store keeps of one scope. It has more than those of one grace period only after that
/// has been changed. Beyond it the second oldest is dropped, which only delays removals.
pub const SPREAD_SAMPLES_MAX: usize = 64;

/// A store that took part in a round of reaping was in use at most this long before the removal.
/// It covers [`IN_USE_INTERVAL_MS`] and the calls of a slow round.
pub const REAP_ROUND_MS_MAX: u64 = 10 * 60_000;

/// A store that has only missed a round is rebuilt if its peers respond within this time. Later it
/// has new writes, and the first responses are outdated.
pub const AGE_CHECK_REBUILD_MS: u64 = 60_000;

/// An unconfirmed store gives records to a peer for this long after it has asked that peer. An outdated store
/// waits as long before it is replaced, and a wiped one before it takes records.
pub const AGE_ANSWER_LIFETIME: std::time::Duration = std::time::Duration::from_secs(3);

/// Pauses that a store remembers. Beyond it the shortest is dropped, because that of a snapshot which has missed
/// a removal lasts at least a grace period.
pub const PAUSES_MAX: usize = 16;

/// Milliseconds for which a restored store does not report itself complete, so that no peer of a
/// restored cluster discards a newer snapshot.
pub const RESTORED_MS: u64 = 3_600_000;

/// Largest number of permits for background work that a node gives out.
pub const SLICES_MAX: u32 = 16;

/// Permits that it always gives out: background work never stands still.
pub const SLICES_MIN: u32 = 1;

/// Milliseconds between two changes of the number of permits: one change must show in the
/// measurements before the next.
pub const SLICES_STEP_MS: u64 = 5_000;

/// Requests of one kind that wait for a permit; more: 503 `overloaded` with `Retry-After`.
pub const SLICE_WAITERS_MAX: usize = 64;

/// Milliseconds between finding a key different and looking at it again (paper section 4.7). A
/// write reaches its last replica within a fraction of it; only what stays different is repaired.
pub const EXCHANGE_CONFIRM_MS: u64 = 500;

/// Differing subtrees that one request of an exchange opens: their children fill one request
/// ([`TREE_PREFIXES_MAX`]). The others are opened later.
pub const EXCHANGE_PREFIXES_MAX: usize = TREE_PREFIXES_MAX / 16;

/// Leaves whose keys an exchange compares before it repairs what it found. The rest follows in
/// turns, so that findings are fresh when they are acted upon.
pub const EXCHANGE_LEAVES_MAX: usize = 4_096;

/// Differing keys that an exchange has in work at once: some megabytes of names. The rest follows
/// in turns.
pub const EXCHANGE_KEYS_MAX: usize = 4_096;

/// Records that an exchange reads at once while it does not know how large they are.
pub const EXCHANGE_READS_FIRST: usize = 8;

/// Bytes of records in one step of an exchange, well below [`super::PEER_MESSAGE_BYTES_MAX`]; a single
/// larger record goes alone.
pub const EXCHANGE_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of records that one exchange moves by default. Beyond it the exchange ends with
/// differences left, and other partners have their turn.
pub const EXCHANGE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Requests of one exchange: those of a complete comparison of a hundred million keys. Beyond it
/// the exchange ends with differences left; a partner whose responses never end is given up.
pub const EXCHANGE_REQUESTS_MAX: u64 = 200_000;

/// Times an exchange starts again at the roots to check that the replicas are equal after its
/// repairs. If that does not suffice, the next round goes on.
pub const EXCHANGE_PASSES_MAX: u32 = 4;
