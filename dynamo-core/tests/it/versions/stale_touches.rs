//! Touches whose hosts have missed a later save.

use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::params::Reconciliation::{Lww, Siblings};
use dynamo_core::repair::reap::candidate::dead_at;
use dynamo_core::repair::survey::restore::merge::{MergeEffect, plan_merge};
use dynamo_core::repair::survey::restore::revival::Fate;
use dynamo_core::repair::survey::restore::rollback::{Rollback, Step};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::delete_wins::DeleteRule;
use dynamo_core::versions::apply::merge::merge;
use dynamo_core::versions::apply::put::{PutRefusal, coordinate_put};
use dynamo_core::versions::apply::shed::{awaited_time, next_shed, settled_for_shedding, shed};
use dynamo_core::versions::client_view::news::next_expiry;
use dynamo_core::versions::client_view::{read_view, show_custom_expiry, version_set_etag};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::clock::rank::Rank;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::crdt::visible::{expiries, read_context};
use dynamo_core::versions::lww::proposal::{Proposal, Round};
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::{Record, Sibling, Value};
use simulation::values::without_provenance;

/// So many seconds into a test.
fn second(number: u64) -> WallMs {
    WallMs(1_790_000_000_000 + 1_000 * number)
}

/// A value that is large enough to be shed.
fn save(number: u64, until: u64) -> Action {
    let bytes = format!("{number:<200}").into();
    Action::Put(Value { bytes, expires_at: Some(second(until)), ..Value::default() })
}

fn touch(until: u64) -> Action {
    Action::Touch { expires_at: Some(second(until)) }
}

fn command(at: u64, action: Action) -> PutCommand {
    let first = PutCommand::new(PutId(at.into()), action);
    PutCommand { reconciliation: Lww, has_read: true, ..first }
}

/// Every write has a host of its own.
fn apply(record: &Record, at: u64, command: &PutCommand) -> Result<Record, PutRefusal> {
    let mut actor = Actor::resumed(NodeId(command.put_id.0 + 1), 1);
    Ok(coordinate_put(record, command, &mut actor, second(at))?.record)
}

fn write(record: &Record, at: u64, action: Action) -> Record {
    apply(record, at, &command(at, action)).expect("a valid write")
}

fn merged(one: &Record, other: &Record) -> Record {
    merge(one, other, NodeId(0), Lww).record
}

/// The number that a reader is shown, and its expiry.
fn shown(record: &Record, at: u64) -> Option<(u64, Option<WallMs>)> {
    let token = |_: &_| Ok::<_, ()>(String::new());
    let (view, values) = read_view(record, second(at), true, None, token).expect("a token");
    assert!(values.len() <= 1, "{record:?}");
    let number = serde_json::from_slice(values.first()?).expect("a number");
    Some((number, view.siblings[0].expires_at))
}

fn until(number: u64, end: u64) -> Option<(u64, Option<WallMs>)> {
    Some((number, Some(second(end))))
}

fn login() -> Record {
    write(&Record::default(), 0, save(1, 60))
}

fn saved() -> Record {
    write(&login(), 10, save(2, 70))
}

fn stale_touch() -> Record {
    write(&login(), 50, touch(110))
}

fn renewed() -> Record {
    merged(&saved(), &stale_touch())
}

#[test]
fn a_renewal_survives_an_earlier_save_that_its_host_has_missed() {
    assert_eq!(shown(&saved(), 80), None);
    assert_eq!(shown(&renewed(), 80), until(2, 110));
}

#[test]
fn a_stale_touch_only_extends_a_value_that_was_saved_before_it() {
    let cases = [
        (10, save(2, 70), until(2, 110)),
        (10, save(2, 200), until(2, 200)),
        (10, save(2, 20), until(2, 110)),
        (55, save(2, 70), until(2, 70)),
        (10, save(2, 5), None),
        (10, Action::Delete, None),
    ];
    for (at, action, expected) in cases {
        let other = write(&login(), at, action.clone());
        let record = merged(&other, &stale_touch());
        assert_eq!(shown(&record, 56), expected, "{action:?} at {at}");
        assert_eq!(record, merged(&stale_touch(), &other));
    }
}

