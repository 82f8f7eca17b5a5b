//! The hosts, their faults, and the movement of data between their stores.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{ClusterId, NodeId, PartitionId};
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo, RingSnapshot};
use dynamo_core::params::BucketProps;
use dynamo_core::repair::transfer::holders::Holders;
use dynamo_core::ring::{PartitionSet, Partitions, ReplicaSets, RingVersion};

use super::custodian::Case;
use super::{BUSY, CustodyMutant, TICK, WAIT};
use crate::regions::cluster::info;

/// The partition of an acknowledged write, and its time.
pub(super) type Write = (PartitionId, Duration);

pub(super) struct Store {
    pub(super) held: PartitionSet,
    pub(super) writes: BTreeSet<Write>,
    /// The last time at which it served after its age check, and the same for each partition that it held.
    pub(super) served_at: Duration,
    pub(super) held_at: BTreeMap<PartitionId, Duration>,
    /// The stores on whose word it was set aside.
    pub(super) relied_on: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Host {
    /// Its store, and one that it has set aside and wants to delete, as indexes of [`World::stores`].
    pub(super) store: usize,
    pub(super) aside: Option<usize>,
    /// The writes of its former stores, in the partitions that it is still rebuilding.
    pub(super) lost: BTreeSet<Write>,
    pub(super) view: Option<Rc<ClusterView>>,
    /// The ends of its crash, of the failure of its store, of its age check, and of its agent's silence.
    pub(super) down_until: Duration,
    pub(super) fails_until: Duration,
    pub(super) checks_until: Duration,
    pub(super) agent_down_until: Duration,
    /// Its questions about `store` and `aside`.
    pub(super) of_store: Option<Case>,
    pub(super) of_files: Option<Case>,
}

pub(super) struct World {
    pub(super) now: Duration,
    pub(super) random: SplitMix,
    pub(super) mutant: Option<CustodyMutant>,
    pub(super) covered: BTreeSet<&'static str>,
    pub(super) hosts: Vec<Host>,
    /// Every store that has existed.
    pub(super) stores: Vec<Store>,
    /// The newest ring, with the newest advertisements.
    pub(super) view: Rc<ClusterView>,
    /// The setting `store.damage_s`.
    pub(super) damage_time: Duration,
    /// Mean seconds between two faults, and between two steps of the workers.
    fault_s: u64,
    work_s: u64,
}

pub(super) fn id(host: usize) -> NodeId {
    NodeId(host as u128)
}

pub(super) fn index(node: NodeId) -> usize {
    node.0 as usize
}

pub(super) fn sets(view: &ClusterView, partition: PartitionId) -> ReplicaSets {
    view.replication().get(None).replica_sets(partition)
}

/// Gives each partition to a member. It returns to its host when that joins again.
fn assigned(mut snapshot: RingSnapshot) -> Rc<ClusterView> {
    let hosts = snapshot.nodes.len() as u32;
    let is_member = |host: &u32| snapshot.nodes[*host as usize].status == MemberStatus::Member;
    let owner = |at: PartitionId| (at.0..at.0 + hosts).map(|host| host % hosts).find(is_member);
    snapshot.owners = snapshot.partitions.iter().map(owner).collect();
    Rc::new(ClusterView::from_snapshot(snapshot).expect("the ring of a simulated cluster"))
}

impl World {
    pub(super) fn new(seed: u64, mutant: Option<CustodyMutant>) -> Self {
        let mut random = SplitMix::new(seed);
        let mut either = |one: u64, other: u64| if random.chance(1, 2) { one } else { other };
        let n = either(2, 3) as u8;
        let hosts = usize::from(n) + (either(0, 1) + either(0, 2)) as usize;
        let partitions = Partitions::new(8).expect("a power of two");
        let node = |host| NodeInfo { name: format!("n{host}"), ..info(id(host)) };
        let view = assigned(RingSnapshot {
            nodes: (0..hosts).map(node).collect(),
            defaults: BucketProps { n, ..BucketProps::default() },
            ..RingSnapshot::empty(ClusterId(1), RingVersion { number: 1, hash: 0 }, partitions)
        });
        let mut world = Self {
            now: Duration::ZERO,
            mutant,
            covered: BTreeSet::new(),
            hosts: Vec::new(),
            stores: Vec::new(),
            view,
            damage_time: Duration::from_secs(either(1, 45)),
            fault_s: either(30, 120),
            work_s: either(1, 4),
            random,
        };
        for host in 0..hosts {
            let store = world.new_store();
            let owns = |partition| sets(&world.view, partition).owners.contains(&id(host));
            world.stores[store].held = PartitionSet::full(partitions).filtered(owns);
            world.hosts.push(Host { store, ..Host::default() });
            world.advertise(host);
        }
        world
    }

