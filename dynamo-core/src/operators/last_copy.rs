//! Decides if a host may give up files with records without an operator. No host can tell lasting
//! damage from an outage by looking at its own disk. Its peers can tell it whether a mistake would
//! matter.
//!
//! Invariants:
//! - Files are given up only if other hosts vouch for every partition that this host owns or holds.
//! - Only a holder with a working store vouches: for the partitions that it has finished copying, and
//!   after its age check. A host asks only while it does not serve the files in question. So two hosts
//!   never rely on each other, and the last holder never gives up.
//! - An owner or a former holder that does not vouch may share the only copies of a write with this
//!   host, which then waits [`LAST_COPY_WAIT_MS`] first. So it does after one of them was seen to lack a
//!   partition: that one may have finished its rebuild without the writes of this host.
//! - Only time in which all partitions are vouched for counts as waiting. Otherwise the first host to
//!   return from a long outage would make all others give up.
//! - A bucket with one copy does not keep a store from being set aside if the default is higher, because
//!   its owner has accepted that risk. But it keeps the files from being deleted.
//!
//! Not here: whether a file is damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::store_status::StoreStatus;
use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::limits::LAST_COPY_WAIT_MS;
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::partition::PartitionsDocument;

/// What another host has said of itself.
#[derive(Debug, Clone)]
pub struct Witness {
    /// [`super::messages::hosts::HostDocument::store`].
    pub store: StoreStatus,
    /// [`crate::repair::messages::reap::HorizonResponse::can_vouch`].
    pub is_checked: bool,
    pub partitions: PartitionsDocument,
}

impl Witness {
    fn can_vouch(&self, view: &ClusterView) -> bool {
        self.store.takes_writes()
            && self.is_checked
            && self.partitions.ring == view.version()
            && self.partitions.check().is_ok()
    }
}

/// The hosts that have responded.
pub type Witnesses = BTreeMap<NodeId, Witness>;

/// A way to give data up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Rename a damaged store, and begin an empty one.
    SetAside,
    /// Delete stores that were set aside.
    Delete,
}

/// The reason why a host keeps its files.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it does not know its place in the ring")]
    NoRing,
    #[error("no other host serves with all its data")]
    NoWitness,
    #[error(
        "the other hosts cannot check the age of their data while {0} does not serve. Start it, or \
         force-remove it if it is lost"
    )]
    AgeUnchecked(String),
    #[error("no other host vouches for {0} of its partitions")]
    Unvouched(usize),
    #[error("they may have the only copy of a bucket with n=1")]
    OnlyCopy,
    #[error(
        "it may have writes that only {0} had too, so it first waits {minutes} minutes",
        minutes = LAST_COPY_WAIT_MS / 60_000
    )]
    OtherOwner(String),
}

/// One host's repeated question whether it may take a step.
#[derive(Debug, Clone)]
pub struct Inquiry {
    me: NodeId,
    step: Step,
    /// Another replica that has lacked a partition since the inquiry began.
    rebuilt: Option<NodeId>,
    /// The age of the inquiry at its last round, and the part of it in which all was vouched for.
    age: Duration,
    waited: Duration,
}

/// The result of one round of responses.
#[derive(Default)]
struct Tally {
    unvouched: BTreeSet<PartitionId>,
    /// Another replica that does not vouch.
    missing: Option<NodeId>,
}

impl Inquiry {
    pub fn new(me: NodeId, step: Step) -> Self {
        Self { me, step, rebuilt: None, age: Duration::ZERO, waited: Duration::ZERO }
    }

