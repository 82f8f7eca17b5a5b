//! Outgoing transfer: the steps by which a node gives up the part of one partition that it no
//! longer needs.
//!
//! ```text
//! waiting for owners → releasing: compare* → release → grace → pushing: compare* → dropping*
//! ```
//! After the release the node still has the data. Requests that were in progress at the release may
//! still write here. So such late writes are pushed to the owners before the data is deleted. Any
//! change in between, of the ring or of the process, leads back to comparing, never forward. So does a
//! write that the node [coordinates](super::stand_ins) meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use super::retry::Retry;
use crate::entropy::Entropy;
use crate::id::NodeId;
use crate::limits::RELEASE_GRACE_MS;
use crate::repair::messages::worker::TransferState;
use crate::time::Mono;

/// The response that the transfer waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaiting {
    Idle,
    Compare { peer: NodeId },
    Release,
    Drop,
}

/// The next step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Compare { peer: NodeId, copies: BTreeSet<u8> },
    Release,
    Drop,
    Wait,
}

/// One owner of the part that is given up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) node: NodeId,
    /// The numbers of copies that are given up and that this owner should have.
    pub(super) copies: BTreeSet<u8>,
    /// True if the owner says that it holds the partition of all these buckets.
    pub(super) holds: bool,
}

/// One outgoing partition, or a part of one.
#[derive(Debug)]
pub(super) struct OutgoingTransfer {
    pub(super) state: TransferState,
    pub(super) step: Awaiting,
    pub(super) retry: Retry,
    pub(super) error: Option<String>,
    pub(super) restarts: u32,
    pub(super) dropped: u64,
    agreed: BTreeSet<NodeId>,
    released_at: Option<Mono>,
}

impl OutgoingTransfer {
    pub(super) fn new() -> Self {
        Self {
            state: TransferState::WaitingForOwners,
            step: Awaiting::Idle,
            retry: Retry::default(),
            error: None,
            restarts: 0,
            dropped: 0,
            agreed: BTreeSet::new(),
            released_at: None,
        }
    }

    /// Decides the next step of an idle transfer. `is_held` is true if the node still holds a part
    /// that it does not need. Otherwise that part is left over.
    pub(super) fn next(&mut self, owners: &[Owner], is_held: bool, now: Mono) -> Next {
        if !is_held && self.released_at.is_none() {
            // Released by an earlier process, or never held. The time of the release is unknown, so
            // the grace period starts now.
            self.released_at = Some(now);
            self.agreed.clear();
        }
        let released_at = self.released_at.filter(|_| !is_held);
        if let Some(at) = released_at
            && now.since(at) < Duration::from_millis(RELEASE_GRACE_MS)
        {
            self.state = TransferState::Grace;
            return Next::Wait;
        }
        if !owners.iter().all(|owner| owner.holds) {
            self.state = TransferState::WaitingForOwners;
            return Next::Wait;
        }
        let open = owners.iter().find(|owner| !self.agreed.contains(&owner.node));
        match (open, released_at) {
            (Some(owner), _) => {
                self.state =
                    if is_held { TransferState::Releasing } else { TransferState::Pushing };
                Next::Compare { peer: owner.node, copies: owner.copies.clone() }
            }
            (None, None) => {
                self.state = TransferState::Releasing;
                Next::Release
            }
            (None, Some(_)) => {
                self.state = TransferState::Dropping;
                Next::Drop
            }
        }
    }

    /// Notes that the step has begun.
    pub(super) fn begin(&mut self, next: &Next) {
        self.step = match next {
            Next::Compare { peer, .. } => Awaiting::Compare { peer: *peer },
            Next::Release => Awaiting::Release,
            Next::Drop => Awaiting::Drop,
            Next::Wait => Awaiting::Idle,
        };
    }

    /// The peer was found to have everything under the current ring.
    pub(super) fn agreed(&mut self, peer: NodeId) {
        self.agreed.insert(peer);
        self.succeeded();
    }

    /// The store has released the partition.
    pub(super) fn released(&mut self, now: Mono) {
        self.agreed.clear();
        self.released_at = Some(now);
        self.state = TransferState::Grace;
        self.succeeded();
    }

    /// A step succeeded.
    pub(super) fn succeeded(&mut self) {
        self.step = Awaiting::Idle;
        self.retry.succeeded();
        self.error = None;
    }

    /// The store has spared records that the owners may lack. They are pushed again after a pause.
    pub(super) fn spared(&mut self, now: Mono, entropy: &mut impl Entropy) {
        self.agreed.clear();
        self.step = Awaiting::Idle;
        self.error = None;
        self.retry.failed(now, entropy);
    }

    /// The step failed.
    pub(super) fn failed(&mut self, reason: String, now: Mono, entropy: &mut impl Entropy) {
        if self.step == Awaiting::Drop {
            // The lost response may have said that records were spared.
            self.agreed.clear();
        }
        self.step = Awaiting::Idle;
        self.error = Some(reason);
        self.retry.failed(now, entropy);
        self.restarts = self.restarts.saturating_add(1);
    }

    /// The ring changed: the current owners must agree again.
    pub(super) fn ring_changed(&mut self) {
        self.agreed.clear();
        self.step = Awaiting::Idle;
    }

    /// The peer that the partition is compared with now.
    pub(super) fn peer(&self) -> Option<NodeId> {
        match self.step {
            Awaiting::Compare { peer } => Some(peer),
            Awaiting::Idle | Awaiting::Release | Awaiting::Drop => None,
        }
    }
}
