//! The membership agent of a simulated node: it drives the core's gossip as the real one does, and
//! hands every new view to the storage node beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::checks::ring_audit;
use crate::cluster::founding::{address, endpoint_of, object, partition_of};
use crate::cluster::network::{Body, Endpoint};
use crate::cluster::world::{Event, World};
use crate::mutant::Mutant;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::cluster_time::Reading;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::limits::GOSSIP_TIMEOUT_MS;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::gossip::{
    Gossip, GossipEffect, GossipEvent, GossipRefusal, RoundId, seal,
};
use dynamo_core::membership::history::{Change, HistoryError};
use dynamo_core::membership::judge::{Judged, Refusal};
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::gossip::GossipMessage;
use dynamo_core::membership::messages::membership::StorageReport;
use dynamo_core::membership::reservation::Reservation;
use dynamo_core::membership::state::{NodeState, Stamp};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::ring::{PartitionSet, ReplicaSets, RingVersion};
use dynamo_core::time::Mono;

/// Random variation of the gossip interval. It keeps the agents from gossiping in step.
const JITTER_PERCENT: u64 = 10;

/// Shortest gossip interval once all agents have agreed.
const GOSSIP_HEALED: Duration = Duration::from_secs(1);

/// The nodes that everyone knows from the start.
const SEEDS: [usize; 2] = [0, 1];

#[derive(Debug)]
pub(crate) struct Agent {
    /// The membership as stored on the agent's disk. A restart decides how much a crash has lost.
    pub(crate) membership: Membership,
    gossip: Gossip,
    pub(crate) reservation: Reservation,
    /// The request of each round under way, and the time when it was sent.
    rounds: BTreeMap<RoundId, (u64, Mono)>,
    /// The current view of the storage node; `None` before a cluster is known.
    pub(crate) view: Option<Arc<ClusterView>>,
    /// The replica sets of each key under that view.
    pub(crate) sets: Vec<ReplicaSets>,
    reported: Option<StorageReport>,
    /// Nodes that this agent has ever seen as former members.
    former: BTreeSet<NodeId>,
}

impl Agent {
    pub(crate) fn new(membership: Membership) -> Self {
        Self {
            membership,
            gossip: Gossip::new(),
            reservation: Reservation::default(),
            rounds: BTreeMap::new(),
            view: None,
            sets: Vec::new(),
            reported: None,
            former: BTreeSet::new(),
        }
    }

    pub(crate) fn version(&self) -> RingVersion {
        self.view.as_ref().map(|view| view.version()).unwrap_or_default()
    }

    /// True if none of its rounds is running.
    pub(crate) fn is_idle(&self) -> bool {
        self.rounds.is_empty()
    }

    pub(crate) fn stop(&mut self) {
        self.gossip = Gossip::new();
        self.reservation = Reservation::default();
        self.rounds.clear();
        self.reported = None;
    }

    /// Starts a new process on the same disk. A crash may have lost the states of other nodes,
    /// since they are not worth a flush.
    fn restart(&mut self, forgets: bool, now: Mono, life: u64) -> Result<(), HistoryError> {
        let last = self.membership.my_state();
        let incarnation = Incarnation(last.stamp.incarnation.0 + 1);
        let stamp = Stamp { incarnation, life, version: 1 };
        let me = NodeState { stamp, ..last.without_buckets() };
        let mut kept = self.membership.everything();
        if forgets {
            kept.states.clear();
        }
        kept.states = kept.states.iter().map(NodeState::without_buckets).collect();
        self.membership = Membership::new(me, now);
        self.membership.apply(kept, now)
    }
}

/// Gossip.
impl World {
    pub(crate) fn start_gossip(&mut self, at: usize) {
        let generation = self.nodes[at].generation;
        let interval = u64::try_from(self.config.gossip.as_micros()).unwrap_or(u64::MAX);
        let first = Duration::from_micros(self.rng.below(interval));
        self.after(first, Event::GossipTick { node: at, generation });
        self.greet(at);
    }

