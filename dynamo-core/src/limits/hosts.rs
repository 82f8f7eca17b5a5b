//! Bounds of membership changes, and of the checks of a host.

/// Time for which an agent reserves the next removal for the agent that asked. It only matters if
/// that one dies before it commits or gives up; other removals then wait this long.
pub const RESERVATION_MS: u64 = 10_000;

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

/// Removed nodes that one health check looks for. The others are not reported.
pub const REMOVED_NODES_ASKED_MAX: usize = 8;
