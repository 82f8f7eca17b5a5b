//! Hosts with stores in memory, each with a scheduler that is driven effect by effect. All stores learn
//! of a ring at once. Hosts hear later which partitions a store advertises ([`World::gossip`]), and
//! workers lag.

mod ring;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{NodeId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::repair::merkle::exchange::{ExchangeMode, ExchangeWitness, Side};
use dynamo_core::repair::messages::partition::{Page, PartitionsDocument};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::repair::transfer::{
    Inventory, MoveEffect, MoveEvent, Progress, TransferScheduler,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::merge::merge_in;
use dynamo_core::versions::apply::put::coordinate_put_in;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::idempotency::cache::PutsOf;
use dynamo_core::versions::record::Record;
use simulation::values::{node, put};

pub(crate) use self::ring::{objects, partitions};
use self::ring::{props, view_of};

pub(crate) const Q: u32 = 4;
pub(crate) const W: usize = 2;
const PAGE: usize = 2;
const WALL: WallMs = WallMs(1_700_000_000_000);

pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) store: StoreId,
    pub(crate) inventory: Inventory,
    pub(crate) records: BTreeMap<ObjectKey, Record>,
    actor: Actor,
    pub(crate) up: bool,
    /// False if it is leaving whenever it owns nothing.
    pub(crate) stays_member: bool,
    pub(crate) scheduler: TransferScheduler,
    pub(crate) disk: BTreeMap<PartitionId, Progress>,
}

pub(crate) struct World {
    pub(crate) rng: SplitMix,
    pub(crate) hosts: Vec<Host>,
    /// Owner of each partition as an index into the hosts.
    pub(crate) owners: Vec<usize>,
    pub(crate) view: Arc<ClusterView>,
    number: u64,
    buckets: BTreeMap<String, BucketProps>,
    pub(crate) queue: VecDeque<(usize, MoveEffect)>,
    pub(crate) now: Mono,
    heard_at: Mono,
    pub(crate) acked: BTreeMap<ObjectKey, BTreeSet<Dot>>,
    next_put: u128,
}

impl World {
    /// Makes `count` hosts, of which those in `owners` founded the cluster. There are two buckets:
    /// `three` with three copies, `two` with two.
    pub(crate) fn new(seed: u64, count: usize, owners: &[usize]) -> Self {
        let id = |index: usize| node(index as u128);
        let hosts = (0..count).map(|index| Host {
            id: id(index),
            store: StoreId(index as u128 + 1),
            inventory: Inventory::empty(partitions()),
            records: BTreeMap::new(),
            actor: Actor::restarted(id(index), 0),
            up: true,
            stays_member: false,
            scheduler: TransferScheduler::new(id(index), []),
            disk: BTreeMap::new(),
        });
        let hosts: Vec<Host> = hosts.collect();
        let buckets = BTreeMap::from([("two".to_owned(), props(2))]);
        let view = Arc::new(view_of(&hosts, owners, 1, &buckets));
        let mut world = Self {
            rng: SplitMix::new(seed),
            hosts,
            owners: owners.to_vec(),
            view,
            number: 1,
            buckets,
            queue: VecDeque::new(),
            now: Mono::default().plus(Duration::from_secs(1)),
            heard_at: Mono::default(),
            acked: BTreeMap::new(),
            next_put: 1,
        };
        for host in &mut world.hosts {
            host.inventory = Inventory::founding(&world.view, host.id);
        }
        world.gossip();
        world
    }

    pub(crate) fn pick(&mut self, bound: usize) -> usize {
        usize::try_from(self.rng.below(bound as u64)).unwrap()
    }

    fn index(&self, id: NodeId) -> usize {
        self.hosts.iter().position(|host| host.id == id).unwrap()
    }

    /// Tells every host which partitions each host holds.
    pub(crate) fn gossip(&mut self) {
        self.heard_at = self.now;
        self.see();
    }

    fn see(&mut self) {
        self.view = Arc::new(view_of(&self.hosts, &self.owners, self.number, &self.buckets));
        for host in &mut self.hosts {
            let adopted = host.inventory.adopt(&self.view, host.id);
            if adopted.gained {
                let _ended = host.actor.on_loss(0);
            }
        }
    }

    /// Changes the ring.
    pub(crate) fn change(&mut self, owners: &[usize]) {
        self.owners = owners.to_vec();
        self.number += 1;
        self.see();
    }

    /// Changes the N of a bucket.
    pub(crate) fn set_n(&mut self, bucket: &str, n: u8) {
        self.buckets.insert(bucket.to_owned(), props(n));
        self.see();
    }

    /// Lets time pass. Gossip is never later than five seconds.
    pub(crate) fn pass(&mut self, time: Duration) {
        self.now = self.now.plus(time);
        if self.now.since(self.heard_at) >= Duration::from_secs(5) {
            self.gossip();
        }
    }

