//! Gets and puts (paper sections 4.5 and 4.6): one request is one state machine.
//!
//! | module | subject |
//! |---|---|
//! | [`tally`] | the replies and acknowledgements that make a quorum, in every active set |
//! | [`get_op`] | one get: nodes to ask, time to respond, proof of absence, replicas to repair |
//! | [`put_op`] | one put: nodes to send to, fallbacks, hints, time to respond |
//! | [`other_rings`] | strict quorums while nodes use different rings |
//! | `claims` | the majority that holds the claim of a conditional write |
//! | [`report`] | the result of each replica, for responses and refusals |
//!
//! Replies are counted by *place*. A place is a node that should have the replica, or a fallback
//! that takes it in its stead. A primary and its fallback fill one place together, as their two
//! copies become one when the hint is delivered. Counting both would break R + W > N after the
//! handoff.
//!
//! An operation takes events and returns effects. The driver performs the effects in order and
//! decides nothing. Every operation emits exactly one `Answer` or `Fail`. Repairs, hints and sends
//! may follow it. `Done` is last, and events after it are ignored. `SetTimer` replaces the timer
//! set before. Events that answer no request (duplicates, unknown nodes) are ignored.
//!
//! Not here: reachability ([`crate::requests::failure_detector`]), merging at a replica
//! ([`crate::versions::apply::put`]), the transport.

mod claims;
pub mod get_op;
mod invariants;
pub mod other_rings;
mod participants;
pub mod put_op;
pub mod report;
pub mod tally;

pub use claims::Grants;
pub use get_op::{
    GetEffect, GetEvent, GetFailure, GetFailureKind, GetOp, GetOutcome, GetPlan, PutLookup,
    ReplicaReply, asks_all,
};
pub use other_rings::{OwnersReport, reported_owners};
pub use put_op::{
    LocalFailure, Outcome, PutEffect, PutEvent, PutFailure, PutFailureKind, PutOp, PutOutcome,
    PutPlan,
};
pub use report::{ReplicaFailure, ReplicaReport, Reported};
pub use tally::{Tally, WriteGoal};
