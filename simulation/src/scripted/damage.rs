//! Scripts with a damaged record.

use std::time::Duration;

use dynamo_core::params::Reconciliation;

use super::KEY;
use crate::cluster::network::ClientOp;
use crate::cluster::node::Requester;
use crate::cluster::stalls::Stall;
use crate::cluster::world::{World, index_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;

/// Time in which a cluster completes all the repairs and transfers that it can.
const REPAIR_TIME: Duration = Duration::from_secs(20);

impl World {
    /// Two owners acknowledge a write. Then one loses its record, and the other is cut off.
    /// Returns the damaged owner and the one that has missed the write.
    fn lose_one_of_two_copies(&mut self) -> (usize, usize) {
        let [damaged, intact, stale] = self.owners(KEY)[..] else { panic!("N is 3") };
        assert!(self.put_with_quorum(damaged, 1));
        self.run_until("all owners have the key", |world| world.has_key(stale));
        let others: Vec<usize> =
            (0..self.nodes.len()).filter(|at| ![damaged, intact].contains(at)).collect();
        self.separate(&[damaged, intact], &others);
        assert!(self.put_with_quorum(damaged, 2));
        self.run_until("its messages end", |world| world.nodes[damaged].puts.is_empty());
        // The write is so old that the replica no longer waits for it.
        self.nodes[damaged].memory.clear();
        self.nodes[damaged].store.rot(KEY);
        assert!(self.load(damaged, KEY).is_err());
        self.network.join();
        self.isolate(intact);
        (damaged, stale)
    }

    fn wait_for_repairs(&mut self) {
        let end = self.now.plus(REPAIR_TIME);
        self.run_until("the time passes", |world| world.now >= end);
    }

    /// As [`Self::read_with_quorum`], for a read that may fail.
    fn try_read(&mut self, at: usize) -> Option<String> {
        let asker = Requester { client: self.nodes.len(), request: 0 };
        self.serve_ask(at, asker, ClientOp::Get { key: KEY });
        while !self.nodes[at].gets.is_empty() && self.step() {}
        self.violation.take()
    }
}

/// A damaged replica gets a stale copy while the only intact copy of a write is cut off. If it
/// `moves`, a new owner copies the partition meanwhile. Returns the violation by a strict read.
#[must_use]
pub fn read_after_a_stale_merge(mutant: Option<Mutant>, moves: bool) -> Option<String> {
    let mut world =
        World::started(SimConfig { mutant, nodes: 4, strict: true, ..SimConfig::calm(0) });
    let fallback = index_of(world.sets(0, KEY).fallbacks[0]);
    let (damaged, stale) = world.lose_one_of_two_copies();
    world.run_until("the stale copy is merged", |world| world.has_key(damaged));
    if moves {
        world.set_weight(stale, damaged, 0);
    }
    world.wait_for_repairs();
    world.try_read(stale).or_else(|| {
        world.network.join();
        world.wait_for_repairs();
        assert_eq!(world.nodes[fallback].confirms(KEY), moves);
        assert!(!world.nodes[damaged].store.is_missing(KEY));
        world.read_with_quorum(stale)
    })
}

/// A replica stores a write and loses it, while the disks of the others have yet to take it. One of them
/// then completes the quorum, and is cut off. Returns the violation by a strict read.
#[must_use]
pub fn read_after_a_loss_in_flight(mutant: Option<Mutant>) -> Option<String> {
    let mut world =
        World::started(SimConfig { mutant, nodes: 3, strict: true, ..SimConfig::calm(0) });
    let [damaged, intact, stale] = world.owners(KEY)[..] else { panic!("N is 3") };
    assert!(world.put_with_quorum(damaged, 1));
    world.run_until("its messages end", |world| world.nodes[damaged].puts.is_empty());
    let first = world.nodes[damaged].store.peek(KEY);
    for at in [intact, stale] {
        world.nodes[at].stall = Some(Stall::new(world.now));
    }
    world.begin_put(damaged, 2);
    world.run_until("one disk has it", |world| world.nodes[damaged].store.on_disk(KEY) != first);
    world.nodes[damaged].store.rot(KEY);
    assert!(world.load(damaged, KEY).is_err());
    world.inquire(damaged);
    world.run_until("the inquiry ends", |world| world.nodes[damaged].inquiries.is_empty());
    world.end_stall(intact);
    assert!(world.end_put(damaged, 2));
    world.isolate(intact);
    world.try_read(stale)
}

/// Of three hosts, one has a damaged record and one is cut off. Returns true if a put with sloppy
/// quorums is acknowledged, although it reads first.
#[must_use]
pub fn put_beside_a_damaged_replica() -> bool {
    let reconciliation = Reconciliation::Lww;
    let config = SimConfig { nodes: 3, strict: false, reconciliation, ..SimConfig::calm(0) };
    let mut world = World::started(config);
    let (_, stale) = world.lose_one_of_two_copies();
    world.wait_for_repairs();
    world.put_with_quorum(stale, 3)
}