    pub(crate) fn document(&self, at: usize) -> PartitionsDocument {
        let host = &self.hosts[at];
        PartitionsDocument {
            ring: self.view.version(),
            store: host.store,
            epoch: host.actor.id().epoch,
            tree: TreeState::Built,
            partitions: host.inventory.infos(),
            buckets: host.inventory.held(),
        }
    }

    /// Lets a worker look at the state and plan its next steps.
    pub(crate) fn poll(&mut self, at: usize) {
        let document = self.hosts[at].up.then(|| self.document(at));
        let up: BTreeSet<NodeId> =
            self.hosts.iter().filter(|host| host.up).map(|host| host.id).collect();
        let host = &mut self.hosts[at];
        host.scheduler.on_view(Arc::clone(&self.view));
        if let Some(document) = document {
            host.scheduler.on_own(document);
        }
        let effects = host.scheduler.poll(self.now, |node| up.contains(&node));
        self.queue.extend(effects.into_iter().map(|effect| (at, effect)));
    }

    /// Delivers an answer to the worker.
    pub(crate) fn deliver(&mut self, at: usize, event: MoveEvent) {
        let effects = self.hosts[at].scheduler.on_event(event, self.now, &mut self.rng);
        self.queue.extend(effects.into_iter().map(|effect| (at, effect)));
    }

    /// Kills the worker and restarts it from the data on its disk.
    pub(crate) fn crash_worker(&mut self, at: usize) {
        self.queue.retain(|(host, _)| *host != at);
        let host = &mut self.hosts[at];
        host.scheduler = TransferScheduler::new(host.id, host.disk.clone());
    }

    /// Replaces the store by an empty one.
    pub(crate) fn wipe(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.store = StoreId(host.store.0 + 1_000);
        host.records.clear();
        host.inventory = Inventory::empty(partitions());
        let _adopted = host.inventory.adopt(&self.view, host.id);
        host.actor = Actor::restarted(host.id, host.actor.id().epoch);
        self.gossip();
    }

    /// Runs anti-entropy between all owners.
    pub(crate) fn equalize(&mut self) {
        for object in self.acked.keys().cloned().collect::<Vec<_>>() {
            let partition = partitions().of(object.position());
            let all = self.hosts.iter().filter_map(|host| host.records.get(&object));
            let all = all.fold(Record::default(), |all, record| all.sync(record));
            for at in 0..self.hosts.len() {
                if self.view.needs(self.hosts[at].id, partition, object.bucket()) {
                    assert!(self.merge(at, &object, &all), "it needs it");
                }
            }
        }
    }

    /// Performs an effect of the worker. Returns `None` if the effect has no answer.
    pub(crate) fn perform(&mut self, at: usize, effect: MoveEffect) -> Option<MoveEvent> {
        let (up, version) = (self.hosts[at].up, self.view.version());
        let is_now = |ring| up && ring == version;
        let failed = |ticket| MoveEvent::Failed { ticket, reason: "no answer".to_owned() };
        let done =
            |ticket, is_done| if is_done { MoveEvent::Done { ticket } } else { failed(ticket) };
        Some(match effect {
            MoveEffect::AskOffer { node } => {
                let peer = self.index(node);
                let document = self.hosts[peer].up.then(|| self.document(peer));
                MoveEvent::Offer { node, document }
            }
            MoveEffect::Fetch { ticket, source, after } => {
                let peer = self.index(source);
                if !self.hosts[peer].up {
                    return Some(failed(ticket));
                }
                let page = self.page(peer, at, ticket.partition, after.as_ref());
                MoveEvent::Page { ticket, page }
            }
            MoveEffect::Merge { ticket, records, .. } => {
                if !up || !self.view.wants(self.hosts[at].id, ticket.partition) {
                    return Some(failed(ticket));
                }
                let mut merged = true;
                for (object, record) in records {
                    merged &= self.merge(at, &object, &record);
                }
                if merged { MoveEvent::Merged { ticket } } else { failed(ticket) }
            }
            MoveEffect::Checkpoint { ticket, progress } => {
                let stored = Progress::decode(&progress.encode()).unwrap();
                self.hosts[at].disk.insert(ticket.partition, stored);
                MoveEvent::Saved { ticket }
            }
            MoveEffect::Compare { ticket, peer, classes, mode } => {
                let peer = self.index(peer);
                if !up || !self.hosts[peer].up {
                    return Some(failed(ticket));
                }
                let equal = self.compare(at, peer, ticket.partition, &classes, mode);
                let witness = ExchangeWitness {
                    ring: self.view.version(),
                    near: self.hosts[at].store,
                    far: self.hosts[peer].store,
                    classes: Some(self.view.classes_hash()),
                };
                MoveEvent::Compared { ticket, agreed: equal.then_some(witness) }
            }
            MoveEffect::Hold { ticket, ring, buckets } => {
                let inventory = &mut self.hosts[at].inventory;
                done(ticket, is_now(ring) && inventory.hold(ticket.partition, &buckets).is_ok())
            }
            MoveEffect::Release { ticket, ring, buckets } => {
                let inventory = &mut self.hosts[at].inventory;
                done(ticket, is_now(ring) && inventory.release(ticket.partition, &buckets).is_ok())
            }
            MoveEffect::Drop { ticket, ring, buckets } => {
                match is_now(ring).then(|| self.drop_page(at, ticket.partition, &buckets)).flatten()
                {
                    Some((done, dropped)) => {
                        MoveEvent::Dropped { ticket, done, dropped, spared: false }
                    }
                    None => failed(ticket),
                }
            }
            MoveEffect::Forget { partition } => {
                self.hosts[at].disk.remove(&partition);
                return None;
            }
        })
    }

