//! Runs in which a host returns from a snapshot that lacks a reaped tombstone.
//!
//! The host misses a delete for up to three grace periods, because it is down or cut off, or because its
//! region is. The snapshot is taken at the end of that time. After the tombstone has been reaped, the host
//! starts from the snapshot: first alone, and then with one random peer. It must never serve the value.
//!
//! No check may cost data or space: a host that was only down keeps its store, so do hosts that are
//! restored together, and tombstones go even if the settled time stands still.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::{PutId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::restore::{RestoreCheck, wait_of_empty_store};
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Action;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Value;

use super::FOREVER;
use super::cluster::{Region, viewed};
use super::node::Disk;
use super::world::World;

const HOSTS: usize = 5;
const GRACE: Duration = Duration::from_secs(240);
const STEP: Duration = Duration::from_secs(4);

/// The time by which a cluster's clocks were fast.
const CLOCK_ERROR: Duration = Duration::from_secs(6 * GRACE.as_secs());

/// Steps after the last fault within which a tombstone must be gone: four grace periods.
const STEPS_MAX: usize = 240;

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreMutant {
    /// The grace period counts from the delete.
    GraceFromDelete,
    /// Only the replicas of a record learn of its removal.
    OnlyReplicasAreTold,
    /// A new store knows of no earlier removal.
    NothingInherited,
    /// A new store inherits from a snapshot that waits for a peer.
    InheritsFromSnapshot,
    /// A snapshot that serves gives its records to a peer that it has not asked yet.
    SharesBeforeAsking,
    /// The answer of a peer still counts after that peer has got a new store.
    AnswersLast,
    /// The store that a wipe has left takes records at once.
    WipedStoreDoesNotWait,
    /// A new store takes over neither the last-use time nor the pauses of its sources.
    OnlySpreadInherited,
    /// A store whose last-use time is in the future does not note the right time.
    SetBackNotNoted,
    /// The unchecked clock of a host decides that its store needs no check.
    TrustsOwnClock,
    /// The check ends with the nodes in the ring of the snapshot.
    TrustsOwnRing,
    /// A cluster of two hosts waits for the time of a majority, as a larger one does.
    SmallClusterAwaitsMajority,
    /// A restart forgets the pauses of a store.
    PausesNotStored,
    /// A step of the cluster's time leaves no pause.
    StepIsNoPause,
}

/// Why a snapshot serves before it has met a host with current data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deception {
    /// Another restored host confirms it.
    SecondSnapshot,
    /// The same, and a host with a new disk copies from them.
    SecondSnapshotAndNewStore,
    /// Another restored host confirms it, and it is cut off while that host is detected and rebuilt.
    SecondSnapshotIsRebuilt,
    /// The same, but a wipe replaces that host's store at once.
    SecondSnapshotIsWiped,
    SlowClock,
    /// The same, and a host with a new disk copies from it.
    SlowClockAndNewStore,
    /// Its ring has no other host.
    OldRing,
    /// The same, and it restarts.
    OldRingAndRestart,
    /// The same, and a host with a new disk copies from it.
    OldRingAndNewStore,
    /// The same, and the time of that ring is the snapshot's until it is corrected.
    OldRingAndOldTime,
}

impl Deception {
    fn has_new_store(self) -> bool {
        matches!(
            self,
            Self::SecondSnapshotAndNewStore | Self::SlowClockAndNewStore | Self::OldRingAndNewStore
        )
    }
}

/// Runs one seed.
pub fn run(seed: u64, mutant: Option<RestoreMutant>) -> Result<(), String> {
    let mut run = Run::new(seed, mutant);
    let host = run.any_owner();
    let snapshot = run.miss_delete(host)?;
    let earlier = run.until_reaped()?;
    if seed % 5 == 4 {
        return run.restore_all(&earlier);
    }
    let peer = (host + 1 + run.world.below(HOSTS - 1)) % HOSTS;
    if seed % 5 == 3 {
        return run.restore_beside_new_store(host, snapshot, peer, mutant);
    }
    if mutant == Some(RestoreMutant::OnlyReplicasAreTold) && !run.owners().contains(&peer) {
        run.region().nodes[peer].disk.spread_by = Some(WallMs(0));
    }
    if run.world.random.chance(1, 3) {
        let now = run.world.now;
        run.region().lose_disk(peer, true, now);
        if mutant == Some(RestoreMutant::NothingInherited) {
            run.region().nodes[peer].disk.spread_by = Some(WallMs(0));
        }
    }
    run.restore(host, snapshot, peer)
}

