//! A snapshot that has missed a round is rebuilt only if its peers have all its data.

use dynamo_core::repair::messages::reap::HorizonResponse;
use dynamo_core::repair::reap::age::AgeCheck;

use super::*;

#[test]
fn a_store_is_rebuilt_only_if_that_loses_nothing() {
    let (check, view) = (AgeCheck::start(node(1), THEN, now()).unwrap(), view(&[1, 2, 3]));
    let idle = HorizonResponse { is_complete: true, ..HorizonResponse::default() };
    let others = vec![idle; check.open(&view).len() - 1];
    let rebuilds = |view: &ClusterView, last| {
        check.should_rebuild(view, &[others.as_slice(), &[last]].concat(), now())
    };
    let reaped = |at| HorizonResponse { reaped_at: Some(at), ..idle };
    assert!(rebuilds(&view, reaped(now())));
    assert!(!rebuilds(&view, idle));
    assert!(!rebuilds(&view, reaped(THEN.plus(Duration::from_secs(90)))), "it took part");
    assert!(!rebuilds(&view, reaped(now().plus(GRACE))), "a wrong clock");
    assert!(!rebuilds(&view, HorizonResponse { is_complete: false, ..reaped(now()) }));
    assert!(!check.should_rebuild(&view, &[reaped(now())], now()), "peers are down");
    let all = vec![reaped(now()); others.len() + 1];
    assert!(!check.should_rebuild(&view, &all, now().plus(GRACE)), "it has served since");

    let mut single = view.to_snapshot();
    single.buckets.insert("one".to_owned(), BucketProps { n: 1, ..single.defaults });
    assert!(!rebuilds(&ClusterView::from_snapshot(single).unwrap(), reaped(now())));
}