    fn n(&self, object: &ObjectKey) -> u8 {
        self.view.bucket(object.bucket()).n
    }

    fn keys(&self, at: usize, partition: PartitionId) -> Vec<ObjectKey> {
        let here = |object: &&ObjectKey| partitions().of(object.position()) == partition;
        self.hosts[at].records.keys().filter(here).cloned().collect()
    }

    fn page(
        &self,
        source: usize,
        target: usize,
        partition: PartitionId,
        after: Option<&ObjectKey>,
    ) -> Page {
        let mut keys = self.keys(source, partition);
        keys.sort_by(dynamo_core::repair::merkle::scan_order);
        keys.retain(|key| {
            after.is_none_or(|after| dynamo_core::repair::merkle::scan_order(after, key).is_lt())
        });
        let next = keys.get(PAGE - 1).filter(|_| keys.len() > PAGE).cloned();
        keys.truncate(PAGE);
        let target = self.hosts[target].id;
        keys.retain(|key| self.view.needs(target, partition, key.bucket()));
        let host = &self.hosts[source];
        let records = keys.iter().map(|key| (key.clone(), host.records[key].clone())).collect();
        Page {
            ring: self.view.version(),
            store: host.store,
            records,
            puts: [].into(),
            unreadable: 0,
            next,
        }
    }

    /// Merges a record. Returns false if the host refuses it.
    fn merge(&mut self, at: usize, object: &ObjectKey, incoming: &Record) -> bool {
        let host = &mut self.hosts[at];
        let partition = partitions().of(object.position());
        if !host.inventory.accepts(partition, object.bucket()) {
            return false;
        }
        let local = host.records.get(object).cloned().unwrap_or_default();
        let siblings = Reconciliation::Siblings;
        let merged = merge_in(&local, incoming, host.actor.id(), siblings, PutsOf::default());
        assert_eq!(merged.lost_epoch, None, "nothing was lost, whatever moved");
        host.records.insert(object.clone(), merged.record);
        true
    }

    fn compare(
        &mut self,
        near: usize,
        far: usize,
        partition: PartitionId,
        classes: &[Class],
        mode: ExchangeMode,
    ) -> bool {
        let mut equal = true;
        let mut all: BTreeSet<ObjectKey> =
            [near, far].iter().flat_map(|at| self.keys(*at, partition)).collect();
        all.retain(|object| classes.contains(&Class::of(self.n(object))));
        for object in all {
            let of = |at: usize| self.hosts[at].records.get(&object).cloned();
            let (mine, theirs) = (of(near), of(far));
            if let Some(mine) = mine.filter(|_| mode.fills(Side::Far)) {
                equal &= self.merge(far, &object, &mine);
            }
            if let Some(theirs) = theirs.filter(|_| mode.fills(Side::Near)) {
                equal &= self.merge(near, &object, &theirs);
            }
        }
        equal
    }

    fn drop_page(
        &mut self,
        at: usize,
        partition: PartitionId,
        pushed: &ByBucket<bool>,
    ) -> Option<(bool, u64)> {
        let below = self.hosts[at].inventory.may_drop(partition, pushed).ok()?;
        let mut keys = self.keys(at, partition);
        keys.retain(|key| below.is_none_or(|below| self.n(key) < below));
        // Before anything is deleted, every owner must itself say that it holds the partition.
        for key in &keys {
            for owner in self.view.replica_sets(key).owners {
                let inventory = &self.hosts[self.index(owner)].inventory;
                assert!(inventory.holds(partition, key.bucket()), "{owner} does not hold it");
            }
        }
        let done = keys.len() <= PAGE;
        keys.truncate(PAGE);
        for key in &keys {
            self.hosts[at].records.remove(key);
        }
        if done {
            self.hosts[at].inventory.dropped(partition);
        }
        Some((done, keys.len() as u64))
    }

