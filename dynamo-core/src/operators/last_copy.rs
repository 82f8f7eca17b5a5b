//! Decides if a host may give up files with records without an operator. No host can tell lasting
//! damage from an outage by looking at its own disk. Its peers can tell it whether a mistake would
//! matter.
//!
//! Invariants:
//! - Files are given up only if other hosts vouch for every partition that this host owns or holds.
//! - Only a holder that serves, and has finished its rebuild and its age check, vouches. A host asks
//!   only while it does not serve the files in question. So two hosts never rely on each other, and
//!   the last holder never gives up.
//! - An owner that does not vouch may share the only copies of a write with this host, which then
//!   waits [`LAST_COPY_WAIT_MS`] first. So it does after another owner was seen to rebuild: that one
//!   may have finished without the writes of this host.
//! - A bucket with one copy does not keep a store from being set aside if the default is higher, because
//!   its owner has accepted that risk. But it keeps the files from being deleted.
//!
//! Not here: whether a file is damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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
    pub store: String,
    /// [`crate::repair::messages::reap::HorizonResponse::is_complete`].
    pub is_complete: bool,
    pub partitions: PartitionsDocument,
}

impl Witness {
    fn can_vouch(&self, view: &ClusterView) -> bool {
        matches!(self.store.as_str(), "healthy" | "full")
            && self.is_complete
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
    /// Another owner that has lacked a partition since the inquiry began.
    rebuilt: Option<NodeId>,
}

/// The result of one round of responses.
#[derive(Default)]
struct Tally {
    unvouched: BTreeSet<PartitionId>,
    /// Another owner that does not vouch.
    missing: Option<NodeId>,
}

impl Inquiry {
    pub fn new(me: NodeId, step: Step) -> Self {
        Self { me, step, rebuilt: None }
    }

    /// Judges a round of responses, which were all requested after the inquiry began, `waited` ago.
    pub fn judge(
        &mut self,
        view: &ClusterView,
        witnesses: &Witnesses,
        waited: Duration,
    ) -> Result<(), Obstacle> {
        view.node(self.me).ok_or(Obstacle::NoRing)?;
        if self.step == Step::Delete && view.copies().contains(&1) {
            return Err(Obstacle::OnlyCopy);
        }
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
            return Err(Obstacle::NoWitness);
        }
        if !tally.unvouched.is_empty() {
            return Err(Obstacle::Unvouched(tally.unvouched.len()));
        }
        match tally.missing.or(self.rebuilt).and_then(|owner| view.node(owner)) {
            Some(owner) if waited < Duration::from_millis(LAST_COPY_WAIT_MS) => {
                Err(Obstacle::OtherOwner(owner.name.clone()))
            }
            _ => Ok(()),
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
            if !sets.write_targets().contains(&self.me) {
                continue;
            }
            let holds = |node: &NodeId| {
                Some(witnesses.get(node)?.partitions.holds(partition, bucket, replication.n))
            };
            let vouches = |node: &NodeId| vouching.contains(node) && holds(node) == Some(true);
            if !sets.holders.iter().any(vouches) {
                tally.unvouched.insert(partition);
            }
            for owner in sets.owners.iter().filter(|node| **node != self.me && !vouches(node)) {
                tally.missing = Some(*owner);
                if holds(owner) == Some(false) {
                    self.rebuilt = Some(*owner);
                }
            }
        }
    }
}
