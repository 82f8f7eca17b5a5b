//! Bounds of change feeds.

/// The range of `feed_s`; outside it: 422. A shorter one would not outlast a rolling restart, and
/// tombstones stay for as long.
pub const FEED_S_MIN: u32 = 2 * 60;
pub const FEED_S_MAX: u32 = 30 * 24 * 60 * 60;

/// Tombstones outlast a cursor by half of `feed_s`, up to this much. It covers wrong clocks.
pub const FEED_MARGIN_S_MAX: u32 = 5 * 60;

/// Keys of one poll; more: 400.
pub const FEED_KEYS_MAX: usize = 1_000;

/// Rows that a store examines for one poll, which is at most 4.5 MiB. The next poll continues.
pub const FEED_EXAMINED_MAX: usize = 4_096;

/// Shards of a feed; more: 400. The polls of each shard examine the rows of all shards.
pub const FEED_SHARDS_MAX: u8 = 64;

/// Hosts of a cluster with feeds; more: 422. A cursor has up to 36 characters for each, and must fit
/// into the head of a request.
pub const FEED_HOSTS_MAX: usize = 300;

/// Past runs that a store remembers of a feed. It repeats all keys for a position from an older one.
pub const FEED_RUNS_MAX: usize = 64;

/// Rows that one commit removes of a disabled feed. Requests wait for about a millisecond behind it.
pub const FEED_CLEARED_ROWS: usize = 256;
