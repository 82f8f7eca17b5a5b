//! Several regions, their links, their workers and their one clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::regions::outages::Outages;
use dynamo_core::time::WallMs;
use dynamo_core::versions::lww::reserve::{ReserveStep, reserve_step};
use dynamo_core::versions::record::Record;

use super::RegionMutant;
use super::cluster::Region;
use super::workers::Worker;

const START: WallMs = WallMs(1_800_000_000_000);

pub(crate) struct World {
    pub(crate) random: SplitMix,
    pub(crate) now: WallMs,
    pub(super) mutant: Option<RegionMutant>,
    /// Time for which deleted and expired records stay.
    pub(super) grace: Duration,
    pub(crate) regions: Vec<Region>,
    pub(super) workers: Vec<Worker>,
    /// The links that are cut, with the time at which they heal.
    cuts: BTreeMap<[usize; 2], WallMs>,
    /// What the handshakes of each host have shown, by its region and its index there.
    pub(super) outages: BTreeMap<(usize, usize), Outages>,
    /// True if workers compare their nodes with the other regions.
    pub(super) compares: bool,
    /// True if the leaders run sweeps.
    pub(super) sweeps: bool,
    /// True if workers send their outboxes.
    pub(super) sends: bool,
    /// True if the grace period counts from the spread of a delete. Otherwise it counts from the
    /// delete, which tests the removal itself harder.
    pub(super) waits_for_spread: bool,
    /// The time of the last tick of the sweeps.
    pub(super) swept: WallMs,
    /// Records that have been sent from one region to another.
    pub(super) moved: u64,
    pub(crate) covered: BTreeSet<&'static str>,
}

impl World {
    /// `count` regions of `hosts` nodes.
    pub(crate) fn new(seed: u64, (count, hosts): (usize, usize), grace: Duration) -> Self {
        Self {
            random: SplitMix::new(seed),
            now: START,
            mutant: None,
            grace,
            regions: (0..count).map(|index| Region::new((index, count), hosts, START)).collect(),
            workers: Worker::all(count, hosts),
            cuts: BTreeMap::new(),
            outages: BTreeMap::new(),
            compares: true,
            sweeps: true,
            sends: true,
            waits_for_spread: false,
            swept: START,
            moved: 0,
            covered: BTreeSet::new(),
        }
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// A random host: its region, and its index there.
    pub(crate) fn any_host(&mut self) -> (usize, usize) {
        let region = self.below(self.regions.len());
        (region, self.below(self.regions[region].nodes.len()))
    }

    pub(super) fn is(&self, mutant: RegionMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(crate) fn cut(&mut self, one: usize, other: usize, length: Duration) {
        self.cuts.insert([one.min(other), one.max(other)], self.now.plus(length));
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.get(&[one.min(other), one.max(other)]).is_some_and(|until| *until > self.now)
    }

    /// True if no link is cut and no host is down or cut off.
    pub(crate) fn is_whole(&self) -> bool {
        self.cuts.values().all(|until| *until <= self.now)
            && self.regions.iter().all(Region::is_whole)
    }

    /// Lets every running node drop the reserves whose retries have settled.
    pub(crate) fn drop_reserves(&mut self) {
        for Region { view, nodes, .. } in &mut self.regions {
            let running = nodes.iter_mut().filter(|node| node.is_up);
            for (object, stored) in running.flat_map(|node| &mut node.disk.records) {
                let settled = Some(view.settled_time(object.bucket()));
                if reserve_step(&stored.record, self.now, settled) == ReserveStep::Drop {
                    stored.record = std::mem::take(&mut stored.record).without_reserve();
                    self.covered.insert("reserve dropped");
                }
            }
        }
    }

    /// Checks that no write waits anywhere, that all replicas are equal, and that no record has
    /// been dead for `dead_for` or longer.
    pub(crate) fn check_at_rest(&self, dead_for: Duration) -> Result<(), String> {
        let disks = || self.regions.iter().flat_map(|region| &region.nodes).map(|node| &node.disk);
        if disks().any(|disk| !disk.outbox.is_empty() || !disk.hints.is_empty()) {
            return Err("an outbox is not empty, or a hint is not delivered".to_owned());
        }
        for object in disks().flat_map(|disk| disk.records.keys()).collect::<BTreeSet<_>>() {
            // No repair compares reserves, and each replica drops its own.
            let replicas = self.regions.iter().flat_map(|region| region.replicas(object));
            let mut replicas = replicas.map(Record::without_reserve);
            let first = replicas.next().unwrap_or_default();
            if replicas.any(|other| other != first) {
                return Err(format!("the replicas of {object:?} differ"));
            }
            let since = dynamo_core::repair::reap::candidate::dead_since(&first, self.now);
            if since.is_some_and(|since| self.now.since(since) >= dead_for) {
                return Err(format!("the dead record of {object:?} stays"));
            }
        }
        Ok(())
    }
}
