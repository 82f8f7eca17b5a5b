//! The times in which a store was not in use, for the nodes that it meets after its [age check](super::age).
//!
//! A snapshot brings its own ring, which lacks the hosts that have joined since. The check can therefore end
//! without any host that knows of a removal. After that, the last-use time advances and proves nothing.
//!
//! A pause is the time between two runs, or a long step of the cluster's time during one.
//!
//! It would not do to ask only whether a later host has taken part in a round, although that needs no clock.
//! Such a host may have merely inherited its `spread_by`, or have removed only what the snapshot had removed too.
//!
//! Invariant: a store keeps a pause until its own `spread_by` has passed the end, and compares it with every
//! node of its ring. The pause is on disk before the last-use time advances, and a new store takes it over if
//! all of its sources have one.
//!
//! No `spread_by` is sampled while a node is down, and a round tells its time to every node. So a time
//! within a pause, which the store was not told, comes from a history that the store has missed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::limits::{PAUSES_MAX, TOMBSTONE_GRACE_MS_MIN};
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::reap::HorizonResponse;
use crate::time::WallMs;

/// The time after `from`, up to and including `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    pub from: WallMs,
    pub until: WallMs,
}

impl Pause {
    /// True if a record can have been deleted and reaped within it.
    fn is_long(self) -> bool {
        self.length_ms() >= TOMBSTONE_GRACE_MS_MIN
    }

    fn length_ms(self) -> u64 {
        self.until.0.saturating_sub(self.from.0)
    }

    /// The shortest pause that covers all of `pauses`.
    pub fn covering(pauses: impl IntoIterator<Item = Self>) -> Option<Self> {
        let cover =
            |a: Self, b: Self| Self { from: a.from.min(b.from), until: a.until.max(b.until) };
        pauses.into_iter().reduce(cover)
    }
}

/// The pauses of one store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pauses {
    list: Vec<Pause>,
    /// The nodes that knew of no removal within any of them. It includes the store's own node.
    compared: BTreeSet<NodeId>,
}

impl Pauses {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = Pause> {
        self.list.iter().copied()
    }

    /// Adds `pause` if it is long. The nodes of `compared` have been compared with it, and with all others.
    pub fn add(&mut self, pause: Pause, compared: BTreeSet<NodeId>) {
        if !pause.is_long() {
            return;
        }
        self.compared = compared;
        self.list.push(pause);
        self.list.sort_by_key(|pause| std::cmp::Reverse(pause.length_ms()));
        self.list.truncate(PAUSES_MAX);
    }

    /// Forgets the pauses that can prove nothing, now that the store was `told` this `spread_by`.
    pub fn forget_before(&mut self, told: Option<WallMs>) {
        self.list.retain(|pause| Some(pause.until) > told);
    }

    pub fn has_compared(&self, node: NodeId) -> bool {
        self.is_empty() || self.compared.contains(&node)
    }

    /// True if some node of `view` has yet to be compared.
    pub fn awaits_node(&self, view: &ClusterView) -> bool {
        view.nodes().any(|node| node.status.may_hold() && !self.has_compared(node.id))
    }

    /// True if `response` shows that a store which was `told` this `spread_by` has missed a removal.
    pub fn is_proof(&self, response: HorizonResponse, told: Option<WallMs>) -> bool {
        let missed = response.spread_by.filter(|time| Some(*time) > told);
        missed.is_some_and(|time| self.iter().any(|it| it.from < time && time <= it.until))
    }

    /// Notes that the response of `node` was no proof.
    pub fn on_compared(&mut self, node: NodeId) {
        if !self.is_empty() {
            self.compared.insert(node);
        }
    }
}
