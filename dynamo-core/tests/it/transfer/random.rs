//! Random runs: rings and an N change, workers and stores die, disks are replaced, and clients write.
//! Nothing may be lost, and no reader may miss a write. In the end everything is in its place.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::limits::{TRANSFERS_MAX, TRANSFERS_PER_SOURCE_MAX};
use dynamo_core::repair::transfer::MoveEffect;
use dynamo_core::repair::transfer::MoveEvent;
use simulation::strategy::count;

use crate::transfer::world::{World, objects};

const HOSTS: usize = 6;
const SEEDS: u32 = 150;
const STEPS: usize = 700;

/// Four partitions, at least three distinct owners in random order.
fn owners(world: &mut World) -> Vec<usize> {
    let mut hosts: Vec<usize> = (0..HOSTS).collect();
    for index in (1..HOSTS).rev() {
        let other = world.pick(index + 1);
        hosts.swap(index, other);
    }
    let distinct = 3 + world.pick(2);
    (0..4).map(|partition| hosts[partition % distinct]).collect()
}

fn perform_one(world: &mut World) {
    if world.queue.is_empty() {
        return;
    }
    let place = world.pick(world.queue.len());
    let (at, effect) = world.queue.remove(place).unwrap();
    // A file of the worker itself is deleted unless the worker dies.
    let is_local = matches!(effect, MoveEffect::Forget { .. });
    if !is_local && world.rng.chance(1, 12) {
        let failed = match &effect {
            MoveEffect::AskOffer { node } => Some(MoveEvent::Offer { node: *node, document: None }),
            MoveEffect::Forget { .. } => None,
            MoveEffect::Fetch { ticket, .. }
            | MoveEffect::Merge { ticket, .. }
            | MoveEffect::Checkpoint { ticket, .. }
            | MoveEffect::Compare { ticket, .. }
            | MoveEffect::Hold { ticket, .. }
            | MoveEffect::Release { ticket, .. }
            | MoveEffect::Drop { ticket, .. } => {
                Some(MoveEvent::Failed { ticket: *ticket, reason: "lost".to_owned() })
            }
        };
        // Half of the failures are lost answers: the work was done all the same.
        if world.rng.chance(1, 2) {
            let _lost = world.perform(at, effect);
        }
        if let Some(event) = failed {
            world.deliver(at, event);
        }
    } else if let Some(event) = world.perform(at, effect) {
        world.deliver(at, event);
    }
}

fn check_bounds(world: &World) {
    for at in 0..HOSTS {
        let fetches: Vec<_> = world
            .queue
            .iter()
            .filter(|(host, _)| *host == at)
            .filter_map(|(_, effect)| match effect {
                MoveEffect::Fetch { source, .. } => Some(*source),
                _ => None,
            })
            .collect();
        assert!(fetches.len() <= TRANSFERS_MAX);
        for source in &fetches {
            let same = fetches.iter().filter(|other| *other == source).count();
            assert!(same <= TRANSFERS_PER_SOURCE_MAX);
        }
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed, HOSTS, &[0, 1, 2, 3]);
    let objects = objects();
    let mut wiped = false;
    // A host that owns nothing either has weight 0 and may return, or has left for good.
    let hosts_return = seed % 4 != 3;
    let mut left = Vec::new();
    world.hosts.iter_mut().for_each(|host| host.stays_member = hosts_return);
    for _ in 0..STEPS {
        match world.rng.below(100) {
            0..=24 => {
                let at = world.pick(HOSTS);
                world.poll(at);
            }
            25..=64 => perform_one(&mut world),
            65..=79 => {
                let object = objects[world.pick(objects.len())].clone();
                world.write(&object);
            }
            80..=87 => world.pass(Duration::from_millis(700)),
            88..=90 => world.gossip(),
            91..=93 => {
                let at = world.pick(HOSTS);
                world.crash_worker(at);
            }
            94..=95 => {
                // One host at a time.
                let down = world.hosts.iter().position(|host| !host.up);
                let at = down.unwrap_or_else(|| world.pick(HOSTS));
                world.hosts[at].up = down.is_some();
            }
            96 if !wiped && world.hosts.iter().all(|host| host.up) => {
                wiped = true;
                let at = world.pick(HOSTS);
                // With W = 2 the cluster survives the loss of one disk, if anti-entropy has
                // finished a round before.
                world.settle();
                world.equalize();
                world.wipe(at);
                // The old report of the wiped host expires after a short time.
                world.pass(Duration::from_secs(15));
            }
            97 => {
                let owners = owners(&mut world);
                if hosts_return || !owners.iter().any(|host| left.contains(host)) {
                    left.extend(world.owners.iter().copied().filter(|host| !owners.contains(host)));
                    world.change(&owners);
                }
            }
            99 => {
                let n = 2 + u8::from(world.rng.chance(1, 2));
                world.set_n("two", n);
            }
            98 => world.pass(Duration::from_secs(30)),
            _ => {}
        }
        check_bounds(&world);
        world.check_reads();
    }
    world.settle();
    world.check_settled();
}

/// Host 1 gives up a partition under the ring `between`, but its worker does not run. After some
/// writes it gets the partition back, in the place of host 2.
fn return_before_handover(between: &[usize], members: &[usize]) -> World {
    let mut world = World::new(0, 4, &[0, 1, 2, 3]);
    for at in members {
        world.hosts[*at].stays_member = true;
    }
    world.change(between);
    for _ in 0..300 {
        for at in [0, 2, 3] {
            world.poll(at);
        }
        perform_one(&mut world);
        world.pass(Duration::from_secs(1));
    }
    for object in objects().iter().cycle().take(500) {
        world.write(object);
    }
    world.change(&[3, 0, 1, 3]);
    world
}

#[test]
fn no_read_misses_a_write_when_a_drained_member_returns() {
    return_before_handover(&[3, 2, 0, 3], &[1, 2]).check_reads();
}

#[test]
fn no_read_misses_a_write_when_a_former_holder_replaces_a_leaving_host() {
    return_before_handover(&[3, 2, 0, 1], &[]).check_reads();
}

#[test]
fn nothing_is_lost_and_no_reader_misses_a_write() {
    for seed in 0..u64::from(count(SEEDS)) {
        println!("seed {seed}");
        run(seed);
    }
}
