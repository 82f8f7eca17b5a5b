//! Limits of CRDTs.

use super::KEY_BYTES_MAX;

/// Fields and members of one CRDT. Every change rewrites all of them, on the thread that all
/// commits wait for. More: 413.
pub const CRDT_ENTRIES_MAX: usize = 10_000;

/// Levels of a register's JSON in which order and whitespace do not count when a retry is compared.
/// Routers accept no deeper JSON. It bounds the recursion for changes that come another way.
pub const CANONICAL_DEPTH_MAX: usize = 64;

/// Bytes of a member of a set, or of the name of a field. As for a key.
pub const CRDT_NAME_BYTES_MAX: usize = KEY_BYTES_MAX;

/// Increments that one actor's share of a counter lists one by one, beside those that are in flight. A
/// duplicate of one of them counts once as soon as the two meet.
pub const SHARE_INCREMENTS_MAX: usize = 16;

/// Maps inside each other, including the object itself. A cart with lines and their options has
/// three. Every level takes stack space in each join.
pub const CRDT_DEPTH_MAX: usize = 4;

/// Removals that wait in one CRDT for writes that it has not received. Each takes some hundred
/// bytes, and time in every join. More: 409.
pub const CRDT_REMOVALS_MAX: usize = 64;

/// Bytes of the names in these removals. They count against the size of the CRDT. More: 409.
pub const CRDT_REMOVALS_BYTES_MAX: usize = 32 * 1024;

/// Seconds by which a waiting removal outlasts its settling, unless its room is needed. Removed content
/// would return if the settled time were too early.
pub const CRDT_REMOVAL_KEPT_S: u64 = 24 * 60 * 60;

/// Milliseconds by which the renewal of a bucket's TTL counts as earlier than it is, so that it loses to
/// a requested expiry that it has raced with. It covers a write and the tolerated difference of clocks.
pub const RENEWAL_LAG_MS: u64 = 2_000;

/// Expired lives that a CRDT keeps until their end has settled. Every write rewrites them.
pub const CRDT_PAST_LIVES_MAX: usize = 4;

/// Bytes up to which a CRDT keeps more than one expired life without an unsettled removal.
pub const CRDT_PAST_BYTES_MAX: usize = 32 * 1024;

/// Changes that a CRDT tracks by write id, so that a removal also cancels a duplicate applied by
/// another coordinator. Beyond the limit, the duplicate stays. This covers increments and register
/// assignments. It is small because each adds about 20 bytes to every read and write of a small
/// object.
pub const CRDT_RECEIPTS_BRIEF_MAX: usize = SHARE_INCREMENTS_MAX;

/// As [`CRDT_RECEIPTS_BRIEF_MAX`], for changes that add members, came as a repetition, or were seen
/// by a removal. They take about 1.3 kB.
pub const CRDT_RECEIPTS_LASTING_MAX: usize = 64;

/// Bytes that expired lives with unsettled removals may add to a CRDT. It is the default size of a value.
pub const CRDT_PAST_REMOVED_BYTES_MAX: usize = 1024 * 1024;

/// Retries that a CRDT lists until they have settled. It covers the writes that a stalled host holds. They
/// take about 15 kB.
pub const CRDT_RETRIES_MAX: usize = 256;

/// Increments that a listed retry repeats, so that its removal also cancels a first attempt that is in a
/// sum. Each takes nine bytes.
pub const CRDT_RETRY_INCREMENTS_MAX: usize = 16;

/// Changes that a CRDT lists because no other replica is known to have them, for the same reason.
pub const CRDT_IN_FLIGHT_MAX: usize = 256;

/// Removed shares of counters whose totals a CRDT keeps until the removal has settled. They take about
/// 15 kB, which every change rewrites.
pub const CRDT_FLOORS_MAX: usize = 1_024;

/// Shares of counters whose totals a context has. They take about 600 characters of a header.
pub const CONTEXT_TOTALS_MAX: usize = 32;

/// Actors for which a context says up to where it has left out totals. More rarely write one object at
/// the same time.
pub const CONTEXT_OMITTED_MAX: usize = 8;
