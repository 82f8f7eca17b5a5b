//! A seeded simulation of two or three regions, with the core's outbox, comparisons and removals.
//!
//! Each region has four nodes and another number of partitions. Inside a region, requests take no
//! time: the simulation of one cluster covers them. Between regions, every step of a worker is an
//! event of its own, and others come in between. Links are cut for longer than the grace. Clocks
//! differ, and clients retry after lost responses, also in another region.
//!
//! After the last fault the run must end like this: all replicas in all regions are equal, counters
//! are exact, no write is lost, nothing deleted is back, the dead are gone, and nothing moves.
//! At cluster version 8, the settled time must keep its invariant throughout, and pass the last write.
//! Then one of three regions is lost, and the survivors must share the writes that reached either.

mod age;
mod clients;
pub(crate) mod cluster;
pub mod lifespans;
pub(crate) mod node;
mod recovery;
pub(crate) mod requests;
pub mod restores;
pub mod sessions;
pub(crate) mod settling;
mod spread;
mod workers;
pub(crate) mod world;

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::time::WallMs;

use self::clients::Ledger;
use self::node::RECENT;
use self::world::World;

/// Nodes of each region.
const NODES: usize = 4;

/// Time for which deleted and expired records stay.
const GRACE: Duration = Duration::from_secs(120);

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Events with clients and faults.
const BUSY_EVENTS: usize = 4_000;

/// Events between two checks after them, and the most checks that may fail.
const QUIET_EVENTS: usize = 2_000;
const CHECKS_MAX: usize = 10;

/// Events in which only sweeps carry writes to other regions. They take about ten intervals.
const SWEPT_EVENTS: usize = 2_000;

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegionMutant {
    /// A region removes its dead without asking the others.
    ReapWithoutAsking,
    /// A row of the outbox goes although a write came after it was read.
    RowRemovedAfterWrite,
    /// No comparison follows the loss of a disk.
    LostDiskUnnoticed,
    /// No comparison follows the loss of a third region.
    LostRegionUnnoticed,
    /// A time is settled as soon as one sweep has reached it.
    SettlesAfterOneSweep,
    /// A sweep assumes that the outboxes have delivered everything.
    SettlesWithoutComparingRegions,
    /// A session is removed as soon as its own expiry has settled. Only [`lifespans`] notices that.
    RemovesBySettledTimeAlone,
}

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "comparison sent a record",
    "cut longer than the grace",
    "dead record removed in all regions",
    "disk lost with rows in its outbox",
    "removal put off",
    "retry made a duplicate in another region",
    "retry replayed",
    "settled time advanced amid writes",
    "three regions",
    "write came after its row was read",
    "writes arrived without sweeps",
];

/// Runs one seed. Returns the behaviours that it has reached.
pub fn run(seed: u64, mutant: Option<RegionMutant>) -> Result<BTreeSet<&'static str>, String> {
    let count = if seed.is_multiple_of(3) { 3 } else { 2 };
    let loses_disks = seed % 2 == 1;
    // Without lost disks the comparisons begin last, so that they hide no fault of the outbox.
    let mut world = World::new(seed, (count, NODES), GRACE);
    (world.mutant, world.compares) = (mutant, loses_disks);
    world.covered.extend((count == 3).then_some("three regions"));
    // Sweeps compare the regions often, and would hide those faults too.
    world.sweeps = seed % 5 > 1;
    world.covered.extend((!world.sweeps).then_some("writes arrived without sweeps"));
    world.regions.iter_mut().for_each(|region| region.log = Some(Vec::new()));
    let mut run = Run { world, loses_disks, ledger: Ledger::default(), settled: WallMs(0) };
    for _ in 0..BUSY_EVENTS {
        run.step(true);
        run.check_settled()?;
    }
    run.end_with_long_cut();
    run.check_settled()?;
    run.settle()?;
    if run.world.sweeps {
        run.write_without_outboxes()?;
    }
    if count == 3 {
        run.lose_region()?;
    }
    Ok(run.world.covered)
}

struct Run {
    world: World,
    loses_disks: bool,
    ledger: Ledger,
    /// The latest settled time that has been checked.
    settled: WallMs,
}

impl Run {
    fn step(&mut self, is_busy: bool) {
        let world = &mut self.world;
        world.now = WallMs(world.now.0 + world.random.below(200));
        let (region, node) = world.any_host();
        match world.below(1_000) {
            0 if is_busy => self.cut(region),
            1..=2 if is_busy && self.loses_disks => self.lose_disk(region, node),
            3..=80 if is_busy => self.ledger.client_writes(world, region, true),
            81..=100 => world.regions[region].repair(world.now),
            _ => world.work_anywhere(),
        }
    }

