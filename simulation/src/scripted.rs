//! Steps that random runs take too rarely, in a fixed order. A script panics if it does not reach
//! one of its steps, or if a check finds a violation.

pub mod claims;
pub mod damage;
pub mod former;
pub mod new_disk;
pub mod rounds;

use std::time::Duration;

use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::{CLOCK_ACTORS_THRESHOLD, CLOCK_RETIRE_AGE_MS, TIMEOUT_MS_DEFAULT};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::params::Durability;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::messages::coordinate::Condition;

use crate::checks::history::{PutEnd, PutEntry};
use crate::cluster::network::{ClientOp, Request};
use crate::cluster::node::{Purpose, Requester};
use crate::cluster::store::Key;
use crate::cluster::world::{World, id_of, index_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;
use crate::values::{context_of, put, text_of};
use crate::workloads::client::Task;

pub(crate) const KEY: Key = 0;

const REAP_GRACE: Option<Duration> = Some(Duration::from_secs(7));

/// Virtual time within which each step of a script must be reached.
const STEP_MAX: Duration = Duration::from_secs(120);

impl World {
    /// A cluster whose founders have started.
    pub(crate) fn started(config: SimConfig) -> Self {
        let mut world = Self::new(SimConfig { clients: 1, requests: 0, ..config });
        world.start_all();
        world.run_until("the founders start", |world| {
            (0..world.config.nodes).all(|at| !world.is_starting(at))
        });
        world
    }

    fn run_until_covered(&mut self, what: &str) {
        self.run_until(what, |world| world.coverage.contains_key(what));
    }

    fn run_until_candidates_are_known(&mut self) {
        self.run_until("all agents know the ring and each other", |world| {
            world.nodes.iter().all(|node| {
                node.agent.view.is_some()
                    && node.agent.membership.states().len() == world.nodes.len()
            })
        });
    }

    pub(crate) fn has_key(&self, at: usize) -> bool {
        !self.nodes[at].store.peek(KEY).is_empty()
    }

    fn isolate(&mut self, at: usize) {
        for other in 0..self.nodes.len() {
            self.network.cut(at, other);
            self.network.cut(other, at);
        }
    }

    fn separate(&mut self, some: &[usize], others: &[usize]) {
        for (one, other) in some.iter().flat_map(|one| others.iter().map(move |it| (*one, *it))) {
            self.network.cut(one, other);
            self.network.cut(other, one);
        }
    }

    fn set_weight(&mut self, at: usize, node: usize, weight: u32) {
        self.commit(at, StagedChange::SetWeight { node: id_of(node), weight });
    }

    /// Has the node `at` begin to coordinate a put.
    fn begin_put(&mut self, at: usize, id: u128) {
        self.begin_write(at, put(id, None), None, Attempt::default());
    }

    fn begin_write(
        &mut self,
        at: usize,
        command: PutCommand,
        condition: Option<Condition>,
        attempt: Attempt,
    ) {
        let body = command.action.content().as_ref().and_then(text_of);
        let entry = PutEntry { body, ..PutEntry::begun(0, KEY, self.now) };
        self.history.puts.entry(command.put_id).or_insert(entry);
        let ask = ClientOp::Put {
            key: KEY,
            command,
            condition,
            ring: self.nodes[at].agent.version(),
            attempt,
            proposer: None,
            timeout_ms: TIMEOUT_MS_DEFAULT,
            left_ms: TIMEOUT_MS_DEFAULT,
        };
        self.coverage.remove("write acknowledged");
        self.serve_ask(at, Requester { client: self.nodes.len(), request: 0 }, ask);
    }

    /// Has the node `at` coordinate a put. Returns true if that is acknowledged.
    fn put_with_quorum(&mut self, at: usize, id: u128) -> bool {
        self.begin_put(at, id);
        self.end_put(at, id)
    }

    /// Waits for the put that the node `at` has begun. Returns true if it is acknowledged.
    fn end_put(&mut self, at: usize, id: u128) -> bool {
        self.run_until("the put ends", |world| world.nodes[at].writes.is_empty());
        let is_acknowledged = self.coverage.contains_key("write acknowledged");
        let entry = self.history.puts.get_mut(&PutId(id)).expect("it was inserted");
        entry.end = Some(if is_acknowledged { PutEnd::Ok } else { PutEnd::Info });
        entry.ended = self.now;
        is_acknowledged
    }

    /// Has the node `at` coordinate a get, and returns the violation that the checks find.
    fn read_with_quorum(&mut self, at: usize) -> Option<String> {
        let asker = Requester { client: self.nodes.len(), request: 0 };
        self.serve_ask(at, asker, ClientOp::Get { key: KEY });
        while !self.nodes[at].gets.is_empty() && self.step() {}
        let is_checked = self.coverage.contains_key("strict read checked");
        assert!(is_checked || !self.config.strict, "the read has failed");
        self.violation.take()
    }

    pub(crate) fn run_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        let end = self.now.plus(STEP_MAX);
        while !is_reached(self) {
            assert!(self.now < end && self.step(), "not reached: {what}");
        }
        assert_eq!(self.violation, None);
    }

    /// Applies a write that replaces the versions at one node. Its messages to the others are lost.
    fn write_alone(&mut self, at: usize, command: PutCommand) -> Minted {
        let context = Some(context_of(&self.nodes[at].store.peek(KEY)));
        self.coordinate(at, KEY, &PutCommand { context, ..command })
            .expect("a healthy node takes a write")
            .0
    }

    fn put_alone(&mut self, at: usize, id: u128) -> Minted {
        self.write_alone(at, put(id, None))
    }

    fn delete_alone(&mut self, at: usize, id: u128) -> Minted {
        self.write_alone(at, PutCommand::new(PutId(id), Action::Delete))
    }
}

