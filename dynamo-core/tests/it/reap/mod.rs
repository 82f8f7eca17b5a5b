//! Dead records are removed only if no replica can bring them back. Old epochs are retired only if
//! every replica has all their writes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod age;
mod early;
mod pauses;
mod retirement;
mod spread;
mod strays;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::{ActorId, ClusterId, Incarnation, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{CLOCK_RETIRE_AGE_MS, TOMBSTONE_GRACE_MS_DEFAULT};
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::regions::far;
use dynamo_core::repair::merkle::KeyEntry;
use dynamo_core::repair::messages::reap::{
    ReapAction, ReapCheckResponse, ReapPresence, ReapQuery, ReapResult,
};
use dynamo_core::repair::reap::{
    Candidate, NotNow, ReapEffect, ReapEvent, ReapRound, must_end_epoch,
};
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::merge::merge_in;
use dynamo_core::versions::apply::put::{PutRefusal, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::idempotency::cache::PutsOf;
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::{Content, Record};
use simulation::values::{context_of, node, put, truncated};

const THEN: WallMs = WallMs(1_700_000_000_000);
const GRACE: Duration = Duration::from_millis(TOMBSTONE_GRACE_MS_DEFAULT);
const RING: RingVersion = RingVersion { number: 5, hash: 5 };
const P: PartitionId = PartitionId(0);

fn now() -> WallMs {
    THEN.plus(GRACE).plus(Duration::from_secs(5))
}

fn object() -> ObjectKey {
    ObjectKey::parse("cart", "k").unwrap()
}

/// Five nodes; all except the last are members. Partition 0 belongs to the first three in order.
pub(crate) fn view(holders: &[u128]) -> Arc<ClusterView> {
    view_with_states(holders, &[0, 1, 2, 3])
}

fn view_with_states(holders: &[u128], known: &[u128]) -> Arc<ClusterView> {
    let partitions = Partitions::new(4).unwrap();
    let info = |number: u128| NodeInfo {
        id: node(number),
        name: format!("n{number}"),
        zone: None,
        weight: 100,
        addresses: Addresses::default(),
        status: if number == 4 { MemberStatus::Removed } else { MemberStatus::Member },
        incarnation: Incarnation(1),
        holds: holders.contains(&number).then(|| PartitionSet::full(partitions)),
        store_id: known.contains(&number).then_some(StoreId(1)),
        founding_store: None,
        epoch: 1,
        buckets: None,
    };
    let snapshot = RingSnapshot {
        nodes: (0..5).map(info).collect(),
        owners: vec![Some(0), Some(1), Some(2), Some(3)],
        ..RingSnapshot::empty(ClusterId(1), RING, partitions)
    };
    Arc::new(ClusterView::from_snapshot(snapshot).unwrap())
}

/// An object of partition 0.
fn here() -> ObjectKey {
    let partitions = Partitions::new(4).unwrap();
    (0..100)
        .map(|key| ObjectKey::parse("cart", &format!("k{key}")).unwrap())
        .find(|object| partitions.of(object.position()) == P)
        .unwrap()
}

fn tombstone() -> Record {
    let mut actor = Actor::restarted(node(1), 0);
    let value = coordinate_put(&Record::default(), &put(1, None), &mut actor, THEN).unwrap();
    let context = Some(context_of(&value.record));
    let delete = PutCommand { action: Content::Tombstone.into(), ..put(2, context) };
    coordinate_put(&value.record, &delete, &mut actor, THEN).unwrap().record
}

fn candidate(record: &Record) -> Candidate {
    Candidate::of_record(&here(), record, now(), GRACE).unwrap()
}

fn answer(digest: Option<RecordDigest>, hint: bool) -> ReapCheckResponse {
    let presence = vec![ReapPresence { digest, hint, ..Default::default() }];
    ReapCheckResponse { ring: RING, store: StoreId(1), epoch: 1, presence, actors: Vec::new() }
}

/// Starts a round for `record` and answers for every node. Returns the resulting effects.
fn decide(
    record: &Record,
    answers: &BTreeMap<u128, Option<ReapCheckResponse>>,
) -> (ReapRound, Vec<ReapEffect>) {
    let view = view(&[0, 1, 2, 3]);
    let (mut round, asked) =
        ReapRound::start(node(0), view, P, vec![candidate(record)], now()).unwrap();
    assert_eq!(asked.len(), 4, "all that may hold anything, and nobody else");
    let mut last = Vec::new();
    for effect in asked {
        let ReapEffect::Check { node: asked, queries } = effect else { panic!("{effect:?}") };
        assert_eq!(queries, [ReapQuery { object: here(), epochs: Vec::new() }]);
        let number = asked.0 - node(0).0;
        let answer = answers[&number].clone();
        let effects = round.on_event(ReapEvent::Checked { node: asked, answer });
        if !effects.is_empty() {
            last = effects;
        }
    }
    (round, last)
}

fn all_agree(record: &Record) -> BTreeMap<u128, Option<ReapCheckResponse>> {
    let digest = Some(RecordDigest::of(record));
    let of = |number: u128| (number, Some(answer(digest.filter(|_| number < 3), false)));
    (0..4).map(of).collect()
}

#[test]
fn a_tombstone_is_removed_if_all_agree_and_locally_last() {
    let record = tombstone();
    let (mut round, mut effects) = decide(&record, &all_agree(&record));
    let mut order = Vec::new();
    while let [ReapEffect::Reap { node, ring, items }] = effects.as_slice() {
        assert_eq!((*ring, items.len()), (RING, 1));
        assert_eq!(items[0].action, ReapAction::Remove);
        order.push(*node);
        let results = Some(vec![ReapResult::Done]);
        effects = round.on_event(ReapEvent::Reaped { node: *node, results });
    }
    assert_eq!(order, [node(2), node(1), node(0)]);
    let [ReapEffect::Over(Ok(counts))] = effects.as_slice() else { panic!("{effects:?}") };
    assert_eq!((counts.candidates, counts.allowed, counts.removed), (1, 1, 1));
}

#[test]
fn a_tombstone_stays_unless_all_agree() {
    let record = tombstone();
    let same = Some(RecordDigest::of(&record));
    let other_ring = |digest| {
        let ring = RingVersion { number: 4, hash: 4 };
        Some(ReapCheckResponse { ring, ..answer(digest, false) })
    };
    let recent = |digest| {
        let presence = vec![ReapPresence { digest, hint: false, recent: true, retained: false }];
        Some(ReapCheckResponse { presence, ..answer(digest, false) })
    };
    let allowed = NotNow::NothingAllowed;
    let cases = [
        ("an owner heard of it just now", 2, recent(same), allowed),
        ("an owner does not have it", 1, Some(answer(None, false)), allowed),
        ("an owner has another record", 2, Some(answer(Some(RecordDigest(1)), false)), allowed),
        ("an owner could not read it", 2, Some(answer(Some(RecordDigest(0)), false)), allowed),
        ("an owner has a hint", 1, Some(answer(same, true)), allowed),
        ("another node has a hint", 3, Some(answer(None, true)), allowed),
        ("another node has an older copy", 3, Some(answer(Some(RecordDigest(1)), false)), allowed),
        ("a node is down", 3, None, NotNow::Unanswered(node(3))),
        ("a node is behind", 3, other_ring(None), NotNow::OtherRing(node(3))),
    ];
    for (what, number, said, expected) in cases {
        let mut answers = all_agree(&record);
        answers.insert(number, said);
        let (_, effects) = decide(&record, &answers);
        assert_eq!(effects, [ReapEffect::Over(Err(expected))], "{what}");
    }
    let mut short = all_agree(&record);
    short.insert(3, Some(ReapCheckResponse { presence: Vec::new(), ..answer(None, false) }));
    let (_, effects) = decide(&record, &short);
    assert_eq!(effects, [ReapEffect::Over(Err(NotNow::Unanswered(node(3))))]);
}

#[test]
fn a_copy_outside_the_owners_is_removed_first() {
    let record = tombstone();
    let mut answers = all_agree(&record);
    answers.insert(3, Some(answer(Some(RecordDigest::of(&record)), false)));
    let (mut round, effects) = decide(&record, &answers);
    let [ReapEffect::Reap { node: first, .. }] = effects.as_slice() else { panic!("{effects:?}") };
    assert_eq!(*first, node(3));
    // The copy was written meanwhile, so the owners keep theirs.
    let results = Some(vec![ReapResult::Changed]);
    let effects = round.on_event(ReapEvent::Reaped { node: node(3), results });
    let [ReapEffect::Over(Ok(counts))] = effects.as_slice() else { panic!("{effects:?}") };
    assert_eq!((counts.allowed, counts.removed), (1, 0));
    let (mut round, _) = decide(&record, &answers);
    let effects = round.on_event(ReapEvent::Reaped { node: node(3), results: None });
    assert_eq!(effects, [ReapEffect::Over(Err(NotNow::Unanswered(node(3))))]);
}

#[test]
fn nothing_is_removed_while_a_former_member_may_still_be_leaving() {
    let answers = all_agree(&tombstone()).into_iter();
    let answers = answers.map(|(number, answer)| (node(number), answer.unwrap())).collect();
    let cases: [(&[u128], _); 3] =
        [(&[0, 1, 2], Some(NotNow::StatesMissing)), (&[0, 1, 2, 3], None), (&[0, 1, 2, 4], None)];
    for (known, refusal) in cases {
        let view = view_with_states(&[0, 1, 2], known);
        assert_eq!(far::presence(&view, &[here()], &answers).is_none(), refusal.is_some());
        let round = ReapRound::start(node(0), view, P, vec![candidate(&tombstone())], now());
        assert_eq!(round.err(), refusal);
    }
}

#[test]
fn rounds_begin_only_if_all_copies_are_in_place() {
    let start = |me: u128, holders: &[u128]| {
        let candidates = vec![candidate(&tombstone())];
        ReapRound::start(node(me), view(holders), P, candidates, now()).map(|_| ())
    };
    assert_eq!(start(0, &[0, 1, 2]), Ok(()));
    assert_eq!(start(1, &[0, 1, 2]), Err(NotNow::NotFirstOwner));
    assert_eq!(start(0, &[0, 1]), Err(NotNow::Unsettled));
    let elsewhere = (0..100)
        .map(|key| ObjectKey::parse("cart", &format!("k{key}")).unwrap())
        .find(|object| Partitions::new(4).unwrap().of(object.position()) != P)
        .unwrap();
    let stranger = Candidate::of_record(&elsewhere, &tombstone(), now(), GRACE).unwrap();
    let none = ReapRound::start(node(0), view(&[0, 1, 2]), P, vec![stranger], now());
    assert_eq!(none.map(|_| ()), Err(NotNow::NothingAllowed));
}

#[test]
fn candidate_messages_have_the_golden_form() {
    use dynamo_core::id::PartitionId;
    use dynamo_core::repair::messages::reap::{
        CandidateKind, CandidatesRequest, CandidatesResponse,
    };
    use dynamo_core::repair::messages::tree::KeysResponse;

    use crate::regions::line;

    let request = |kind, cursor| CandidatesRequest { partition: PartitionId(3), kind, cursor };
    let lines = [
        line("dead", &request(CandidateKind::DeadBefore(WallMs(5)), None)),
        line("clocks", &request(CandidateKind::LongClock, Some(vec![1]))),
        line(
            "page",
            &CandidatesResponse {
                found: KeysResponse::new([], None),
                cursor: Some(vec![1]),
                retained: None,
            },
        ),
        line(
            "retained",
            &CandidatesResponse {
                found: KeysResponse::new([], None),
                cursor: None,
                retained: Some(7),
            },
        ),
    ];
    assert_eq!(lines.concat(), include_str!("../../../testdata/golden/reap_candidates_v1.txt"));
}

#[test]
fn only_old_dead_records_are_candidates() {
    let record = tombstone();
    let of = |record: &Record, at| Candidate::of_record(&object(), record, at, GRACE).is_some();
    assert!(!of(&record, THEN.plus(GRACE)), "not a moment too early");
    assert!(of(&record, now()));
    let mut actor = Actor::restarted(node(1), 0);
    let live = coordinate_put(&record, &put(3, None), &mut actor, THEN).unwrap().record;
    assert!(!of(&live, now()));
    assert!(!of(&Record::default(), now()));
    let digest = RecordDigest::of(&record);
    let entry = |dead_since| KeyEntry { object: object(), digest, dead_since };
    assert!(Candidate::of_entry(&entry(None), now(), GRACE).is_none());
    assert!(Candidate::of_entry(&entry(Some(now())), now(), GRACE).is_none());
    assert!(Candidate::of_entry(&entry(Some(THEN)), now(), GRACE).is_some());
}

#[test]
fn a_reaped_key_is_written_again_under_a_new_epoch() {
    let record = tombstone();
    let mut actor = Actor::resumed(node(1), 1);
    assert!(must_end_epoch(&record, actor.id()), "counters were minted under it");
    assert!(!must_end_epoch(&record, ActorId { node: node(1), epoch: 2 }), "once per grace");
    assert!(!must_end_epoch(&record, ActorId { node: node(2), epoch: 1 }));
    let behind = record.clone();
    // Without the rule the new put takes a counter that a replica one step behind covers.
    let reused = coordinate_put(&Record::default(), &put(9, None), &mut actor.clone(), now());
    let reused = reused.unwrap();
    assert!(behind.sync(&reused.delta).sibling(&reused.dot).is_none(), "swallowed");
    assert!(actor.on_loss(0));
    let minted = coordinate_put(&Record::default(), &put(9, None), &mut actor, now()).unwrap();
    assert!(behind.sync(&minted.delta).sibling(&minted.dot).is_some());
    // An old context is accepted, and ends no epoch.
    let epoch = actor.id().epoch;
    let again = put(10, Some(context_of(&behind)));
    let minted = coordinate_put(&minted.record, &again, &mut actor, now()).unwrap();
    assert_eq!((actor.id().epoch, minted.replayed), (epoch, false));
}

/// A record with a clock entry of node 1 in epoch 1, written at `THEN`, below a version of node 2.
fn long_clock() -> Record {
    let mut old = Actor::restarted(node(1), 0);
    let mut record =
        coordinate_put(&Record::default(), &put(1, None), &mut old, THEN).unwrap().record;
    for number in 2..13 {
        let mut other = Actor::restarted(node(number), 0);
        let next = put(number, Some(context_of(&record)));
        let at = THEN.plus(Duration::from_secs(u64::try_from(number).unwrap()));
        record = coordinate_put(&record, &next, &mut other, at).unwrap().record;
    }
    record
}

#[test]
fn truncated_clock_entries_do_not_count_as_lost() {
    let full = long_clock();
    let late = THEN.plus(Duration::from_millis(CLOCK_RETIRE_AGE_MS + 60_000));
    let short = truncated(&full, ActorId { node: node(1), epoch: 1 });

    let me = ActorId { node: node(1), epoch: 7 };
    let (siblings, none) = (Reconciliation::Siblings, PutsOf::default());
    let lost = |present| merge_in(&short, &full, present, siblings, none).lost_epoch;
    assert_eq!(lost(me), None, "a late replica shows it again");
    let same = ActorId { node: node(1), epoch: 1 };
    assert_eq!(lost(same), Some(1), "the present epoch is never truncated");

    let mut actor = Actor::resumed(node(1), 7);
    let old_context = put(50, Some(context_of(&full)));
    coordinate_put(&short, &old_context, &mut actor, late).unwrap();
    assert_eq!(actor.id().epoch, 7, "an old context ends no epoch");
    let mut actor = Actor::resumed(node(1), 1);
    let refused = coordinate_put(&short, &old_context, &mut actor, late);
    assert_eq!(refused, Err(PutRefusal::LostCounter { seen: 1 }));
}

/// Regression: a context has no times, so a truncated entry came back as a recent one, and its node
/// reported a lost write.
#[test]
fn a_context_from_before_a_truncation_ends_no_epoch() {
    let late = THEN.plus(Duration::from_millis(CLOCK_RETIRE_AGE_MS + 60_000));
    let (mut me, mut other) = (Actor::resumed(node(1), 7), Actor::resumed(node(2), 7));
    let update = put(50, Some(context_of(&long_clock())));
    let read = coordinate_put(&long_clock(), &update, &mut other, late).unwrap().record;
    let short = truncated(&read, ActorId { node: node(1), epoch: 1 });

    let next = put(51, Some(context_of(&read)));
    coordinate_put(&short, &next, &mut me, late).unwrap();
    let delta = coordinate_put(&short, &next, &mut other, late).unwrap().delta;
    let merged = merge_in(&short, &delta, me.id(), Reconciliation::Siblings, PutsOf::default());
    assert_eq!(merged.lost_epoch, None);
}
