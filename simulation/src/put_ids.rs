//! Scripts in which a replica could forget a put too early, or remember it for too long.
//!
//! Each returns the puts whose versions remain. Put 2 replaces put 1, so a second version of put 1 must
//! not remain, unless it is a new write.

use std::time::Duration;

use dynamo_core::id::PutId;
use dynamo_core::limits::{FORWARDED_IDS_MAX, PUT_ID_MEMORY_S};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::requests::write::Proposer;
use dynamo_core::versions::apply::command::{Attempt, PutCommand};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::record::Record;

use crate::cluster::founding::object;
use crate::cluster::world::{World, id_of, index_of};
use crate::cluster::writing::write_of;
use crate::config::SimConfig;
use crate::mutant::Mutant;
use crate::scripted::KEY;
use crate::values::{context_of, put};

/// A cluster of four hosts, and the owners of the key.
fn start(mutant: Option<Mutant>, reconciliation: Reconciliation) -> (World, [usize; 3]) {
    let config = SimConfig { nodes: 4, mutant, reconciliation, ..SimConfig::calm(0) };
    let world = World::started(config);
    let owners = world.owners(KEY).try_into().expect("N is 3");
    (world, owners)
}

impl World {
    /// Applies a put at one node, for a client that has read `read`.
    fn put_after(&mut self, at: usize, id: u128, read: &Record) -> Minted {
        let context = (!read.is_empty()).then(|| context_of(read));
        let key = object(KEY).position();
        let command = PutCommand { key, settled: self.settled_time(at), ..put(id, context) };
        self.coordinate(at, KEY, &command).expect("a healthy node takes a write").0
    }

    /// The same for a client that has read that node.
    fn put_over(&mut self, at: usize, id: u128) -> Minted {
        self.put_after(at, id, &self.nodes[at].store.peek(KEY))
    }

    /// Applies a last-write-wins put without a context, whose router's clock is `ahead_ms` ahead.
    fn put_ranked(&mut self, at: usize, id: u128, ahead_ms: u64, is_repeated: bool) -> Minted {
        let subject = write_of(put(id, None), None, Attempt::default()).subject(false);
        let clock = self.wall(at).plus(Duration::from_millis(ahead_ms));
        let proposer = Proposer::<()>::start(subject, is_repeated, clock, self.now);
        let command = PutCommand {
            key: object(KEY).position(),
            settled: self.settled_time(at),
            reconciliation: Reconciliation::Lww,
            attempt: Attempt { proposal: Some(proposer.proposal()), ..Attempt::default() },
            ..put(id, None)
        };
        self.coordinate(at, KEY, &command).expect("a healthy node takes a write").0
    }

    fn receive(&mut self, at: usize, record: &Record) {
        self.merge(at, KEY, record, Durability::Fsync);
    }

    /// Merges the record of one node into another, with the ids that a repair has.
    fn repair_from(&mut self, source: usize, at: usize) {
        let record = self.nodes[source].store.peek(KEY);
        self.cache(source);
        let told = self.superseded_puts(source, KEY, &record);
        self.remember(at, KEY, &record, &told);
        self.receive(at, &record);
    }

    /// Lets the ten minutes of a put id pass twice, while nothing happens and nothing settles.
    fn skip_two_windows(&mut self) {
        self.now = self.now.plus(Duration::from_secs(2 * PUT_ID_MEMORY_S));
    }

    fn remaining(&self, at: usize) -> Vec<u128> {
        assert_eq!(self.violation, None);
        let record = self.nodes[at].store.peek(KEY);
        let mut puts: Vec<PutId> = record.siblings().map(|sibling| sibling.put_id).collect();
        puts.sort_unstable();
        puts.into_iter().map(|put| put.0).collect()
    }
}

/// One owner stores both puts, syncs them and crashes. Then the second version arrives.
#[must_use]
pub fn duplicate_after_a_crash(mutant: Option<Mutant>) -> Vec<u128> {
    let (mut world, [witness, other, _]) = start(mutant, Reconciliation::Siblings);
    let duplicate = world.put_over(other, 1);
    world.put_over(witness, 1);
    world.put_over(witness, 2);
    world.flushed(witness, world.nodes[witness].store.last_ticket());
    world.crash(witness);
    world.revive(witness);
    world.receive(witness, &duplicate.delta);
    world.remaining(witness)
}

