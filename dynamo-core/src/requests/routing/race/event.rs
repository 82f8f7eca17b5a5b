//! What a race is told, and what it asks its driver to do.

use crate::id::NodeId;
use crate::requests::quorum::Outcome;

/// The kind of a request, as far as its attempts depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaceKind {
    Read,
    /// A put or a delete, with the bytes of its value.
    Write(usize),
    /// A change or a touch, with its bytes. It is not hedged: if two coordinators take a change, a
    /// checkout may see only one of the two. Its coordinator may
    /// [withdraw](crate::requests::write::withdrawal_time) it instead.
    Edit(usize),
}

/// The end of one attempt. `R` is a refusal as the caller passes it on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttemptEnd<R> {
    Answered,
    /// The node has found a version that outranks the proposal of the write
    /// ([`crate::versions::lww::proposal`]). If `is_stored`, an earlier copy of the
    /// attempt may have stored the write.
    Outranked {
        is_stored: bool,
    },
    /// It has reached no node.
    NotSent,
    /// The node has done nothing, because its host is not
    /// [current](crate::membership::host_status).
    Declined,
    /// It was sent, and no response came.
    Lost,
    /// The response cannot be read.
    Unusable,
    /// The node is no replica of the key. It may use another ring than the router.
    NotOwner {
        has_other_ring: bool,
    },
    /// The node refused for a reason of its own, so another one may do better.
    Unable {
        refusal: R,
        outcome: Outcome,
    },
    /// The node has not applied the write, because its disk is stalled or has failed. That is no sign
    /// of load, so the next attempt needs no budget.
    Unwritable(R),
    /// The request itself was refused.
    Refused {
        refusal: R,
        outcome: Outcome,
    },
}

impl<R> AttemptEnd<R> {
    /// The same end for a message that was sent twice, after its connection broke. A refusal tells
    /// only about the second copy. The first may have been applied.
    pub(super) fn of_resent(self) -> Self {
        let outcome = Outcome::Unknown;
        match self {
            Self::NotSent | Self::NotOwner { .. } => Self::Lost,
            Self::Unable { refusal, .. } | Self::Unwritable(refusal) => {
                Self::Unable { refusal, outcome }
            }
            Self::Refused { refusal, .. } => Self::Refused { refusal, outcome },
            Self::Outranked { .. } => Self::Outranked { is_stored: true },
            Self::Answered | Self::Declined | Self::Lost | Self::Unusable => self,
        }
    }
}

/// Something that has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaceEvent<R> {
    /// The time of [`super::Race::timer`] has come.
    Timer,
    Ended {
        node: NodeId,
        end: AttemptEnd<R>,
        /// True if the message was sent again after its connection broke.
        is_resent: bool,
    },
    /// The response to [`RaceEffect::RefreshRing`]: the order under a newer ring, or none.
    Order(Vec<NodeId>),
}

/// The reason for an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptCause {
    First,
    /// The last coordinator has failed, or is down.
    Retry,
    /// The last coordinator is late.
    Hedge,
    /// The second round begins.
    SecondRound,
}

/// Something to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaceEffect<R> {
    /// Send the request to `node`. `is_retry` if an earlier attempt may have arrived.
    Ask { node: NodeId, cause: AttemptCause, is_retry: bool },
    /// The node takes longer than it was given.
    Overdue(NodeId),
    /// The budget has allowed no hedge.
    HedgeDenied,
    /// Look for a newer ring, and send [`RaceEvent::Order`] before any other event.
    RefreshRing,
    /// Drop all attempts, and ignore their responses. Further ones carry the second proposal.
    SecondRound,
    /// Pass on the response that has just come, and drop the other attempts.
    Answer { cause: AttemptCause, attempts: usize },
    /// Refuse the request, and drop the other attempts.
    Fail { failure: RaceFailure<R>, outcome: Outcome },
}

/// The reason why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaceFailure<R> {
    /// A coordinator's error. Its outcome applies to that attempt only.
    Refused(R),
    Deadline,
    /// The nodes that were asked did not respond.
    Silent,
    /// No node that may coordinate was reached.
    Unreachable,
    /// A response cannot be read.
    Unusable,
}
