//! Runs in which hosts return from snapshots after expired sessions were removed early, and the driver of
//! [`dynamo_core::repair::reap::early`].
//!
//! Users save, renew and end their sessions, with long and short times to live, and with fresh, old or no
//! contexts. Meanwhile a host is down, the network is split or the link is cut, and snapshots are taken. After
//! that, partitions may move and a disk may be lost. When the expired sessions are gone, the snapshots are
//! restored one by one.
//!
//! A session that had ended must not return, one that was alive must stay so until its expiry, and no snapshot
//! may be given up. A run is shorter than the grace period, so every removal in it is early.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TOMBSTONE_GRACE_MS_DEFAULT;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::merkle::KeyEntry;
use dynamo_core::repair::reap::Candidate;
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::repair::reap::early::EarlyRemoval;
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::crdt::visible::{expiries, read_context};
use dynamo_core::versions::record::Value;

use super::RegionMutant;
use super::cluster::LOGIN_BUCKET;
use super::node::{Disk, SKEW, Stored};
use super::settling::PACE;
use super::world::World;

const HOSTS: usize = 5;
const USERS: usize = 12;
const GRACE: Duration = Duration::from_millis(TOMBSTONE_GRACE_MS_DEFAULT);
const STEP: Duration = Duration::from_secs(2);

/// The usual time to live, and those of a few writes. A session can outlast the second, but not the third.
const TTL: Duration = Duration::from_secs(30);
const LONGER_TTLS: [Duration; 2] = [Duration::from_secs(400), Duration::from_secs(20_000)];

/// The steps of a fault, and those after which the usual sessions have expired, settled and gone.
const FAULT_STEPS: usize = 20;
const REST_STEPS: usize = 100;

/// The steps after a restore, in which it reaches all replicas.
const SPREAD_STEPS: usize = 5;

pub(super) const REMOVED_EARLY: &str = "expired session removed early";

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    REMOVED_EARLY,
    "disk lost",
    "expired session kept for a replaced version",
    "host down",
    "link cut",
    "network split",
    "partitions moved",
    "removed early after a fault and a move",
    "snapshot had a removed session",
    "snapshot had an ended session alive",
];

/// Runs one seed. Returns the behaviours that it has reached.
pub fn run(seed: u64, mutant: Option<RegionMutant>) -> Result<BTreeSet<&'static str>, String> {
    let regions = if seed % 3 == 2 { 2 } else { 1 };
    let mut world = World::new(seed, (regions, HOSTS), GRACE);
    world.mutant = mutant;
    let name = |user: usize| ObjectKey::parse(LOGIN_BUCKET, &format!("{seed}-{user}"));
    let sessions = (0..USERS).map(|user| name(user).expect("a valid name")).collect();
    let mut run =
        Run { world, sessions, contexts: BTreeMap::new(), snapshots: Vec::new(), writes: 0 };
    // The second round finds removed sessions, old contexts, and the copies that snapshots have brought back.
    for _ in 0..2 {
        run.live_through_fault()?;
        let ends = run.ends();
        let has_moved = run.move_data();
        run.world.covered.remove(REMOVED_EARLY);
        run.pass(REST_STEPS);
        let has_removed = run.world.covered.contains(REMOVED_EARLY);
        let reached =
            (has_moved && has_removed).then_some("removed early after a fault and a move");
        run.world.covered.extend(reached);
        run.check(&ends)?;
        for (host, snapshot) in std::mem::take(&mut run.snapshots) {
            run.restore(host, snapshot, &ends)?;
            run.check(&ends)?;
        }
    }
    Ok(run.world.covered)
}

/// A region, and the index of a node there.
type Host = (usize, usize);

/// The time at which each session ends; 0 if it has ended.
type Ends = BTreeMap<ObjectKey, WallMs>;

struct Run {
    world: World,
    sessions: Vec<ObjectKey>,
    /// The context of an earlier read of each session.
    contexts: BTreeMap<ObjectKey, CausalContext>,
    snapshots: Vec<(Host, Disk)>,
    writes: u128,
}

/// The hosts.
impl Run {
    fn pass(&mut self, steps: usize) {
        let world = &mut self.world;
        for _ in 0..steps {
            world.now = world.now.plus(STEP);
            world.finish_work_except_reaping();
            world.regions.iter_mut().for_each(|region| region.repair(world.now));
            world.reap_everywhere();
        }
    }

    /// Lets every write reach all its replicas.
    fn spread(&mut self) {
        for _ in 0..SPREAD_STEPS {
            let now = self.world.now;
            self.world.regions.iter_mut().for_each(|region| region.hand_over_strays(now));
            self.world.forget_comparisons();
            self.pass(1);
        }
    }

    fn live_through_fault(&mut self) -> Result<(), String> {
        self.live(FAULT_STEPS / 4);
        let (region, node) = self.world.any_host();
        let world = &mut self.world;
        let fault = match world.below(2 * world.regions.len()) {
            0 => {
                world.regions[region].nodes[node].stop(world.now);
                "host down"
            }
            1 => {
                let nodes = world.regions[region].nodes.iter_mut();
                nodes.for_each(|node| node.side = world.random.chance(1, 2));
                "network split"
            }
            _ => {
                world.cut(0, 1, STEP * FAULT_STEPS as u32);
                "link cut"
            }
        };
        world.covered.insert(fault);
        self.live(FAULT_STEPS);
        // Some faults last until the sessions have expired.
        let idle = self.world.below(2) * REST_STEPS;
        self.pass(idle);
        let now = self.world.now;
        let region = &mut self.world.regions[region];
        region.nodes.iter_mut().for_each(|node| node.side = false);
        if !region.nodes[node].is_up && region.start(&[node], now) {
            return Err("a host that was only down has set its store aside".to_owned());
        }
        self.spread();
        Ok(())
    }

