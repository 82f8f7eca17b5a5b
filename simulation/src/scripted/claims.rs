//! Scripts in which conditional writes meet one faulty host of three.

use std::time::Duration;

use dynamo_core::id::PutId;
use dynamo_core::limits::DISK_STALL_TIME;
use dynamo_core::params::Durability;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::write::Proposer;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::messages::coordinate::Condition;

use super::KEY;
use crate::cluster::node::ProcessState;
use crate::cluster::stalls::Stall;
use crate::cluster::world::{World, index_of};
use crate::cluster::writing::write_of;
use crate::config::{SimConfig, Workload};
use crate::mutant::Mutant;
use crate::values::put;
use crate::workloads::editing::change;

impl World {
    fn with_three_owners(mutant: Option<Mutant>) -> (Self, [usize; 3]) {
        Self::with_owners(SimConfig { mutant, nodes: 3, ..SimConfig::calm(0) })
    }

    fn with_owners(config: SimConfig) -> (Self, [usize; 3]) {
        let config = SimConfig { strict: true, ..config };
        let reconciliation = Reconciliation::Lww;
        let world =
            Self::started(SimConfig { reconciliation, delay_us: 500, flush_us: 300, ..config });
        let owners = world.owners(KEY).try_into().expect("N is 3");
        (world, owners)
    }

    fn begin_creation(&mut self, at: usize, id: u128, is_retry: bool) {
        let attempt = Attempt { is_retry, ..Attempt::default() };
        self.begin_write(at, put(id, None), Some(Condition::Absent), attempt);
    }

    fn create(&mut self, at: usize, id: u128, is_retry: bool) -> bool {
        self.begin_creation(at, id, is_retry);
        self.end_put(at, id)
    }

    /// The node `at` stores a creation under its claim, and is cut off before it can send it.
    fn create_late(&mut self, at: usize, id: u128, attempt: Attempt) {
        self.begin_write(at, put(id, None), Some(Condition::Absent), attempt);
        (0..self.nodes.len()).for_each(|other| self.network.cut(at, other));
        self.run_until("it is stored", |world| world.has_key(at));
        self.isolate(at);
    }

    /// Joins all links, and returns the put that wins in the end.
    fn last_winner(&mut self) -> Option<PutId> {
        self.network.join();
        self.run_until("the replicas agree", |world| {
            let mut records = world.nodes.iter().map(|node| node.store.peek(KEY));
            let first = records.next();
            records.all(|record| Some(record) == first)
        });
        self.nodes[0].store.peek(KEY).siblings().next().map(|version| version.put_id)
    }
}

/// A coordinator freezes after it has claimed the key. Returns true if another host creates the key.
#[must_use]
pub fn creation_after_a_frozen_claimant(mutant: Option<Mutant>) -> bool {
    let (mut world, [frozen, other, _]) = World::with_three_owners(mutant);
    world.begin_creation(frozen, 1, false);
    world.nodes[frozen].life = ProcessState::Frozen;
    let later = world.now.plus(Duration::from_millis(10));
    world.run_until("the claims arrive", |world| world.now >= later);
    world.create(other, 2, false)
}

/// A replica's disk has just stalled. Returns true if a creation succeeds.
#[must_use]
pub fn creation_beside_a_stalling_disk(mutant: Option<Mutant>) -> bool {
    let (mut world, [first, stalled, _]) = World::with_three_owners(mutant);
    world.nodes[stalled].stall = Some(Stall::new(world.now));
    world.create(first, 1, false)
}

/// A replica refuses writes, and the two others create the key at once. Returns true if one succeeds.
#[must_use]
pub fn race_beside_an_unwritable_store(mutant: Option<Mutant>) -> bool {
    let (mut world, [first, second, stalled]) = World::with_three_owners(mutant);
    world.nodes[stalled].stall = Some(Stall::new(world.now));
    let later = world.now.plus(DISK_STALL_TIME);
    world.run_until("it refuses writes", |world| world.now >= later);
    world.begin_creation(first, 1, false);
    world.begin_creation(second, 2, false);
    world.end_put(first, 1) | world.end_put(second, 2)
}

