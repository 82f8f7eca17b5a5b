//! Performs the effects of one [`WriteOp`].

use std::sync::Arc;

use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{CatchUp, PutPlan, WriteGoal};
use dynamo_core::requests::write::{
    CatchUpCause, Now, OwnReplica, ReplicaQuery, Write, WriteEffect, WriteEvent, WriteFailure,
    WriteOp, WritePlan, Written, quorums_overlap,
};
use dynamo_core::versions::crdt::Format;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use tokio::sync::mpsc;

use super::get::gather;
use super::put;
use super::request::Request;
use crate::node::{Node, store_code};

/// Runs a write to its end. The caller has preloaded the object.
pub(super) async fn run(
    node: &Arc<Node>,
    request: &Arc<Request>,
    put_plan: &PutPlan<'_>,
    write: Write,
) -> Result<Written, WriteFailure> {
    let (props, w) = (&request.props, put_plan.w.count());
    let bucket_w = WriteGoal::resolve(props.w, props.n).map_or(w, WriteGoal::count);
    let delete_wins = request.view.delete_wins(request.object.bucket());
    let overlap = || {
        node.health.with(|h| {
            quorums_overlap((node.me, &request.replicas), (w, bucket_w), |peer| h.state(peer))
        })
    };
    let plan = WritePlan {
        key: request.object.position(),
        reconciliation: props.reconciliation,
        r: props.r.resolve(props.n).unwrap_or(props.n),
        pr: props.pr,
        w,
        bucket_w,
        delete_wins,
        quorums_overlap: delete_wins && overlap(),
        format: Format::allowed(request.view.allows_second_crdt()),
        deadline: request.deadline,
    };
    let now = || Now { mono: node.clock.mono(), wall: node.clock.wall() };
    let mut own = Own { node, request };
    let (mut op, mut effect) = WriteOp::start(write, plan, &mut own, now());
    loop {
        // The rare steps are boxed: inline they would enlarge the future of every put.
        let event = match effect {
            WriteEffect::Read(needs) => {
                WriteEvent::Read(Box::pin(gather(node, request, needs)).await)
            }
            WriteEffect::CatchUp(question) => Box::pin(catch_up(node, request, question)).await,
            WriteEffect::Merge { record, precedes_delete } => {
                Box::pin(merge(node, request, record, precedes_delete)).await
            }
            WriteEffect::Put(command) => {
                if command.after.is_some() {
                    node.metrics.coordinator.outdone.inc();
                }
                WriteEvent::Put(put::write(node, request, put_plan, command).await)
            }
            WriteEffect::Respond(result) => return result,
        };
        effect = op.on_event(event, &mut own, now());
    }
}

struct Own<'a> {
    node: &'a Node,
    request: &'a Request,
}

impl OwnReplica for Own<'_> {
    fn is_dropping_partition(&self) -> bool {
        self.node.is_dropping_partition(&self.request.view, &self.request.object)
    }

    fn record(&mut self) -> Record {
        self.node.store.read_inline(&self.request.object).ok().flatten().unwrap_or_default()
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        work(&mut self.node.store.dedup_cache())
    }
}

async fn catch_up(node: &Node, request: &Request, question: ReplicaQuery) -> WriteEvent {
    let ReplicaQuery { put, unless, wait, cause } = question;
    if cause == CatchUpCause::Repetition {
        node.metrics.coordinator.repeated.inc();
    }
    let mut op = node
        .health
        .with(|health| CatchUp::start(node.me, &request.replicas, |peer| health.may_answer(peer)));
    let others: Vec<_> = op.open().collect();
    let (answered, mut answers) = mpsc::channel(others.len().max(1));
    for other in others {
        let object = request.object.clone();
        let read = ReplicaOp::Read { object, unless, token: false, put: Some(put) };
        let answered = answered.clone();
        let reply = Box::new(move |result| {
            // The channel is full or closed: no caller waits for the response any more.
            answered.try_send((other, result)).ok();
        });
        node.peers.send(other, read, wait.latest, reply);
    }
    drop(answered);
    while !op.is_over() {
        match tokio::time::timeout(node.clock.remaining(wait.end(&op)), answers.recv()).await {
            Ok(Some((from, Ok(ReplicaResult::Record { record, applied, .. })))) => {
                op.on_answer(from, &record, applied);
            }
            Ok(Some((from, _))) => op.on_silence(from),
            Ok(None) | Err(_) => break,
        }
    }
    if !op.is_over() || node.clock.remaining(wait.latest).is_zero() {
        node.metrics.coordinator.query_timeouts.inc();
    }
    let (found, applied) = op.finish();
    WriteEvent::CatchUp(found, applied)
}

async fn merge(
    node: &Node,
    request: &Request,
    record: Record,
    precedes_delete: bool,
) -> WriteEvent {
    let merge = node.merge_of(request.object.clone(), record);
    let merged = if precedes_delete {
        node.store.merge_for_delete(merge, request.deadline).await
    } else {
        node.store.merge(vec![merge], Durability::Buffered, Some(request.deadline)).await
    };
    WriteEvent::Merge(merged.map(drop).map_err(|error| store_code(error).as_str().to_owned()))
}