    pub(crate) fn gossip_tick(&mut self, at: usize) {
        let now = self.now;
        self.note_agreement();
        self.review_status(at);
        self.try_replacement(at);
        if let Some(delta) = self.nodes[at].agent.membership.refresh(now) {
            self.learn(at, delta);
        }
        // A host that has lost its volume is still a seed.
        let is_seed = |node: &usize| SEEDS.contains(&self.config.host_of(*node));
        let seeds = (0..self.nodes.len()).filter(is_seed).map(address).collect();
        self.gossip_event(at, GossipEvent::Tick { seeds });
        let percent = 100 - JITTER_PERCENT + self.rng.below(2 * JITTER_PERCENT + 1);
        let slow = self.agreed_at.is_some() && self.config.gossip < GOSSIP_HEALED;
        let interval = if slow { GOSSIP_HEALED } else { self.config.gossip };
        let pause = interval * u32::try_from(percent).unwrap_or(100) / 100;
        let generation = self.nodes[at].generation;
        self.after(pause, Event::GossipTick { node: at, generation });
    }

    pub(crate) fn gossip_event(&mut self, at: usize, event: GossipEvent) {
        let now = self.now;
        let agent = &mut self.nodes[at].agent;
        let effects = agent.gossip.on_event(&agent.membership, event, now, &mut self.rng);
        for effect in effects {
            match effect {
                GossipEffect::Send { round, peer, message } => {
                    let number = self.number();
                    self.nodes[at].agent.rounds.insert(round, (number, now));
                    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
                    let generation = self.nodes[at].generation;
                    self.after(
                        timeout,
                        Event::GossipTimeout { node: at, generation, round, number },
                    );
                    if let Some(to) = endpoint_of(&peer.address) {
                        self.send(at, to, Body::Gossip { round, message: Box::new(message) });
                    }
                }
                GossipEffect::Accept(judged) => self.accept(at, judged),
                GossipEffect::Unsupported(why) => panic!("all hosts run this build: {why}"),
                GossipEffect::Done { .. } => self.nodes[at].status.agent.on_round_done(),
                GossipEffect::HostFound => {}
            }
        }
    }

    pub(crate) fn gossip_asked(
        &mut self,
        at: usize,
        from: Endpoint,
        round: RoundId,
        message: GossipMessage,
    ) {
        let now = self.now;
        let agent = &mut self.nodes[at].agent;
        let message = match agent.gossip.on_request(&agent.membership, message, now) {
            Ok(reply) => {
                self.accept(at, reply.judged);
                Some(Box::new(seal(&self.nodes[at].agent.membership, reply.body)))
            }
            Err(refusal) => {
                if matches!(refusal, GossipRefusal::WrongCluster { .. } | GossipRefusal::Itself) {
                    self.violate(format!("node {at} refuses gossip of node {from}: {refusal}"));
                }
                None
            }
        };
        let clock = self.host_clock(at);
        self.send(at, from, Body::GossipResponse { round, message, clock, sent: now });
    }

    pub(crate) fn gossip_answered(
        &mut self,
        at: usize,
        round: RoundId,
        message: Option<Box<GossipMessage>>,
        clock: Reading,
        sent: Mono,
    ) {
        let Some((_, asked)) = self.nodes[at].agent.rounds.remove(&round) else { return };
        // A restart reuses the numbers of rounds. A real agent gets no response to an earlier process.
        if let Some(message) = message.as_ref().filter(|_| sent >= asked) {
            self.clock_read(at, message.from, clock, asked);
        }
        let event = match message {
            Some(message) => GossipEvent::Answer { round, message },
            None => GossipEvent::Failed { round },
        };
        self.gossip_event(at, event);
        self.review_status(at);
    }

    pub(crate) fn gossip_timed_out(&mut self, at: usize, round: RoundId, number: u64) {
        if self.nodes[at].agent.rounds.get(&round).is_some_and(|(sent, _)| *sent == number) {
            self.nodes[at].agent.rounds.remove(&round);
            self.gossip_event(at, GossipEvent::Failed { round });
        }
    }

