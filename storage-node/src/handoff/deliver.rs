//! Delivers one batch of hints for one target. If the target has no part in a key any more, the
//! hints go to the nodes that own the key now, and are kept for those that do not take them.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::handoff::hint::{
    AfterDelivery, BatchEnd, HintBatchBudget, HintWork, after_delivery,
};
use dynamo_core::replica::accept::add_to_hint;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use tokio::sync::oneshot;

use crate::limits::{HINT_DELIVERY_TIMEOUT, HINT_SLICE_WAIT};
use crate::node::Node;
use crate::peers::sender::Extras;
use crate::put_ids::hand_over::hand_over_more;
use crate::store::StoreError;
use crate::store::hints::{Redirect, StoredHint};
use crate::store::preload::{Access, Urgency};

/// Progress of one hint's delivery.
pub(super) enum Delivery {
    /// Nothing has to be sent.
    Nothing,
    /// Sent, with the pending responses and the digest of the own record.
    Sent(Vec<(NodeId, oneshot::Receiver<bool>)>, Option<RecordDigest>),
    /// The record could not be read or merged, or its put ids were not handed over.
    Unreadable,
}

/// Delivers one batch and removes the acknowledged hints.
pub async fn batch(node: &Arc<Node>, view: &ClusterView, work: HintWork) -> BatchEnd {
    let (HintWork::Deliver(target) | HintWork::Retarget(target)) = work;
    let _slice = match node.slices.take(Kind::Hints, HINT_SLICE_WAIT).await {
        Ok(slice) => slice,
        Err(refused) => return failed(node, target, &refused.to_string()),
    };
    let reading = Arc::clone(node);
    let page = tokio::task::spawn_blocking(move || reading.hints.page(target, None)).await;
    let page = match page.unwrap_or(Err(StoreError::Closed)) {
        Ok(page) => page,
        Err(error) => return failed(node, target, &error.to_string()),
    };
    let mut budget = HintBatchBudget::new();
    let more = page.next.is_some();
    let mut batch = Vec::with_capacity(page.hints.len());
    for hint in page.hints {
        if !budget.admit(usize::try_from(hint.bytes).unwrap_or(usize::MAX)) {
            break;
        }
        batch.push(hint);
    }
    if batch.is_empty() {
        // All rows of the page were unreadable. They are gone when the next page is read.
        return if more { BatchEnd::More } else { BatchEnd::Drained };
    }
    let references = batch.iter().filter(|stored| stored.hint.reference);
    let own: Vec<_> = references.map(|stored| (&stored.object, Access::Read)).collect();
    node.store.preload(Urgency::Background, own).await;
    let mut sent = Vec::with_capacity(batch.len());
    for hint in batch {
        let to = view.replica_sets(&hint.object).hint_receivers(target);
        let delivery = deliver(node, &hint, &to).await;
        sent.push((hint, delivery));
    }
    match conclude(node, view, target, sent).await {
        // Hints that changed meanwhile are still there, so only an empty page is the end.
        Ok(true) => BatchEnd::More,
        Ok(false) => failed(node, target, "some hints were refused"),
        Err(error) => failed(node, target, &error.to_string()),
    }
}

/// Waits for the responses, and deletes or redirects the hints. False if some stay with `target`.
async fn conclude(
    node: &Node,
    view: &ClusterView,
    target: NodeId,
    sent: Vec<(StoredHint, Delivery)>,
) -> Result<bool, StoreError> {
    let (mut delivered, mut redirects, mut own) = (Vec::new(), Vec::new(), Vec::new());
    let count = sent.len();
    for (hint, delivery) in sent {
        let (responses, digest) = match delivery {
            Delivery::Nothing => (Vec::new(), None),
            Delivery::Sent(responses, digest) => (responses, digest),
            Delivery::Unreadable => continue,
        };
        let mut missing = Vec::new();
        for (receiver, response) in responses {
            if !response.await.unwrap_or(false) {
                missing.push(receiver);
            }
        }
        match after_delivery(target, missing) {
            AfterDelivery::Keep => {}
            AfterDelivery::Delete => {
                own.extend(digest.map(|digest| (hint.object.clone(), digest)));
                delivered.push(hint);
            }
            AfterDelivery::Redirect(to) => {
                let reconciliation = node.reconciliation(hint.object.bucket());
                redirects.push(Redirect { stored: hint, to, reconciliation });
            }
        }
    }
    let acknowledged = delivered.len();
    node.metrics.hints.delivered.inc_by(node.hints.remove_delivered(target, delivered).await?);
    clear_away(node, view, own).await;
    Ok(acknowledged + node.hints.redirect(target, redirects).await? == count)
}