/// Runs one seed in which owners return from snapshots, and serve before they meet a host with current data.
/// No host may keep the deleted value after that.
pub fn run_with_late_peer(
    seed: u64,
    deception: Deception,
    mutant: Option<RestoreMutant>,
) -> Result<(), String> {
    // With a linked region, the snapshots would not serve.
    let mut run = Run::new(4 * seed, mutant);
    let taken_at = run.world.now;
    let snapshots = Vec::from_iter(run.region().nodes.iter().map(|node| node.snapshot(taken_at)));
    run.write(0, 0, Action::Delete);
    run.until_reaped()?;
    run.stop_all();
    let mut owners = run.owners();
    owners.rotate_left(run.world.below(3));
    let other = (0..HOSTS).find(|host| !owners.contains(host)).expect("a host is no owner");
    let now = run.world.now;
    let region = run.region();
    region.nodes[owners[0]].disk = snapshots[owners[0]].clone();
    match deception {
        Deception::SecondSnapshot | Deception::SecondSnapshotAndNewStore => {
            region.nodes[other].disk = snapshots[other].clone();
            region.start(&[owners[0], other], now);
        }
        Deception::SecondSnapshotIsRebuilt | Deception::SecondSnapshotIsWiped => {
            region.nodes[owners[1]].disk = snapshots[owners[1]].clone();
            region.start(&owners[..2], now);
            let wait = match (deception, mutant) {
                (_, Some(RestoreMutant::WipedStoreDoesNotWait)) => Duration::ZERO,
                (Deception::SecondSnapshotIsWiped, _) => {
                    let wiped = region.nodes[owners[1]].id();
                    wait_of_empty_store(wiped, StoreId(u128::MAX), Some(&region.view))
                }
                _ => STEP,
            };
            run.rebuild_unseen(owners[0], owners[2], wait);
        }
        Deception::SlowClock | Deception::SlowClockAndNewStore => {
            region.nodes[owners[0]].unchecked_lag = Some(now.since(taken_at));
            region.start(&[owners[0]], now);
        }
        Deception::OldRing | Deception::OldRingAndRestart | Deception::OldRingAndNewStore => {
            let ring = region.ring_of(&owners[..1]);
            region.start_under(owners[0], &ring, now);
            if deception != Deception::OldRing {
                region.nodes[owners[0]].stop(now);
                region.start_under(owners[0], &ring, now);
            }
        }
        Deception::OldRingAndOldTime => region.start_in_the_past(owners[0], taken_at, now),
    }
    let now = run.world.now;
    let region = run.region();
    if deception.has_new_store() {
        region.lose_disk(owners[1], true, now);
    }
    if region.nodes[owners[0]].is_fenced() {
        return Err("the snapshot does not serve, so the run has missed its case".to_owned());
    }
    region.exchange(now);
    region.start_under(owners[2], &region.view.clone(), now);
    region.exchange(now);
    region.nodes[owners[0]].unchecked_lag = None;
    run.pass(STEP);
    let nodes = &run.world.regions[0].nodes;
    match nodes.iter().position(|node| !node.record(&run.object).visible(now).is_empty()) {
        Some(host) => Err(format!("a deleted value has returned for good, at host {host}")),
        None => Ok(()),
    }
}

/// Runs one seed in which a host gets a new disk after the cluster's time was set back. With an even seed, the
/// host is then down until the wrong time has passed. With an odd one, it returns from a snapshot before that.
pub fn run_after_set_back(seed: u64, mutant: Option<RestoreMutant>) -> Result<(), String> {
    // With a linked region, the snapshot would not serve.
    let mut run = Run::new(4 * seed, mutant);
    let host = run.any_owner();
    let now = run.world.now;
    for node in &mut run.region().nodes {
        node.disk.horizon = Some(now.plus(CLOCK_ERROR - GRACE));
        node.disk.in_use = now.plus(CLOCK_ERROR);
    }
    run.region().lose_disk(host, true, now);
    run.pass(GRACE / 2);
    let now = run.world.now;
    if seed.is_multiple_of(2) {
        run.region().nodes[host].stop(now);
        run.pass(CLOCK_ERROR);
        let now = run.world.now;
        let is_set_aside = run.region().start(&[host], now);
        return (!is_set_aside)
            .ok_or("a host that was only down has set its store aside".to_owned());
    }
    let snapshot = run.region().nodes[host].snapshot(now);
    run.write(0, 0, Action::Delete);
    run.until_reaped()?;
    run.restore(host, snapshot, (host + 1) % HOSTS)
}

