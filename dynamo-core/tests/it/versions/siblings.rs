//! Siblings that a put removes, and siblings that it keeps. The tests cover exact supersession,
//! bounded siblings, idempotent replays, lost epochs and skewed clocks.

use std::collections::BTreeSet;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{ActorId, PutId};
use dynamo_core::limits::{FORGOTTEN_EPOCHS_MAX, SIBLINGS_MAX};
use dynamo_core::params::Reconciliation;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Action;
use dynamo_core::versions::apply::merge::merge;
use dynamo_core::versions::apply::put::{PutRefusal, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::{Content, Record};
use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
use simulation::model::events_of;
use simulation::strategy;
use simulation::values::{context_of, node, put, text, text_of};

pub(super) const NOW: WallMs = WallMs(1_700_000_000_000);

pub(super) fn actor(number: u128) -> Actor {
    Actor::resumed(node(number), 1)
}

pub(super) fn values(record: &Record) -> BTreeSet<String> {
    record.siblings().filter_map(|sibling| text_of(&sibling.content)).collect()
}

fn written(record: &Record, id: u128, context: Option<CausalContext>, by: &mut Actor) -> Record {
    coordinate_put(record, &put(id, context), by, NOW).expect("a legal put").record
}

proptest! {
    #![proptest_config(simulation::strategy::cases(600))]

    /// A put with context c removes exactly the siblings whose dots c covers, and adds its own. The
    /// new record covers the old one, the context and the new dot.
    #[test]
    fn a_put_removes_exactly_the_siblings_in_its_context(
        local in strategy::records(),
        context in proptest::option::of(strategy::contexts()),
        epoch in 0u64..4,
    ) {
        let mut by = Actor::resumed(node(0), epoch);
        let command = put(u128::MAX, context.clone());
        let mut outcome = coordinate_put(&local, &command, &mut by, NOW);
        // Real clocks need one new epoch. In these clocks the counters of every epoch may be
        // exhausted.
        for _ in 0..4 {
            if let Err(PutRefusal::LostCounter { seen }) = outcome {
                let before = by.id().epoch;
                prop_assert!(by.on_loss(seen));
                if by.id().epoch == before {
                    return Ok(()); // The last epoch of all.
                }
                outcome = coordinate_put(&local, &command, &mut by, NOW);
            }
        }
        let minted = outcome.expect("a legal put");
        let covered = |dot: &Dot| context.as_ref().is_some_and(|c| c.clock.covers(dot));
        let mut expected: BTreeSet<Dot> =
            local.siblings().map(|s| s.dot).filter(|dot| !covered(dot)).collect();
        prop_assert!(expected.insert(minted.dot), "the dot is new");
        prop_assert!(!local.clock().covers(&minted.dot) && !covered(&minted.dot));
        let left: BTreeSet<Dot> = minted.record.siblings().map(|s| s.dot).collect();
        prop_assert_eq!(left, expected);
        let mut clock = local.clock().clone();
        clock.merge(minted.delta.clock());
        prop_assert_eq!(minted.record.clock(), &clock);
        prop_assert_eq!(minted.delta.sibling_count(), 1);
        prop_assert_eq!(&local.sync(&minted.delta), &minted.record);
    }

    /// A clock behaves as the set of its dots. This holds for questions about a dot, about other
    /// clocks and about the clock itself, in whatever order the dots came in.
    #[test]
    fn a_clock_is_the_set_of_its_dots(
        runs in proptest::collection::vec((0u64..3, 1u64..14, 0u64..4), 0..12),
        more in proptest::collection::vec((0u64..3, 1u64..14, 0u64..4), 0..12),
    ) {
        let build = |runs: &[(u64, u64, u64)]| {
            let (mut clock, mut set) = (Dvv::new(), BTreeSet::new());
            for (epoch, first, length) in runs {
                let actor = ActorId { node: node(0), epoch: *epoch };
                for counter in *first..=first + length {
                    clock.insert(Dot { actor, counter }, NOW);
                    set.insert(Dot { actor, counter });
                }
            }
            (clock, set)
        };
        let ((a, set_a), (b, set_b)) = (build(&runs), build(&more));
        let dots = |clock: &Dvv| events_of(&Record::new(clock.clone(), []));
        prop_assert_eq!(&dots(&a), &set_a);
        prop_assert_eq!(a.descends(&b), set_a.is_superset(&set_b));
        prop_assert_eq!(a == b, set_a == set_b);
        let mut both = a.clone();
        both.merge(&b);
        prop_assert_eq!(dots(&both), set_a.union(&set_b).copied().collect::<BTreeSet<_>>());
        for epoch in 0..3 {
            let actor = ActorId { node: node(0), epoch };
            let highest = set_a.iter().filter(|d| d.actor == actor).map(|d| d.counter).max();
            prop_assert_eq!(a.highest(actor), highest.unwrap_or(0));
        }
        let missing = set_b.difference(&set_a).map(|dot| dot.actor.epoch).max();
        prop_assert_eq!(b.unheld_epoch(node(0), &a), missing);
        prop_assert_eq!(b.unheld_epoch(node(1), &a), None);
    }

    /// Deltas that are delivered repeatedly and in any order end in the same record.
    #[test]
    fn deltas_commute(seed in any::<u64>()) {
        let mut rng = SplitMix::new(seed);
        let (mut by, mut record, mut deltas, mut context) = (actor(0), Record::default(), vec![], None);
        for id in 0..12 {
            let minted = coordinate_put(&record, &put(id, context.clone()), &mut by, NOW)
                .expect("a legal put");
            record = minted.record;
            deltas.push(minted.delta.clone());
            context = match rng.below(3) {
                0 => None,
                1 => Some(context_of(&minted.delta)),
                _ => Some(context_of(&record)),
            };
        }
        let mut other = Record::default();
        for _ in 0..60 {
            let index = usize::try_from(rng.below(12)).expect("small");
            other = merge(&other, &deltas[index], node(1), Reconciliation::Siblings).record;
        }
        for delta in &deltas {
            other = merge(&other, delta, node(1), Reconciliation::Siblings).record;
        }
        prop_assert_eq!(other, record);
    }
}

/// After Riak's `sibling_explosion`: two clients each continue from their own last answer, and
/// leave at most two siblings. If they merge the values that they read, no value is ever missing.
#[test]
fn two_interleaved_clients_leave_two_siblings() {
    // Without reading, each client supersedes its own last value.
    let (mut by, mut record) = (actor(0), Record::default());
    let mut contexts = [None, None];
    for round in 0..100u128 {
        for (client, context) in contexts.iter_mut().enumerate() {
            let id = round * 2 + client as u128;
            let minted = coordinate_put(&record, &put(id, context.take()), &mut by, NOW)
                .expect("a legal put");
            *context = Some(context_of(&minted.delta));
            record = minted.record;
            assert!(record.sibling_count() <= 2);
        }
    }
    assert_eq!(values(&record), BTreeSet::from(["198".to_owned(), "199".to_owned()]));
    // Each client writes the union of the values read, one write late. The union stays complete.
    let (mut by, mut record) = (actor(0), Record::default());
    let mut reads: [(Option<CausalContext>, BTreeSet<u128>); 2] = Default::default();
    for id in 0..200u128 {
        let (context, mut set) = reads[usize::from(id % 2 == 1)].clone();
        set.insert(id);
        let mut command = put(id, context);
        command.action =
            text(&set.iter().map(u128::to_string).collect::<Vec<_>>().join(" ")).into();
        record = coordinate_put(&record, &command, &mut by, NOW).expect("a legal put").record;
        assert!(record.sibling_count() <= 2);
        let union = record
            .siblings()
            .filter_map(|sibling| text_of(&sibling.content))
            .flat_map(|text| {
                text.split(' ').map(|n| n.parse().expect("number")).collect::<Vec<_>>()
            })
            .collect::<BTreeSet<u128>>();
        assert_eq!(union.len() as u128, id + 1, "the union is complete");
        reads[usize::from(id % 2 == 1)] = (Some(context_of(&record)), union);
    }
}

/// Blind writers are refused at the cap. The record does not change, and the error names the
/// solution.
#[test]
fn blind_writers_are_capped() {
    let (mut by, mut record) = (actor(0), Record::default());
    for id in 0..SIBLINGS_MAX as u128 {
        record = written(&record, id, None, &mut by);
    }
    assert_eq!(record.sibling_count(), SIBLINGS_MAX);
    let Err(PutRefusal::TooManySiblings { record: refused }) =
        coordinate_put(&record, &put(1_000, None), &mut by, NOW)
    else {
        panic!("the cap holds");
    };
    assert_eq!(*refused, record, "the stored data is unchanged");
    // A put that supersedes one sibling and adds one is permitted. A put with the full context
    // resolves all.
    let first = record.siblings().next().expect("full").dot;
    let mut one = CausalContext::default();
    one.clock.insert(first, NOW);
    assert_eq!(written(&record, 1_001, Some(one), &mut by).sibling_count(), SIBLINGS_MAX);
    let resolved = written(&record, 1_002, Some(context_of(&refused)), &mut by);
    assert_eq!(values(&resolved), BTreeSet::from(["1002".to_owned()]));
    // Merges from several coordinators may exceed the cap. Then each put that reduces the siblings
    // is accepted.
    let mut other = actor(1);
    let second = written(&Record::default(), 2_000, None, &mut other);
    let over = record.sync(&second);
    assert_eq!(over.sibling_count(), SIBLINGS_MAX + 1);
    assert!(matches!(
        coordinate_put(&over, &put(3_000, None), &mut by, NOW),
        Err(PutRefusal::TooManySiblings { .. })
    ));
    let some = Record::new(Dvv::new(), over.siblings().take(5).cloned());
    let fewer = written(&over, 3_001, Some(context_of(&some)), &mut by);
    assert_eq!(fewer.sibling_count(), SIBLINGS_MAX - 3);
}

#[test]
fn a_replayed_put_keeps_its_dot() {
    let mut by = actor(0);
    let command = put(7, None);
    let first = coordinate_put(&Record::default(), &command, &mut by, NOW).expect("put");
    let again = coordinate_put(&first.record, &command, &mut by, NOW).expect("replay");
    assert!(again.replayed && !first.replayed);
    assert_eq!((again.dot, &again.record), (first.dot, &first.record));
    // The same id with another value is an error of the caller, not a second version.
    let mut other = command.clone();
    other.action = Content::Tombstone.into();
    assert_eq!(
        coordinate_put(&first.record, &other, &mut by, NOW),
        Err(PutRefusal::IdempotencyMismatch)
    );
    // Another coordinator may make a second dot for the put. Readers see both dots as one put, and
    // the context covers both.
    let elsewhere = coordinate_put(&Record::default(), &command, &mut actor(1), NOW).expect("put");
    let both = first.record.sync(&elsewhere.record);
    assert_eq!((both.sibling_count(), both.visible(NOW).len()), (2, 1));
    let resolved = written(&both, 8, Some(context_of(&both)), &mut by);
    assert_eq!(resolved.sibling_count(), 1);
}

/// A context that shows a lost dot ends the epoch once, and the put succeeds.
#[test]
fn a_context_that_shows_a_lost_dot_ends_the_epoch_once() {
    let mut by = actor(0);
    let lost = written(&Record::default(), 1, None, &mut by);
    let command = put(2, Some(context_of(&lost)));
    let refused = coordinate_put(&Record::default(), &command, &mut by, NOW);
    assert_eq!(refused, Err(PutRefusal::LostCounter { seen: 1 }));
    assert!(by.on_loss(1));
    let minted = coordinate_put(&Record::default(), &command, &mut by, NOW).expect("second try");
    assert_eq!((minted.dot.actor.epoch, minted.dot.counter), (2, 1));
    assert_eq!(values(&lost.sync(&minted.delta)), BTreeSet::from(["2".to_owned()]));
    // The next put of that key needs no new epoch.
    written(&minted.record, 3, Some(context_of(&minted.record)), &mut by);
    assert_eq!(by.id().epoch, 2);
    // Another key has lost a write of the same epoch, which has ended already.
    coordinate_put(&Record::default(), &command, &mut by, NOW).expect("no second epoch");
}

/// A clock with a counter that was never minted costs an epoch, but no write. No client can sign
/// such a clock.
#[test]
fn a_forged_counter_covers_no_later_write() {
    let forged_counter = 1u64 << 63;
    let mut victim = actor(0);
    let mut forged = CausalContext::default();
    forged.clock.insert_up_to(victim.id(), forged_counter, NOW);
    let poisoned = coordinate_put(&Record::default(), &put(1, Some(forged)), &mut actor(1), NOW)
        .expect("another node cannot know");
    let before = written(&Record::default(), 2, None, &mut victim);
    let merged = merge(&before, &poisoned.delta, victim.id().node, Reconciliation::Siblings);
    let seen = merged.lost_epoch.expect("the victim sees dots that it never minted");
    assert!(victim.on_loss(seen));
    let after = written(&merged.record, 3, None, &mut victim);
    assert!(values(&after).contains("3"));
    assert!(values(&after.sync(&poisoned.record)).contains("3"), "and it stays");
}

#[test]
fn an_exhausted_counter_ends_the_epoch() {
    let mut by = actor(0);
    let mut clock = Dvv::new();
    clock.insert_up_to(by.id(), u64::MAX, NOW);
    let local = Record::new(clock, []);
    assert_eq!(
        coordinate_put(&local, &put(1, None), &mut by, NOW),
        Err(PutRefusal::LostCounter { seen: 1 })
    );
    assert!(by.on_loss(1));
    let minted = coordinate_put(&local, &put(1, None), &mut by, NOW).expect("a new epoch");
    assert_eq!((minted.dot.actor.epoch, minted.dot.counter), (2, 1));
}

#[test]
fn an_unused_epoch_is_kept() {
    let mut fresh = Actor::restarted(node(0), 4);
    assert_eq!(fresh.id().epoch, 5);
    assert!(!fresh.on_loss(4), "nothing minted, nothing lost");
    assert!(fresh.on_loss(5), "its own epoch was seen: it must end");
    assert_eq!(fresh.id().epoch, 6);
    assert!(fresh.on_loss(9));
    assert!(
        fresh.id().epoch > 9 + FORGOTTEN_EPOCHS_MAX,
        "others may have followed the forgotten one"
    );
    let mut resumed = Actor::resumed(node(0), 4);
    assert!(resumed.on_loss(0), "an epoch of an earlier life counts as used");
    assert_eq!(resumed.id().epoch, 5);
}

/// A clock that ran ahead is no reason to refuse a put. In a last-write-wins bucket the put that
/// follows it still counts as the later one.
#[test]
fn clock_that_ran_ahead_refuses_and_loses_no_put() {
    let ahead = WallMs(NOW.0 + 86_400_000);
    for reconciliation in [Reconciliation::Siblings, Reconciliation::Lww] {
        let mut command = put(1, None);
        command.reconciliation = reconciliation;
        let skewed = coordinate_put(&Record::default(), &command, &mut actor(0), ahead)
            .expect("its own clock");
        for context in [None, Some(context_of(&skewed.record))] {
            let mut next = put(2, context.clone());
            next.reconciliation = reconciliation;
            let minted =
                coordinate_put(&skewed.record, &next, &mut actor(1), NOW).expect("never refused");
            assert!(values(&minted.record).contains("2"));
            let follows = context.is_some() || reconciliation == Reconciliation::Lww;
            assert_eq!(
                follows,
                minted.delta.latest_stamp() > Hlc::at(ahead),
                "follows what it saw"
            );
        }
    }
}

/// Within the tolerance a later write has the greater stamp, whatever the wall clocks show.
#[test]
fn the_causally_later_write_wins() {
    let (mut fast, mut slow) = (actor(0), actor(1));
    let mut first = put(1, None);
    first.reconciliation = Reconciliation::Lww;
    let first =
        coordinate_put(&Record::default(), &first, &mut fast, WallMs(NOW.0 + 25_000)).expect("put");
    let mut second = put(2, Some(context_of(&first.record)));
    second.reconciliation = Reconciliation::Lww;
    let second = coordinate_put(&Record::default(), &second, &mut slow, WallMs(NOW.0 - 25_000))
        .expect("put");
    for order in [[&first.delta, &second.delta], [&second.delta, &first.delta]] {
        let mut record = Record::default();
        for delta in order {
            record = merge(&record, delta, node(5), Reconciliation::Lww).record;
        }
        assert_eq!(values(&record), BTreeSet::from(["2".to_owned()]));
    }
}

#[test]
fn a_value_expires_and_a_tombstone_stays_a_version() {
    let mut by = actor(0);
    let mut command = put(1, None);
    if let Action::Put(value) = &mut command.action {
        value.expires_at = Some(WallMs(NOW.0 + 10));
    }
    let record = coordinate_put(&Record::default(), &command, &mut by, NOW).expect("put").record;
    assert_eq!((record.visible(NOW).len(), record.is_deleted(NOW)), (1, false));
    let then = WallMs(NOW.0 + 10);
    assert_eq!((record.visible(then).len(), record.is_deleted(then)), (0, true));
    assert!(!Record::default().is_deleted(NOW));
    let mut delete = put(2, Some(context_of(&record)));
    (delete.action, delete.put_id) = (Content::Tombstone.into(), PutId(2));
    let deleted = coordinate_put(&record, &delete, &mut by, NOW).expect("delete").record;
    assert!(deleted.is_deleted(NOW) && deleted.sibling_count() == 1);
    let concurrent = record.sync(&written(&record, 3, None, &mut actor(1)));
    let after = deleted.sync(&concurrent);
    assert_eq!(values(&after), BTreeSet::from(["3".to_owned()]), "a concurrent put survives");
}
