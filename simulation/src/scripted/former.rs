//! Scripts with a write just after a former replica has released its partition.

use dynamo_core::id::PutId;
use dynamo_core::membership::buckets;
use dynamo_core::params::BucketProps;

use super::KEY;
use crate::cluster::founding::object;
use crate::cluster::world::{World, id_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;

impl World {
    /// A cluster in which a node has just released the key's partition, and that node.
    fn with_former_replica(mutant: Option<Mutant>) -> (Self, usize) {
        let config = SimConfig { mutant, nodes: 4, w: 1, strict: false, ..SimConfig::calm(0) };
        let mut world = Self::started(config);
        let former = world.owners(KEY)[0];
        assert!(world.put_with_quorum(former, 1));
        world.set_weight(former, former, 0);
        world.run_until("the release", |world| world.nodes[former].is_dropping_partition(KEY));
        (world, former)
    }

    /// Returns true if a put at `former` is acknowledged, and reaches all owners once the links are
    /// whole and the partition is deleted. Returns false if a check fails during the put.
    fn keeps_put_of(&mut self, former: usize) -> bool {
        self.begin_put(former, 2);
        while !self.nodes[former].writes.is_empty() && self.step() {}
        if self.violation.is_some() {
            return false;
        }
        let is_acknowledged = self.coverage.contains_key("write acknowledged");
        self.network.join();
        self.run_until("the partition is deleted", |world| !world.nodes[former].has_leftovers());
        assert!(!self.has_key(former));
        let has_put =
            |at: usize| self.known_puts(KEY, &self.nodes[at].store.peek(KEY)).contains(&PutId(2));
        is_acknowledged && self.owners(KEY).into_iter().all(has_put)
    }
}

/// The owners fail just after the release. Returns true if the put is acknowledged and kept.
#[must_use]
pub fn put_after_the_release() -> bool {
    let (mut world, former) = World::with_former_replica(None);
    world.isolate(former);
    world.run_until("it finds the owners down", |world| {
        world.owners(KEY).into_iter().all(|at| !world.nodes[former].view.reachable(id_of(at)))
    });
    world.keeps_put_of(former)
}

/// The put begins just before the record is to be deleted, and its messages are lost. Returns true if
/// it is acknowledged and kept.
#[must_use]
pub fn put_before_the_deletion(mutant: Option<Mutant>) -> bool {
    let (mut rehearsal, former) = World::with_former_replica(mutant);
    let mut steps = 0;
    while rehearsal.step() && rehearsal.has_key(former) {
        steps += 1;
    }
    let (mut world, former) = World::with_former_replica(mutant);
    for _ in 0..steps {
        world.step();
    }
    for other in 0..world.nodes.len() {
        world.network.cut(former, other);
    }
    world.keeps_put_of(former)
}

/// N is lowered to one, and the last replica has not heard of a release yet. Returns true if it acknowledges a
/// strict put.
#[must_use]
pub fn strict_put_before_the_release_is_known(mutant: Option<Mutant>) -> bool {
    let config = SimConfig { mutant, nodes: 3, copies: true, strict: true, ..SimConfig::calm(0) };
    let mut world = World::started(config);
    let [owner, former, _] = world.owners(KEY)[..] else { panic!("N is 3") };
    let single = Some(BucketProps { n: 1, ..BucketProps::default() });
    let membership = &world.nodes[owner].agent.membership;
    let lowered = buckets::set(membership, object(KEY).bucket(), single, world.wall(owner));
    world.learn(owner, lowered.expect("N is valid").expect("N changes"));
    world.run_until("the release", |world| !world.nodes[former].confirms(KEY));
    assert!(world.sets(owner, KEY).holders.contains(&id_of(former)));
    world.put_with_quorum(owner, 1)
}