    pub(super) fn new_store(&mut self) -> usize {
        self.stores.push(Store {
            held: PartitionSet::empty(self.view.partitions()),
            writes: BTreeSet::new(),
            served_at: Duration::ZERO,
            held_at: BTreeMap::new(),
            relied_on: BTreeSet::new(),
        });
        self.stores.len() - 1
    }

    pub(super) fn store(&self, host: usize) -> &Store {
        &self.stores[self.hosts[host].store]
    }

    fn store_mut(&mut self, host: usize) -> &mut Store {
        &mut self.stores[self.hosts[host].store]
    }

    pub(super) fn serves(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        self.now >= host.down_until.max(host.fails_until).max(host.checks_until)
    }

    /// True if `host` serves under the newest ring.
    pub(super) fn is_current(&self, host: usize) -> bool {
        let view = self.hosts[host].view.as_ref();
        self.serves(host) && view.is_some_and(|view| view.version() == self.view.version())
    }

    /// True once in `seconds`, on average.
    fn every(&mut self, seconds: u64) -> bool {
        self.random.chance(TICK.as_millis() as u64, seconds * 1_000)
    }

    /// A random time from now until `span` has passed.
    pub(super) fn within(&mut self, span: Duration) -> Duration {
        self.now + Duration::from_millis(self.random.below(span.as_millis() as u64))
    }

    fn any_host(&mut self) -> usize {
        self.random.below(self.hosts.len() as u64) as usize
    }

    pub(super) fn step(&mut self) {
        if self.now < BUSY && self.every(self.fault_s) {
            self.fault();
        }
        if self.every(2) {
            let partition = self.random.below(self.view.partitions().len() as u64);
            self.write(PartitionId(partition as u32));
        }
        for host in 0..self.hosts.len() {
            let Host { down_until, agent_down_until, .. } = self.hosts[host];
            if self.now >= down_until.max(agent_down_until) && self.every(1) {
                self.advertise(host);
                self.hosts[host].view = Some(Rc::clone(&self.view));
            }
            if self.is_current(host) && self.every(self.work_s) {
                let partition = self.random.below(self.view.partitions().len() as u64);
                self.work(host, PartitionId(partition as u32));
            }
            if self.serves(host) {
                let now = self.now;
                let store = self.store_mut(host);
                store.served_at = now;
                store.held_at.extend(store.held.iter().map(|partition| (partition, now)));
            }
        }
    }

    /// Strikes one host, or several that share their storage or their power.
    fn fault(&mut self) {
        let kind = self.random.below(10);
        if kind < 4 {
            return self.change_ring();
        }
        for _ in 0..=self.random.below(3) {
            let host = self.any_host();
            let span = WAIT * 2 / [1, 3, 10, 10, 60, 60][self.random.below(6) as usize];
            let until = self.within(span).min(BUSY);
            if kind < 8 {
                let until = if self.random.chance(1, 16) { Duration::MAX } else { until };
                self.hosts[host].fails_until = self.hosts[host].fails_until.max(until);
            }
            if kind > 6 {
                self.crash(host, until);
            }
        }
    }

