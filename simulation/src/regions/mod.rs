//! A seeded simulation of two or three regions, with the core's outbox, comparisons and removals.
//!
//! Each region has four nodes and another number of partitions. Inside a region, requests take no
//! time: the simulation of one cluster covers them. Between regions, every step of a worker is an
//! event of its own, and others come in between. Links are cut for longer than the grace.
//!
//! After the last fault the run must end like this: all replicas in all regions are equal, counters
//! are exact, no write is lost, nothing deleted is back, the dead are gone, and nothing moves.

mod clients;
mod cluster;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::time::WallMs;

use self::clients::Ledger;
use self::cluster::{NODES, RECENT, Region};
use self::workers::Worker;

/// Time for which dead records stay.
const GRACE: Duration = Duration::from_secs(120);

/// Events with clients and faults.
const BUSY_EVENTS: usize = 4_000;

/// Events between two checks after them, and the most checks that may fail.
const QUIET_EVENTS: usize = 2_000;
const CHECKS_MAX: usize = 10;

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegionMutant {
    /// A region removes its dead without asking the others.
    ReapWithoutAsking,
    /// A row of the outbox goes although a write came after it was read.
    RowRemovedAfterWrite,
    /// No comparison follows the loss of a disk.
    LostDiskUnnoticed,
}

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "comparison sent a record",
    "cut longer than the grace",
    "dead record removed in all regions",
    "disk lost with rows in its outbox",
    "removal put off",
    "three regions",
    "write came after its row was read",
];

/// Runs one seed. Returns the behaviours that it has reached.
///
/// # Errors
/// The first rule that was broken.
pub fn run(seed: u64, mutant: Option<RegionMutant>) -> Result<BTreeSet<&'static str>, String> {
    let mut world = World::new(seed, mutant);
    for _ in 0..BUSY_EVENTS {
        world.step(true);
    }
    world.end_with_long_cut();
    world.settle()?;
    Ok(world.covered)
}

struct World {
    random: SplitMix,
    now: WallMs,
    mutant: Option<RegionMutant>,
    regions: Vec<Region>,
    workers: Vec<Worker>,
    /// The links that are cut, with the time at which they heal.
    cuts: BTreeMap<[usize; 2], WallMs>,
    /// Without lost disks the comparisons begin last, so that they hide no fault of the outbox.
    loses_disks: bool,
    ledger: Ledger,
    /// Records that have been sent from one region to another.
    moved: u64,
    covered: BTreeSet<&'static str>,
}

impl World {
    fn new(seed: u64, mutant: Option<RegionMutant>) -> Self {
        let count = if seed.is_multiple_of(3) { 3 } else { 2 };
        let regions: Vec<Region> = (0..count).map(|index| Region::new(index, count)).collect();
        Self {
            random: SplitMix::new(seed),
            now: WallMs(1_800_000_000_000),
            mutant,
            workers: Worker::all(count),
            regions,
            cuts: BTreeMap::new(),
            loses_disks: seed % 2 == 1,
            ledger: Ledger::default(),
            moved: 0,
            covered: BTreeSet::from_iter((count == 3).then_some("three regions")),
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn is(&self, mutant: RegionMutant) -> bool {
        self.mutant == Some(mutant)
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.get(&[one.min(other), one.max(other)]).is_some_and(|until| *until > self.now)
    }

    fn step(&mut self, is_busy: bool) {
        self.now = WallMs(self.now.0 + self.random.below(200));
        let (region, node) = (self.below(self.regions.len()), self.below(NODES));
        match self.below(1_000) {
            0 if is_busy => self.cut(region),
            1..=2 if is_busy && self.loses_disks => self.lose_disk(region, node),
            3..=80 if is_busy => self.client_writes(region),
            81..=100 => self.regions[region].repair(self.now),
            _ => {
                let worker = self.below(self.workers.len());
                self.work(worker);
            }
        }
    }

    fn cut(&mut self, one: usize) {
        let other = (one + 1) % self.regions.len();
        let length = Duration::from_millis(self.random.below(3 * GRACE.as_millis() as u64));
        if length > GRACE {
            self.covered.insert("cut longer than the grace");
        }
        self.cuts.insert([one.min(other), one.max(other)], self.now.plus(length));
    }

    /// The last writes of one region stay there for longer than the grace. No later write hides what
    /// becomes of them.
    fn end_with_long_cut(&mut self) {
        let until = self.now.plus(2 * (GRACE + RECENT));
        self.cuts = (1..self.regions.len()).map(|other| ([0, other], until)).collect();
        (0..20).for_each(|_| self.client_writes(0));
        while self.now < until {
            self.step(false);
        }
    }

    fn lose_disk(&mut self, region: usize, node: usize) {
        if !self.regions[region].nodes[node].outbox.is_empty() {
            self.covered.insert("disk lost with rows in its outbox");
        }
        let is_noticed = !self.is(RegionMutant::LostDiskUnnoticed);
        self.regions[region].lose_disk(node, is_noticed, self.now);
        self.workers.iter_mut().for_each(|worker| worker.restart_if_at(region, node));
    }

    /// Runs until nothing is left to do, and checks the result. Then it checks that it stays so.
    fn settle(&mut self) -> Result<(), String> {
        // The writes must arrive without the regular comparisons.
        self.until(Self::check_values)?;
        // A removal that a cut has interrupted needs them: they send the dead record back.
        self.loses_disks = true;
        self.until(|world| {
            world.workers.iter_mut().for_each(Worker::forget_comparison);
            world.check_at_rest()
        })?;
        // Any record that moves after one more comparison would move for ever.
        self.rest();
        let moved = self.moved;
        self.workers.iter_mut().for_each(Worker::forget_comparison);
        self.rest();
        if self.moved != moved {
            return Err("records go on moving between equal regions".to_owned());
        }
        self.check_at_rest()?;
        self.check_values()
    }

    fn rest(&mut self) {
        (0..QUIET_EVENTS).for_each(|_| self.step(false));
    }

    fn until(&mut self, check: impl Fn(&mut Self) -> Result<(), String>) -> Result<(), String> {
        for _ in 0..CHECKS_MAX {
            if check(self).is_ok() {
                return Ok(());
            }
            self.rest();
        }
        check(self)
    }

    fn check_values(&mut self) -> Result<(), String> {
        self.regions.iter().try_for_each(|region| self.ledger.check(region, self.now))
    }

    fn check_at_rest(&self) -> Result<(), String> {
        let mut nodes = self.regions.iter().flat_map(|region| &region.nodes);
        if nodes.any(|node| !node.outbox.is_empty()) {
            return Err("an outbox is not empty".to_owned());
        }
        for object in clients::objects() {
            let mut replicas = self.regions.iter().flat_map(|region| region.replicas(&object));
            let first = replicas.next().unwrap_or_default();
            if replicas.any(|other| other != first) {
                return Err(format!("the replicas of {object:?} differ"));
            }
            if !first.is_empty() && first.is_deleted(self.now) {
                return Err(format!("the dead record of {object:?} stays"));
            }
        }
        Ok(())
    }
}