/// Moves a partition. After its pages are copied, two nodes apply the same put, and one of them
/// replaces it. The new owner gets that record from the comparison that completes the transfer.
/// Returns its number of siblings after the duplicate has arrived too.
///
/// # Panics
/// If the partition does not move.
#[must_use]
pub fn duplicate_after_transfer() -> usize {
    let config = SimConfig { nodes: 4, candidates: 1, ..SimConfig::calm(0) };
    let outsider = config.nodes;
    let mut world = World::started(config);
    let owners = world.owners(KEY);
    let new_owner = index_of(world.sets(0, KEY).fallbacks[0]);
    world.put_alone(owners[0], 1);
    world.run_until("all owners have the key", |world| owners.iter().all(|at| world.has_key(*at)));

    world.commit(owners[0], StagedChange::Leave { node: id_of(owners[0]) });
    world.run_until("the page is copied", |world| world.has_key(new_owner));
    assert!(!world.nodes[new_owner].confirms(KEY), "the transfer is still running");
    let duplicate = world.put_alone(outsider, 2);
    world.put_alone(owners[0], 2);
    let replacement = world.put_alone(owners[0], 3);

    world.run_until("the partition has moved", |world| world.nodes[new_owner].confirms(KEY));
    assert_eq!(world.nodes[new_owner].store.peek(KEY), replacement.record);
    world.merge(new_owner, KEY, &duplicate.delta, Durability::Fsync);
    world.nodes[new_owner].store.peek(KEY).sibling_count()
}

/// An isolated replica is force-removed, and the others delete and reap its value. It then returns
/// and repairs one of them. Returns true if the value is back.
#[must_use]
pub fn repair_by_force_removed_node() -> bool {
    let mut world = World::started(SimConfig { nodes: 4, reap: REAP_GRACE, ..SimConfig::calm(0) });
    let owners = world.owners(KEY);
    let removed = owners[2];
    let value = world.put_alone(owners[0], 1).record;
    world.run_until("all owners have the key", |world| owners.iter().all(|at| world.has_key(*at)));
    world.isolate(removed);
    world.commit(
        owners[0],
        StagedChange::ForceRemove { node: id_of(removed), accept_data_loss: false },
    );
    world.delete_alone(owners[0], 2);
    world.run_until_covered("dead record reaped everywhere");

    world.network.join();
    let repair = world.copy_request(removed, KEY, value);
    world.call(removed, id_of(owners[0]), Request::Merge(repair), Purpose::Repair);
    world.run_until_covered("force-removed node refused");
    world.run_until("its calls end", |world| world.nodes[removed].calls.is_empty());
    world.has_key(owners[0])
}