    /// Begins a round, `age` after the inquiry. Fails if no response of another host can permit the step.
    /// The round is then over, and its time does not count as waiting.
    pub fn begin_round<'a>(
        &mut self,
        view: Option<&'a ClusterView>,
        age: Duration,
    ) -> Result<&'a ClusterView, Obstacle> {
        let view = view.ok_or(Obstacle::NoRing);
        view.and_then(|view| self.is_possible(view).map(|()| view)).inspect_err(|_| self.age = age)
    }

    fn is_possible(&self, view: &ClusterView) -> Result<(), Obstacle> {
        view.node(self.me).ok_or(Obstacle::NoRing)?;
        if self.step == Step::Delete && view.copies().contains(&1) {
            return Err(Obstacle::OnlyCopy);
        }
        Ok(())
    }

    /// Judges a round of responses, which were all requested after the inquiry began, `age` ago.
    pub fn judge(
        &mut self,
        view: &ClusterView,
        witnesses: &Witnesses,
        age: Duration,
    ) -> Result<(), Obstacle> {
        let since_last_round = age.saturating_sub(self.age);
        self.age = age;
        self.is_possible(view)?;
        let can_vouch = witnesses.iter().filter(|(id, it)| **id != self.me && it.can_vouch(view));
        let vouching: BTreeSet<NodeId> = can_vouch.map(|(id, _)| *id).collect();
        // A store may know a bucket whose properties have not arrived here.
        let reported = witnesses.values().flat_map(|it| &it.partitions.buckets);
        let named = view.replication().names().chain(reported.flat_map(ByBucket::names));
        let named: BTreeSet<&Bucket> = named.collect();
        let mut tally = Tally::default();
        for bucket in std::iter::once(None).chain(named.into_iter().map(Some)) {
            self.count(view, bucket, witnesses, &vouching, &mut tally);
        }
        // Also for a host without partitions: only a witness shows that its ring is current.
        if vouching.is_empty() {
            return Err(self.without_witness(view, witnesses));
        }
        if !tally.unvouched.is_empty() {
            return Err(Obstacle::Unvouched(tally.unvouched.len()));
        }
        self.waited += since_last_round;
        match tally.missing.or(self.rebuilt).and_then(|other| view.node(other)) {
            Some(other) if self.waited < Duration::from_millis(LAST_COPY_WAIT_MS) => {
                Err(Obstacle::OtherOwner(other.name.clone()))
            }
            _ => Ok(()),
        }
    }

    /// After a cold start, one absent host keeps the age checks of all others from ending.
    fn without_witness(&self, view: &ClusterView, witnesses: &Witnesses) -> Obstacle {
        let is_checking =
            witnesses.values().any(|it| it.store == StoreStatus::Healthy && !it.is_checked);
        let mut others = view.nodes().filter(|node| node.id != self.me && node.status.may_hold());
        match others.find(|node| !witnesses.contains_key(&node.id)) {
            Some(absent) if is_checking => Obstacle::AgeUnchecked(absent.name.clone()),
            _ => Obstacle::NoWitness,
        }
    }

    fn count(
        &mut self,
        view: &ClusterView,
        bucket: Option<&Bucket>,
        witnesses: &Witnesses,
        vouching: &BTreeSet<NodeId>,
        tally: &mut Tally,
    ) {
        let replication = view.replication().get(bucket);
        if replication.n == 1 && view.defaults().n > 1 {
            return;
        }
        for partition in view.partitions().iter() {
            let sets = replication.replica_sets(partition);
            // A former holder counts, because owners can return to a partition without a transfer.
            let replicas = sets.write_targets();
            if !replicas.contains(&self.me) {
                continue;
            }
            let holds = |node: &NodeId| {
                Some(witnesses.get(node)?.partitions.holds(partition, bucket, replication.n))
            };
            let vouches = |node: &NodeId| vouching.contains(node) && holds(node) == Some(true);
            if !sets.holders.iter().any(vouches) {
                tally.unvouched.insert(partition);
            }
            for other in replicas.iter().filter(|node| **node != self.me && !vouches(node)) {
                tally.missing = Some(*other);
                if holds(other) == Some(false) {
                    self.rebuilt = Some(*other);
                }
            }
        }
    }
}