    pub(crate) fn accept(&mut self, at: usize, judged: Judged) {
        for refusal in &judged.refused {
            let broken = match refusal {
                // A later delta has overtaken this one. Gossip sends it again.
                Refusal::Event(HistoryError::Gap { .. }) => false,
                _ => true,
            };
            if broken {
                self.violate(format!(
                    "gossip convergence: node {at} refuses what a correct agent sent: {refusal}"
                ));
            }
        }
        if let Some(stamp) = judged.fenced {
            self.violate(format!(
                "false fencing: node {at} is fenced by {stamp:?}, which nobody started"
            ));
        }
        self.learn(at, judged.accept);
    }

    /// Applies a delta that was accepted from a peer or made by this node.
    pub(crate) fn learn(&mut self, at: usize, delta: Delta) {
        if delta.is_empty() {
            return;
        }
        let shows =
            !delta.events.is_empty() || !delta.states.is_empty() || !delta.buckets.is_empty();
        let now = self.now;
        if let Err(error) = self.nodes[at].agent.membership.apply(delta, now) {
            self.violate(format!(
                "gossip convergence: node {at} cannot apply what it judged: {error}"
            ));
        }
        if shows {
            self.adopt(at);
        }
        self.note_agreement();
    }
}

/// The storage node and its agent.
impl World {
    pub(crate) fn restart_agent(&mut self, at: usize) {
        let forgets = self.rng.chance(1, 4);
        let (now, life) = (self.now, self.rng.next_u64());
        if let Err(error) = self.nodes[at].agent.restart(forgets, now, life) {
            self.violate(format!("node {at} cannot read its own history: {error}"));
        }
        self.nodes[at].agent.view = None;
        self.adopt(at);
        self.start_gossip(at);
    }

    /// Tells the agent about the store if anything has changed.
    pub(crate) fn report(&mut self, at: usize) {
        let node = &self.nodes[at];
        let local = StorageReport {
            node: node.id,
            store_id: node.store_id,
            epoch: node.epoch,
            incarnation: node.incarnation,
            holds: node.inventory.as_ref().map(Inventory::advertised),
            buckets: node.inventory.as_ref().and_then(Inventory::held),
            leftover: node.has_leftovers(),
            bytes: None,
        };
        if node.agent.reported.as_ref() == Some(&local) {
            return;
        }
        match node.agent.membership.report(local.clone()) {
            Ok(delta) => {
                self.nodes[at].agent.reported = Some(local);
                self.learn(at, delta.unwrap_or_default());
            }
            Err(error) => self.violate(format!("node {at}: its agent refuses its report: {error}")),
        }
    }

    /// Makes the storage node use the agent's current view.
    pub(crate) fn adopt(&mut self, at: usize) {
        let Some(snapshot) = self.nodes[at].agent.membership.snapshot() else { return };
        let view = match ClusterView::from_snapshot(snapshot) {
            Ok(view) => view,
            Err(error) => return self.violate(format!("node {at}: its agent's ring: {error}")),
        };
        let before = self.nodes[at].agent.version();
        if view.version() != before {
            self.covered("ring changed");
            self.demand(ring_audit::placement(&view, self.config.n));
            if view.version().number < before.number {
                self.violate(format!("node {at} went back from ring {before}"));
            }
            self.note_former(at);
        }
        self.take_inventory(at, &view);
        let sets = (0..self.config.keys).map(|key| view.replica_sets(object(key))).collect();
        self.nodes[at].agent.sets = sets;
        self.nodes[at].agent.view = Some(Arc::new(view));
    }

