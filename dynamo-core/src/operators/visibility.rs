//! Filters the ring snapshot down to the buckets that a client may see.

use crate::by_bucket::ByBucket;
use crate::membership::cluster_view::{ClusterView, RingSnapshot};

/// The snapshot without any trace of the buckets that are not `visible`; `None` if it names no such
/// bucket. Requests for the visible ones are routed as by the whole snapshot.
pub fn restricted_ring(view: &ClusterView, visible: impl Fn(&str) -> bool) -> Option<RingSnapshot> {
    let held = view.nodes().filter_map(|node| node.buckets.as_ref()).flat_map(ByBucket::names);
    let mut snapshot = view.to_snapshot();
    let own = snapshot
        .buckets
        .keys()
        .chain(&snapshot.local_buckets)
        .chain(snapshot.feeds.keys())
        .map(String::as_str);
    if own.chain(held.map(|bucket| bucket.as_str())).all(&visible) {
        return None;
    }
    snapshot.buckets.retain(|name, _| visible(name));
    snapshot.delete_wins.retain(|name| visible(name));
    snapshot.touch_interval_s.retain(|name, _| visible(name));
    snapshot.feeds.retain(|name, _| visible(name));
    snapshot.local_buckets.retain(|name| visible(name));
    for held in snapshot.nodes.iter_mut().filter_map(|node| node.buckets.as_mut()) {
        let names = held.names().filter(|name| visible(name.as_str()));
        *held = ByBucket::from_fn(names, |bucket| held.get(bucket).clone());
    }
    Some(snapshot)
}
