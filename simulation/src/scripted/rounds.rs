//! Scripts that take the writes of a session bucket through their rounds, as a router does.

use dynamo_core::id::PutId;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::requests::write::{Outranked, Proposer};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::record::{Content, Record};

use super::KEY;
use crate::cluster::world::{World, index_of};
use crate::cluster::writing::write_of;
use crate::config::{SimConfig, Workload};
use crate::mutant::Mutant;
use crate::values::{context_of, put};
use crate::workloads::editing::change;

/// The clock of the change's router is this far ahead, which is within the tolerance.
const AHEAD_MS: u64 = 900;

/// With this seed, the workload has `delete_wins`.
const SEED: u64 = 1;

/// A write with its router's proposer.
struct Routed {
    command: PutCommand,
    proposer: Proposer<()>,
}

impl World {
    fn with_sessions(mutant: Option<Mutant>, nodes: usize) -> Self {
        Self::started(SimConfig {
            mutant,
            nodes,
            strict: true,
            workload: Workload::AllWrites,
            reconciliation: Reconciliation::Lww,
            ..SimConfig::calm(SEED)
        })
    }

    fn route(&self, command: PutCommand, ahead_ms: u64) -> Routed {
        let subject = write_of(command.clone(), None, Attempt::default()).subject(true);
        let wall = WallMs(self.wall(0).0 + ahead_ms);
        Routed { command, proposer: Proposer::start(subject, false, wall, self.now) }
    }

    /// Takes `write` through its rounds at the node `at`, until that node has stored it. It sends
    /// nothing but its reads to the nodes that are `unreached`.
    fn store_routed(&mut self, at: usize, write: &mut Routed, is_retry: bool, unreached: &[usize]) {
        let before = self.nodes[at].store.peek(KEY);
        let is_stored = |record: Record| {
            record != before && record.siblings().any(|it| it.put_id == write.command.put_id)
        };
        loop {
            let proposal = Some(write.proposer.proposal());
            let attempt = Attempt { is_retry, proposal, ..Attempt::default() };
            self.coverage.remove("proposal outranked");
            self.begin_write(at, write.command.clone(), None, attempt);
            unreached.iter().for_each(|other| self.network.cut(at, *other));
            self.run_until("the attempt is stored or ends", |world| {
                is_stored(world.nodes[at].store.peek(KEY)) || world.nodes[at].writes.is_empty()
            });
            if !self.coverage.contains_key("proposal outranked") {
                return;
            }
            if !unreached.is_empty() {
                self.network.join();
            }
            let rank = self.nodes[at].store.peek(KEY).rank();
            write.proposer.on_outranked(Outranked { rank, hinted: 0, context: None });
        }
    }

    fn acknowledge_routed(&mut self, at: usize, write: &mut Routed, is_retry: bool) {
        self.store_routed(at, write, is_retry, &[]);
        assert!(self.end_put(at, write.command.put_id.0));
    }
}

/// What the script has seen.
#[derive(Debug, PartialEq, Eq)]
pub struct Ending {
    /// True if the acknowledged change has kept a member from before the logout.
    pub has_old_member: bool,
    pub keeps_save: bool,
}

/// A change races with a logout at a host that fails before the others have either. The router repeats the
/// change at a second host, which acknowledges it. The client then saves the session, and the first host returns.
///
/// # Panics
/// If the change or the save is refused.
#[must_use]
pub fn save_after_repeated_change(mutant: Option<Mutant>) -> Ending {
    let mut world = World::with_sessions(mutant, 3);
    let [failing, second, third] = world.owners(KEY)[..] else { panic!("N is 3") };
    let mut login = world.route(change(PutId(1), r#"{"add":["old"]}"#), 0);
    world.acknowledge_routed(second, &mut login, false);

    let mut logout = world.route(PutCommand::new(PutId(2), Action::Delete), 1);
    let mut changing = world.route(change(PutId(3), r#"{"add":["new"]}"#), AHEAD_MS);
    logout.command.reconciliation = Reconciliation::Lww;
    logout.command.deletes.wins = true;
    logout.command.attempt.proposal = Some(logout.proposer.proposal());
    let tombstone = world.write_alone(failing, logout.command).delta;
    world.store_routed(failing, &mut changing, false, &[second, third]);
    world.isolate(failing);

    world.acknowledge_routed(second, &mut changing, true);
    let has_old_member = world.nodes[second].store.peek(KEY).siblings().any(|version| {
        matches!(&version.content, Content::Value(it) if it.bytes.windows(3).any(|it| it == b"old"))
    });
    for at in [second, third] {
        world.merge(at, KEY, &tombstone, Durability::Fsync);
    }
    let mut save = world.route(put(4, None), 0);
    save.command.context = Some(context_of(&world.nodes[second].store.peek(KEY)));
    world.acknowledge_routed(second, &mut save, false);

    world.network.join();
    world.run_until("the replicas agree", |world| {
        world.nodes[failing].store.peek(KEY) == world.nodes[second].store.peek(KEY)
    });
    let keeps_save = world.nodes[second].store.peek(KEY).siblings().any(|it| it.put_id == PutId(4));
    Ending { has_old_member, keeps_save }
}

/// A fallback coordinates a put, and removes its record between the read and the put, as it does after it has
/// delivered a hint. Returns true if the put is acknowledged below the version that its read has found.
#[must_use]
pub fn put_after_a_fallback_has_dropped_its_record(mutant: Option<Mutant>) -> bool {
    let mut world = World::with_sessions(mutant, 4);
    let owner = world.owners(KEY)[0];
    let fallback = index_of(world.sets(0, KEY).fallbacks[0]);
    let mut earlier = world.route(put(1, None), AHEAD_MS);
    world.acknowledge_routed(owner, &mut earlier, false);
    let stored = world.nodes[owner].store.peek(KEY);
    world.merge(fallback, KEY, &stored, Durability::Fsync);

    let proposal = Some(world.route(put(2, None), 0).proposer.proposal());
    world.stall(fallback);
    world.begin_write(fallback, put(2, None), None, Attempt { proposal, ..Attempt::default() });
    world.run_until("the put waits for the disk", |world| !world.nodes[fallback].puts.is_empty());
    world.nodes[fallback].store.remove(KEY, true);
    world.end_stall(fallback);
    world.end_put(fallback, 2)
}
