//! Limits of cross-region replication.

use std::time::Duration;

/// Other regions that one cluster is linked with; more: 409. Each has its own row for every write.
pub const LINKS_MAX: usize = 7;

/// Links that a cluster remembers, forgotten ones included; more: 409. They travel with every ring.
pub const LINKS_KNOWN_MAX: usize = 128;

/// Bytes of the name of a region; longer: refused.
pub const REGION_NAME_BYTES_MAX: usize = 32;

/// Maximum mismatched buckets listed in a status. The rest appear once these are fixed.
pub const UNLIKE_BUCKETS_MAX: usize = 20;

/// Retry delay after any cross-region failure.
pub const REGION_RETRY: Duration = Duration::from_secs(1);

/// Rows of the outbox of one node, of about 100 bytes each. Beyond it no more are kept, and the
/// comparison of the regions finds the writes.
pub const OUTBOX_ROWS_MAX: u64 = 10_000_000;

/// Rows in one page of the outbox. A node sends a page in each round trip.
pub const OUTBOX_PAGE_ROWS_MAX: usize = 1_024;

/// Bytes of the records of such a page, unless it has only one. The worker holds them twice in memory,
/// and the router of the other region once.
pub const OUTBOX_PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The same on the slowest link, and for the first page.
pub const OUTBOX_PAGE_BYTES_MIN: usize = 64 * 1024;

/// Time that a page should take at most. Calls end long after it, so a slow link loses no work.
pub const OUTBOX_PAGE_TIME: Duration = Duration::from_secs(4);

/// Pause after the last page of the outbox, so that a message carries many writes.
pub const OUTBOX_GATHER: Duration = Duration::from_millis(40);

/// Pause before rows that a region has refused are sent again, a page at a time.
pub const OUTBOX_REFUSED_RETRY: Duration = Duration::from_secs(5);

/// Bytes a second that a node spends on records which a region keeps refusing.
pub const OUTBOX_REFUSED_BYTES_PER_S: u64 = 16 * 1024;

/// Lag in milliseconds up to which a region counts as caught up. A busy link always has some.
pub const REGION_LAG_MS_MAX: u64 = 2_000;

/// How long a link may fail before the cluster is `degraded`. Longer than a worker or router
/// restart.
pub const REGION_TROUBLE_MAX: Duration = Duration::from_secs(10);

/// Pause between comparisons with a region while a third is unreachable. So the survivors converge
/// within a minute of its loss. Regions that are in sync exchange only the roots of their trees.
pub const REGION_OUTAGE_COMPARE_INTERVAL: Duration = Duration::from_secs(30);

/// Outages of a link in a row that each restart the comparisons with the other regions. Further ones
/// wait for the pause above: a link that flaps would otherwise keep every sync from completing.
pub const REGION_FLAPS_MAX: u32 = 3;

/// Time without a failed handshake after which a link no longer counts as flapping. With it, flaps
/// cause about as many comparisons as a link that stays down.
pub const REGION_STABLE_AFTER: Duration = Duration::from_secs(60);

/// A comparison waits for a backlog, unless that has not shrunk for this long.
pub const BACKLOG_STALL_MAX: Duration = OUTBOX_PAGE_TIME.saturating_mul(3);

/// Bytes of the URLs, the CA and the key of one link; more: 422. They are gossiped as one register.
pub const LINK_ACCESS_BYTES_MAX: usize = 32 * 1024;

/// Bytes of such a register: the credentials in base64, under each of two cluster secrets.
pub const LINK_SEALED_BYTES_MAX: usize = 3 * LINK_ACCESS_BYTES_MAX;

/// URLs of the routers of a region in `atoll region link`; more: 422. All are probed at once.
pub const LINK_ROUTERS_MAX: usize = 32;

/// Valid keys of one link. There are several only until a run of `atoll region link` completes.
pub const LINK_KEYS_MAX: usize = 8;

/// Registers about links. Each link has seven, and the rest is room for links that were never completed.
pub const LINK_REGISTERS_MAX: usize = 8 * LINKS_KNOWN_MAX;

/// Buckets in one message of properties. With the longest versions it stays below 1 MiB.
pub const BUCKET_OFFER_MAX: usize = 100;

/// Pause between two reads of the link registers by a router or a storage node, unless the ring changes.
pub const LINK_REFRESH: Duration = Duration::from_secs(2);

/// Clock skew between regions that is reported, and that stops `atoll region link`. Each cluster
/// tolerates one second among its own hosts.
pub const REGION_CLOCK_SKEW_MS_MAX: u64 = 2_000;

/// API keys that a status names as revoked in only one region. The next ones show when these are fixed.
pub const REVOKED_KEYS_SHOWN_MAX: usize = 20;

/// Time between a store's consent to a removal and the removal in another region, including clock
/// skew. A store that crashes in between has missed nothing.
pub const REGION_REMOVAL_DELAY_MAX: Duration = Duration::from_secs(5);
