//! The exchange of bucket properties with a majority of the members.
//!
//! All properties of a bucket are one register, so whoever changes one of them writes back the others.
//! An agent therefore exchanges the register with a majority before it changes it, and again afterwards.
//! Registers for single properties would not help: `n=1` and `r=3` merge into an invalid bucket.
//!
//! Invariant: if a change has reached a majority, a change that begins later and reaches a majority of
//! the same members builds on it. Changes that overlap in time are ordered by [`super::claims`].
//!
//! An exchange is the second step of a gossip round, limited to these registers. A peer responds to it
//! once it has stored them. It takes none of the rounds of [`crate::membership::gossip`], which silent peers use up.

use std::collections::BTreeSet;

use super::DEFAULTS;
use crate::id::NodeId;
use crate::membership::gossip::seal;
use crate::membership::messages::gossip::{GossipBody, GossipMessage, Want};
use crate::membership::view::{Delta, Membership};

/// Too few members have responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("only {reached} of {members} hosts responded, which is not a majority")]
pub struct NoMajority {
    pub reached: usize,
    pub members: usize,
}

/// One exchange with all members.
#[derive(Debug, Clone)]
pub struct Exchange {
    members: BTreeSet<NodeId>,
    reached: BTreeSet<NodeId>,
    is_behind: bool,
    is_busy: bool,
}

impl Exchange {
    pub fn new(view: &Membership) -> Self {
        let members = view.fold().into_iter().flat_map(|fold| fold.members.keys().copied());
        Self {
            members: members.collect(),
            reached: [view.me()].into(),
            is_behind: false,
            is_busy: false,
        }
    }

    /// The message for each member. It asks for the registers of `buckets`, and with `sends_own` it
    /// carries those of this agent. Without them, a member with a full disk can respond too.
    pub fn request(view: &Membership, buckets: &[String], sends_own: bool) -> GossipMessage {
        let entry =
            |name: &String| Some((name.clone(), view.registers().buckets.get(name)?.clone()));
        let own = buckets.iter().filter(|_| sends_own).filter_map(entry);
        let delta = Delta { buckets: own.collect(), ..Delta::default() };
        let want = Want {
            history: Some(view.history().digest()),
            buckets: buckets.iter().cloned().chain([DEFAULTS.to_owned()]).collect(),
            ..Want::default()
        };
        seal(view, GossipBody::Push { delta, want })
    }

    /// Counts a response. Returns its newer registers, which the caller must apply.
    pub fn on_response(&mut self, view: &Membership, response: GossipMessage) -> Option<Delta> {
        let GossipBody::Give(given) = response.body else { return None };
        if response.cluster != view.cluster() {
            return None;
        }
        if response.cluster_version > view.cluster_version() {
            self.is_behind = true;
            return None;
        }
        let judged = view.judge(Delta { buckets: given.buckets, ..Delta::default() }, false);
        if !given.events.is_empty() {
            self.is_behind = true;
        } else if judged.refused.is_empty() {
            self.reached.insert(response.from);
        }
        Some(judged.accept).filter(|delta| !delta.is_empty())
    }

    /// Notes a member that does not hold the claim of the change. Its response does not count.
    pub fn on_busy(&mut self) {
        self.is_busy = true;
    }

    /// True if a majority is missing, and another change may be the cause.
    pub fn is_contended(&self) -> bool {
        self.is_busy && self.check().is_err()
    }

    /// True if a member knows of other members or formats. Its response does not count. The agent
    /// needs a whole gossip round, and then a new exchange.
    pub fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Succeeds once a majority has responded. This agent counts if it is a member.
    pub fn check(&self) -> Result<(), NoMajority> {
        let reached = self.reached.intersection(&self.members).count();
        let members = self.members.len();
        if 2 * reached > members { Ok(()) } else { Err(NoMajority { reached, members }) }
    }
}
