//! Events and effects of a get.

use crate::id::{NodeId, PutId};
use crate::requests::quorum::get_op::outcome::{GetFailure, GetOutcome};
use crate::requests::quorum::other_rings::OwnersReport;
use crate::requests::quorum::report::ReplicaFailure;
use crate::time::Mono;
use crate::versions::claims::ClaimReply;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// The response of a replica to a read. `holds` is true if, by its own account, it holds the key's
/// partition completely.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaReply {
    Record {
        record: Record,
        holds: bool,
    },
    /// Its record, which may be empty, and the version that it remembers of the put of the lookup.
    Applied {
        record: Record,
        put: AppliedPut,
        holds: bool,
    },
    /// Its record equals the one named by `unless`.
    Same {
        holds: bool,
    },
    /// It has nothing under the key.
    Absent {
        holds: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GetEvent {
    /// A replica responded. It may be the local one.
    Reply {
        /// The replica's node.
        from: NodeId,
        /// Its response.
        reply: ReplicaReply,
    },
    /// A replica failed. It may be the local one.
    Failed {
        /// The replica's node.
        from: NodeId,
        /// The kind of failure.
        failure: ReplicaFailure,
    },
    /// A replica of a strict request reports its ring. It may be the local one. No effects follow.
    Owners(OwnersReport),
    /// A replica's reply to the claim. It precedes the replica's response. No effects follow.
    Claim { from: NodeId, reply: ClaimReply },
    /// The time that was set has come.
    Timer,
}

/// An action of the driver for a get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GetEffect {
    /// Read the replica of `node`. Hints that it keeps for others count. `node` may be the
    /// coordinator itself: then read the local store. The claim of the plan's lookup comes first.
    Read {
        /// The node to ask.
        node: NodeId,
        /// Digest of the record that the coordinator has already.
        unless: Option<RecordDigest>,
    },
    /// Read the replica of another node again, and ask it what it remembers of `put`.
    LookUp { node: NodeId, put: PutId },
    /// Respond to the client.
    Answer(GetOutcome),
    /// Refuse the get.
    Fail(GetFailure),
    /// Merge `record` into the replica of `node`, which may be the coordinator itself.
    Repair {
        /// The stale primary.
        node: NodeId,
        /// The record to merge.
        record: Record,
    },
    /// Tell the failure detector that `node` exceeded its hedge delay.
    Overdue {
        /// The slow node.
        node: NodeId,
    },
    /// Send [`GetEvent::Timer`] at this time, not earlier.
    SetTimer(Mono),
    /// Drop the operation.
    Done,
}
