//! The rules for a region that returns from snapshots, and for calling two regions equal.

use dynamo_core::by_bucket::BucketSet;
use dynamo_core::id::{ActorId, NodeId, PutId};
use dynamo_core::limits::{BACKLOG_STALL_MAX, TOMBSTONE_GRACE_MS_DEFAULT as GRACE};
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::operators::survey::Survey;
use dynamo_core::regions::compare::{BacklogWait, Remainder, has_unsent, is_complete};
use dynamo_core::regions::messages::RegionStatus;
use dynamo_core::regions::recovery::{
    Gap, Horizon, Recovery, RecoveryUpdate, must_wait, without_removed,
};
use dynamo_core::regions::sync::{
    Backlog, StoreReport, SyncProgress, SyncRequest, SyncState, may_close_partly,
};
use dynamo_core::regions::{far, mismatch};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::generation::Generation;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::{Content, Record, Sibling, Value};

use crate::merkle::golden::check;
use crate::regions::{LINKED, line, view};

const REMOVAL: Horizon = Horizon { died: HORIZON, removed: WallMs(500_000) };
const HORIZON: WallMs = WallMs(100);

fn version(node: u128, at: u64) -> Sibling {
    Sibling {
        dot: Dot { actor: ActorId { node: NodeId(node), epoch: 1 }, counter: 1 },
        put_id: PutId(node),
        stamp: Hlc::after(Hlc::default(), WallMs(at)),
        generation: Generation::default(),
        provenance: None,
        content: Content::Value(Value::default()),
    }
}

fn record(versions: &[&Sibling]) -> Record {
    Record::new(Default::default(), versions.iter().copied().cloned())
}

#[test]
fn only_old_versions_that_the_other_region_lacks_are_superseded() {
    let [deleted, kept, touch, new] =
        [version(1, 100), version(2, 50), version(3, 50), version(4, 101)];
    let restored = record(&[&deleted, &kept, &touch, &new]);
    let stored = without_removed(restored.clone(), &record(&[&kept]), HORIZON);
    assert_eq!(restored.sync(&stored).siblings().collect::<Vec<_>>(), [&kept, &touch, &new]);
}

#[test]
fn a_deleted_session_does_not_beat_a_later_one_under_its_key() {
    let old = record(&[&Sibling { generation: Generation(Hlc(9)), ..version(1, 50) }]);
    let new = version(2, 200);
    assert!(must_wait(&old, &record(&[&new])));
    let stored = without_removed(old.clone(), &record(&[&new]), HORIZON);
    assert!(!must_wait(&old, &stored));
    assert_eq!(old.sync(&stored).last_write().siblings().collect::<Vec<_>>(), [&new]);
}

#[test]
fn a_gap_outlasts_restarts_and_fences_only_replicated_buckets() {
    let (view, mut store) = (view(), Recovery::default());
    let start = |store: &Recovery, in_use, now| {
        store.gap_at_start(&view, Some(WallMs(in_use)), WallMs(now))
    };
    assert_eq!(start(&store, 5, 60_000), None);
    assert!(!start(&store, 5, GRACE).unwrap().is_fenced);
    store.gap = start(&store, 5, 2 * GRACE);
    for pause in [1, GRACE / 2] {
        assert_eq!(start(&store, 3 * GRACE, 3 * GRACE + pause), store.gap);
    }
    let fenced = ["carts", "drafts"]
        .map(|name| store.gap.as_ref().unwrap().fences(&view, &name.parse().unwrap()));
    assert_eq!(fenced, [true, false]);
}

fn only(bucket: &str) -> BucketSet {
    BucketSet::from_fn(&bucket.parse().ok(), |bucket| bucket.is_some())
}

