//! Buckets with different N in one ring, and changes of N. Their quorums are majorities.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::founding::{PARTITIONS, buckets, object};
use crate::cluster::store::Key;
use crate::cluster::world::{WALL_START_MS, World, id_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::entropy::Entropy;
use dynamo_core::membership::buckets::set;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::registers::{BucketEntry, WriteStamp};
use dynamo_core::params::{BucketProps, Quorum, Regions, WriteQuorum};
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::hlc::Hlc;

/// The first N of each of the [`buckets`], and those that a change chooses from.
const COPIES: [u8; 4] = [3, 1, 2, 5];

/// Behaviours that runs with several N must reach.
pub(crate) const COPIES_MUST_COVER: &[&str] = &[
    "n raised",
    "n lowered",
    "read of a key that must not be absent",
    "read with fewer holders than its quorum",
    "left-over record deleted",
    "dead record reaped everywhere",
    "listing complete",
];

fn props(n: u8) -> BucketProps {
    let (r, w) = (Quorum::Quorum, WriteQuorum::Of(Quorum::Quorum));
    BucketProps { n, r, w, ..BucketProps::default() }
}

/// The properties that the founders know.
pub(crate) fn first_entries(config: &SimConfig) -> BTreeMap<String, BucketEntry> {
    let stamp = WriteStamp { at: Hlc::after(Hlc::default(), WallMs(WALL_START_MS)), by: id_of(0) };
    let entry = |n| BucketEntry {
        stamp,
        props: Some(props(n)),
        regions: Regions::default(),
        delete_wins: false,
        touch_interval: Default::default(),
        feed: None,
        version: [].into(),
        credential: None,
        force_removed: [].into(),
    };
    let all = buckets().zip(COPIES).skip(1).filter(|_| config.copies);
    all.map(|(bucket, n)| (bucket.to_string(), entry(n))).collect()
}

impl World {
    /// N, R and W of a key under `view`. A W of 0 stands for `w=any`.
    pub(crate) fn quorums(&self, view: Option<&ClusterView>, key: Key) -> (u8, u8, u8) {
        match view.filter(|_| self.config.copies).map(|view| view.bucket(object(key).bucket()).n) {
            Some(n) => (n, n / 2 + 1, n / 2 + 1),
            None => (self.config.n, self.config.r, self.config.w),
        }
    }

    /// Gives a bucket another N at node `at`.
    pub(crate) fn change_n(&mut self, at: usize) {
        let mut draw = || usize::try_from(self.rng.below(COPIES.len() as u64)).unwrap_or(0);
        let (Some(bucket), n) = (buckets().nth(draw()), COPIES[draw()]) else { return };
        let membership = &self.nodes[at].agent.membership;
        let before = membership.bucket(bucket).map_or(n, |props| props.n);
        let Ok(Some(delta)) = set(membership, bucket, Some(props(n)), self.wall(at)) else {
            return;
        };
        self.note(|| format!("node {at}: n of {bucket} from {before} to {n}"));
        self.covered(if n > before { "n raised" } else { "n lowered" });
        if self.config.stalled_agents {
            let (node, stall) = (self.rng.below(self.nodes.len() as u64), self.rng.below(15_000));
            self.nodes[node as usize].stalled_until = self.now.plus(Duration::from_millis(stall));
        }
        self.learn(at, delta);
    }

    /// True if a strict write of the key was acknowledged, and node `at` knows every change of the
    /// ring and of the key's N. Then a read that begins there now must not call the key absent.
    pub(crate) fn is_promised(&self, at: usize, key: Key) -> bool {
        if !self.config.copies || !self.config.strict {
            return false;
        }
        let known = |at: usize| {
            let membership = &self.nodes[at].agent.membership;
            let entry = membership.registers().buckets.get(object(key).bucket().as_str());
            (membership.version(), entry.map(|entry| entry.stamp))
        };
        let (ring, n) = known(at);
        let is_known = |other: usize| {
            let (theirs, their_n) = known(other);
            (theirs == ring || theirs.number < ring.number) && their_n <= n
        };
        let may_die = |id| self.history.may_be_reaped(id);
        (0..self.nodes.len()).all(is_known)
            && self.history.promised().any(|(_, put)| put.key == key)
            && !self.history.puts.iter().any(|(id, put)| put.key == key && may_die(*id))
    }

    /// The nodes that a get asks.
    pub(crate) fn read_sets(&self, at: usize, key: Key) -> ReplicaSets {
        let sets = self.sets(at, key).clone();
        if self.config.is(Mutant::NewOwnerReadsEarly) {
            return ReplicaSets { pending: Vec::new(), holders: sets.owners.clone(), ..sets };
        }
        if !self.config.is(Mutant::ReadersAloneConfirm) || sets.holders.len() < sets.owners.len() {
            return sets;
        }
        let readers = sets.readers().to_vec();
        ReplicaSets { owners: readers.clone(), pending: Vec::new(), holders: readers, ..sets }
    }

    /// Simulates the bugs of a store that knows too little of buckets, after it has adopted `view`.
    pub(crate) fn forget_buckets(&mut self, at: usize, view: &ClusterView) {
        let node = &mut self.nodes[at];
        let (Some(inventory), Some(before)) = (&mut node.inventory, &node.agent.view) else {
            return;
        };
        let changes = before.replication().zip(view.replication());
        let (raised, lowered) = (changes.map(|(a, b)| a.n < b.n), changes.map(|(a, b)| a.n > b.n));
        for partition in PARTITIONS.iter() {
            let advertises = |owner| {
                let holds = view.node(owner).and_then(|info| info.holds.as_ref());
                holds.is_some_and(|holds| holds.contains(partition))
            };
            match self.config.mutant {
                Some(Mutant::RaisedCountsAsHeld) => {
                    let _held = inventory.hold(partition, &raised);
                }
                Some(Mutant::LoweredCopiesStay) => {
                    let _released = inventory.release(partition, &lowered);
                    inventory.dropped(partition);
                }
                Some(Mutant::ReleasesOnAdvertisement)
                    if view.wanting(partition).iter().copied().all(advertises) =>
                {
                    let _released = inventory.release(partition, &ByBucket::all(true));
                }
                _ => {}
            }
        }
    }
}