#[test]
fn a_touch_from_before_a_logout_does_not_extend_the_next_login() {
    let deletes = DeleteRule { wins: true, ..DeleteRule::default() };
    let logout = PutCommand { deletes, ..command(10, Action::Delete) };
    let next = write(&apply(&login(), 10, &logout).unwrap(), 20, save(2, 80));
    assert_eq!(shown(&merged(&next, &stale_touch()), 56), until(2, 80));
}

#[test]
fn a_touch_from_before_version_8_is_dropped_as_it_was_then() {
    let record = merged(&saved(), &without_provenance(&stale_touch()));
    assert_eq!((record.sibling_count(), shown(&record, 56)), (1, until(2, 70)));
}

#[test]
fn all_readers_see_one_value_with_the_later_expiry() {
    let (record, now, end) = (renewed(), second(80), second(110));
    assert_eq!((shown(&record, 109), shown(&record, 110)), (until(2, 110), None));
    assert_eq!(version_set_etag(&record, now), version_set_etag(&saved(), second(20)));
    assert_eq!(Vec::from_iter(expiries(&record)), [end]);
    assert_eq!([next_expiry(&record, second(20)), dead_at(&record)], [Some(end); 2]);
    assert!(record.has_expired(end) && !record.has_expired(now));

    let token = |_: &_| Ok::<_, ()>(String::new());
    let (mut view, _) = read_view(&record, now, true, None, token).unwrap();
    show_custom_expiry(&record, now, 60, &mut view);
    assert_eq!(view.custom_expiry, None, "it still slides");

    let lasting = merged(&saved(), &write(&login(), 50, Action::Touch { expires_at: None }));
    assert_eq!(
        (shown(&lasting, 999), NameState::of(&lasting)),
        (Some((2, None)), NameState::Alive)
    );
}

#[test]
fn the_next_write_leaves_one_sibling() {
    let json = r#"{"increment":1}"#;
    let change = ChangeAction::new(Change::parse(json.as_bytes()).unwrap(), json.into());
    let cases = [
        (touch(90), until(2, 90)),
        (save(3, 90), until(3, 90)),
        (Action::Delete, None),
        (ChangeAction { converts: true, ..change }.into(), until(3, 110)),
    ];
    for (action, expected) in cases {
        let record = write(&renewed(), 80, action);
        assert_eq!((record.sibling_count(), shown(&record, 81)), (1, expected));
        assert_eq!(merged(&record, &stale_touch()), record);
    }
}

#[test]
fn a_put_from_a_slow_clock_must_outrank_the_touch_that_it_follows() {
    let rank = Rank { stamp: Hlc::at(second(49)), ..Rank::default() };
    let proposal = Some(Proposal {
        rank,
        round: Round::First,
        deletes_all: false,
        is_repeated: false,
        is_hinted: false,
    });
    let attempt = Attempt { proposal, ..Attempt::default() };
    let put = PutCommand { attempt, ..command(49, save(2, 55)) };
    let touched = Rank { stamp: Hlc::at(second(50)), ..rank };
    assert_eq!(apply(&stale_touch(), 50, &put), Err(PutRefusal::Outranked(touched)));
    assert_eq!(shown(&write(&stale_touch(), 49, save(2, 55)), 50), until(2, 55));
}

#[test]
fn a_renewed_value_is_shed_at_its_later_expiry() {
    let (record, end) = (renewed(), second(110));
    assert_eq!((next_shed(&record), shed(&record, second(109))), (Some(end), record.clone()));
    let marked = shed(&record, end);
    assert!(marked.payload_bytes() < 100);
    assert_eq!(RecordDigest::of(&marked.last_write()), RecordDigest::of(&record));
}

#[test]
fn a_value_that_was_shed_too_early_stays_expired_at_all_replicas() {
    let marked = merged(&shed(&saved(), second(70)), &stale_touch());
    assert_eq!((shown(&marked, 80), shown(&merged(&renewed(), &marked), 80)), (None, None));
}

#[test]
fn only_an_unsettled_last_write_waits_with_shedding() {
    let cases = [
        (second(10), Lww, false, Some(second(10))),
        (second(11), Lww, false, None),
        (second(10), Lww, true, None),
        (second(10), Siblings, false, None),
    ];
    for (settled, reconciliation, is_crowded, expected) in cases {
        let settled = settled_for_shedding(settled, reconciliation, is_crowded);
        assert_eq!(awaited_time(&saved(), second(70), settled, false), expected);
        assert_eq!(awaited_time(&saved(), second(69), settled, false), None);
    }
}