    /// Checks the invariant of the settled time, if that has advanced in some region.
    fn check_settled(&mut self) -> Result<(), String> {
        let latest = self.world.settled_times().max().unwrap_or_default();
        if latest <= self.settled {
            return Ok(());
        }
        self.settled = latest;
        self.world.check_settled(latest)
    }

    /// Clients go on while no outbox is sent, so the regions are never equal. The settled time must
    /// advance all the same, and pass the last write afterwards.
    fn write_without_outboxes(&mut self) -> Result<(), String> {
        let began = self.world.now;
        self.world.sends = false;
        for _ in 0..SWEPT_EVENTS {
            if self.world.below(12) == 0 {
                let (region, _) = self.world.any_host();
                self.ledger.client_writes(&mut self.world, region, true);
            }
            self.step(false);
            self.check_settled()?;
        }
        let has_advanced = self.check_settled_past(began).is_ok();
        self.world.covered.extend(has_advanced.then_some("settled time advanced amid writes"));
        self.world.sends = true;
        let ended = self.world.now;
        self.until(|run| run.check_settled_past(ended))?;
        self.check_settled()?;
        self.check_values()
    }

    fn check_settled_past(&self, time: WallMs) -> Result<(), String> {
        if self.world.settled_times().any(|settled| settled <= time) {
            return Err("the settled time stands still after the last fault".to_owned());
        }
        Ok(())
    }

    fn cut(&mut self, one: usize) {
        let world = &mut self.world;
        let length = Duration::from_millis(world.random.below(3 * GRACE.as_millis() as u64));
        if length > GRACE {
            world.covered.insert("cut longer than the grace");
        }
        world.cut(one, (one + 1) % world.regions.len(), length);
    }

    /// The last writes of one region stay there for longer than the grace. No later write hides what
    /// becomes of them.
    fn end_with_long_cut(&mut self) {
        let length = 2 * (GRACE + RECENT);
        let until = self.world.now.plus(length);
        (1..self.world.regions.len()).for_each(|other| self.world.cut(0, other, length));
        (0..20).for_each(|_| self.ledger.client_writes(&mut self.world, 0, false));
        while self.world.now < until {
            self.step(false);
        }
    }

    fn lose_disk(&mut self, region: usize, node: usize) {
        let world = &mut self.world;
        if !world.regions[region].nodes[node].disk.outbox.is_empty() {
            world.covered.insert("disk lost with rows in its outbox");
        }
        let is_noticed = !world.is(RegionMutant::LostDiskUnnoticed);
        world.regions[region].lose_disk(node, is_noticed, world.now);
        world.restart_workers(region, node);
    }

    /// Runs until nothing is left to do, and checks the result. Then it checks that it stays so.
    fn settle(&mut self) -> Result<(), String> {
        // The writes must arrive without the regular comparisons.
        self.until(Self::check_values)?;
        // A removal that a network partition has interrupted needs them: they send the tombstone
        // back.
        self.world.compares = true;
        self.until(|run| {
            run.world.forget_comparisons();
            run.world.check_at_rest(Duration::ZERO)
        })?;
        // Any record that moves after one more comparison would move forever.
        self.rest();
        let moved = self.world.moved;
        self.world.forget_comparisons();
        self.rest();
        if self.world.moved != moved {
            return Err("records go on moving between equal regions".to_owned());
        }
        self.world.check_at_rest(Duration::ZERO)?;
        self.check_values()
    }

    /// The last writes of region 0 reach only region 2. No regular comparison follows.
    fn lose_region(&mut self) -> Result<(), String> {
        self.world.cut(0, 1, FOREVER);
        // The comparisons that this cut starts at once must not carry the writes.
        self.rest();
        (0..20).for_each(|_| self.ledger.client_writes(&mut self.world, 0, false));
        self.world.compares = false;
        self.until(|run| run.ledger.check(&run.world.regions[2], run.world.now))?;
        self.world.cut(0, 2, FOREVER);
        self.world.compares = true;
        self.until(Self::check_values).map_err(|broken| format!("after a lost region: {broken}"))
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
        self.world.regions.iter().try_for_each(|region| self.ledger.check(region, self.world.now))
    }
}