    fn live(&mut self, steps: usize) {
        for _ in 0..steps {
            (0..USERS / 4).for_each(|_| self.use_session());
            if self.world.random.chance(1, 5) {
                let host = self.world.any_host();
                self.snapshots.push((host, self.world.node(host).snapshot(self.world.now)));
            }
            self.pass(1);
        }
    }

    /// Returns true if partitions have moved.
    fn move_data(&mut self) -> bool {
        let (region, node) = self.world.any_host();
        let world = &mut self.world;
        let moves = world.random.chance(1, 2);
        if moves {
            world.covered.insert("partitions moved");
            world.regions[region].rebalance(world.now);
        }
        if world.random.chance(1, 3) {
            world.covered.insert("disk lost");
            world.regions[region].lose_disk(node, true, world.now);
        }
        self.spread();
        moves
    }

    fn restore(&mut self, (region, node): Host, snapshot: Disk, ends: &Ends) -> Result<(), String> {
        let World { regions, covered, now, .. } = &mut self.world;
        let region = &mut regions[region];
        for (object, saved) in &snapshot.records {
            if region.replicas(object).iter().all(|record| record.is_empty()) {
                covered.insert("snapshot had a removed session");
            }
            if ends[object] < *now && !saved.record.is_deleted(*now) {
                covered.insert("snapshot had an ended session alive");
            }
        }
        region.nodes[node].stop(*now);
        region.nodes[node].disk = snapshot;
        if region.start(&[node], *now) {
            return Err("a recent snapshot was given up".to_owned());
        }
        self.spread();
        Ok(())
    }
}

/// The users, and the check of their sessions.
impl Run {
    fn use_session(&mut self) {
        let world = &mut self.world;
        let object = &self.sessions[world.below(USERS)];
        let (region, router) = world.any_host();
        let ttl = LONGER_TTLS.get(world.below(24)).copied().unwrap_or(TTL);
        let expires_at = Some(world.now.plus(ttl));
        let action = match world.below(60) {
            0 => Action::Delete,
            1..=20 => Action::Touch { expires_at },
            _ => {
                let bytes = self.writes.to_string().into();
                Action::Put(Value { bytes, expires_at, ..Value::default() })
            }
        };
        let choice = world.below(8);
        let request = world.regions[region].request((router, object), &mut world.random, world.now);
        let Some(mut request) = request else { return };
        let context = match choice {
            _ if action.is_edit() => None,
            0 => self.contexts.get(object).cloned(),
            1..=3 => None,
            _ => request.get().ok().and_then(|read| read_context(&read.record, None)),
        };
        self.contexts.extend(context.clone().map(|context| (object.clone(), context)));
        self.writes += 1;
        let write = Write {
            id: PutId(self.writes),
            action,
            context,
            condition: None,
            attempt: Attempt::default(),
            session: SessionHints::default(),
        };
        // The check begins with what the replicas agree on, so the outcome does not matter.
        let _outcome = request.write(write);
    }

    /// The latest end of a session at any replica.
    fn end_of(&self, object: &ObjectKey) -> WallMs {
        let replicas = self.world.regions.iter().flat_map(|region| region.replicas(object));
        replicas.filter_map(|record| expiries(&record).max()).max().unwrap_or_default()
    }

    fn ends(&self) -> Ends {
        self.sessions.iter().map(|object| (object.clone(), self.end_of(object))).collect()
    }

    fn check(&mut self, ends: &Ends) -> Result<(), String> {
        let now = self.world.now;
        for (object, promised) in ends {
            let end = self.end_of(object);
            if end > now && end > *promised {
                return Err(format!("an ended session has returned: {object:?}"));
            }
            if *promised > now.plus(SKEW) && end < *promised {
                return Err(format!("a session ends early: {object:?}"));
            }
            let record = self.world.regions[0].replicas(object).swap_remove(0);
            if record.has_expired(now) && record.lifespan().is_some_and(|end| end > now) {
                self.world.covered.insert("expired session kept for a replaced version");
            }
        }
        Ok(())
    }
}

impl World {
    /// The record, if its store lists it for an early removal.
    pub(super) fn early_candidate(
        &self,
        view: &ClusterView,
        object: &ObjectKey,
        Stored { record, digest, .. }: &Stored,
    ) -> Option<Candidate> {
        let early = EarlyRemoval { view, retry_period: PACE.retry_period() };
        let died = dead_since(record, self.now)?;
        let is_hasty = self.is(RegionMutant::RemovesBySettledTimeAlone);
        let is_due = early.may_be_due(object.bucket(), died)
            && (is_hasty || early.is_due(object.bucket(), record));
        let entry = KeyEntry { object: object.clone(), digest: *digest, dead_since: Some(died) };
        Candidate::of_expired(&entry).filter(|_| is_due)
    }
}
