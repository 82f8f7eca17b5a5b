//! Steps that random runs take too rarely, in a fixed order.

use dynamo_core::params::Durability;
use dynamo_core::repair::merkle::exchange::{ReadResponse, RecordRead};
use dynamo_core::versions::apply::command::PutCommand;

use crate::cluster::founding::object;
use crate::cluster::work::{Work, WorkResponse};
use crate::cluster::world::World;
use crate::config::SimConfig;
use crate::values::{context_of, put};

/// Two nodes apply one put, and the first replaces it. A third gets that record by anti-entropy.
/// Returns the numbers of siblings at the first and the third after the duplicate has arrived.
///
/// # Panics
/// If a healthy node refuses a step.
#[must_use]
pub fn duplicate_after_anti_entropy() -> [usize; 2] {
    let (key, config) = (0, SimConfig { nodes: 3, clients: 0, ..SimConfig::calm(0) });
    let mut world = World::new(config);
    world.start_all();
    while !world.nodes.iter().all(|node| node.accepts(key)) {
        assert!(world.step(), "the founders start");
    }
    let mut apply = |at, command: PutCommand| world.coordinate(at, key, &command).expect("a put").0;
    let [first, duplicate] = [0, 1].map(|at| apply(at, put(1, None)));
    apply(0, put(2, Some(context_of(&first.record))));

    let read = RecordRead { object: object(key).clone(), unless: None };
    let (WorkResponse::Records(mut found), _) = world.do_work(0, Work::Records(vec![read])) else {
        panic!("a founder serves records");
    };
    let Some(ReadResponse::Record(record)) = found.pop() else { panic!("it has the record") };
    let (records, ring) = (vec![(object(key).clone(), record)], world.nodes[0].agent.version());
    world.do_work(2, Work::Merge { records, ring });
    [0, 2].map(|at| {
        world.merge(at, key, &duplicate.delta, Durability::Fsync);
        world.nodes[at].store.peek(key).sibling_count()
    })
}