    /// The host is away until `until`, or it returns at once and only its agent is.
    fn crash(&mut self, host: usize, until: Duration) {
        let down_until = if self.random.chance(1, 2) { until } else { self.now + TICK };
        let check = Duration::from_secs(self.random.below(20));
        let host = &mut self.hosts[host];
        host.down_until = down_until;
        host.checks_until = down_until + check;
        host.agent_down_until = until;
        host.view = None;
        host.of_store = None;
        host.of_files = None;
    }

    fn change_ring(&mut self) {
        let mut snapshot = self.view.to_snapshot();
        let may_leave = self.view.members().count() > snapshot.defaults.n.into();
        let status = &mut snapshot.nodes[self.any_host()].status;
        *status = match status {
            MemberStatus::Member if may_leave => MemberStatus::Leaving,
            MemberStatus::Member => return,
            _ => MemberStatus::Member,
        };
        snapshot.version.number += 1;
        self.view = assigned(snapshot);
        for (index, host) in self.hosts.iter_mut().enumerate() {
            host.lost.retain(|write| sets(&self.view, write.0).owners.contains(&id(index)));
        }
    }

    fn advertise(&mut self, host: usize) {
        let held = &self.store(host).held;
        if self.view.node(id(host)).is_some_and(|node| node.holds.as_ref() != Some(held)) {
            let mut snapshot = self.view.to_snapshot();
            snapshot.nodes[host].holds = Some(held.clone());
            snapshot.nodes[host].buckets = Some(ByBucket::all(held.clone()));
            self.view = assigned(snapshot);
        }
    }

    /// A write with `w=2`. It often misses a replica.
    fn write(&mut self, partition: PartitionId) {
        let sets = sets(&self.view, partition);
        let mut reached = sets.write_targets();
        reached.retain(|node| self.is_current(index(*node)) && self.random.chance(2, 3));
        let has_quorum = |set: &Vec<NodeId>| {
            set.iter().filter(|node| reached.contains(node)).count() >= set.len().min(2)
        };
        if sets.write_sets().iter().all(has_quorum) {
            let write = (partition, self.now);
            for node in reached {
                self.store_mut(index(node)).writes.insert(write);
            }
        }
    }

    /// The worker of `host` copies, repairs or gives up a partition.
    fn work(&mut self, host: usize, partition: PartitionId) {
        let sets = sets(&self.view, partition);
        let mut holders = Holders::default();
        for other in (0..self.hosts.len()).filter(|other| *other != host) {
            if self.is_current(other) && self.store(other).held.contains(partition) {
                holders.known.push(id(other));
            } else if !self.is_current(other) && sets.holders.contains(&id(other)) {
                holders.silent.push(id(other));
            }
        }
        if !sets.owners.contains(&id(host)) {
            if sets.owners.iter().all(|owner| holders.known.contains(owner)) {
                sets.owners.iter().for_each(|owner| self.copy(partition, host, index(*owner)));
                self.store_mut(host).held.remove(partition);
                self.store_mut(host).writes.retain(|write| write.0 != partition);
            }
            return;
        }
        let is_due = if self.store(host).held.contains(partition) {
            self.random.chance(1, 10)
        } else {
            holders.suffice(self.view.defaults().n, |_| true)
        };
        if is_due {
            holders.known.iter().for_each(|holder| self.copy(partition, index(*holder), host));
            self.store_mut(host).held.insert(partition);
            self.hosts[host].lost.retain(|write| write.0 != partition);
        }
    }

    fn copy(&mut self, partition: PartitionId, from: usize, to: usize) {
        let all = (partition, Duration::ZERO)..(partition, Duration::MAX);
        let writes: Vec<Write> = self.store(from).writes.range(all).copied().collect();
        self.store_mut(to).writes.extend(writes);
    }
}