#[test]
fn a_restore_keeps_the_renewal() {
    let plan = plan_merge(&saved(), &renewed(), Lww, second(60), 1);
    assert_eq!(plan.effect, MergeEffect::Changed);
    for rule in [Lww, Siblings] {
        let rollback = Rollback {
            saved_rule: Lww,
            rule,
            delete_wins: false,
            saved_at: second(80),
            is_in_place: false,
            deletes: true,
            keeps_new: false,
            revival: Some(Duration::from_secs(5)),
        };
        let step = rollback.step(&Record::default(), &renewed(), second(90), 1);
        let Step::Restore(record) = step else { panic!("{step:?}") };
        assert_eq!(shown(&record, 90), until(2, 110));
        let earlier = Rollback { saved_at: second(20), ..rollback };
        assert_eq!(earlier.fate(&renewed(), &saved(), second(120)), Fate::Expired);
    }
}

/// The record `after` a write, if its new version is one from before cluster version 8.
fn with_old_version(before: &Record, after: &Record) -> Record {
    let version = |it: &Sibling| {
        let provenance = it.provenance.clone().filter(|_| before.clock().covers(&it.dot));
        Sibling { provenance, ..it.clone() }
    };
    Record::new(after.clock().clone(), after.siblings().map(version))
}

/// The records that four replicas have had during random writes and merges.
fn history(random: &mut SplitMix, is_mixed: bool) -> Vec<Record> {
    let mut replicas = [(); 4].map(|()| login());
    let mut all = Vec::new();
    for at in 1..25 {
        let end = at + 1 + random.below(60);
        let action = match random.below(8) {
            0 if is_mixed => Action::Delete,
            0..=2 => save(at, end),
            _ => touch(end),
        };
        let [here, other] = [(); 2].map(|()| random.below(4) as usize);
        let is_old = is_mixed && random.chance(1, 3);
        let next = PutCommand {
            deletes: DeleteRule { wins: random.chance(1, 2), ..DeleteRule::default() },
            context: read_context(&replicas[here], None).filter(|_| random.chance(1, 2)),
            ..command(at, action)
        };
        if let Ok(record) = apply(&replicas[here], at, &next) {
            replicas[here] =
                if is_old { with_old_version(&replicas[here], &record) } else { record };
        }
        if random.chance(1, 3) {
            replicas[other] = merged(&replicas[other], &replicas[here]);
        }
        all.push(replicas[here].clone());
    }
    all
}

fn in_random_order(records: &[Record], random: &mut SplitMix) -> Record {
    let mut order: Vec<&Record> = records.iter().collect();
    order.sort_by_cached_key(|_| random.next_u64());
    order.into_iter().fold(Record::default(), |all, next| merged(&all, next))
}

#[test]
fn saves_and_touches_merge_to_the_same_in_any_order() {
    let mut renewals = 0;
    for seed in 0..500 {
        let random = &mut SplitMix::new(seed);
        let records = history(random, false);
        let [one, other] = [(); 2].map(|()| in_random_order(&records, random));
        assert_eq!(RecordDigest::of(&one), RecordDigest::of(&other), "seed {seed}");
        renewals += one.sibling_count() - 1;
    }
    assert!(renewals > 50, "{renewals}");
}

/// A touch that meets a delete is dropped for good. So the order can decide whether it renews a later
/// save, but not which value wins, or whether replicas agree.
#[test]
fn replicas_converge_with_deletes_and_writes_of_both_versions() {
    for seed in 0..500 {
        let random = &mut SplitMix::new(seed);
        let records = history(random, true);
        let [a, b, c] = [(); 3].map(|()| in_random_order(&records, random));
        let winner = |record: &Record| record.siblings().max_by_key(|it| it.rank()).cloned();
        assert!(winner(&a).is_some() && winner(&a) == winner(&b), "seed {seed}");
        let all = merged(&merged(&a, &b), &c);
        let digest = RecordDigest::of(&all);
        assert_eq!(RecordDigest::of(&merged(&merged(&c, &a), &b)), digest, "seed {seed}");
        assert!(all.sibling_count() <= 2, "seed {seed}");
        for record in &records {
            assert_eq!(RecordDigest::of(&merged(&all, record)), digest, "seed {seed}");
            assert_eq!(RecordDigest::of(&merged(record, &all)), digest, "seed {seed}");
        }
    }
}
