//! Asks the other replicas about a put of which another attempt may have been applied. Thin, see
//! [`dynamo_core::requests::quorum::catch_up`].

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::PutId;
use dynamo_core::limits::CATCH_UP_MS;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::CatchUp;
use dynamo_core::requests::quorum::catch_up::is_late;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::digest::RecordDigest;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::repetition::predates_memory;
use tokio::sync::mpsc;

use super::request::Request;
use crate::node::Node;

/// True if another attempt of a put that was first `sent` at this time may have been applied, and this
/// node may not know of it.
pub async fn may_be_applied(node: &Node, request: &Request, sent: Option<WallMs>) -> bool {
    let now = node.clock.wall();
    if sent.is_some_and(|sent| is_late(sent, now)) {
        return true;
    }
    let Some(age) = node.store.memory_age_if_young() else { return false };
    let local = node.store.fetch(&request.object).await.ok().flatten();
    local.is_some_and(|local| predates_memory(&local, age, now))
}

/// Merges the versions of the other replicas into this node's replica, and learns if they have
/// applied the put. Only answers in time count. Nothing depends on its success.
///
/// If `is_harmful_twice`, it waits for half of the request's time while most replicas are silent.
pub async fn catch_up(node: &Arc<Node>, request: &Request, put: PutId, is_harmful_twice: bool) {
    let soon = node.clock.deadline(Duration::from_millis(CATCH_UP_MS)).min(request.deadline);
    let half = node.clock.deadline(node.clock.remaining(request.deadline) / 2);
    let latest = if is_harmful_twice { soon.max(half) } else { soon };
    let mut op = node
        .health
        .with(|health| CatchUp::start(node.me, &request.replicas, |peer| health.may_answer(peer)));
    let local = node.store.fetch(&request.object).await.ok().flatten().unwrap_or_default();
    // After a restart the others may run an earlier release, whose "same" hides what it remembers.
    let unless = node.store.memory_age_if_young().is_none().then(|| RecordDigest::of(&local));
    let others: Vec<_> = op.open().collect();
    let (answered, mut answers) = mpsc::channel(others.len().max(1));
    for other in others {
        let object = request.object.clone();
        let read = ReplicaOp::Read { object, unless, token: false, put: Some(put) };
        let answered = answered.clone();
        let reply = Box::new(move |result| {
            // The channel is full or closed: nobody waits for the answer any more.
            answered.try_send((other, result)).ok();
        });
        node.peers.send(other, read, latest, reply);
    }
    drop(answered);
    while !op.is_over() {
        let until = if op.are_most_silent() { latest } else { soon };
        match tokio::time::timeout(node.clock.remaining(until), answers.recv()).await {
            Ok(Some((from, Ok(ReplicaResult::Record { record, applied, .. })))) => {
                op.on_answer(from, &record, applied);
            }
            Ok(Some((from, _))) => op.on_silence(from),
            Ok(None) | Err(_) => {
                tracing::debug!("some replicas did not say in time if they have a repeated put");
                break;
            }
        }
    }
    let (found, applied) = op.finish();
    let told: Vec<_> = applied.into_iter().map(|applied| (put, applied)).collect();
    node.store.learn_puts(&request.object, &found, &told);
    // A known record may still show that a sibling is the twin of a superseded version.
    if found.is_empty() || (local.contains(&found) && local.sibling_count() < 2) {
        return;
    }
    let merge = node.merge_of(request.object.clone(), found);
    let merged = node.store.merge(vec![merge], Durability::Buffered, Some(request.deadline)).await;
    if let Err(error) = merged {
        tracing::debug!(%error, "the versions of a repeated put could not be stored");
    }
}
