//! Negative tests: each check must notice a history that breaks its rule.

use std::collections::BTreeMap;

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::put::{Minted, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::Record;
use simulation::checks::audit::Audit;
use simulation::checks::history::{GetEntry, History, PutEnd, PutEntry};
use simulation::checks::invariants::{self, Promises};
use simulation::checks::known::Findings;
use simulation::checks::strict;
use simulation::values::{context_of, node, put};

/// All promises that a run with siblings can make.
const ALL: Promises = Promises {
    rule: Reconciliation::Siblings,
    lossless: true,
    strict: true,
    overlapping: true,
    connected: true,
};

/// A good history: put 1, then put 2 over it, put 3 beside it by another client, all read.
fn good() -> History {
    let put = |client, body: &str, seen: &[u128], end| PutEntry {
        client,
        key: 0,
        body: Some(body.to_owned()),
        seen: seen.iter().map(|id| PutId(*id)).collect(),
        expires: false,
        minted: 1,
        forgotten: false,
        attempts: 1,
        is_made_knowingly: false,
        is_hinted: false,
        has_outdated_ring: false,
        has_found_nothing: false,
        versions: Vec::new(),
        claimed: Vec::new(),
        won: None,
        last_minted: Mono(1),
        stamps: (Hlc(0), Hlc(0)),
        volatile: false,
        end: Some(end),
        began: Mono(1),
        ended: Mono(10),
    };
    let version = |id: u128, body: &str| (PutId(id), Some(body.to_owned()));
    let get = |versions| GetEntry { client: 0, key: 0, began: Mono(5), versions, complete: true };
    let last = vec![version(2, "two"), version(3, "three")];
    History {
        puts: BTreeMap::from([
            (PutId(1), put(0, "one", &[], PutEnd::Ok)),
            (PutId(2), put(0, "two", &[1], PutEnd::Ok)),
            (PutId(3), put(1, "three", &[], PutEnd::Info)),
            (PutId(4), put(1, "four", &[1], PutEnd::Fail)),
        ]),
        gets: vec![get(vec![version(1, "one")]), get(last.clone())],
        last: BTreeMap::from([(0, vec![last.clone(), last.clone(), last])]),
        ..History::default()
    }
}

type Spoil = fn(&mut History);

/// Changes that spoil the good history, each with the text of the violation that it must cause.
fn bad() -> [(&'static str, &'static str, Spoil); 13] {
    [
        ("lost everywhere", "lost write", |h| {
            h.gets.clear();
            h.last
                .get_mut(&0)
                .expect("key")
                .iter_mut()
                .for_each(|one| one.retain(|v| v.0 != PutId(2)));
        }),
        ("superseded by a refused put only", "lost write", |h| {
            h.puts.get_mut(&PutId(2)).expect("put").seen.clear();
        }),
        ("superseded and back", "resurrected version", |h| {
            // That excuses only a second version.
            h.puts.get_mut(&PutId(1)).expect("put").forgotten = true;
            let back = (PutId(1), Some("one".to_owned()));
            h.last.get_mut(&0).expect("key").iter_mut().for_each(|one| one.push(back.clone()));
        }),
        ("superseded, back by a retry that was remembered", "resurrected version", |h| {
            h.puts.get_mut(&PutId(1)).expect("put").minted = 2;
            let back = (PutId(1), Some("one".to_owned()));
            h.last.get_mut(&0).expect("key").iter_mut().for_each(|one| one.push(back.clone()));
        }),
        ("wrong bytes", "invented version", |h| h.gets[0].versions[0].1 = Some("other".to_owned())),
        ("a delete read as a value", "invented version", |h| {
            h.puts.get_mut(&PutId(3)).expect("put").body = None
        }),
        ("never put", "invented version", |h| h.gets[0].versions[0].0 = PutId(99)),
        ("of another key", "invented version", |h| h.gets[0].key = 1),
        ("shown and vanished", "vanished version", |h| {
            h.last
                .get_mut(&0)
                .expect("key")
                .iter_mut()
                .for_each(|one| one.retain(|v| v.0 != PutId(3)));
        }),
        ("refused and there", "refused as not applied", |h| {
            let there = (PutId(4), Some("four".to_owned()));
            h.gets[1].versions.push(there);
        }),
        ("replicas differ", "convergence", |h| {
            h.last.get_mut(&0).expect("key")[1].pop();
        }),
        ("lost from memory, and something else with it", "lost write", |h| {
            h.puts.get_mut(&PutId(2)).expect("put").volatile = true;
            h.gets.clear();
            h.last.get_mut(&0).expect("key").iter_mut().for_each(Vec::clear);
        }),
        ("without an end", "never ended", |h| h.puts.get_mut(&PutId(1)).expect("put").end = None),
    ]
}

/// Every check notices the history that breaks its rule, and none complains of a good one.
#[test]
fn the_checks_notice_bad_histories() {
    assert_eq!(invariants::check(&good(), ALL), Ok(Findings::new()));
    let version = |id: u128, body: &str| (PutId(id), Some(body.to_owned()));
    for (name, expected, spoil) in bad() {
        let mut history = good();
        spoil(&mut history);
        let found = invariants::check(&history, ALL).expect_err(name);
        assert!(found.contains(expected), "{name}: {found}");
    }
    // A put that may have been applied supersedes others. A put that certainly was not applied does
    // not.
    let mut history = good();
    history.puts.insert(
        PutId(5),
        PutEntry {
            seen: [PutId(3)].into(),
            end: Some(PutEnd::Info),
            ..history.puts[&PutId(3)].clone()
        },
    );
    history.puts.get_mut(&PutId(5)).expect("put").body = Some("five".to_owned());
    history.last.get_mut(&0).expect("key").iter_mut().for_each(|one| {
        one.retain(|v| v.0 != PutId(3));
        one.push(version(5, "five"));
    });
    assert_eq!(invariants::check(&history, ALL), Ok(Findings::new()));
}

#[test]
fn strict_read_must_know_every_earlier_acknowledged_write() {
    let mut history = good();
    history.puts.get_mut(&PutId(2)).expect("put").ended = Mono(30);
    history.puts.get_mut(&PutId(2)).expect("put").stamps = (Hlc(5), Hlc(5));
    let passes = |began, known: &[u128], rule| {
        let known = known.iter().copied().map(PutId).collect();
        strict::missed(&history, 0, Mono(began), &known, rule).is_empty()
    };
    assert!(passes(5, &[], Reconciliation::Siblings) && passes(20, &[1], Reconciliation::Siblings));
    assert!(!passes(20, &[], Reconciliation::Siblings), "a later overwrite is no excuse");
    assert!(!passes(40, &[2], Reconciliation::Siblings));
    assert!(passes(40, &[2], Reconciliation::Lww) && !passes(40, &[1], Reconciliation::Lww));
}

/// The audit notices stored records that break its rules.
#[test]
fn the_audit_notices_bad_records() {
    let (mut by, mut audit) = (Actor::resumed(node(0), 1), Audit::default());
    let mut mint = |record: &Record, id: u128, context: Option<CausalContext>| {
        coordinate_put(record, &put(id, context), &mut by, WallMs(1_000)).expect("a legal put")
    };
    let first = mint(&Record::default(), 1, None);
    let second = mint(&first.record, 2, Some(context_of(&first.record)));
    let seen = context_of(&first.record);
    for (minted, id, context) in [(&first, 1, None), (&second, 2, Some(&seen))] {
        audit.minted(0, PutId(id), minted, &Record::default(), context).expect("two dots");
        audit.record(0, &minted.record).expect("a good record");
    }
    let again = audit.minted(0, PutId(3), &second, &Record::default(), None);
    assert!(again.expect_err("twice").contains("wrong dot"));
    let third = mint(&second.record, 3, None);
    let gap = audit.minted(1, PutId(2), &second, &Record::default(), None);
    assert!(gap.expect_err("the first dot of another key").contains("follows counter 0"));
    audit.reaped(first.dot.actor, first.record.clock());
    audit.minted(4, PutId(2), &second, &first.record, None).expect_err("not the first dot");
    audit
        .minted(2, PutId(2), &second, &Record::default(), None)
        .expect("it follows the reaped counter");
    audit.minted(3, PutId(3), &third, &Record::default(), None).expect_err("it skips further");
    let unknown = audit.record(0, &third.record).expect_err("nobody noted the third");
    assert!(unknown.contains("unknown write"), "{unknown}");
    let sibling = |minted: &Minted| minted.delta.siblings().next().expect("one").clone();
    let clock = second.record.clock().clone();
    let both = Record::new(clock.clone(), [sibling(&first), sibling(&second)]);
    let back = audit.record(0, &both).expect_err("superseded and there");
    assert!(back.contains("resurrected version"), "{back}");
    let neither = Record::new(clock.clone(), []);
    assert!(audit.record(0, &neither).expect_err("lost").contains("vanished version"));
    let mut renamed = sibling(&second);
    renamed.put_id = PutId(9);
    let renamed = Record::new(clock, [renamed]);
    assert!(audit.record(0, &renamed).expect_err("another put").contains("invented version"));
    assert!(Audit::hint_dropped(0, &second.record, &second.record).is_ok());
    let dropped = Audit::hint_dropped(0, &second.record, &first.record);
    assert!(dropped.expect_err("not there").contains("lost hint"));
}

/// A second version of a superseded put may stay until it meets the record from which it was
/// removed. The version that a client was shown may not.
#[test]
fn the_audit_accepts_a_second_version_of_a_put() {
    let mut audit = Audit::default();
    let mut actors = [1, 2, 3].map(|id| Actor::resumed(node(id), 1));
    let mut mint = |at: usize, record: &Record, id: u128, context: Option<&CausalContext>| {
        let command = put(id, context.cloned());
        let minted = coordinate_put(record, &command, &mut actors[at], WallMs(1_000));
        let minted = minted.expect("a legal put");
        audit.minted(0, PutId(id), &minted, &Record::default(), context).expect("a new dot");
        minted
    };
    let first = mint(0, &Record::default(), 1, None);
    let duplicate = mint(1, &Record::default(), 1, None);
    let seen = context_of(&first.record);
    let both = first.record.sync(&duplicate.record);
    let later = mint(2, &both, 2, Some(&seen));
    assert_eq!(later.record.sibling_count(), 1, "who supersedes one supersedes both");
    let with = |minted: &Minted| {
        let siblings = minted.delta.siblings().chain(later.delta.siblings()).cloned();
        Record::new(later.record.clock().clone(), siblings)
    };
    assert_eq!(audit.record(0, &with(&duplicate)), Ok(()));
    assert!(audit.record(0, &with(&first)).expect_err("was shown").contains("resurrected version"));
}