    /// Checks that a node that has left never becomes a member again. There is one exception. A
    /// replacement is undone if an earlier, concurrent event has let the new node join already.
    fn note_former(&mut self, at: usize) {
        let agent = &mut self.nodes[at].agent;
        let Some(fold) = agent.membership.fold().cloned() else { return };
        agent.former.extend(fold.former.keys());
        let back = agent.former.iter().find(|node| fold.members.contains_key(node)).copied();
        let Some(node) = back else { return };
        let undone = fold.skipped.iter().any(|skipped| {
            let event = agent.membership.history().events().find(|event| event.id == skipped.event);
            let change = event.and_then(|event| event.changes.get(skipped.index));
            matches!(change, Some(Change::Replace { node: replaced, .. }) if *replaced == node)
        });
        if undone {
            agent.former.remove(&node);
            self.covered("replacement undone by a concurrent join");
        } else {
            self.violate(format!(
                "returned member: {node} left, and is a member again for node {at}"
            ));
        }
    }

    /// Adapts the store's inventory to a new view before the store uses that view. A founder starts
    /// with its share of an empty cluster, any other node with nothing.
    fn take_inventory(&mut self, at: usize, view: &ClusterView) {
        let node = &self.nodes[at];
        let founds = view.is_founding_store(node.id, node.store_id);
        let mut inventory = match &node.inventory {
            Some(inventory) => inventory.clone(),
            None if founds => {
                let inventory = Inventory::founding(view, node.id);
                let owed = self.truth.share_of(node.id);
                let share = inventory.advertised();
                if let Some(extra) = share.iter().find(|partition| !owed.contains(*partition)) {
                    self.violate(format!(
                        "replica completeness: founder {at} says that it holds partition {}, of \
                         which it was no replica when the cluster was founded",
                        extra.0
                    ));
                }
                inventory
            }
            None => Inventory::empty(view.partitions()),
        };
        let (id, before) = (self.nodes[at].id, inventory.advertised());
        let adopted = inventory.adopt(view, id);
        if adopted.gained && !self.config.is(Mutant::KeepsEpochOnRemoval) {
            self.end_epoch(at, 0, "epoch ended: keys come to the node");
        }
        self.nodes[at].inventory = Some(inventory);
        self.nodes[at].store.sort_buckets(&view.replication().map(|bucket| Class::of(bucket.n)));
        self.claim_wrongly(at, view);
        self.forget_buckets(at, view);
        let after = self.nodes[at].inventory.as_ref().map(Inventory::advertised);
        for partition in after.iter().flat_map(PartitionSet::iter) {
            if !before.contains(partition) && !self.config.copies {
                self.audit_held(at, partition);
            }
        }
    }

    /// Simulates bugs of the shell, see [`Mutant`].
    fn claim_wrongly(&mut self, at: usize, view: &ClusterView) {
        let keys = self.config.keys;
        let node = &mut self.nodes[at];
        let status = view.node(node.id).map(|info| info.status);
        if self.config.is(Mutant::IgnoredPartition)
            && status == Some(MemberStatus::Member)
            && let Some(inventory) = &mut node.inventory
        {
            let is_pending =
                |key: &usize| view.replica_sets(object(*key)).pending.contains(&node.id);
            if let Some(partition) = (0..keys).find(is_pending).map(partition_of) {
                inventory.hold(partition, &ByBucket::all(true)).expect("a pending owner wants it");
            }
        }
        if self.config.is(Mutant::DropBeforeConfirmed) {
            self.drop_at_once(at, view);
        }
        let node = &mut self.nodes[at];
        if self.config.is(Mutant::LeaverDropsAll) && status == Some(MemberStatus::Leaving) {
            node.store.drop_records();
        }
    }

    fn drop_at_once(&mut self, at: usize, view: &ClusterView) {
        let id = self.nodes[at].id;
        for partition in view.partitions().iter().filter(|p| !view.wants(id, *p)) {
            if let Some(inventory) = &mut self.nodes[at].inventory
                && inventory.release(partition, &ByBucket::all(true)).is_ok()
            {
                while self.drop_page(at, partition, &ByBucket::all(true)) == Some((false, 1)) {}
            }
        }
    }
}