/// A client reads the first version at an owner that is never heard of again, and replaces it at
/// another one. Then the second version arrives.
#[must_use]
pub fn duplicate_of_a_put_that_only_a_reader_knows(mutant: Option<Mutant>) -> Vec<u128> {
    let (mut world, [witness, staying, third]) = start(mutant, Reconciliation::Siblings);
    let duplicate = world.put_over(third, 1);
    let first = world.put_over(witness, 1);
    world.put_after(staying, 2, &first.record);
    world.receive(staying, &duplicate.delta);
    world.remaining(staying)
}

/// One owner alone knows of the first version, and of more later ones than a repair would name. It
/// leaves and drops the key before another owner makes the second version.
#[must_use]
pub fn duplicate_after_a_move(mutant: Option<Mutant>) -> Vec<u128> {
    let (mut world, [witness, staying, third]) = start(mutant, Reconciliation::Siblings);
    world.put_over(witness, 1);
    for id in 0..=FORWARDED_IDS_MAX {
        world.put_over(witness, 10 + id as u128);
    }
    let replacement = world.put_over(witness, 2);
    for at in [staying, third] {
        world.receive(at, &replacement.delta);
    }
    world.commit(staying, StagedChange::Leave { node: id_of(witness) });
    world.run_until("the key is dropped", |world| !world.has_key(witness));

    world.put_after(third, 1, &Record::default());
    let owners: Vec<usize> =
        world.sets(staying, KEY).owners.iter().copied().map(index_of).collect();
    let record = |world: &World, at: usize| world.nodes[at].store.peek(KEY);
    world.run_until("the owners agree", |world| {
        owners.iter().all(|owner| record(world, *owner) == record(world, third))
    });
    world.remaining(staying)
}

/// Both sides of a long partition take the put, and one of them replaces it. That host restarts before
/// the partition heals.
#[must_use]
pub fn duplicate_after_a_long_partition(mutant: Option<Mutant>) -> Vec<u128> {
    let (mut world, [near, far, _]) = start(mutant, Reconciliation::Siblings);
    world.put_over(far, 1);
    world.put_over(near, 1);
    world.put_over(near, 2);
    world.stop_cleanly(near);
    world.skip_two_windows();
    world.revive(near);
    world.repair_from(far, near);
    world.remaining(near)
}

/// The attempts reach two hosts whose clocks are far apart, so that the later looks like a new write.
#[must_use]
pub fn duplicate_at_a_fast_clock() -> Vec<u128> {
    let (mut world, [near, fast, _]) = start(None, Reconciliation::Siblings);
    world.nodes[fast].clock.lead_ms += 2_000 * PUT_ID_MEMORY_S;
    world.put_over(fast, 1);
    for id in [1, 2] {
        let minted = world.put_over(near, id);
        world.receive(fast, &minted.delta);
    }
    world.remaining(fast)
}

/// The id of the replaced put is used again much later, at a host that has only just been told of it. A
/// stale replica still has the replaced version.
#[must_use]
pub fn reuse_of_an_old_id(mutant: Option<Mutant>) -> Vec<u128> {
    let (mut world, [witness, stale, third]) = start(mutant, Reconciliation::Siblings);
    let first = world.put_over(witness, 1);
    world.receive(stale, &first.delta);
    world.put_over(witness, 2);
    world.skip_two_windows();
    world.repair_from(witness, third);
    world.put_after(third, 1, &Record::default());
    for (source, at) in [(stale, third), (third, stale), (stale, witness)] {
        world.repair_from(source, at);
    }
    world.remaining(witness)
}

/// Where the last write wins, a retry gets a higher rank than the next put, at a node that has heard nothing
/// of the first attempt. `is_repeated` is true if its client says that it is a retry.
#[must_use]
pub fn retry_above_the_next_put(mutant: Option<Mutant>, is_repeated: bool) -> Vec<u128> {
    let (mut world, [first, second, _]) = start(mutant, Reconciliation::Lww);
    world.put_ranked(first, 1, 0, false);
    world.put_ranked(second, 1, 500, is_repeated);
    let next = world.put_ranked(first, 2, 10, false);
    world.receive(second, &next.delta);
    world.repair_from(second, first);
    world.repair_from(first, second);
    world.remaining(second)
}

/// A node makes a version before and after its disk is replaced. Returns the violation, if there is one.
#[must_use]
pub fn put_after_a_new_disk(mutant: Option<Mutant>) -> Option<String> {
    let (mut world, [first, ..]) = start(mutant, Reconciliation::Siblings);
    world.put_over(first, 1);
    world.replace_disk(first);
    world.revive(first);
    world.put_over(first, 2);
    world.violation
}
