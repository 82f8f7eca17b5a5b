//! The majority that must hold the [claim](crate::versions::claims) of a conditional write, at its
//! read and at its put.

use crate::id::NodeId;
use crate::membership::buckets::quorums::majority;
use crate::requests::quorum::tally::{FilledBy, Open, Tally, WriteGoal};
use crate::ring::ReplicaSets;
use crate::versions::claims::{ClaimReply, Grant, Success};
use crate::versions::clock::hlc::Hlc;

/// A majority in every set that a write needs. If `primaries` are no majority, fallbacks may fill it.
fn tally_of(replicas: &ReplicaSets, n: u8, primaries: u8) -> Tally {
    let needed = majority(n);
    let pw = if primaries >= needed { needed } else { 0 };
    Tally::of_write(replicas, WriteGoal::Count(needed), pw)
}

/// What the replicas of a read have said about its claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants {
    /// The nodes that hold the claim, and whose records the read has. Fallbacks are not among them.
    pub granters: Vec<NodeId>,
    pub has_majority: bool,
    /// True if another write is in the way at any replica.
    pub is_busy: bool,
    /// The nodes that were asked, and have not refused.
    pub may_hold: Vec<NodeId>,
    /// See [`ClaimReply`].
    pub lapsed: Hlc,
    pub success: Option<Success>,
}

impl Grants {
    /// Counts the `replies` that were not the default. Of the nodes that were `asked`, the `answered` ones have
    /// sent their records for their own places.
    pub(super) fn of(
        replies: &[(NodeId, ClaimReply)],
        asked: impl Iterator<Item = NodeId>,
        answered: impl Iterator<Item = NodeId>,
        replicas: &ReplicaSets,
        (n, pr): (u8, u8),
    ) -> Self {
        let agrees = |node: &NodeId| {
            replies.iter().all(|(from, reply)| from != node || reply.grant == Grant::Held)
        };
        let granters: Vec<NodeId> = answered.filter(agrees).collect();
        let mut tally = tally_of(replicas, n, pr);
        granters.iter().for_each(|node| tally.fill(*node, FilledBy::Itself));
        let replies = || replies.iter().map(|(_, reply)| reply);
        Self {
            granters,
            has_majority: tally.is_reached(),
            is_busy: replies().any(|reply| reply.grant == Grant::Busy),
            may_hold: asked.filter(agrees).collect(),
            lapsed: replies().map(|reply| reply.lapsed).max().unwrap_or_default(),
            success: replies().filter_map(|reply| reply.success).max(),
        }
    }
}

/// The acknowledgements of a put that prove its claim. Any other is a copy all the same.
#[derive(Debug)]
pub(super) struct ClaimedAcks {
    /// The granters that have not lost the claim.
    granters: Vec<NodeId>,
    pub(super) tally: Tally,
}

impl ClaimedAcks {
    pub(super) fn new(granters: Vec<NodeId>, replicas: &ReplicaSets, n: u8, pw: u8) -> Self {
        Self { granters, tally: tally_of(replicas, n, pw) }
    }

    /// Counts again, after a former holder has left `replicas`.
    pub(super) fn recount(&mut self, replicas: &ReplicaSets, n: u8, pw: u8) {
        self.tally = tally_of(replicas, n, pw).continuing(&self.tally);
    }

    pub(super) fn on_overtaken(&mut self, node: NodeId) {
        self.granters.retain(|granter| *granter != node);
    }

    pub(super) fn on_ack(&mut self, place: NodeId, filler: FilledBy) {
        if filler == FilledBy::StandIn || self.granters.contains(&place) {
            self.tally.fill(place, filler);
        }
    }

    /// True if the majority can still be reached, given the responses that may come for each place.
    pub(super) fn is_possible(&self, open: impl Fn(NodeId) -> Open) -> bool {
        self.tally.is_possible(|place| {
            let open = open(place);
            Open { itself: open.itself && self.granters.contains(&place), ..open }
        })
    }

    /// True if the majority needs a fallback.
    pub(super) fn is_hinted(&self, place: NodeId) -> bool {
        self.tally.is_filled(place) && !self.tally.by_itself(place)
    }
}
