//! Bounds of membership changes, and of the checks of a host.

/// Time for which an agent reserves the next removal for the agent that asked. It only matters if
/// that one dies before it commits or gives up; other removals then wait this long.
pub const RESERVATION_MS: u64 = 10_000;

/// Time for which the change of a bucket keeps other changes of it away. It is twice the time that its read
/// may take, and only matters if its agent dies.
pub const BUCKET_CLAIM_TIME: std::time::Duration = std::time::Duration::from_secs(2);

/// Ended claims of buckets that an agent remembers, so that it ignores a late request for one.
pub const BUCKET_CLAIMS_ENDED_MAX: usize = 256;

/// Margin on the estimate of the data that a node receives, in percent. Partitions differ in size,
/// and files need room to grow. A plan that leaves less is refused.
pub const PLAN_MARGIN_PERCENT: u64 = 10;

/// Free bytes that a plan must leave on a disk, or a twentieth of a smaller one. A store refuses
/// values at about half of this.
pub const PLAN_FREE_BYTES_MIN: u64 = 128 << 20;

/// Percentage of a disk beyond which a plan warns.
pub const PLAN_WARN_PERCENT: u64 = 90;

/// Time without a response of its agent after which a host reports that. An agent restarts in less.
pub const AGENT_SILENCE_MS: u64 = 10_000;

/// Time for which a host keeps a damaged store although a holder vouches, if another replica does not.
/// It outlasts a restart of that host, and the failover of shared storage.
pub const LAST_COPY_WAIT_MS: u64 = 5 * 60_000;

/// Removed nodes that one health check looks for. The others are not reported.
pub const REMOVED_NODES_ASKED_MAX: usize = 8;

/// Buckets that a sentence about failing requests names. It counts the others, and so stays readable.
pub const IMPACT_BUCKETS_NAMED_MAX: usize = 4;

/// Failures of a transfer after which health reports its error. One or two come from any restart of a peer.
pub const TRANSFER_FAILURES_TOLD: u32 = 3;

/// Time for which a starting agent tries to gossip and to compare clocks. It covers a name lookup
/// and a lost packet. The host then serves with its own clock.
pub const AGENT_START_MS: u64 = 3_000;

/// Time for which another process waits for its agent, which may start a little later. It then
/// serves from its cached ring.
pub const PROCESS_START_MS: u64 = AGENT_START_MS + 1_000;

/// Peers that a starting agent gossips with at once. With its own clock, theirs outvote two wrong ones.
pub const START_PEERS_MAX: usize = 4;

/// Time for which a change of the settings may wait before its host is outdated. A slow disk or a
/// restart of the agent takes less.
pub const OUTDATED_AFTER_MS: u64 = 10_000;

/// Time after its last response for which a current host counts as reached: several intervals of
/// gossip.
pub const CURRENT_PEER_MS: u64 = 5_000;

/// Wrong clocks that a starting host outvotes, if its cluster is large enough. More would need more
/// peers to be up.
pub const WRONG_CLOCKS_MAX: usize = 2;

/// Difference up to which clocks confirm each other at a start. Beyond it, AtollClockWrong fires.
pub const CLOCKS_AGREE_MS: u64 = 5_000;

/// Difference up to which the clock of a peer lets an unchecked host decide expiries. Clocks that have
/// drifted during a power cut differ by less, and a session that ends this early does little harm.
pub const CLOCKS_NEAR_MS: u64 = 60_000;

/// Storage nodes whose clocks must be near that of an unchecked process before it decides an expiry. One of
/// them may be on its own host.
pub const NEAR_CLOCKS_MIN: usize = 2;
