//! Prometheus metrics of the agent.

use prometheus::{Gauge, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use service_kit::http::error::ErrorCode;
use service_kit::metrics;

/// Reasons for refusing a whole gossip message. A faulty body has further codes.
const GOSSIP_CODES: [ErrorCode; 8] = [
    ErrorCode::BadJson,
    ErrorCode::DigestMismatch,
    ErrorCode::Unauthorized,
    ErrorCode::ProtocolVersion,
    ErrorCode::WrongCluster,
    ErrorCode::StaleIncarnation,
    ErrorCode::Conflict,
    ErrorCode::Overloaded,
];

metrics! {
    pub struct Metrics {
        pub history_events: IntGauge = "atoll_membership_history_events",
            "Ring version: the number of membership events.";
        pub history_incomplete: IntGauge = "atoll_membership_history_incomplete",
            "1 until a lost membership history is recovered from peers.";
        pub nodes: IntGaugeVec = "atoll_membership_nodes",
            "Nodes that are known, by status.", by(&["status"]);
        pub violations: IntGaugeVec = "atoll_membership_placement_violations",
            "Partitions with copies on too few nodes or zones, and nodes whose share does not fit \
             their weight.", by(&["kind"]);
        pub partitions_pending: IntGauge = "atoll_membership_partitions_pending",
            "Token ranges with a replica that does not have the data yet.";
        pub staged: IntGauge = "atoll_membership_staged_changes", "Membership changes that are staged but not committed.";
        pub cluster_version: IntGauge = "atoll_membership_cluster_version",
            "The cluster version, which decides the formats that are written.";
        pub upgrade_unfinalized: IntGauge = "atoll_membership_upgrade_unfinalized",
            "1 while this host supports a higher cluster version than the cluster has.";
        let rounds: IntCounterVec = "atoll_membership_gossip_rounds_total",
            "Gossip rounds initiated by this node, by result.", by(&["result"]);
        pub rounds_equal: IntCounter = rounds["equal"];
        pub rounds_exchanged: IntCounter = rounds["exchanged"];
        pub rounds_failed: IntCounter = rounds["failed"];
        let bytes: IntCounterVec = "atoll_membership_gossip_bytes_total",
            "Bytes of gossip messages.", by(&["direction"]);
        pub bytes_sent: IntCounter = bytes["sent"];
        pub bytes_received: IntCounter = bytes["received"];
        pub refused: IntCounterVec = "atoll_membership_gossip_refused_total",
            "Gossip messages rejected entirely, by reason.",
            by(&["reason"]), values(GOSSIP_CODES.map(ErrorCode::as_str));
        pub refused_parts: IntCounter = "atoll_membership_gossip_refused_parts_total",
            "Invalid gossip entries.";
        /// Replays and normal overlap cause them.
        pub known_parts: IntCounter = "atoll_membership_gossip_known_parts_total",
            "Duplicate or outdated gossip entries.";
        pub rate_alarm: IntGauge = "atoll_membership_gossip_rate_alarm",
            "1 while the incoming gossip rate is abnormally high.";
        pub convergence_age: Gauge = "atoll_membership_convergence_age_seconds",
            "Seconds since a gossip round found both sides in sync; -1 before the first.",
            starts_at(-1.0);
        pub fenced: IntGauge = "atoll_membership_fenced",
            "1 once fenced by a newer process of this node.";
        pub removed: IntGauge = "atoll_membership_removed",
            "1 once this node is permanently removed from the ring.";
        pub storage_report_age: Gauge = "atoll_membership_storage_report_age_seconds",
            "Seconds since the storage node of this host last reported; -1 before it did.",
            starts_at(-1.0);
        pub clock_ahead: Gauge = "atoll_clock_offset_seconds",
            "Offset of this host's clock from the cluster median, in seconds; negative if behind.";
    }
}
