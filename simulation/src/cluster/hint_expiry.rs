//! Hints that are too old to wait for their target. A node offers them to their [`heirs`], beside
//! its regular deliveries. The final checks notice a write that was lost with its hints.

use std::collections::BTreeMap;
use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::repair::handoff::hint::{heirs, heirs_needed};
use dynamo_core::repair::handoff::may_delete;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::digest::RecordDigest;

use crate::cluster::network::Request;
use crate::cluster::node::{Node, Purpose};
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::config::SimConfig;
use crate::mutant::Mutant;

/// Behaviours that the runs of [`SimConfig::expiring_hints`] must reach.
pub(crate) const EXPIRING_HINTS_MUST_COVER: &[&str] = &[
    "disk replaced",
    "expired hint changed on its way",
    "expired hint dropped",
    "expired hint has no heir",
    "expired hint kept by an owner",
    "expired hint not taken",
    "partition gained",
];

impl SimConfig {
    /// The run of a seed in which hints expire much sooner than network partitions and outages end.
    #[must_use]
    pub fn expiring_hints(seed: u64) -> Self {
        Self {
            hint_age_max: Some(Duration::from_millis(200)),
            nodes: 6,
            keys: 8,
            strict: false,
            reconciliation: Reconciliation::Siblings,
            durability: Durability::Fsync,
            cuts: true,
            ..Self::of(seed)
        }
    }
}

/// The state of hint expiry at one node, by target and key.
#[derive(Debug, Default)]
pub(crate) struct HintExpiry {
    /// The node's time when it first found each hint in its store.
    kept_at: BTreeMap<(NodeId, Key), WallMs>,
    pub(crate) offers: BTreeMap<(NodeId, Key), Offer>,
}

/// An expired hint on its way to its heirs.
#[derive(Debug)]
pub(crate) struct Offer {
    sent: RecordDigest,
    /// Number of heirs that have not responded yet.
    open: usize,
    /// Number of heirs that must still store it.
    needed: usize,
}

impl World {
    pub(crate) fn expire_hints(&mut self, at: usize) {
        let Some(age_max) = self.config.hint_age_max else { return };
        let now = self.wall(at);
        let may_expire = self.has_cluster_time(at);
        let node = &mut self.nodes[at];
        let HintExpiry { kept_at, offers } = &mut node.hint_expiry;
        kept_at.retain(|(owed, key), _| node.store.hint(*owed, *key).is_some());
        let mut expired: Vec<_> = node.store.hints().collect();
        expired.retain(|hint| now.since(*kept_at.entry(*hint).or_insert(now)) > age_max);
        expired.retain(|hint| may_expire && !offers.contains_key(hint));
        for (owed, key) in expired {
            self.offer_to_heirs(at, owed, key);
        }
    }

    fn offer_to_heirs(&mut self, at: usize, owed: NodeId, key: Key) {
        let node = &self.nodes[at];
        let Some(record) = node.store.hinted(owed, key) else { return };
        let sent = RecordDigest::of(&record);
        let sets = self.sets(at, key);
        let takes_any = self.config.is(Mutant::ExpiredHintLeavesOneCopy);
        let to = heirs(node.id, sets, |peer| takes_any || node.view.reachable(peer));
        let needed = if takes_any { 1 } else { heirs_needed(node.id, sets) };
        if record.is_empty() || self.config.is(Mutant::ExpiresUndeliveredHint) {
            self.drop_expired(at, owed, key, sent);
        } else if to.is_empty() {
            self.covered("expired hint has no heir");
        } else if to.contains(&node.id) {
            self.covered("expired hint kept by an owner");
            // Flushes keep their order: the hint is gone only after its record is here.
            self.merge(at, key, &record, Durability::Fsync);
            self.forget_hint(at, owed, key, &[]);
        } else {
            let offer = Offer { sent, open: to.len(), needed };
            self.nodes[at].hint_expiry.offers.insert((owed, key), offer);
            for heir in to {
                let merge = self.copy_request(at, key, record.clone());
                self.call(at, heir, Request::Merge(merge), Purpose::Heir { owed, key });
            }
        }
    }

    pub(crate) fn heir_answered(&mut self, at: usize, owed: NodeId, key: Key, has_stored: bool) {
        let offers = &mut self.nodes[at].hint_expiry.offers;
        let Some(mut offer) = offers.remove(&(owed, key)) else { return };
        offer.open -= 1;
        offer.needed = offer.needed.saturating_sub(has_stored.into());
        if offer.open > 0 {
            offers.insert((owed, key), offer);
        } else if offer.needed == 0 {
            self.demand_other_copies(at, owed, key, offer.sent);
            self.drop_expired(at, owed, key, offer.sent);
        } else {
            self.covered("expired hint not taken");
        }
    }

    /// Checks that a write would survive the loss of one disk after its hint has expired. Random
    /// faults rarely hit that disk in time. Copies may also vanish in runs that move or lose them.
    fn demand_other_copies(&mut self, at: usize, owed: NodeId, key: Key, sent: RecordDigest) {
        let hint = self.nodes[at].store.hinted(owed, key).unwrap_or_default();
        if RecordDigest::of(&hint) != sent || self.commits > 0 || self.config.amnesiac.is_some() {
            return;
        }
        let has_copy = |Node { store, .. }: &Node| {
            store.on_disk(key).contains(&hint) || store.copies(key).any(|copy| copy.contains(&hint))
        };
        let others = (0..self.nodes.len()).filter(|other| *other != at);
        if others.filter(|other| has_copy(&self.nodes[*other])).count() < 2 {
            self.violate(format!("lost hint: an expired hint leaves one copy of key {key}"));
        }
    }

    fn drop_expired(&mut self, at: usize, owed: NodeId, key: Key, sent: RecordDigest) {
        let Some(stored) = self.nodes[at].store.hinted(owed, key) else { return };
        if !may_delete(sent, Some(RecordDigest::of(&stored))) {
            return self.covered("expired hint changed on its way");
        }
        self.covered("expired hint dropped");
        self.forget_hint(at, owed, key, &[]);
        self.clear_away(at, key, sent);
    }
}
