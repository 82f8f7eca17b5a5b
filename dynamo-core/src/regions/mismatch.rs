//! Buckets whose properties differ between two regions. Such a bucket may be *held back*: its records
//! wait in the outbox, and comparisons skip it. Other buckets are not affected.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::far::{OTHER_BUCKETS, bucket_rules};
use super::messages::{HandshakeResponse, Rules};
use crate::by_bucket::BucketSet;
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;

/// The buckets for which `matches` holds of the rules here and there.
fn select(
    view: &ClusterView,
    there: &HandshakeResponse,
    matches: impl Fn(Rules, Rules) -> bool,
) -> BucketSet {
    let theirs: Vec<Bucket> = there.buckets.keys().filter_map(|name| name.parse().ok()).collect();
    BucketSet::from_fn(view.buckets().map(|(name, _)| name).chain(&theirs), |bucket| {
        let own = bucket.and_then(|bucket| there.buckets.get(bucket.as_str()));
        let here = bucket_rules(view, bucket);
        !here.class.is_local() && matches(here, own.copied().unwrap_or(there.defaults))
    })
}

/// The buckets whose records are not sent to the region that said `there`.
///
/// The class decides which tree has a key, so it must always be equal. Records
/// also wait for their reconciliation rule, and on a new link for all rules: a bucket that
/// has objects does not adopt properties from before the link.
pub fn held_back(view: &ClusterView, there: &HandshakeResponse) -> BucketSet {
    let link = view.links().find(|link| link.cluster == there.cluster);
    select(view, there, |here, there| match link {
        Some(link) if link.made_finalized => here != there,
        _ => (here.class, here.reconciliation) != (there.class, there.reconciliation),
    })
}

/// The buckets that both regions replicate, but under different rules.
pub fn unlike(view: &ClusterView, there: &HandshakeResponse) -> BucketSet {
    select(view, there, |here, there| here != there && !there.class.is_local())
}

/// The buckets with custom properties whose strict quorums must not rise yet. The region would adopt
/// them, and refuse reads until its new replicas have their data.
pub fn awaiting_replicas(view: &ClusterView, hello: &HandshakeResponse) -> BTreeSet<String> {
    let awaiting = select(view, hello, |here, there| {
        !there.class.is_local() && (hello.is_moving || here.class != there.class)
    });
    let own = view.buckets().map(|(name, _)| name);
    own.filter(|name| *awaiting.get(Some(name))).map(Bucket::to_string).collect()
}

/// The buckets that both regions replicate, but that cannot be compared now.
pub fn omitted(view: &ClusterView, there: &HandshakeResponse) -> BucketSet {
    let lacking = &there.without_quorum;
    select(view, there, |_, there| !there.class.is_local() && lacking.contains(&there.class.n()))
        .union(&held_back(view, there).intersection(&unlike(view, there)))
}

/// The names of the `selected` buckets, with [`OTHER_BUCKETS`] for those without properties.
pub fn names(selected: &BucketSet) -> BTreeSet<String> {
    let named = selected.names().filter(|name| *selected.get(Some(name))).map(Bucket::to_string);
    named.chain(selected.get(None).then(|| OTHER_BUCKETS.to_owned())).collect()
}

/// A number that changes whenever a bucket may no longer be held back or omitted.
pub fn rules_digest(view: &ClusterView, there: &HandshakeResponse) -> u64 {
    let all =
        (there.defaults, &there.buckets, &there.without_quorum, names(&held_back(view, there)));
    xxh3_64(&serde_json::to_vec(&all).expect("rules are always JSON"))
}