/// An isolated fallback has a tombstone, and a duplicate of the deleted put. The owners have a newer
/// value. A read at the fallback must fail, instead of reporting the key as deleted.
pub fn read_of_superseded_duplicate() {
    let mut world =
        World::started(SimConfig { nodes: 4, r: 1, strict: false, ..SimConfig::calm(0) });
    let owners = world.owners(KEY);
    let fallback = index_of(world.sets(0, KEY).fallbacks[0]);
    world.isolate(fallback);
    let duplicate = world.put_alone(owners[1], 1);
    let first = world.put_alone(owners[0], 1);
    let delete = world.delete_alone(owners[0], 2);
    world.put_alone(owners[0], 3);
    for hint in [first, delete, duplicate] {
        world.remember(fallback, KEY, &hint.delta, &[]);
        world.keep_copy(fallback, id_of(owners[2]), KEY, &hint.delta, Durability::Fsync);
    }
    world.run_until("it finds the owners down", |world| {
        owners.iter().all(|owner| !world.nodes[fallback].view.reachable(id_of(*owner)))
    });
    let asker = Requester { client: world.nodes.len(), request: 0 };
    world.serve_ask(fallback, asker, ClientOp::Get { key: KEY });
    world.run_until_covered("superseded duplicate on a fallback confirmed no absence");
}

/// A fallback has the only copy of a write, and has failed to store its hint. Returns true if the owners get
/// the write.
#[must_use]
pub fn write_without_its_hint(mutant: Option<Mutant>) -> bool {
    let mut world = World::started(SimConfig { mutant, nodes: 4, ..SimConfig::calm(0) });
    world.put_alone(index_of(world.sets(0, KEY).fallbacks[0]), 1);
    world.healed = true;
    let end = world.now.plus(Duration::from_secs(20));
    world.run_until("the time passes", |world| world.now >= end);
    world.owners(KEY).iter().all(|at| world.has_key(*at))
}

/// A key is written in many epochs, and all clocks jump ahead. Its vector clock must be shortened.
pub fn retirement_after_clock_jump() {
    let mut world = World::started(SimConfig { nodes: 3, reap: REAP_GRACE, ..SimConfig::calm(0) });
    for id in 0..=CLOCK_ACTORS_THRESHOLD {
        world.put_alone(0, id as u128);
        world.end_epoch(0, 0, "epoch ended: unclean start");
    }
    for node in &mut world.nodes {
        node.clock.advance(2 * CLOCK_RETIRE_AGE_MS);
    }
    world.run_until_covered("clock shortened");
}

/// A drained member gets its partition back while another member is leaving. A write from in between is
/// only on the leaving node, on an unreachable owner, and on an owner that never came to hold the
/// partition. Returns the violation by a read at the returned member.
#[must_use]
pub fn read_after_a_drain_is_undone(mutant: Option<Mutant>, strict: bool) -> Option<String> {
    let mut world = World::started(SimConfig { mutant, nodes: 5, strict, ..SimConfig::calm(0) });
    let [drained, leaving, staying] = world.owners(KEY)[..] else { panic!("N is 3") };
    let fallbacks = &world.sets(0, KEY).fallbacks;
    let (fast, slow) = (index_of(fallbacks[0]), index_of(fallbacks[1]));
    assert!(world.put_with_quorum(staying, 1));
    for node in &mut world.nodes {
        node.releases_from = Mono(u64::MAX);
    }

    world.set_weight(staying, drained, 0);
    world.commit(staying, StagedChange::Leave { node: id_of(leaving) });
    assert_eq!(world.commits, 2);
    world.isolate(slow);
    world.nodes[staying].stalled_until = Mono(u64::MAX);
    world.run_until("one new owner holds the partition", |world| {
        world.sets(drained, KEY).holders.contains(&id_of(fast))
    });

    world.network.join();
    world.separate(&[drained, fast], &[leaving, staying, slow]);
    world.run_until("the other one is reachable", |world| {
        world.nodes[staying].view.reachable(id_of(slow))
    });
    assert!(world.put_with_quorum(staying, 2));

    world.network.join();
    world.set_weight(drained, drained, 100);
    world.set_weight(drained, slow, 0);
    assert_eq!(world.commits, 4);
    world.isolate(staying);
    world.isolate(slow);
    world.read_with_quorum(drained)
}

