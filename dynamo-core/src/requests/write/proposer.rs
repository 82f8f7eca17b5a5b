//! Takes a last-write-wins write through its rounds at a router. [`crate::versions::lww::proposal`]
//! states the rule, and the router's [`Race`](crate::requests::routing::Race) says when a round ends.

use super::Outranked;
use crate::time::{Mono, WallMs};
use crate::versions::lww::proposal::{Proposal, Subject};

/// The proposer of one write. `C` is a causal context: a router passes it on as a token.
#[derive(Debug)]
pub struct Proposer<C> {
    subject: Subject,
    proposal: Proposal,
    /// What the first round of a delete without a context has found.
    found: Option<C>,
    /// The fallbacks that the earlier rounds have relied on.
    hinted: u8,
}

impl<C> Proposer<C> {
    /// Begins the first round, at the router's time. `is_repeated` if the client has sent the write before.
    pub fn start(subject: Subject, is_repeated: bool, wall: WallMs, mono: Mono) -> Self {
        let proposal = Proposal { is_repeated, ..subject.first_proposal(wall, mono) };
        Self { subject, proposal, found: None, hinted: 0 }
    }

    /// Begins the next round, after `report` has ended one. Only a change can have a third.
    pub fn on_outranked(&mut self, report: Outranked<C>) {
        self.proposal = self.subject.second_proposal(self.proposal, report.rank);
        self.hinted = self.hinted.max(report.hinted);
        self.proposal.is_hinted = self.hinted > 0;
        self.found = report.context;
    }

    /// The proposal for all attempts of the present round.
    pub fn proposal(&self) -> Proposal {
        self.proposal
    }

    /// The context for these attempts, if it is not the client's.
    pub fn context(&self) -> Option<&C> {
        self.found.as_ref()
    }

    /// The fallbacks that the write has relied on, if its acknowledgement reports `hinted`.
    pub fn hinted(&self, hinted: u8) -> u8 {
        hinted.max(self.hinted)
    }
}
