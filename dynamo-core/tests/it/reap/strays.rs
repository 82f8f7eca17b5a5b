//! A stray copy is handed over only by a store that cannot be an old snapshot.

use dynamo_core::id::ClusterId;
use dynamo_core::membership::links::Link;
use dynamo_core::regions::recovery::Gap;
use dynamo_core::regions::restore::DataStatus::{Checking, Restored, Unverified, Verified};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::replica::stray::{Finder, is_search_due};

use super::*;

#[test]
fn only_a_checked_store_without_hints_searches() {
    let due = [Unverified, Checking, Restored, Verified].map(|it| is_search_due(false, it));
    assert_eq!(due, [false, false, true, true]);
    assert!(!is_search_due(true, Verified));
}

#[test]
fn a_store_that_may_have_deleted_values_hands_over_nothing() {
    let link = Link {
        name: "us".to_owned(),
        cluster: ClusterId(77),
        forgotten: false,
        made_finalized: true,
        force_removed: [].into(),
    };
    let ring = RingSnapshot { links: vec![link], ..view(&[0, 1, 2]).to_snapshot() };
    let view = &ClusterView::from_snapshot(ring).unwrap();
    let owners = view.replica_sets(&here()).owners;
    let me = view.nodes().map(|it| it.id).find(|id| !owners.contains(id)).unwrap();
    let inventory = &Inventory::founding(view, me);
    let copy = ReapPresence { digest: Some(RecordDigest(1)), ..ReapPresence::default() };
    let [open, fenced] = [false, true].map(|is_fenced| Gap::new(THEN, is_fenced));
    for (status, gap, presence, is_handed_over) in [
        (Verified, None, copy, true),
        (Verified, Some(&open), copy, true),
        (Verified, Some(&fenced), copy, false),
        (Unverified, None, copy, false),
        (Verified, None, ReapPresence { hint: true, ..copy }, false),
    ] {
        let targets = Finder { me, view, inventory, status, gap }.hint_targets(&here(), presence);
        let expected = if is_handed_over { &owners[..] } else { &[] };
        assert_eq!(targets, expected, "{status:?}, {gap:?}, {presence:?}");
    }
}
