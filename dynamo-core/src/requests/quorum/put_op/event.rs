//! The plan, the events and the effects of a put.

use super::{LocalFailure, PutFailure, PutOutcome};
use crate::id::NodeId;
use crate::params::Durability;
use crate::requests::quorum::other_rings::OwnersReport;
use crate::requests::quorum::report::ReplicaFailure;
use crate::requests::quorum::tally::WriteGoal;
use crate::ring::ReplicaSets;
use crate::time::Mono;
use crate::versions::claims::HeldClaim;

#[derive(Debug, Clone)]
pub struct PutPlan<'a> {
    /// The node that coordinates and writes first.
    pub me: NodeId,
    /// Replicas of the object, for the report.
    pub n: u8,
    /// The acknowledgements to wait for.
    pub w: WriteGoal,
    /// Acknowledgements of primaries that are required; 0 for none.
    pub pw: u8,
    /// Durability that an acknowledgement stands for.
    pub durability: Durability,
    /// True if the sender chose this node under the same ring, although it is a fallback whose
    /// primaries look reachable from here. Each node has its own failure detector, and they may
    /// differ. This node may not have talked to the dead primary yet: then it would refuse such
    /// puts forever.
    pub stand_in: bool,
    /// True if the write has a condition. Its read accepts the reply of an empty pending owner, so that
    /// owner must not stand in for a holder.
    pub is_conditional: bool,
    /// The claim of the command. Every write of a replica ends it there, after the commit.
    pub claim: Option<&'a HeldClaim>,
    /// The nodes that take part.
    pub replicas: &'a ReplicaSets,
    /// Deadline of the response.
    pub deadline: Mono,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutEvent {
    /// The local store has applied the put and minted its dot; it is not durable yet.
    Minted,
    /// The local write is as durable as asked.
    LocalDone,
    /// The local write failed.
    LocalFailed(LocalFailure),
    /// A replica has stored it as durably as asked.
    Acked {
        /// The replica's node.
        from: NodeId,
    },
    /// A replica failed.
    Failed {
        /// The replica's node.
        from: NodeId,
        /// The kind of failure.
        failure: ReplicaFailure,
    },
    /// A replica of a strict request reports its ring. It may be the local one. No effects follow.
    Owners(OwnersReport),
    /// A replica no longer held the claim at its commit. This precedes its acknowledgement, and it may be the
    /// local one. No effects follow.
    Overtaken { from: NodeId },
    /// The time that was set has come.
    Timer,
}

/// An action of the driver for a put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutEffect {
    /// Apply the put to the local store.
    WriteLocal,
    /// Send the delta.
    Send {
        /// The receiver.
        node: NodeId,
        /// The node for which the receiver keeps it as a hint, if the receiver is a fallback.
        hint_for: Option<NodeId>,
        /// Durability that the receiver must reach before it acknowledges.
        durability: Durability,
    },
    /// Keep a hint by reference (key and dot, into the local store) for this node. It must be
    /// durable before the next effects are performed, as a response may rely on it.
    KeepHint {
        /// The node that is owed the replica.
        for_node: NodeId,
    },
    /// Respond to the client.
    Answer(PutOutcome),
    /// Refuse the put.
    Fail(PutFailure),
    /// Tell the failure detector that `node` exceeded its hedge delay.
    Overdue {
        /// The slow node.
        node: NodeId,
    },
    /// Send [`PutEvent::Timer`] at this time, not earlier.
    SetTimer(Mono),
    /// Drop the operation. Messages that are still on their way may arrive.
    Done,
}
