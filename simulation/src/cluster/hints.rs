//! Hinted handoff on a simulated node. If a target has left the ring, its hints go to the current
//! owners.

use crate::checks::audit::Audit;
use crate::cluster::network::Request;
use crate::cluster::node::{Delivery, HintDelivery, Node, Purpose};
use crate::cluster::store::{Hint, Key};
use crate::cluster::world::{World, index_of};
use crate::config::Paused;
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::params::Durability;
use dynamo_core::repair::handoff::hint::{AfterDelivery, after_delivery};
use dynamo_core::repair::handoff::{BatchEnd, HintWork, may_delete};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

/// Hints of one delivery.
const HINT_BATCH: usize = 4;

/// Targets that one node delivers to at once.
const DELIVERIES: usize = 2;

impl World {
    pub(crate) fn deliver_due(&mut self, at: usize) {
        if self.is_paused(Paused::Hints) {
            return;
        }
        let now = self.now;
        let node = &mut self.nodes[at];
        let Some(ring) = node.agent.view.clone() else { return };
        let room = DELIVERIES.saturating_sub(node.deliveries.len());
        let is_target =
            |peer: NodeId| ring.node(peer).is_some_and(|info| info.status != MemberStatus::Removed);
        let work = node.schedule.due(now, room, |peer| node.view.reachable(peer), is_target);
        for work in work {
            self.deliver(at, work);
        }
    }

    fn deliver(&mut self, at: usize, work: HintWork) {
        let (HintWork::Deliver(owed) | HintWork::Retarget(owed)) = work;
        let of_target = self.nodes[at].store.hints().filter(|(target, _)| *target == owed);
        let keys: Vec<Key> = of_target.map(|(_, key)| key).take(HINT_BATCH).collect();
        if keys.is_empty() {
            return self.delivered(at, owed, BatchEnd::Drained);
        }
        self.nodes[at].deliveries.insert(owed, Delivery::new());
        for key in keys {
            let to = self.sets(at, key).hint_receivers(owed);
            if to != [owed] {
                self.covered("hint given to the present owners");
            }
            self.deliver_hint(at, owed, key, &to);
        }
        self.end_delivery(at, owed);
    }

    fn deliver_hint(&mut self, at: usize, owed: NodeId, key: Key, to: &[NodeId]) {
        let Some(record) = self.nodes[at].store.hinted(owed, key) else { return };
        // A hint by reference to a lost record has nothing left to deliver.
        if record.is_empty() {
            return self.forget_hint(at, owed, key, &[]);
        }
        let sent = RecordDigest::of(&record);
        if self.config.is(Mutant::DropHintBeforeAck) {
            self.forget_hint(at, owed, key, to);
        }
        let me = self.nodes[at].id;
        let others: Vec<NodeId> = to.iter().copied().filter(|node| *node != me).collect();
        if others.len() < to.len() {
            self.merge(at, key, &record, Durability::Fsync);
        }
        if others.is_empty() {
            // Flushes keep their order: the hint is gone only after its record is here.
            return self.forget_hint(at, owed, key, to);
        }
        let keeps_ids = !self.hand_over_more_ids(at, key);
        let missing = if keeps_ids { others.clone() } else { Vec::new() };
        let out = HintDelivery { sent, to: others.clone(), open: others.len(), missing };
        if let Some(delivery) = self.nodes[at].deliveries.get_mut(&owed) {
            delivery.insert(key, out);
        }
        for node in others {
            let merge = self.copy_request(at, key, record.clone());
            self.call(at, node, Request::Merge(merge), Purpose::Hint { owed, key });
        }
    }

    /// Handles the response of one receiver of a hint. It has the hint on its disk, unless it is
    /// `missing`.
    pub(crate) fn hint_answered(
        &mut self,
        at: usize,
        owed: NodeId,
        key: Key,
        missing: Option<NodeId>,
    ) {
        let delivery = self.nodes[at].deliveries.get_mut(&owed);
        let Some(out) = delivery.and_then(|delivery| delivery.get_mut(&key)) else { return };
        out.open = out.open.saturating_sub(1);
        out.missing.extend(missing);
        out.to.retain(|receiver| Some(*receiver) != missing);
        if out.open == 0 {
            let (sent, to) = (out.sent, out.to.clone());
            match after_delivery(owed, out.missing.clone()) {
                AfterDelivery::Delete => self.hint_taken(at, owed, key, sent, &to),
                AfterDelivery::Keep => {}
                AfterDelivery::Redirect(_) if self.config.is(Mutant::HintWaitsForAllOwners) => {}
                AfterDelivery::Redirect(targets) => {
                    out.missing.clear();
                    if self.copy_hint(at, (owed, key), sent, &targets) {
                        // Flushes keep their order: it is gone only after its copies are stored.
                        self.forget_hint(at, owed, key, &to);
                    }
                }
            }
        }
        self.end_delivery(at, owed);
    }

