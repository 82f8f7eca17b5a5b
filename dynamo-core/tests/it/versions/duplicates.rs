//! Duplicate writes: two coordinators have minted the same put. A write that superseded one of the
//! two versions has superseded the put, however late the other version arrives. It supersedes
//! nothing else.
//!
//! In every case coordinators A and B both minted a put `P`. The client of a put `Q` had seen A's
//! version of it.

use std::collections::BTreeSet;

use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::FORWARDED_IDS_MAX;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::merge::{Merged, merge_in};
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put, coordinate_put_in};
use dynamo_core::versions::client_view::write_context;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::stored::fingerprint;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache, PutsOf};
use dynamo_core::versions::idempotency::duplicate::{drop_remembered, join};
use dynamo_core::versions::record::{Content, Record};
use simulation::values::{context_of, node, put, text, text_of};

const NOW: WallMs = WallMs(1_700_000_000_000);
const P: u128 = 7;

fn object() -> ObjectKey {
    ObjectKey::parse("carts", "alice").expect("a legal name")
}

fn values(record: &Record) -> BTreeSet<String> {
    record.siblings().filter_map(|sibling| text_of(&sibling.content)).collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(ToString::to_string).collect()
}

/// The results of `P` and `Q`.
struct Scene {
    a: Minted,
    b: Minted,
    q: Minted,
}

impl Scene {
    /// A and B mint `command`. A then mints `Q` on top of its record.
    fn of(command: &PutCommand) -> Self {
        let (mut one, mut other) = (Actor::resumed(node(0), 1), Actor::resumed(node(1), 1));
        let a = coordinate_put(&Record::default(), command, &mut one, NOW).expect("first");
        let b = coordinate_put(&Record::default(), command, &mut other, NOW).expect("second");
        let mut next = put(8, Some(context_of(&a.record)));
        next.reconciliation = command.reconciliation;
        let q = coordinate_put(&a.record, &next, &mut one, NOW).expect("a legal put");
        Self { a, b, q }
    }

    fn new() -> Self {
        Self::of(&put(P, None))
    }

    /// The memory of a replica that was sent A's version.
    fn memory(&self) -> DedupCache {
        let mut memory = DedupCache::default();
        memory.learn(object().position(), &self.a.delta, &[], Mono(0));
        memory
    }
}

fn merged(local: &Record, incoming: &Record, puts: PutsOf<'_>) -> Merged {
    let me = Actor::resumed(node(2), 1).id();
    merge_in(local, incoming, me, Reconciliation::Siblings, puts)
}

#[test]
fn a_late_duplicate_of_a_superseded_put_is_not_merged() {
    let Scene { a, b, q } = Scene::new();
    let memory = Scene::new().memory();
    let puts = memory.of(object().position());
    let forgetful = merged(&q.record, &b.delta, PutsOf::default()).record;
    assert_eq!(values(&forgetful), set(&["7", "8"]), "the defect, where nothing is remembered");
    let record = merged(&q.record, &b.delta, puts).record;
    assert_eq!(values(&record), set(&["8"]));
    assert!(record.clock().covers(&b.dot), "or it would be sent again for ever");
    // One replica that remembers is enough, whichever record is merged into the other.
    for (one, other) in [(&record, &forgetful), (&forgetful, &record)] {
        assert_eq!(values(&one.sync(other)), set(&["8"]));
    }
    // As long as nothing supersedes the put, both versions stay. Readers see them as one.
    let both = merged(&a.record, &b.delta, puts).record;
    assert_eq!((both.sibling_count(), both.visible(NOW).len()), (2, 1));
}

#[test]
fn a_write_that_supersedes_one_duplicate_supersedes_the_other() {
    let Scene { a, b, q } = Scene::new();
    let both = a.record.sync(&b.record);
    for (one, other) in [(&both, &q.delta), (&q.delta, &both), (&both, &q.record)] {
        assert_eq!(values(&one.sync(other)), set(&["7", "8"]), "not seen from clocks alone");
        assert_eq!(values(&join(one, other)), set(&["8"]));
    }
    assert_eq!(values(&merged(&both, &q.delta, PutsOf::default()).record), set(&["8"]));
    // This holds even if the incoming record only adds the knowledge that the two are duplicates.
    let knows_q = b.record.sync(&q.record);
    assert!(knows_q.contains(&a.record));
    let merged = merged(&knows_q, &a.record, PutsOf::default());
    assert!(merged.changed);
    assert_eq!(values(&merged.record), set(&["8"]));
}