/// Runs one seed in which a host starts alone, and then meets the only other one. No majority ever confirms
/// its clock. It must share its records, unless it has returned from a snapshot, with a right or a slow clock.
pub fn run_in_small_cluster(seed: u64, mutant: Option<RestoreMutant>) -> Result<(), String> {
    let mut run = Run::new(4 * seed, mutant);
    let taken_at = run.world.now;
    let snapshot = run.region().nodes[0].snapshot(taken_at);
    run.write(0, 0, Action::Delete);
    run.until_reaped()?;
    run.stop_all();
    let now = run.world.now;
    let region = run.region();
    let is_snapshot = !seed.is_multiple_of(3);
    if is_snapshot {
        region.nodes[0].disk = snapshot;
    }
    let lag = if seed % 3 == 2 { now.since(taken_at) } else { Duration::ZERO };
    region.nodes[0].unchecked_lag = Some(lag);
    region.start_under(0, &region.ring_of(&[0]), now);
    if mutant != Some(RestoreMutant::SmallClusterAwaitsMajority) {
        region.view = region.ring_of(&[0, 1]);
    }
    region.start_under(1, &region.view.clone(), now);
    match (region.admits(0, 1, now), is_snapshot) {
        (false, false) => Err("a restarted host gives no data to a new one".to_owned()),
        (true, true) => Err("a snapshot gives its records to a current host".to_owned()),
        _ => Ok(()),
    }
}

/// Runs one seed without any sweep. The tombstone must be reaped all the same.
pub fn run_without_settling(seed: u64) -> Result<(), String> {
    let mut run = Run::new(seed, None);
    run.world.swept = run.world.now.plus(FOREVER);
    run.write(0, 0, Action::Delete);
    run.until_reaped().map(drop)
}

struct Run {
    world: World,
    object: ObjectKey,
    writes: u128,
}

impl Run {
    /// One or two regions, whose replicas all have a value.
    fn new(seed: u64, mutant: Option<RestoreMutant>) -> Self {
        let regions = if seed % 4 == 3 { 2 } else { 1 };
        let mut world = World::new(seed, (regions, HOSTS), GRACE);
        world.waits_for_spread = mutant != Some(RestoreMutant::GraceFromDelete);
        world.regions[0].mutant = mutant;
        let object = ObjectKey::parse("notes", &seed.to_string()).expect("a valid name");
        let mut run = Self { world, object, writes: 0 };
        run.write(0, 0, Action::Put(Value::default()));
        run.pass(GRACE / 2);
        run
    }

    fn region(&mut self) -> &mut Region {
        &mut self.world.regions[0]
    }

    fn owners(&self) -> Vec<usize> {
        self.world.regions[0].owners(&self.object)
    }

    fn any_owner(&mut self) -> usize {
        let owners = self.owners();
        owners[self.world.below(owners.len())]
    }

    /// Reads and writes the object through a router, until the write is acknowledged.
    fn write(&mut self, region: usize, router: usize, action: Action) {
        let World { regions, random, now, .. } = &mut self.world;
        loop {
            let request = regions[region].request((router, &self.object), random, *now);
            let mut request = request.expect("the router reaches an owner");
            let Ok(read) = request.get() else { continue };
            self.writes += 1;
            let write = Write {
                id: PutId(self.writes),
                action: action.clone(),
                context: read_context(&read.record, None),
                condition: None,
                attempt: Default::default(),
                session: Default::default(),
            };
            if request.write(write).is_ok() {
                return;
            }
        }
    }

    fn step(&mut self) {
        let world = &mut self.world;
        world.now = world.now.plus(STEP);
        world.finish_work();
        world.regions.iter_mut().for_each(|region| region.repair(world.now));
        world.observe_settled();
    }

    fn pass(&mut self, time: Duration) {
        (0..time.as_secs() / STEP.as_secs()).for_each(|_| self.step());
    }

    /// Deletes the object while `host` cannot hear of it. Returns its disk at the end of that time.
    fn miss_delete(&mut self, host: usize) -> Result<Disk, String> {
        let lag = Duration::from_secs(self.world.random.below(3 * GRACE.as_secs()));
        let router = (host + 1) % HOSTS;
        let last = self.world.regions.len() - 1;
        let now = self.world.now;
        if last > 0 {
            self.world.cut(0, last, lag + STEP);
        } else if self.world.random.chance(1, 3) {
            self.region().nodes[host].stop(now);
        } else {
            self.region().nodes[host].side = true;
        }
        self.write(last, router, Action::Delete);
        self.pass(lag);
        let now = self.world.now;
        let region = self.region();
        let snapshot = region.nodes[host].snapshot(now);
        region.nodes[host].side = false;
        if !region.nodes[host].is_up && region.start(&[host], now) {
            return Err("a host that was only down has set its store aside".to_owned());
        }
        Ok(snapshot)
    }

