//! A joining node takes over a partition while a fault happens at each step in turn. The end is
//! always the same.

use std::time::Duration;

use dynamo_core::id::PartitionId;
use dynamo_core::repair::transfer::{MoveEffect, MoveEvent};
use dynamo_core::time::Mono;

use crate::transfer::world::{World, objects};

/// A fault at one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The worker of the joining node dies before the effect is performed.
    WorkerBefore,
    /// The worker dies after the effect was performed, and before it got the answer.
    WorkerAfter,
    /// A holder's store is away for a while.
    HolderAway,
    /// An empty store replaces that of a holder, after every holder had everything.
    HolderWiped,
    /// An empty store replaces that of the destination.
    DestinationWiped,
    /// The node leaves again, and then comes back.
    RecordRefusal,
    /// The ring changes elsewhere.
    OtherOwners,
}

const FAULTS: [Fault; 7] = [
    Fault::WorkerBefore,
    Fault::WorkerAfter,
    Fault::HolderAway,
    Fault::HolderWiped,
    Fault::DestinationWiped,
    Fault::RecordRefusal,
    Fault::OtherOwners,
];

const JOINER: usize = 4;
const BEFORE: [usize; 4] = [0, 1, 2, 3];
const AFTER: [usize; 4] = [4, 1, 2, 3];

/// Runs a join with a fault at the `point`-th effect of the joining node. Returns the number of
/// effects, and the world in the end.
fn run(fault: Option<(Fault, usize)>) -> (usize, World) {
    let mut world = World::new(7, 6, &BEFORE);
    for object in objects().iter().cycle().take(60) {
        world.write(object);
    }
    // Every holder has everything, so only the fault can lose data.
    world.equalize();
    world.change(&AFTER);
    let mut performed = 0;
    for _ in 0..4_000 {
        let Some((at, effect)) = world.queue.pop_front() else {
            if world.hosts.iter().all(|host| {
                (0..4).all(|partition| !host.scheduler.is_moving(PartitionId(partition)))
            }) && performed > 0
            {
                break;
            }
            world.hosts.iter_mut().for_each(|host| host.up = true);
            world.pass(Duration::from_secs(1));
            (0..world.hosts.len()).for_each(|at| world.poll(at));
            continue;
        };
        let hit = at == JOINER && fault.is_some_and(|(_, point)| point == performed);
        performed += usize::from(at == JOINER);
        match fault.filter(|_| hit).map(|(fault, _)| fault) {
            None => {}
            Some(Fault::WorkerBefore) => {
                world.crash_worker(JOINER);
                continue;
            }
            Some(Fault::WorkerAfter) => {
                let _unheard = world.perform(at, effect);
                world.crash_worker(JOINER);
                continue;
            }
            Some(Fault::HolderAway) => world.hosts[1].up = false,
            Some(Fault::HolderWiped) => world.wipe(1),
            Some(Fault::DestinationWiped) => world.wipe(JOINER),
            Some(Fault::RecordRefusal) => {
                world.change(&BEFORE);
                (0..world.hosts.len()).for_each(|at| world.poll(at));
                world.change(&AFTER);
            }
            Some(Fault::OtherOwners) => world.change(&[4, 1, 5, 3]),
        }
        if let Some(event) = world.perform(at, effect) {
            world.deliver(at, event);
        }
        world.check_reads();
    }
    world.settle();
    world.check_settled();
    (performed, world)
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_fault_at_any_step_does_not_change_the_end() {
    let (steps, calm) = run(None);
    assert!(steps > 12, "copying takes several pages: {steps}");
    assert!(!calm.acked.is_empty());
    for fault in FAULTS {
        for point in 0..steps {
            println!("{fault:?} at effect {point}");
            let (_, world) = run(Some((fault, point)));
            let changed = fault == Fault::OtherOwners;
            for (host, expected) in world.hosts.iter().zip(&calm.hosts) {
                assert!(changed || host.records == expected.records, "{}", host.id);
            }
        }
    }
}

#[test]
fn copied_pages_are_not_asked_for_again() {
    let mut world = World::new(9, 5, &BEFORE);
    for object in objects().iter().cycle().take(60) {
        world.write(object);
    }
    world.change(&AFTER);
    let mut pages = 0;
    let mut cursors = std::collections::BTreeSet::new();
    for round in 0..400 {
        if let Some((at, effect)) = world.queue.pop_front() {
            if let MoveEffect::Fetch { ticket, after, .. } = &effect {
                pages += 1;
                let cursor = after.clone();
                assert!(cursors.insert((ticket.partition, cursor)), "a page is asked for once");
            }
            let was_saved = matches!(effect, MoveEffect::Checkpoint { .. });
            if let Some(event) = world.perform(at, effect) {
                world.deliver(at, event);
            }
            // The worker dies after each checkpoint, and must continue from there.
            if was_saved && world.hosts[at].disk.values().any(|progress| !progress.copied) {
                // Pages of other partitions under way would be asked for again.
                if world.queue.iter().all(|(host, _)| *host != at) {
                    world.crash_worker(at);
                }
            }
        } else {
            world.pass(Duration::from_millis(700));
            (0..5).for_each(|at| world.poll(at));
        }
        if round == 399 {
            assert!(pages > 6, "{pages}");
        }
    }
    world.settle();
    world.check_settled();
}

/// It would ask without end, as long as a hint waits for a node that is away.
#[test]
fn records_that_hints_need_are_left_alone_for_a_while() {
    let mut world = World::new(5, 6, &BEFORE);
    objects().iter().for_each(|object| world.write(object));
    world.equalize();
    world.change(&AFTER);
    let mut asked: Vec<(PartitionId, Mono)> = Vec::new();
    for _ in 0..4_000 {
        let Some((at, effect)) = world.queue.pop_front() else {
            world.pass(Duration::from_millis(100));
            (0..world.hosts.len()).for_each(|at| world.poll(at));
            continue;
        };
        let event = match effect {
            MoveEffect::Drop { ticket, .. } if asked.len() < 10 => {
                let this = (ticket.partition, world.now);
                assert!(!asked.contains(&this), "asked again at once");
                asked.push(this);
                Some(MoveEvent::Dropped { ticket, done: false, dropped: 0, spared: true })
            }
            effect => world.perform(at, effect),
        };
        if let Some(event) = event {
            world.deliver(at, event);
            world.poll(at);
        }
    }
    assert_eq!(asked.len(), 10);
    world.settle();
    world.check_settled();
}

#[test]
fn a_lost_partition_has_no_holder_until_an_operator_accepts_the_loss() {
    let mut world = World::new(3, 4, &[0, 1, 2, 0]);
    for at in 0..3 {
        world.wipe(at);
    }
    let run = |world: &mut World| (0..40).for_each(|_| world.work());
    run(&mut world);
    let states = |world: &World| world.hosts[0].scheduler.document(false, world.now).totals;
    let no_holder = dynamo_core::repair::messages::worker::TransferState::NoHolder;
    assert_eq!(states(&world).get(&no_holder), Some(&4), "{:?}", states(&world));
    assert!(world.hosts[0].scheduler.accept_loss(&[PartitionId(9)]).is_err());
    let all: Vec<PartitionId> = (0..4).map(PartitionId).collect();
    for host in &mut world.hosts[..3] {
        host.scheduler.accept_loss(&all).unwrap();
    }
    assert!(world.hosts[3].scheduler.accept_loss(&all).is_err(), "it wants nothing");
    run(&mut world);
    world.settle();
    world.check_settled();
}
