use super::{ConditionFailed, check_condition};
use crate::id::{ActorId, KeyHash, NodeId, PutId};
use crate::time::{Mono, WallMs};
use crate::versions::client_view::version_set_etag;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::stored::fingerprint;
use crate::versions::idempotency::cache::{AppliedPut, DedupCache, PutsOf};
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::digest::Etag;
use crate::versions::record::{Content, Record, Sibling, Value};

const NOW: WallMs = WallMs(1000);

fn sibling(node: u128, content: Content) -> Sibling {
    let dot = Dot { actor: ActorId { node: NodeId(node), epoch: 1 }, counter: 1 };
    Sibling {
        dot,
        put_id: PutId(node),
        stamp: Hlc::at(NOW),
        content,
        generation: Default::default(),
        provenance: None,
    }
}

fn value(node: u128) -> Sibling {
    sibling(node, Content::Value(Value::default()))
}

fn record(siblings: impl IntoIterator<Item = Sibling>) -> Record {
    Record::new(Dvv::new(), siblings)
}

fn expired() -> Sibling {
    let value = Value { expires_at: Some(NOW), ..Value::default() };
    sibling(3, Content::Value(value))
}

fn tag(record: &Record) -> String {
    version_set_etag(record, NOW).unwrap().to_string()
}

fn check(condition: &Condition, record: &Record, holds: bool) {
    let checked = check_condition(condition, record, PutId(99), PutsOf::default(), NOW);
    let failed = ConditionFailed { present: version_set_etag(record, NOW) };
    assert_eq!(checked, if holds { Ok(()) } else { Err(failed) }, "{condition:?}");
}

#[test]
fn star_conditions_check_that_a_version_exists() {
    let gone = [record([]), record([sibling(1, Content::Tombstone)]), record([expired()])];
    for record in gone {
        check(&Condition::Exists, &record, false);
        check(&Condition::Absent, &record, true);
    }
    check(&Condition::Exists, &record([value(1)]), true);
    check(&Condition::Absent, &record([value(1)]), false);
    check(&Condition::Exists, &record([value(1), sibling(2, Content::Tombstone)]), true);
}

#[test]
fn tags_name_the_whole_version_set() {
    let (one, two) = (record([value(1)]), record([value(1), value(2)]));
    let other = "0123456789abcdef".to_owned();
    let matches = |tags: &[&String]| {
        let tags: Vec<String> = tags.iter().map(|tag| (*tag).clone()).collect();
        (Condition::Matches(tags.clone()), Condition::MatchesNone(tags))
    };
    for (tags, record, named) in [
        (vec![&tag(&one)], &one, true),
        (vec![&tag(&one)], &two, false),
        (vec![&other, &tag(&two)], &two, true),
        (vec![&other], &one, false),
        (vec![&tag(&one)], &self::record([]), false),
        (vec![&"not a tag".to_owned()], &one, false),
        (vec![], &one, false),
    ] {
        let (matches, matches_none) = matches(&tags);
        check(&matches, record, named);
        check(&matches_none, record, !named);
    }
}

#[test]
fn a_retry_of_an_applied_put_passes() {
    let (one, two) = (value(7), value(8));
    let applied = |sibling: &Sibling| Some(remembered(sibling));
    let present = record([one.clone()]);
    let mut past = Dvv::new();
    past.insert(one.dot, NOW);
    let superseded = Record::new(past, [two.clone()]);
    // The record of the first put was lost, and written anew.
    let renewed = record([two.clone()]);
    for (record, put, applied, passes) in [
        (&present, one.put_id, None, true),
        (&present, one.put_id, applied(&one), true),
        (&present, two.put_id, None, false),
        (&superseded, one.put_id, applied(&one), true),
        (&superseded, one.put_id, None, false),
        (&renewed, one.put_id, applied(&one), false),
    ] {
        let mut memory = DedupCache::default();
        if let Some(applied) = applied {
            memory.insert(put, KEY, applied, Mono(0));
        }
        let checked = check_condition(&Condition::Absent, record, put, memory.of(KEY), NOW);
        assert_eq!(checked.is_ok(), passes, "{record:?} {put:?} {applied:?}");
    }
}

const KEY: KeyHash = KeyHash(1);

fn remembered(sibling: &Sibling) -> AppliedPut {
    AppliedPut::of(sibling, fingerprint(&sibling.content))
}

/// Two coordinators took one put: the answer had the tag of one version, a read shows the other.
#[test]
fn each_version_of_a_put_has_a_tag_that_matches() {
    let version = |node: u128, put: u128| Sibling { put_id: PutId(put), ..value(node) };
    let (one, duplicate, other) = (version(1, 7), version(2, 7), version(3, 8));
    let tag_of = |siblings: &[&Sibling]| Etag::of(siblings.iter().copied()).to_string();
    let mut memory = DedupCache::default();
    memory.insert(duplicate.put_id, KEY, remembered(&duplicate), Mono(0));
    let nobody = PutsOf::default();
    for (shown, told, puts, passes) in [
        (vec![&one, &duplicate], vec![&one], nobody, true),
        (vec![&one, &duplicate], vec![&duplicate], nobody, true),
        (vec![&one], vec![&duplicate], nobody, false),
        (vec![&one], vec![&duplicate], memory.of(KEY), true),
        (vec![&one, &other], vec![&duplicate, &other], memory.of(KEY), true),
        (vec![&one, &other], vec![&duplicate], memory.of(KEY), false),
        (vec![&other], vec![&duplicate], memory.of(KEY), false),
    ] {
        let shown = record(shown.into_iter().cloned());
        let condition = Condition::Matches(vec![tag_of(&told)]);
        let checked = check_condition(&condition, &shown, PutId(99), puts, NOW);
        assert_eq!(checked.is_ok(), passes, "{shown:?} {told:?}");
    }
}
