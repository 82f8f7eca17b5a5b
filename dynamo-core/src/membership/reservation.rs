//! Orders removals that are committed at different agents at the same time. Each would pass the
//! checks of its plan alone, and a committed removal is never undone. A replacement is a removal too:
//! if another one has taken its spare, its member leaves without a successor.
//!
//! Before an agent commits a plan that takes a running node out of the ring, it reserves the next
//! removal at a majority of the members. An agent grants that only on its own version of the
//! history, and to one agent at a time. The reservation ends when the event arrives.
//!
//! Invariant: of two such plans, the later one was made on a history that contains the earlier one.
//! Reservations are kept in memory, so this assumes that an event reaches the granting agents
//! before they restart, and within [`RESERVATION_MS`]. It is announced at once.

use std::collections::BTreeSet;
use std::time::Duration;

use super::messages::membership::ReservationRequest;
use super::plan::CommitError;
use super::registers::StagedChange;
use super::stage::is_force_removed;
use super::view::Membership;
use crate::id::NodeId;
use crate::limits::RESERVATION_MS;
use crate::ring::RingVersion;
use crate::time::Mono;

const RESERVATION: Duration = Duration::from_millis(RESERVATION_MS);

/// True if the commit of the staged changes needs a reservation. A forced removal does not, with or
/// without a replacement: it must work when most members are dead.
pub fn is_needed(view: &Membership) -> bool {
    view.staged().iter().any(|change| match change {
        StagedChange::Replace { node, .. } => !is_force_removed(view, *node),
        other => other.removes_replicas(),
    })
}

/// The reservation that one agent has granted.
#[derive(Debug, Clone, Default)]
pub struct Reservation(Option<Grant>);

#[derive(Debug, Clone, Copy)]
struct Grant {
    holder: NodeId,
    /// The number that the holder's event will have among its own.
    seq: u64,
    at: Mono,
}

impl Reservation {
    /// Grants or releases the reservation. Returns true if the sender holds it now.
    pub fn on_request(
        &mut self,
        view: &Membership,
        request: ReservationRequest,
        now: Mono,
    ) -> bool {
        let ReservationRequest { holder, parent, release } = request;
        let next_seq = |node| view.history().next_id(node).1;
        self.0.take_if(|grant| {
            grant.holder == holder
                || grant.seq != next_seq(grant.holder)
                || now.since(grant.at) >= RESERVATION
        });
        let is_granted = !release && self.0.is_none() && parent == view.version();
        if is_granted {
            self.0 = Some(Grant { holder, seq: next_seq(holder), at: now });
        }
        is_granted
    }
}

/// The responses to one agent's requests for the reservation.
#[derive(Debug, Clone)]
pub struct Ballot {
    parent: RingVersion,
    members: BTreeSet<NodeId>,
    granted: BTreeSet<NodeId>,
    began: Mono,
}

impl Ballot {
    /// A ballot among the members that `view` has.
    pub fn new(view: &Membership, now: Mono) -> Self {
        let members = view.fold().into_iter().flat_map(|fold| fold.members.keys().copied());
        Self {
            parent: view.version(),
            members: members.collect(),
            granted: BTreeSet::new(),
            began: now,
        }
    }

    /// The history that the reservation is for.
    pub fn parent(&self) -> RingVersion {
        self.parent
    }

    /// The agents to ask.
    pub fn members(&self) -> &BTreeSet<NodeId> {
        &self.members
    }

    /// Notes that `member` has granted the reservation.
    pub fn grant(&mut self, member: NodeId) {
        self.granted.insert(member);
    }

    /// True if most members have granted it.
    pub fn has_majority(&self) -> bool {
        2 * self.granted.len() > self.members.len()
    }

    /// Checks that the reservation is held for `view`, with enough time left to announce the event.
    pub fn check(&self, view: &Membership, now: Mono) -> Result<(), CommitError> {
        let is_current = view.version() == self.parent && now.since(self.began) < RESERVATION / 2;
        if is_current && self.has_majority() {
            return Ok(());
        }
        let granted = if is_current { self.granted.len() } else { 0 };
        Err(CommitError::NoMajority { granted, members: self.members.len() })
    }
}