    /// Makes a blind put, and records it if it is acknowledged.
    pub(crate) fn write(&mut self, object: &ObjectKey) {
        let sets = self.view.replica_sets(object);
        let targets: Vec<usize> =
            sets.write_targets().into_iter().map(|node| self.index(node)).collect();
        let live: Vec<usize> = targets.into_iter().filter(|at| self.hosts[*at].up).collect();
        let coordinators: Vec<usize> =
            live.iter().copied().filter(|at| sets.owners.contains(&self.hosts[*at].id)).collect();
        if coordinators.is_empty() {
            return;
        }
        let coordinator = coordinators[self.pick(coordinators.len())];
        let command = put(self.next_put, None);
        self.next_put += 1;
        let host = &mut self.hosts[coordinator];
        let local = host.records.get(object).cloned().unwrap_or_default();
        if local.sibling_count() > 60 {
            return;
        }
        let minted =
            coordinate_put_in(&local, &command, &mut host.actor, PutsOf::default(), WALL).unwrap();
        host.records.insert(object.clone(), minted.record);
        let mut got = BTreeSet::from([self.hosts[coordinator].id]);
        for at in live.into_iter().filter(|at| *at != coordinator) {
            if self.rng.chance(2, 3) && self.merge(at, object, &minted.delta) {
                got.insert(self.hosts[at].id);
            }
        }
        let reached = |set: &Vec<NodeId>| {
            set.len() >= W && set.iter().filter(|node| got.contains(node)).count() >= W
        };
        if sets.write_sets().iter().all(reached) {
            self.acked.entry(object.clone()).or_default().insert(minted.dot);
        }
    }

    /// Checks reads with R = 2 at which any one host is silent. The reader sees every acknowledged
    /// write, or has no quorum.
    pub(crate) fn check_reads(&self) {
        for (object, dots) in &self.acked {
            let partition = partitions().of(object.position());
            let sets = self.view.replica_sets(object);
            for silent in self.hosts.iter().map(|host| host.id) {
                let heard = sets.read_targets().into_iter().filter(|node| *node != silent);
                let heard: Vec<&Host> = heard.map(|node| &self.hosts[self.index(node)]).collect();
                let is_true = |host: &&Host| {
                    !sets.confirmable(host.id) || host.inventory.holds(partition, object.bucket())
                };
                if !sets.is_read_quorum(2, |node| node != silent) || !heard.iter().all(is_true) {
                    continue;
                }
                let records = heard.iter().filter_map(|host| host.records.get(object));
                let seen = records.fold(Record::default(), |all, record| all.sync(record));
                for dot in dots {
                    assert!(seen.sibling(dot).is_some(), "{dot} of {object:?} missed: {sets:?}");
                }
            }
        }
    }

    /// Performs all effects without a fault, and lets a second pass.
    pub(crate) fn work(&mut self) {
        while let Some((at, effect)) = self.queue.pop_front() {
            if let Some(event) = self.perform(at, effect) {
                self.deliver(at, event);
            }
        }
        self.pass(Duration::from_secs(1));
        (0..self.hosts.len()).for_each(|at| self.poll(at));
    }

    /// Runs without faults until no host has anything left to do.
    pub(crate) fn settle(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.up = true);
        for _ in 0..2_000 {
            self.work();
            let moving = self.hosts.iter().any(|host| {
                partitions().iter().any(|partition| host.scheduler.is_moving(partition))
            });
            if self.queue.is_empty() && !moving {
                return;
            }
        }
        let documents: Vec<_> =
            self.hosts.iter().map(|host| host.scheduler.document(false, self.now)).collect();
        panic!("still moving: {documents:#?}");
    }

    /// Checks the final state, when everything is in its place.
    pub(crate) fn check_settled(&mut self) {
        self.gossip();
        self.check_reads();
        for host in &self.hosts {
            for partition in partitions().iter() {
                let need = self.view.needs_from(host.id, partition);
                assert_eq!(host.inventory.held_from(partition).is_some(), need.is_some());
                assert!(!host.inventory.is_leftover(partition));
                assert!(host.disk.is_empty(), "progress is forgotten when it is over");
            }
            for object in host.records.keys() {
                let partition = partitions().of(object.position());
                assert!(
                    self.view.needs(host.id, partition, object.bucket()),
                    "{} keeps {object:?}, which it does not need",
                    host.id
                );
            }
        }
        for (object, dots) in &self.acked {
            let partition = partitions().of(object.position());
            let owners = self.view.ring().preference_list(partition).primaries(self.n(object));
            let all = owners.iter().fold(Record::default(), |all, owner| {
                let host = &self.hosts[self.index(*owner)];
                all.sync(&host.records.get(object).cloned().unwrap_or_default())
            });
            for dot in dots {
                assert!(all.sibling(dot).is_some(), "{dot} of {object:?} is lost");
            }
        }
    }
}