    /// Keeps a hint for `targets` too. False if it has changed since it was `sent`.
    fn copy_hint(
        &mut self,
        at: usize,
        (owed, key): (NodeId, Key),
        sent: RecordDigest,
        targets: &[NodeId],
    ) -> bool {
        let store = &self.nodes[at].store;
        let record = store.hinted(owed, key).unwrap_or_default();
        if !may_delete(sent, Some(RecordDigest::of(&record))) {
            return false;
        }
        let is_reference = matches!(store.hint(owed, key), Some(Hint::Reference));
        self.covered("hint redirected");
        for target in targets {
            let node = &mut self.nodes[at];
            if is_reference && !matches!(node.store.hint(*target, key), Some(Hint::Copy(_))) {
                node.store.put_hint(*target, key, Hint::Reference);
                node.schedule.noted(*target, self.now);
            } else {
                self.keep_copy(at, *target, key, &record, Durability::Fsync);
            }
        }
        true
    }

    fn hint_taken(&mut self, at: usize, owed: NodeId, key: Key, sent: RecordDigest, to: &[NodeId]) {
        self.covered("hint delivered");
        if !self.nodes[at].taken.insert((owed, key, sent)) {
            self.covered("hint delivered again");
        }
        let stored = self.nodes[at].store.hinted(owed, key).map(|r| RecordDigest::of(&r));
        let forgets = self.config.is(Mutant::DropChangedHint);
        if stored.is_some() && stored != Some(sent) {
            self.covered("hint changed while it was on its way");
        }
        if !may_delete(sent, stored) && !forgets {
            return;
        }
        self.forget_hint(at, owed, key, to);
        self.clear_away(at, key, sent);
        if self.config.crashes && !self.healed && self.rng.chance(1, 30) {
            self.covered("sender killed between acknowledgement and removal");
            self.crash(at);
        }
    }

    /// Removes an own record that does not belong here and was kept only for a hint. If it stayed,
    /// the owners could never remove theirs. A record that has changed since the delivery stays.
    pub(crate) fn clear_away(&mut self, at: usize, key: Key, sent: RecordDigest) {
        let node = &self.nodes[at];
        let owed = node.store.hints().any(|(_, other)| other == key);
        let same = RecordDigest::of(&node.store.peek(key)) == sent;
        if same && !owed && !node.accepts(key) {
            self.covered("record kept for a hint alone cleared away");
            self.remove_record(at, key);
        }
    }

    /// Notes that node `at` removes its record of `key`, after the owners in its own ring have
    /// stored it. The node may have acknowledged a hint whose sender has another ring, and still waits
    /// for other receivers. That hint was delivered, although the record is gone when the hint is.
    pub(crate) fn note_passed_on(&mut self, at: usize, key: Key, record: &Record) {
        let id = self.nodes[at].id;
        let mut was_receiver = false;
        for Node { deliveries, store, .. } in &mut self.nodes {
            for (owed, delivery) in deliveries {
                let Some(out) = delivery.get_mut(&key) else { continue };
                if store.hinted(*owed, key).is_some_and(|hint| record.contains(&hint)) {
                    was_receiver |= out.to.contains(&id);
                    out.to.retain(|receiver| *receiver != id);
                }
            }
        }
        if was_receiver {
            self.covered("receiver of a running hint passed its record on");
        }
    }

    /// Removes a hint. Every node that it was sent to must have its data on disk.
    pub(crate) fn forget_hint(&mut self, at: usize, owed: NodeId, key: Key, to: &[NodeId]) {
        let Some(record) = self.nodes[at].store.hinted(owed, key) else { return };
        self.note(|| format!("node {at} key {key}: hint for {owed} dropped"));
        for target in to.iter().map(|node| index_of(*node)).filter(|target| *target != at) {
            let reliable = self.config.amnesiac != Some(target) && self.config.amnesiac != Some(at);
            if reliable && !self.config.is(Mutant::LeaverDropsAll) {
                let on_disk = self.nodes[target].store.on_disk(key);
                self.demand(Audit::hint_dropped(key, &record, &on_disk));
            }
        }
        let ticket = self.nodes[at].store.drop_hint(owed, key);
        self.flush_soon(at, ticket, Durability::Fsync);
    }

    /// Ends the delivery to a target once every receiver has responded.
    fn end_delivery(&mut self, at: usize, owed: NodeId) {
        let Some(delivery) = self.nodes[at].deliveries.get(&owed) else { return };
        if delivery.values().any(|out| out.open > 0) {
            return;
        }
        let failed = delivery.values().any(|out| !out.missing.is_empty());
        let left = self.nodes[at].store.hints().any(|(target, _)| target == owed);
        let end = match (failed, left) {
            (true, _) => BatchEnd::Failed,
            (false, true) => BatchEnd::More,
            (false, false) => BatchEnd::Drained,
        };
        self.delivered(at, owed, end);
    }

    fn delivered(&mut self, at: usize, owed: NodeId, end: BatchEnd) {
        let (now, rng) = (self.now, &mut self.rng);
        let node = &mut self.nodes[at];
        node.deliveries.remove(&owed);
        node.schedule.finished(owed, now, end, rng);
    }
}