/// Removes own records that were kept only for a hint and do not belong to this node. If they
/// stayed, the other nodes could never reap theirs. A record is removed only as it was delivered: a
/// later write has a new hint.
pub(super) async fn clear_away(
    node: &Node,
    view: &ClusterView,
    own: Vec<(ObjectKey, RecordDigest)>,
) {
    let strange = |object: &ObjectKey| {
        // If a hint cannot be looked up, assume that it exists.
        !node.takes(view, object) && !node.hints.owes(object).unwrap_or(true)
    };
    let records: Vec<_> = own.into_iter().filter(|(object, _)| strange(object)).collect();
    if records.is_empty() {
        return;
    }
    match node.store.clear_away(records).await {
        Ok(removed) => node.metrics.store.partitions.dropped.inc_by(removed),
        Err(error) => tracing::debug!(%error, "delivered records could not be removed"),
    }
}

fn failed(node: &Node, target: NodeId, why: &str) -> BatchEnd {
    node.metrics.hints.delivery_failures.inc();
    tracing::debug!(%target, why, "hint delivery failed");
    BatchEnd::Failed
}

/// Sends one hint to `to`. A hint by reference sends this node's record in its current state.
pub(super) async fn deliver(node: &Arc<Node>, stored: &StoredHint, to: &[NodeId]) -> Delivery {
    let reconciliation = node.reconciliation(stored.object.bucket());
    let mut record = stored.hint.record.clone().unwrap_or_default();
    let mut digest = None;
    if stored.hint.reference {
        match node.store.read_inline(&stored.object) {
            Ok(own) => {
                digest = own.as_ref().map(RecordDigest::of);
                record = add_to_hint(&record, &own.unwrap_or_default(), reconciliation);
            }
            // If the own record is unreadable, the other replicas repair each other.
            Err(StoreError::Corrupt) => {}
            Err(error) => {
                tracing::debug!(%error, "a record of this node could not be read for delivery");
                return Delivery::Unreadable;
            }
        }
    }
    if record.is_empty() {
        return Delivery::Nothing;
    }
    let mut answers = Vec::with_capacity(to.len());
    for target in to {
        if *target == node.me {
            let merge = node.merge_of(stored.object.clone(), record.clone());
            if node.store.merge(vec![merge], Durability::Fsync, None).await.is_err() {
                return Delivery::Unreadable;
            }
            continue;
        }
        answers.push((*target, send(node, stored, &record, *target)));
    }
    if digest.is_some() && !hand_over_more(node, &stored.object, &record).await {
        return Delivery::Unreadable;
    }
    Delivery::Sent(answers, digest)
}

fn send(
    node: &Node,
    stored: &StoredHint,
    record: &Record,
    target: NodeId,
) -> oneshot::Receiver<bool> {
    let (acked, answer) = oneshot::channel();
    if !node.health.with(|health| health.reachable(target)) {
        // Counts as a refusal. Otherwise each batch would wait for the timeout.
        return answer;
    }
    let op = ReplicaOp::Merge {
        object: stored.object.clone(),
        record: record.clone(),
        hint_for: None,
        durability: Durability::Fsync,
        // Superseded puts, for targets that were down at the time.
        puts: node.store.superseded_puts(&stored.object, record),
    };
    let deadline = node.clock.deadline(HINT_DELIVERY_TIMEOUT);
    let reply = Box::new(move |result| {
        // The receiver is gone if the process stops. The hint stays and is delivered later.
        acked.send(matches!(result, Ok(ReplicaResult::Merged))).ok();
    });
    node.peers.send(target, op, deadline, Extras::default(), reply);
    answer
}