/// The first attempt of a creation is late. Meanwhile the key is created and deleted, and then the retry
/// succeeds. Returns true if its value stays when the first attempt appears.
///
/// # Panics
/// If one of these writes is refused.
#[must_use]
pub fn creation_survives_its_late_attempt(mutant: Option<Mutant>) -> bool {
    let (mut world, [late, other, _]) = World::with_three_owners(mutant);
    world.create_late(late, 1, Attempt::default());
    assert!(world.create(other, 2, false));
    let delete = PutCommand::new(PutId(3), Action::Delete);
    world.begin_write(other, delete, Some(Condition::Exists), Attempt::default());
    assert!(world.end_put(other, 3));
    assert!(world.create(other, 1, true));
    world.last_winner() == Some(PutId(1))
}

/// A host is cut off with a creation whose router has a fast clock, and another creation succeeds. Returns true if that stays.
/// The other hosts may have restarted in between.
///
/// # Panics
/// If the second creation is refused.
#[must_use]
pub fn winner_survives_a_late_write(others_restart: bool) -> bool {
    let (mut world, [late, second, third]) = World::with_three_owners(None);
    let ahead = world.wall(late).plus(Duration::from_secs(60));
    let subject = write_of(put(1, None), None, Attempt::default()).subject(false);
    let proposal = Some(Proposer::<()>::start(subject, false, ahead, world.now).proposal());
    world.create_late(late, 1, Attempt { proposal, ..Attempt::default() });
    for at in [second, third].into_iter().filter(|_| others_restart) {
        world.stop_cleanly(at);
        world.run_until("it serves again", |world| {
            let other = &world.nodes[second + third - at];
            world.nodes[at].life == ProcessState::Running
                && !world.is_starting(at)
                && other.view.reachable(world.nodes[at].id)
        });
    }
    assert!(world.create(second, 2, false));
    world.last_winner() == Some(PutId(2))
}

/// Two changes create one set. The first waits for its coordinator's disk until the second has succeeded and
/// has arrived there. Returns true if the first succeeds too, or its retry does.
///
/// # Panics
/// If the second is refused.
#[must_use]
pub fn both_create_a_set(mutant: Option<Mutant>) -> bool {
    let config = SimConfig { mutant, nodes: 3, workload: Workload::Racing, ..SimConfig::calm(1) };
    let (mut world, [slow, other, _]) = World::with_owners(config);
    let create = |world: &mut World, at, id, is_retry| {
        let command = change(PutId(id), &format!(r#"{{"add":["{id}"]}}"#));
        let attempt = Attempt { is_retry, ..Attempt::default() };
        world.begin_write(at, command, Some(Condition::Absent), attempt);
    };
    world.nodes[slow].stall = Some(Stall::new(world.now));
    create(&mut world, slow, 1, false);
    world.run_until("it waits for the disk", |world| !world.nodes[slow].puts.is_empty());
    create(&mut world, other, 2, false);
    assert!(world.end_put(other, 2));
    let second = world.nodes[other].store.peek(KEY);
    world.merge(slow, KEY, &second, Durability::Fsync);
    world.coverage.remove("write acknowledged");
    world.end_stall(slow);
    if world.end_put(slow, 1) {
        return true;
    }
    create(&mut world, slow, 1, true);
    world.end_put(slow, 1)
}

/// A fallback coordinates the retry of a creation, and removes its record before the put, as it does after it
/// has delivered a hint. Returns the violation that the checks find.
///
/// # Panics
/// If the first attempt is refused.
#[must_use]
pub fn retry_at_a_fallback_that_drops_its_record(mutant: Option<Mutant>) -> Option<String> {
    let (mut world, [owner, ..]) =
        World::with_owners(SimConfig { mutant, nodes: 4, ..SimConfig::calm(0) });
    let fallback = index_of(world.sets(0, KEY).fallbacks[0]);
    assert!(world.create(owner, 1, false));
    let stored = world.nodes[owner].store.peek(KEY);
    world.merge(fallback, KEY, &stored, Durability::Fsync);
    world.nodes[fallback].stall = Some(Stall::new(world.now));
    world.begin_creation(fallback, 1, true);
    world.run_until("the put waits for the disk", |world| !world.nodes[fallback].puts.is_empty());
    world.nodes[fallback].store.remove(KEY, true);
    world.end_stall(fallback);
    world.violation.take().or_else(|| (!world.end_put(fallback, 1)).then(|| "refused".to_owned()))
}