#[test]
fn only_an_omitted_bucket_stays_fenced() {
    let (view, gap) = (view(), Gap::new(HORIZON, true));
    let mut store = Recovery { gap: Some(gap.clone()), ..Default::default() };
    let synced = RecoveryUpdate { closes_gap: Some(HORIZON), ..Default::default() };
    store.update(&RecoveryUpdate { omitted: only("pairs"), ..synced.clone() });
    let left = store.gap.clone().unwrap();
    assert_eq!(
        ["carts", "pairs"].map(|name| left.fences(&view, &name.parse().unwrap())),
        [false, true]
    );
    assert!(!left.exceeds(&only("pairs")) && left.exceeds(&only("carts")));
    let state = SyncState::of_receiver(&[], &[left]);
    assert!(state.is_sent && state.lacks_records() && !state.is_caught_up());
    // The store may be restored from a snapshot of this state.
    assert_eq!(store.gap_at_start(&view, Some(WallMs(GRACE)), WallMs(3 * GRACE)), Some(gap));
    store.update(&synced);
    assert_eq!(store.gap, None);
}

#[test]
fn a_gap_closes_only_as_a_whole_while_a_third_region_recovers() {
    let ahead = SyncState { horizon: Some(REMOVAL), ..Default::default() };
    let thirds =
        [ahead.clone(), SyncState { is_fenced: true, ..ahead.clone() }, SyncState::default()];
    let allowed =
        thirds.map(|third| may_close_partly(&Gap::new(HORIZON, true), &[ahead.clone(), third]));
    assert_eq!(allowed, [true, false, false]);
}

#[test]
fn a_bucket_without_a_quorum_is_omitted_and_keeps_tombstones() {
    let view = view();
    assert!(far::without_quorum(&view, |_| true).is_empty());
    let (down, mut there) = (view.nodes().next().unwrap().id, far::hello(&view, LINKED));
    there.without_quorum = far::without_quorum(&view, |node| node != down);
    let omitted = mismatch::omitted(&view, &there);
    assert_eq!(omitted, only("pairs"));
    assert!(!has_unsent(&view, |_| Some(Remainder::default())));
    let refused = Remainder { refused: 1, ..Default::default() };
    for compared in [None, Some(refused), Some(Remainder { refused: 0, omitted })] {
        assert!(has_unsent(&view, |_| compared.clone()));
    }
}

#[test]
fn a_horizon_stands_still_while_it_could_mislead() {
    let (view, mut store) = (view(), Recovery::default());
    let (shared, local) = ("carts".parse().unwrap(), "drafts".parse().unwrap());
    assert!(!store.allows_removal(&view, &shared), "the region is not filled yet");
    store.update(&RecoveryUpdate {
        compared: Some((LINKED, Horizon::default())),
        ..Default::default()
    });
    assert!(store.allows_removal(&view, &shared));
    store.note_removal(&view, &shared, REMOVAL);
    store.note_removal(&view, &local, Horizon { died: WallMs(200), ..REMOVAL });
    assert_eq!(store.horizons[&LINKED], REMOVAL);
    for has_unsent in [true, false] {
        store.update(&RecoveryUpdate { has_unsent: Some(has_unsent), ..Default::default() });
        assert_eq!(store.allows_removal(&view, &shared), !has_unsent);
    }
    store.gap = Some(Gap::new(HORIZON, false));
    assert!(!store.allows_removal(&view, &shared) && store.allows_removal(&view, &local));
}

#[test]
fn a_snapshot_can_miss_a_delete_that_is_older_than_itself() {
    let has_missed = |since| Gap::new(WallMs(since), false).has_missed(Some(REMOVAL));
    assert_eq!([0, 400_000, 499_000, 600_000].map(has_missed), [true, true, false, false]);
}

#[test]
fn only_a_region_with_all_records_inherits_a_horizon() {
    let whole = SyncState { overall: Some(REMOVAL), is_sent: true, ..Default::default() };
    assert_eq!(whole.inherited(), REMOVAL);
    for lacking in [
        SyncState { is_sent: false, ..whole.clone() },
        SyncState { is_fenced: true, ..whole.clone() },
        SyncState { omitted: only("pairs"), ..whole.clone() },
        SyncState { is_partial: true, ..whole },
    ] {
        assert_eq!(lacking.inherited(), Horizon::default());
    }
}

