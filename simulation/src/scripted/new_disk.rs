//! Scripts in which one of three hosts is cut off while another has a new disk.

use dynamo_core::versions::apply::command::Attempt;
use dynamo_core::versions::messages::coordinate::Condition;

use super::KEY;
use crate::cluster::world::{World, id_of};
use crate::config::SimConfig;
use crate::mutant::Mutant;
use crate::values::put;

const HOLDER: usize = 0;
const EMPTIED: usize = 1;
const CUT_OFF: usize = 2;

impl World {
    /// Only the host that is cut off has the key, if it `is_written`.
    fn beside_new_disk(mutant: Option<Mutant>, strict: bool, is_written: bool) -> Self {
        let mut world = Self::started(SimConfig { mutant, nodes: 3, strict, ..SimConfig::calm(0) });
        world.isolate(CUT_OFF);
        if is_written {
            world.put_alone(CUT_OFF, 1);
        }
        world.replace_disk(EMPTIED);
        world.run_until("both know of the new disk", |world| {
            let knows = |at| world.sets(at, KEY).pending == [id_of(EMPTIED)];
            knows(HOLDER) && !world.is_starting(EMPTIED) && knows(EMPTIED)
        });
        world.run_until("it is reachable", |world| {
            world.nodes[HOLDER].view.reachable(id_of(EMPTIED))
        });
        world
    }
}

/// Returns true if a put is acknowledged, is on both running hosts by then, and reaches the third later.
#[must_use]
pub fn put_beside_new_disk(mutant: Option<Mutant>, strict: bool) -> bool {
    let mut world = World::beside_new_disk(mutant, strict, false);
    if !world.put_with_quorum(HOLDER, 2) {
        return false;
    }
    assert!(world.has_key(HOLDER) && world.has_key(EMPTIED));
    world.network.join();
    world.run_until("the hint is delivered", |world| world.has_key(CUT_OFF));
    true
}

/// Returns true if a put that must create the key is acknowledged, although the key exists.
#[must_use]
pub fn second_creation_beside_new_disk(mutant: Option<Mutant>) -> bool {
    let mut world = World::beside_new_disk(mutant, false, true);
    world.begin_write(HOLDER, put(2, None), Some(Condition::Absent), Attempt::default());
    world.end_put(HOLDER, 2)
}