#[test]
fn a_put_supersedes_duplicates_of_what_its_client_saw() {
    let Scene { a, b, .. } = Scene::new();
    let command = put(9, Some(context_of(&a.record)));
    let mut by = Actor::resumed(node(2), 1);
    let both = a.record.sync(&b.record);
    let minted = coordinate_put(&both, &command, &mut by, NOW).expect("a legal put");
    assert_eq!(values(&minted.record), set(&["9"]));
    assert!(
        minted.delta.clock().covers(&b.dot),
        "so that no replica has to know of the duplicates"
    );
    let answer = write_context(command.context.as_ref(), &minted, node(2));
    assert!(answer.clock.covers(&b.dot), "the next put of the client follows them as well");
    // The coordinator may know the first version only from its memory.
    let memory = Scene::new().memory();
    let puts = memory.of(object().position());
    let minted = coordinate_put_in(&b.record, &command, &mut by, puts, NOW);
    assert_eq!(values(&minted.expect("a legal put").record), set(&["9"]));
}

#[test]
fn a_late_attempt_is_answered_with_the_dot_of_the_first() {
    let Scene { a, q, .. } = Scene::new();
    let memory = Scene::new().memory();
    let puts = memory.of(object().position());
    let mut by = Actor::resumed(node(2), 1);
    let mut late = |local: &Record, command: &PutCommand, puts| {
        coordinate_put_in(local, command, &mut by, puts, NOW)
    };
    let again = late(&q.record, &put(P, None), puts).expect("a retry");
    assert!(again.replayed);
    assert_eq!((again.dot, &again.record), (a.dot, &q.record));
    // The answer's context is no older than the write that superseded the put. Otherwise a
    // last-write-wins bucket could treat the client's next put as an earlier one.
    let context = write_context(None, &again, node(2));
    assert!(context.stamp >= q.record.latest_stamp());
    let mut other = put(P, None);
    other.action = text("something else").into();
    assert_eq!(late(&q.record, &other, puts), Err(PutRefusal::IdempotencyMismatch));
    // The memory of a lost record does not count.
    assert!(!late(&Record::default(), &put(P, None), puts).expect("anew").replayed);
}

#[test]
fn the_context_of_a_replayed_delete_covers_its_tombstone_only_with_the_deleted_value() {
    let mut actor = Actor::resumed(node(0), 1);
    let mut apply =
        |local: &Record, command| coordinate_put(local, &command, &mut actor, NOW).expect("legal");
    let delete = |context| PutCommand { action: Content::Tombstone.into(), ..put(P, context) };
    let value = apply(&Record::default(), put(1, None));
    let deleted = apply(&value.record, delete(Some(context_of(&value.record))));
    let concurrent = apply(&deleted.record, put(2, None));
    for (local, is_covered) in [(&deleted.record, true), (&concurrent.record, false)] {
        let clock = write_context(None, &apply(local, delete(None)), node(0)).clock;
        let covered = [value.dot, deleted.dot, concurrent.dot].map(|dot| clock.covers(&dot));
        assert_eq!(covered, [is_covered, is_covered, false]);
    }
}

#[test]
fn a_put_id_used_for_two_objects_is_two_puts() {
    let Scene { a, q, .. } = Scene::new();
    let mut misused = put(P, None);
    misused.action = text("something else").into();
    let mut by = Actor::resumed(node(1), 1);
    let b = coordinate_put(&Record::default(), &misused, &mut by, NOW).expect("a put");
    let memory = Scene::new().memory();
    let puts = memory.of(object().position());
    let both = a.record.sync(&b.record);
    for record in [
        merged(&q.record, &b.delta, puts).record,
        merged(&both, &q.delta, puts).record,
        drop_remembered(q.record.sync(&b.record), puts),
    ] {
        assert_eq!(values(&record), set(&["8", "something else"]));
    }
    let command = put(9, Some(context_of(&a.record)));
    let minted = coordinate_put(&both, &command, &mut by, NOW).expect("a legal put");
    assert_eq!(values(&minted.record), set(&["9", "something else"]));
}