#[test]
fn a_comparison_waits_for_a_backlog_as_long_as_that_shrinks() {
    let mut wait = BacklogWait::default();
    let mut is_over = |waiting, lag_ms, turn: u32| {
        wait.is_over(
            [Backlog { waiting, lag_ms }].into_iter(),
            Mono(0).plus(2 * turn * BACKLOG_STALL_MAX),
        )
    };
    assert!(!is_over(900, 60_000, 0) && !is_over(800, 60_000, 1));
    assert!(is_over(800, 60_000, 2), "it has stalled");
    assert!(is_over(100, 50, 3), "these are new writes");
}

#[test]
fn refused_records_are_offered_again_before_a_comparison_counts() {
    assert!(is_complete(None, Some(0)) && is_complete(Some(3), Some(3)));
    for (before, last) in [(None, Some(3)), (Some(0), Some(3)), (Some(4), Some(3)), (Some(3), None)]
    {
        assert!(!is_complete(before, last), "{before:?} {last:?}");
    }
}

/// A survey of hosts whose workers all report `status`. A store is fenced, not fenced, or silent.
fn survey(status: &RegionStatus, fenced: &[Option<bool>], is_down: bool) -> Survey {
    fn host<T>(id: u128, report: Option<T>) -> NodeReport<T> {
        let reachable = report.is_some();
        NodeReport { node: NodeId(id), name: id.to_string(), reachable, refused: None, report }
    }
    let view = view();
    let statuses: Vec<_> = view
        .links()
        .map(|link| RegionStatus { region: link.name.clone(), ..status.clone() })
        .collect();
    let store = |is_fenced| {
        let gap = Some(Gap::new(WallMs(1), is_fenced));
        StoreReport { recovery: Recovery { gap, ..Default::default() }, ..Default::default() }
    };
    let (workers, stores) = (1..)
        .zip(fenced)
        .map(|(id, fenced)| (host(id, Some(statuses.clone())), host(id, fenced.map(store))))
        .unzip();
    Survey::new(&view, workers, stores, |_| is_down)
}

#[test]
fn a_worker_is_silent_once_its_storage_node_is_down() {
    let hosts = |is_down| survey(&RegionStatus::default(), &[Some(false), None], is_down);
    assert_eq!(hosts(true).statuses[0].silent, ["2"]);
    assert!(hosts(false).statuses[0].silent.is_empty());
}

#[test]
fn properties_may_be_old_only_if_all_stores_are_fenced_and_cut_off() {
    let cut = RegionStatus { problem: Some("timeout".into()), ..Default::default() };
    let is_old = |status, fenced| survey(status, fenced, true).may_have_old_properties();
    assert!(is_old(&cut, &[Some(true), None]));
    assert!(!is_old(&cut, &[Some(true), Some(false)]));
    assert!(!is_old(&cut, &[None, None]));
    assert!(!survey(&RegionStatus::default(), &[Some(true)], true).may_have_old_properties());
}

#[test]
fn region_sync_v1() {
    let update = RecoveryUpdate {
        grace_ms: Some(GRACE),
        closes_gap: Some(WallMs(1)),
        compared: Some((LINKED, REMOVAL)),
        has_unsent: Some(true),
        omitted: only("pairs"),
        observed: Vec::new(),
    };
    let mut recovery = Recovery { gap: Some(Gap::new(WallMs(2), true)), ..Default::default() };
    recovery.update(&update);
    let outboxes = [(LINKED, Backlog { waiting: 3, lag_ms: 4 })].into();
    let text = [
        line("request", &SyncRequest { region: Some(LINKED), start: true }),
        line("state", &SyncState { horizon: Some(REMOVAL), is_sent: true, ..Default::default() }),
        line("progress", &SyncProgress { sent: true, received: false, partial: false }),
        line("update", &update),
        line("report", &StoreReport { recovery, outboxes, sweeps: None }),
    ];
    check("region_sync_v1.txt", &text.concat());
}
