//! Sends the put ids of keys that this node gives up to their owners, as
//! [`dynamo_core::versions::idempotency::hand_over`] requires.
//!
//! An id that an owner has stored is forgotten here at once, so an interrupted hand-over goes on where it
//! has stopped.

use std::sync::Arc;

use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::FORWARDED_IDS_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Durability;
use dynamo_core::versions::idempotency::cache::AppliedPut;
use dynamo_core::versions::idempotency::hand_over::heir;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::limits::{HAND_OVER_OPS_MAX, HAND_OVER_TIMEOUT};
use crate::node::Node;
use crate::peers::sender::Extras;
use crate::store::{Store, StoreError};

/// The ids of one operation.
struct Page {
    object: ObjectKey,
    ids: Vec<(PutId, AppliedPut)>,
}

/// Hands over the ids that the stored records of `objects` hide. True if owners have stored all of them.
pub(crate) async fn hand_over(
    node: &Arc<Node>,
    view: &ClusterView,
    mut objects: Vec<ObjectKey>,
) -> bool {
    while !objects.is_empty() {
        let reading = Arc::clone(node);
        let read = spawn_blocking(move || (next_pages(&reading.store, &mut objects), objects));
        let Ok((Ok(pages), rest)) = read.await else { return false };
        objects = rest;
        let responses: Vec<_> = pages.iter().map(|page| send(node, view, page)).collect();
        for (page, response) in pages.iter().zip(responses) {
            if !response.await.unwrap_or(false) {
                return false;
            }
            node.store.dedup_cache().forget_ids(page.object.position(), &page.ids);
        }
    }
    true
}

/// Does the same for the record of a hint, unless this node stays a replica or the hint has room for all
/// ids.
pub(crate) async fn hand_over_more(node: &Arc<Node>, object: &ObjectKey, record: &Record) -> bool {
    let Some(view) = node.view.load_full() else { return false };
    let has_more = || {
        let cache = node.store.dedup_cache();
        cache.of(object.position()).hidden_in(record).nth(FORWARDED_IDS_MAX).is_some()
    };
    node.takes(&view, object) || !has_more() || hand_over(node, &view, vec![object.clone()]).await
}

/// Up to [`HAND_OVER_OPS_MAX`] pages. Removes the objects that have no further ids.
fn next_pages(store: &Store, objects: &mut Vec<ObjectKey>) -> Result<Vec<Page>, StoreError> {
    let mut pages = Vec::new();
    while let Some(object) = objects.last().filter(|_| pages.len() < HAND_OVER_OPS_MAX) {
        let room = (HAND_OVER_OPS_MAX - pages.len()) * FORWARDED_IDS_MAX;
        let ids = store.hidden_puts(object, room)?;
        let page = |ids: &[_]| Page { object: object.clone(), ids: ids.to_vec() };
        pages.extend(ids.chunks(FORWARDED_IDS_MAX).map(page));
        if ids.len() < room {
            objects.pop();
        }
    }
    Ok(pages)
}

/// The response is true if an owner has stored the page.
fn send(node: &Node, view: &ClusterView, page: &Page) -> oneshot::Receiver<bool> {
    let (stored, response) = oneshot::channel();
    let is_reachable = |peer| node.health.with(|health| health.reachable(peer));
    let Some(owner) = heir(node.me, &view.replica_sets(&page.object).owners, is_reachable) else {
        return response;
    };
    let op = ReplicaOp::Merge {
        object: page.object.clone(),
        record: Record::default(),
        hint_for: None,
        durability: Durability::Fsync,
        puts: page.ids.clone(),
    };
    let reply = Box::new(move |result| {
        // Nobody waits any more if an earlier page has failed.
        stored.send(matches!(result, Ok(ReplicaResult::Merged))).ok();
    });
    node.peers.send(owner, op, node.clock.deadline(HAND_OVER_TIMEOUT), Extras::default(), reply);
    response
}
