//! Clocks with markers: what they cover, that they converge, and their forms.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use std::collections::BTreeSet;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{ActorId, NodeId};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::{PutRefusal, coordinate_put};
use dynamo_core::versions::client_view::news::{KnownVersions, NextStep, context_at, next_step};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::{Dvv, Run};
use dynamo_core::versions::clock::seen::SeenDots;
use dynamo_core::versions::messages::record::{clock_from_wire, clock_to_wire};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::versions::record::digest::RecordDigest;
use simulation::values::{context_of, node, put, without_provenance};

use super::golden::{check, check_bytes, stored};

const NOW: WallMs = WallMs(1_790_000_000_000);

fn actor(number: u64, epoch: u64) -> ActorId {
    ActorId { node: node(number.into()), epoch }
}

fn all_dots() -> impl Iterator<Item = Dot> {
    let actors = (0..3).flat_map(|number| (0..5).map(move |epoch| actor(number, epoch)));
    actors.flat_map(|actor| (1..12).map(move |counter| Dot { actor, counter }))
}

fn covered(clock: &Dvv) -> BTreeSet<Dot> {
    all_dots().filter(|dot| clock.covers(dot)).collect()
}

/// A clock and the dots that were put into it. Every second one has no markers.
fn any_clock(random: &mut SplitMix) -> (Dvv, BTreeSet<Dot>) {
    let mut clock = Dvv::new();
    let mut dots = BTreeSet::new();
    let has_markers = random.chance(1, 2);
    for _ in 0..random.below(10) {
        let actor = actor(random.below(3), random.below(5));
        if has_markers && random.chance(1, 4) {
            clock.retire(actor, NOW);
            dots.extend(all_dots().filter(|dot| dot.actor.is_up_to(actor)));
        } else {
            let first = 1 + random.below(6);
            let last = first + random.below(3);
            clock.insert_run(Run { actor, first, last, at: NOW });
            dots.extend((first..=last).map(|counter| Dot { actor, counter }));
        }
    }
    (clock, dots)
}

fn shuffle<T>(items: &mut [T], random: &mut SplitMix) {
    items.sort_by_cached_key(|_| random.below(u64::MAX));
}

fn with_marker(record: &Record, last: ActorId) -> Record {
    let mut clock = record.clock().clone();
    clock.retire(last, NOW);
    Record::new(clock, record.siblings().cloned())
}

#[test]
fn clocks_merge_to_the_union_of_their_dots_in_any_order() {
    for seed in 0..500 {
        let mut random = SplitMix::new(seed);
        let mut clocks: Vec<_> = (0..4).map(|_| any_clock(&mut random)).collect();
        let union: BTreeSet<Dot> = clocks.iter().flat_map(|(_, dots)| dots).copied().collect();
        let [one, other] = [(); 2].map(|()| {
            shuffle(&mut clocks, &mut random);
            let mut all = Dvv::new();
            for (clock, dots) in clocks.iter().chain(&clocks[..1]) {
                assert_eq!(all.descends(clock), covered(&all).is_superset(dots), "seed {seed}");
                all.merge(clock);
            }
            all
        });
        assert_eq!(covered(&one), union, "seed {seed}");
        assert_eq!(one, other, "seed {seed}");
        assert_eq!(clock_from_wire(&clock_to_wire(&one)).unwrap(), one, "seed {seed}");
        let seen = SeenDots::of_clock(&one);
        assert!(all_dots().all(|dot| seen.covers(dot) == union.contains(&dot)), "seed {seed}");
    }
}

/// Three replicas write, restart and merge earlier states. A second set does the same without markers.
#[test]
fn markers_change_no_sibling_and_replicas_converge() {
    for seed in 0..300 {
        let mut random = SplitMix::new(seed);
        let mut actors = [0, 1, 2].map(|number| Actor::resumed(node(number), 1));
        let mut replicas: [[Record; 2]; 3] = Default::default();
        let mut earlier = vec![replicas[0].clone()];
        for id in 0..60 {
            let at = usize::try_from(random.below(3)).unwrap();
            let old = earlier[usize::try_from(random.below(earlier.len() as u64)).unwrap()].clone();
            let present = actors[at].id();
            let last = ActorId { epoch: present.epoch - 1, ..present };
            let digest = |pair: &[Record; 2]| RecordDigest::of_epochs(pair[1].clock(), &[last]);
            let is_agreed = replicas.iter().all(|pair| digest(pair) == digest(&replicas[at]));
            let own = &mut replicas[at];
            match random.below(8) {
                0 => actors[at] = Actor::restarted(present.node, present.epoch),
                1 | 2 if is_agreed => own[0] = with_marker(&own[0], last),
                3 | 4 => {
                    for (record, read) in own.iter_mut().zip(&old) {
                        let command = put(id, Some(context_of(read)));
                        let mut by = actors[at];
                        *record = coordinate_put(record, &command, &mut by, NOW).unwrap().record;
                    }
                }
                _ => *own = [0, 1].map(|set| own[set].sync(&old[set])),
            }
            assert!(own[0].siblings().eq(own[1].siblings()), "seed {seed}");
            earlier.push(own.clone());
        }
        let mut states: Vec<&Record> = earlier.iter().flatten().collect();
        let [one, other] = [(); 2].map(|()| {
            shuffle(&mut states, &mut random);
            states.iter().fold(Record::default(), |all, state| all.sync(state))
        });
        assert_eq!(RecordDigest::of(&one), RecordDigest::of(&other), "seed {seed}");
        let whole = replicas.iter().fold(Record::default(), |all, pair| all.sync(&pair[1]));
        assert!(one.siblings().eq(whole.siblings()), "seed {seed}");
    }
}

fn written(record: &Record, by: ActorId) -> Result<Record, PutRefusal> {
    let command = put(by.epoch.into(), Some(context_of(record)));
    let minted = coordinate_put(record, &command, &mut Actor::resumed(by.node, by.epoch), NOW);
    minted.map(|minted| minted.record)
}

#[test]
fn a_node_whose_epoch_was_retired_moves_beyond_the_marker() {
    let record = with_marker(&Record::default(), actor(1, 9));
    assert_eq!(written(&record, actor(1, 4)), Err(PutRefusal::LostCounter { seen: 9 }));
    assert_eq!(written(&record, actor(1, 10)).unwrap().sibling_count(), 1);
}

#[test]
fn a_marker_is_no_news_for_a_watch_and_hides_none() {
    let first = written(&Record::default(), actor(1, 1)).unwrap();
    let second = written(&first, actor(1, 2)).unwrap();
    let seen = KnownVersions { context: context_at(&first, NOW, None), etags: Vec::new() };
    assert_eq!(next_step(&seen, &with_marker(&first, actor(1, 2)), NOW), NextStep::Wait);
    assert_eq!(next_step(&seen, &with_marker(&second, actor(1, 2)), NOW), NextStep::Answer);
}

#[test]
fn a_marker_has_the_golden_forms() {
    let first = ActorId { node: NodeId(7), epoch: 3 };
    let old = without_provenance(&written(&Record::default(), first).unwrap());
    let record = with_marker(&old, first);
    assert!(record.needs_version8(), "although its version is older");
    check_bytes("record_with_marker.hex", &encode_record(b"key", &record));
    assert_eq!(decode_record(b"key", stored("record_with_marker.hex")).unwrap(), record);
    let json = serde_json::to_string(&clock_to_wire(record.clock())).unwrap();
    check("clock_with_marker.txt", &format!("{json}\n{}\n", RecordDigest::of(&record)));
    assert_eq!(&clock_from_wire(&serde_json::from_str(&json).unwrap()).unwrap(), record.clock());
}
