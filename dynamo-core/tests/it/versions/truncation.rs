//! The truncation that hosts of release 0.9.0 order changes no sibling.

use std::collections::BTreeMap;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::limits::CLOCK_RETIRE_AGE_MS;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::version7::{may_truncate, superseded_at, truncate};
use simulation::values::{context_of, put};

use super::siblings::{NOW, actor, values};

const OLD: WallMs = WallMs(NOW.0 - CLOCK_RETIRE_AGE_MS - 1);

/// A record with `count` actors, each entry as old as given, and a live sibling of actor 0.
fn crowded(count: u64, at: impl Fn(u64) -> WallMs) -> Record {
    let mut clock = Dvv::new();
    for number in 0..count {
        clock.insert_up_to(actor(u128::from(number)).id(), 3, at(number));
    }
    let mut by = actor(0);
    let local = Record::new(clock, []);
    let command = put(1, Some(context_of(&local)));
    coordinate_put(&local, &command, &mut by, OLD).expect("put").record
}

#[test]
fn truncation_drops_only_safe_entries() {
    let id = |number| actor(number).id();
    let mut loose = Dvv::new();
    loose.insert(Dot { actor: id(1), counter: 9 }, OLD);
    let record = crowded(12, |_| OLD).sync(&Record::new(loose, []));
    // Actor 0 has a sibling, actor 1 has a gap, and actor 2 is the node itself.
    let allowed = [0, 1, 2, 3].map(|number| may_truncate(&record, &[id(number)], id(2)));
    assert_eq!(allowed, [false, false, false, true]);
}

/// Regression: an old value was replaced, its entry was truncated at once, and a snapshot from an
/// hour before brought the value back.
#[test]
fn the_horizon_of_a_truncation_is_the_time_at_which_its_version_was_superseded() {
    let snapshot = crowded(20, |_| OLD);
    let command = put(2, Some(context_of(&snapshot)));
    let minted = coordinate_put(&snapshot, &command, &mut actor(99), NOW).expect("put");
    for record in [snapshot.sync(&minted.delta), minted.record] {
        assert_eq!(superseded_at(&record, &[actor(0).id()]), Some(NOW));
    }
}

/// Some replicas are truncated and one is not. They still hold the same siblings after any further
/// puts. The replica that truncates late brings nothing back.
#[test]
fn truncation_changes_no_sibling() {
    for seed in 0..500 {
        let mut rng = SplitMix::new(seed);
        let record = crowded(16, |number| WallMs(OLD.0 - number));
        let drop: Vec<_> = (10..16).map(|number| actor(number).id()).collect();
        let mut actors: BTreeMap<usize, Actor> = (0..3).map(|n| (n, actor(n as u128))).collect();
        let mut truncated = [record.clone(), record.clone(), record.clone()];
        let mut whole = truncated.clone();
        truncated[..2].iter_mut().for_each(|record| truncate(record, &drop));
        for id in 100..120 {
            let at = usize::try_from(rng.below(3)).expect("small");
            let to = usize::try_from(rng.below(3)).expect("small");
            if rng.chance(1, 2) {
                let from = usize::try_from(rng.below(3)).expect("small");
                let context = [None, Some(context_of(&truncated[from]))]
                    [usize::from(rng.chance(3, 4))]
                .clone();
                // Both records must mint the same dots, so each uses a copy of the same actor.
                let by = actors.get_mut(&at).expect("one of three");
                let mut duplicate = *by;
                let command = put(id, context);
                let minted = coordinate_put(&truncated[at], &command, by, NOW).expect("put");
                truncated[at] = minted.record;
                let minted =
                    coordinate_put(&whole[at], &command, &mut duplicate, NOW).expect("put");
                whole[at] = minted.record;
            } else {
                truncated[to] = truncated[to].sync(&truncated[at]);
                whole[to] = whole[to].sync(&whole[at]);
            }
            for index in 0..3 {
                assert_eq!(values(&truncated[index]), values(&whole[index]), "seed {seed}");
            }
        }
    }
}
