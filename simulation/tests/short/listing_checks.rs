//! Listings of one key, written by hand, that the check must refuse or accept.

use std::collections::{BTreeMap, BTreeSet};

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation::Siblings;
use dynamo_core::time::Mono;
use simulation::checks::history::{History, PutEnd, PutEntry};
use simulation::checks::listing::{Listed, check_listed};

/// An acknowledged write, which takes five microseconds.
fn write(began: u64, body: Option<&str>, seen: &[u128]) -> PutEntry {
    PutEntry {
        body: body.map(str::to_owned),
        seen: seen.iter().copied().map(PutId).collect(),
        minted: 1,
        last_minted: Mono(began),
        end: Some(PutEnd::Ok),
        ended: Mono(began + 5),
        ..PutEntry::begun(0, 0, Mono(began))
    }
}

/// Whether a listing that began at 100 may be like this, after these writes, numbered from 1.
fn is_right(writes: &[PutEntry], has_value: bool, is_listed: bool) -> bool {
    let puts = (1..).map(PutId).zip(writes.iter().cloned()).collect();
    let listed = Listed {
        began: Mono(100),
        present: BTreeMap::from([(0, has_value)]),
        is_fresh: true,
        keys: BTreeSet::from_iter(is_listed.then_some(0)),
    };
    check_listed(&History { puts, ..History::default() }, &listed, Siblings).is_ok()
}

#[test]
fn a_living_key_must_be_listed_unless_it_is_deleted_meanwhile() {
    let value = write(0, Some("a"), &[]);
    assert!(is_right(std::slice::from_ref(&value), true, true));
    assert!(!is_right(std::slice::from_ref(&value), true, false));
    assert!(is_right(&[value, write(110, None, &[1])], true, false));
}

#[test]
fn a_deleted_key_must_not_be_listed() {
    let deleted = [write(0, Some("a"), &[]), write(10, Some("b"), &[1]), write(20, None, &[2])];
    assert!(is_right(&deleted, false, false));
    assert!(!is_right(&deleted, false, true));

    let mut hinted = deleted.clone();
    hinted[2].is_hinted = true;
    assert!(is_right(&hinted, false, true), "the delete has used a fallback");
    let revived = [&deleted[..], &[write(30, Some("c"), &[])]].concat();
    assert!(is_right(&revived, false, true));
}