    /// Runs until no node has the object. Returns the disks of almost a grace period before, or of the
    /// start if it took less.
    fn until_reaped(&mut self) -> Result<Vec<Disk>, String> {
        let steps_back = (GRACE.as_secs() / STEP.as_secs()) as usize - 1;
        let mut snapshots: Vec<Vec<Disk>> = Vec::new();
        for _ in 0..STEPS_MAX {
            self.step();
            let World { regions, now, .. } = &self.world;
            snapshots.push(regions[0].nodes.iter().map(|node| node.snapshot(*now)).collect());
            let mut nodes = regions.iter().flat_map(|region| &region.nodes);
            if nodes.all(|node| node.record(&self.object).is_empty()) {
                return Ok(snapshots.swap_remove(snapshots.len().saturating_sub(steps_back)));
            }
        }
        Err("the tombstone stays".to_owned())
    }

    fn stop_all(&mut self) {
        let now = self.world.now;
        self.region().nodes.iter_mut().for_each(|node| node.stop(now));
    }

    /// Runs the `current` host for a `time` in which `host` is cut off.
    fn rebuild_unseen(&mut self, host: usize, current: usize, time: Duration) {
        let now = self.world.now;
        self.region().nodes[host].side = true;
        self.region().start(&[current], now);
        self.pass(time);
        // It may end between two steps.
        let now = now.plus(time);
        self.world.now = now;
        self.region().nodes[current].stop(now);
        self.region().nodes[host].side = false;
    }

    /// Starts `host` from its `snapshot`, and then `peer`.
    fn restore(&mut self, host: usize, snapshot: Disk, peer: usize) -> Result<(), String> {
        self.stop_all();
        let now = self.world.now;
        let region = &mut self.world.regions[0];
        region.nodes[host].disk = snapshot;
        let has_value =
            |region: &Region| !region.nodes[host].record(&self.object).visible(now).is_empty();
        region.start(&[host], now);
        if has_value(region) && !region.nodes[host].is_fenced() {
            return Err("a snapshot serves a deleted value before a peer has responded".to_owned());
        }
        region.start(&[peer], now);
        if has_value(region) {
            return Err("a current peer has not detected a snapshot".to_owned());
        }
        Ok(())
    }

    /// Starts `host` from its `snapshot`, and `peer` with a new disk whose loss is accepted. Then `host`
    /// restarts, and asks `peer` again.
    fn restore_beside_new_store(
        &mut self,
        host: usize,
        snapshot: Disk,
        peer: usize,
        mutant: Option<RestoreMutant>,
    ) -> Result<(), String> {
        self.stop_all();
        let now = self.world.now;
        let region = &mut self.world.regions[0];
        region.nodes[host].disk = snapshot;
        region.start(&[host], now);
        region.lose_disk(peer, true, now);
        if mutant == Some(RestoreMutant::InheritsFromSnapshot) {
            region.nodes[peer].disk.spread_by = region.nodes[host].disk.spread_by;
        }
        region.nodes[host].stop(now);
        region.start(&[host], now);
        let node = &region.nodes[host];
        if !node.record(&self.object).visible(now).is_empty() && !node.is_fenced() {
            return Err("a new store has confirmed a snapshot".to_owned());
        }
        Ok(())
    }

    /// Restores all hosts: one as it is now, and the others from `earlier`.
    fn restore_all(&mut self, earlier: &[Disk]) -> Result<(), String> {
        self.stop_all();
        let now = self.world.now.plus(3 * GRACE);
        let region = self.region();
        for (node, disk) in region.nodes.iter_mut().zip(earlier).skip(1) {
            node.disk = disk.clone();
        }
        if region.start(&Vec::from_iter(0..HOSTS), now) {
            return Err("snapshots of one grace period have set each other aside".to_owned());
        }
        Ok(())
    }
}

impl Region {
    /// Starts `host` alone, in a ring whose time is corrected from `then` to `now`.
    fn start_in_the_past(&mut self, host: usize, then: WallMs, now: WallMs) {
        let ring = self.ring_of(&[host]);
        self.start_under(host, &ring, then);
        let node = &mut self.nodes[host];
        node.status = node.check.conclude(&ring, node.clocks(now));
        if self.mutant == Some(RestoreMutant::StepIsNoPause) {
            node.check = RestoreCheck::default();
        }
    }

    /// The ring of a time in which these `hosts` were the only ones.
    fn ring_of(&self, hosts: &[usize]) -> Arc<ClusterView> {
        let mut ring = self.view.to_snapshot();
        ring.nodes.retain(|node| hosts.contains(&Self::index(node.id)));
        ring.owners.fill(Some(0));
        viewed(ring)
    }
}