/// Two owners are drained, and one of them has missed that. It coordinates a strict put `lead` before
/// the other one releases the partition. Returns the violation by a strict read at the new owners.
#[must_use]
pub fn read_after_a_put_under_an_old_ring(
    mutant: Option<Mutant>,
    lead: Duration,
) -> Option<String> {
    let drain = || {
        let config = SimConfig { mutant, nodes: 5, strict: true, ..SimConfig::calm(0) };
        let mut world = World::started(SimConfig { delay_us: 5_000, flush_us: 300, ..config });
        let [outdated, informed, staying] = world.owners(KEY)[..] else { panic!("N is 3") };
        assert!(world.put_with_quorum(staying, 1));
        world.nodes[outdated].stalled_until = Mono(u64::MAX);
        let others: Vec<usize> = (0..5).filter(|at| ![outdated, informed].contains(at)).collect();
        world.separate(&[outdated], &others);
        world.set_weight(staying, outdated, 0);
        world.set_weight(staying, informed, 0);
        (world, [outdated, informed, staying])
    };
    let (mut rehearsal, [_, informed, _]) = drain();
    rehearsal.run_until("the release", |world| !world.nodes[informed].confirms(KEY));

    let (mut world, [outdated, informed, staying]) = drain();
    world.run_until("the release is near", |world| world.now.plus(lead) >= rehearsal.now);
    world.put_with_quorum(outdated, 2);
    world.run_until("the owners know of the release", |world| {
        !world.sets(staying, KEY).holders.contains(&id_of(informed))
    });
    world.read_with_quorum(staying)
}

/// Two administrators replace different members with the same candidate, at agents that cannot reach
/// each other. Returns the number of commits, and of the members that remain of three.
#[must_use]
pub fn two_replacements_with_one_spare(mutant: Option<Mutant>) -> (usize, usize) {
    let config = SimConfig { mutant, nodes: 3, candidates: 1, ..SimConfig::calm(0) };
    let spare = id_of(config.nodes);
    let mut world = World::started(config);
    world.run_until_candidates_are_known();
    world.separate(&[0], &[1]);
    for at in [0, 1] {
        world.commit(at, StagedChange::Replace { node: id_of(at), with: spare });
    }
    world.network.join();
    world.run_until("all agents have one ring", |world| {
        world.nodes.iter().all(|node| node.agent.version() == world.nodes[2].agent.version())
    });
    let members = world.nodes[2].agent.membership.fold().map_or(0, |fold| fold.members.len());
    (world.commits, members)
}

/// Three hosts join a cluster of three, and do not learn of that. A router that knows it sends a put
/// whose owners are all new. Returns true if the put is acknowledged.
#[must_use]
pub fn put_to_owners_without_the_ring() -> bool {
    let config = SimConfig { nodes: 3, candidates: 3, keys: 12, ..SimConfig::calm(0) };
    let mut world = World::started(SimConfig { delay_us: 5_000, ..config });
    world.run_until_candidates_are_known();
    for at in 3..6 {
        world.nodes[at].stalled_until = Mono(u64::MAX);
        // The weight gives one of the few simulated keys only new owners.
        world.commit(0, StagedChange::Join { node: id_of(at), zone: None, weight: Some(400) });
    }
    world.run_until("the old hosts have the ring", |world| {
        (1..3).all(|at| world.nodes[at].agent.version() == world.nodes[0].agent.version())
    });
    let is_new = |node: &NodeId| index_of(*node) >= 3;
    let key = (0..world.config.keys).find(|key| world.sets(0, *key).owners.iter().all(is_new));
    let key = key.expect("some key has only new owners");
    let command = put(1, None);
    let body = command.action.content().as_ref().and_then(text_of);
    world.history.puts.insert(PutId(1), PutEntry { body, ..PutEntry::begun(0, key, world.now) });
    world.forward(0, key, Task::Put(command, None));
    world.run_until("the put ends", |world| world.clients[0].router.is_idle());
    assert_ne!(world.nodes[3].agent.version(), world.nodes[0].agent.version());
    world.coverage.contains_key("write acknowledged")
}
