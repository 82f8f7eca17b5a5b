//! The bounds of links between regions.

/// Other regions that one cluster is linked with; more: 409. Each has its own row for every write.
pub const LINKS_MAX: usize = 7;

/// Links that a cluster remembers, forgotten ones included; more: 409. They travel with every ring.
pub const LINKS_KNOWN_MAX: usize = 128;

/// Bytes of the name of a region; longer: refused.
pub const REGION_NAME_BYTES_MAX: usize = 32;

/// Rows of the outbox of one node, of about 100 bytes each. Beyond it no more are kept, and the
/// comparison of the regions finds the writes.
pub const OUTBOX_ROWS_MAX: u64 = 10_000_000;

/// Rows in one page of the outbox. A node sends a page in each round trip.
pub const OUTBOX_PAGE_ROWS_MAX: usize = 1_024;