/// Otherwise two replicas could each drop the version that the other keeps.
#[test]
fn last_write_wins_decides_between_duplicates_by_stamp() {
    let mut command = put(P, None);
    command.reconciliation = Reconciliation::Lww;
    let scene = Scene::of(&command);
    let memory = scene.memory();
    let puts = memory.of(object().position());
    let me = Actor::resumed(node(2), 1).id();
    let lww = Reconciliation::Lww;
    let merge = |local: &Record, incoming: &Record| merge_in(local, incoming, me, lww, puts).record;
    let (here, there) =
        (merge(&scene.q.record, &scene.b.record), merge(&scene.b.record, &scene.q.record));
    assert_eq!(here, there);
    assert_eq!(here.sibling_count(), 1);
}

/// A fallback coordinated the put and the write that superseded it. No primary has seen the put's
/// version.
#[test]
fn a_hint_names_the_superseded_puts() {
    let Scene { a, b, q } = Scene::new();
    let (memory, key) = (Scene::new().memory(), object().position());
    let told = memory.of(key).superseded(&q.record);
    let applied = AppliedPut::of(a.delta.sibling(&a.dot).unwrap(), fingerprint(&text("7")));
    assert_eq!(told, [(PutId(P), applied)]);
    assert_eq!(memory.of(key).superseded(&a.record), [], "what is there speaks for itself");
    let mut primary = DedupCache::default();
    primary.learn(key, &q.record, &told, Mono(0));
    assert_eq!(values(&merged(&b.record, &q.record, primary.of(key)).record), set(&["8"]));
    let mut many = DedupCache::default();
    for id in 0..2 * FORWARDED_IDS_MAX as u128 {
        many.insert(PutId(id), key, applied, Mono(0));
    }
    assert_eq!(many.of(key).superseded(&q.record).len(), FORWARDED_IDS_MAX);
}

/// Regression: two fallbacks coordinated the put, cut off from the owners. Replicas remembered only
/// the version that they heard of first. The other one appeared again beside the write that had
/// superseded it.
#[test]
fn duplicates_are_superseded_in_any_order_of_arrival() {
    let Scene { a, b, q } = Scene::new();
    let key = object().position();
    for order in [[&a, &b], [&b, &a]] {
        let mut memory = DedupCache::default();
        for version in order {
            memory.learn(key, &version.delta, &[], Mono(0));
        }
        let puts = memory.of(key);
        assert_eq!(values(&merged(&b.record, &q.record, puts).record), set(&["8"]));
        let (command, mut by) = (put(9, Some(context_of(&a.record))), Actor::resumed(node(1), 1));
        let minted = coordinate_put_in(&b.record, &command, &mut by, puts, NOW);
        assert_eq!(values(&minted.expect("a legal put").record), set(&["9"]));
        let again = coordinate_put_in(&q.record, &put(P, None), &mut by, puts, NOW);
        assert_eq!(again.expect("a retry").dot, a.dot, "the version that the record knows");
    }
}

#[test]
fn a_deleted_duplicate_is_superseded_like_any_other() {
    let Scene { a, .. } = Scene::new();
    let mut delete = put(P + 100, Some(context_of(&a.record)));
    delete.action = Content::Tombstone.into();
    let (mut one, mut other) = (Actor::resumed(node(1), 1), Actor::resumed(node(2), 1));
    let first = coordinate_put(&a.record, &delete, &mut one, NOW).expect("a delete");
    let second = coordinate_put(&a.record, &delete, &mut other, NOW).expect("its retry");
    let both = first.record.sync(&second.record);
    let next = put(9, Some(context_of(&first.record)));
    let minted = coordinate_put(&first.record, &next, &mut one, NOW).expect("made anew");
    let record = join(&both, &minted.record);
    assert_eq!((values(&record), record.sibling_count()), (set(&["9"]), 1));
}
