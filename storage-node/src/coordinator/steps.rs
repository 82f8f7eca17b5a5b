//! Performs the effects of one [`WriteOp`].

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::limits::{KEY_CLAIM_TIME, LOOKUP_WAIT_MS};
use dynamo_core::params::Durability;
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::quorum::{GetFailureKind, PutPlan, WriteGoal};
use dynamo_core::requests::write::{
    Now, OwnReplica, ReadNeeds, Release, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp,
    WritePlan, Written, quorums_overlap, reaches_owners, step_deadline, withdrawal_time,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::claims::ClaimStep;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::messages::replica::ReplicaOp;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use service_kit::rng::OsEntropy;
use tokio::time::{sleep, timeout};

use super::get::gather;
use super::put;
use super::request::Request;
use crate::node::{Node, store_code};
use crate::peers::sender::{Extras, OnClaim};
use crate::store::preload::{Access, Urgency};
use crate::store::put::Withdrawal;

/// Runs a write to its end.
pub(super) async fn run(
    node: &Arc<Node>,
    request: &Arc<Request>,
    put_plan: &PutPlan<'_>,
    write: Write,
) -> Result<Written, WriteFailure> {
    let plan = write_plan(node, request, put_plan);
    let state = |peer| node.health.with(|h| h.state(peer));
    let withdraw_at =
        withdrawal_time(write.attempt, put_plan, plan.delete_wins, state, request.started);
    if node.is_dropping_partition(&request.view, &request.object) {
        let by = withdraw_at.map_or(request.deadline, |at| at.min(request.deadline));
        let protecting = node.protect_write(&request.view, &request.object);
        let stand_in = Box::pin(unless_withdrawn(node, Some(by), protecting)).await?;
        request.stand_in.get_or_init(|| stand_in);
    }
    if node.store.is_cold() {
        let access = [(&request.object, Access::write_of(&write.action))];
        Box::pin(unless_withdrawn(node, withdraw_at, node.store.preload(Urgency::Request, access)))
            .await?;
    }
    let now = || Now { mono: node.clock.mono(), wall: node.clock.wall() };
    let mut own = Own { node, request };
    let (op, mut effect) = WriteOp::start(write, plan, &mut own, now());
    let mut running = Running { op, node, request };
    let op = &mut running.op;
    loop {
        release(node, request, op.take_release());
        // The other steps are boxed: inline they would enlarge the future of every put.
        let event = match effect {
            WriteEffect::Read(needs) => Ok(Box::pin(read(node, request, needs)).await),
            WriteEffect::Merge { record, precedes_delete } => {
                // The merge may still happen. It has only what other replicas have stored.
                let merged = merge(node, request, record, precedes_delete);
                Box::pin(unless_withdrawn(node, withdraw_at, merged)).await
            }
            WriteEffect::Pause(pause) => {
                Box::pin(sleep(pause)).await;
                Ok(WriteEvent::Pause)
            }
            WriteEffect::Put(command) => match withdraw_at {
                Some(at) => Box::pin(put_or_withdraw(node, request, put_plan, command, at)).await,
                None => {
                    Ok(WriteEvent::Put(put::write(node, request, put_plan, command, None).await))
                }
            },
            WriteEffect::Respond(result) => return result,
        };
        effect = match event {
            Ok(event) => op.on_event(event, &mut own, now()),
            Err(withdrawn) => op.fail(withdrawn),
        };
    }
}

/// A write that releases its claim if its client hangs up.
struct Running<'a> {
    op: WriteOp,
    node: &'a Node,
    request: &'a Request,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let nodes = || self.request.replicas.write_targets();
        let abandoned = self.op.claim_to_abandon().map(|id| Release { id, nodes: nodes() });
        release(self.node, self.request, abandoned);
    }
}

/// Tells the replicas that a claim was in vain. Nothing waits for that: a claim also lapses.
fn release(node: &Node, request: &Request, release: Option<Release>) {
    let Some(Release { id, nodes }) = release else { return };
    let object = &request.object;
    node.claims.lock().end(object.position(), id);
    // Most replicas then reply without their record.
    let unless = node.store.read_inline(object).ok().flatten().as_ref().map(RecordDigest::of);
    for peer in nodes.into_iter().filter(|peer| *peer != node.me) {
        let op = ReplicaOp::Read { object: object.clone(), unless, token: false, put: None };
        let ignore: OnClaim = Box::new(drop);
        let extras = Extras { on_owners: None, claim: Some((ClaimStep::Release(id), ignore)) };
        node.peers.send(peer, op, node.clock.deadline(KEY_CLAIM_TIME), extras, Box::new(drop));
    }
}

fn write_plan(node: &Node, request: &Request, put_plan: &PutPlan<'_>) -> WritePlan {
    let (props, w) = (&request.props, put_plan.w.count());
    let bucket_w = WriteGoal::resolve(props.w, props.n).map_or(w, WriteGoal::count);
    let (quorums_overlap, reaches_owners) = node.health.with(|health| {
        let state = |peer| health.state(peer);
        let overlap = quorums_overlap(node.me, &request.replicas, w, bucket_w, state);
        (overlap, reaches_owners(node.me, &request.replicas, state))
    });
    WritePlan {
        key: request.object.position(),
        reconciliation: props.reconciliation,
        r: props.r.resolve(props.n).unwrap_or(props.n),
        pr: props.pr,
        w,
        bucket_w,
        pw: put_plan.pw,
        delete_wins: request.view.delete_wins(request.object.bucket()),
        touch_interval_s: request.view.touch_interval_s(request.object.bucket()),
        quorums_overlap,
        reaches_owners,
        n: put_plan.n,
        has_fallbacks: !request.replicas.fallbacks.is_empty(),
        settled: request.view.settled_time(request.object.bucket()),
        cluster_version: request.view.cluster_version(),
        bucket_version: request.view.version_of(request.object.bucket()),
        deadline: request.deadline,
        guard: ExpiryGuard::new(node.status.doubts_clock(), w, put_plan.pw),
    }
}

/// Waits for a step before the put, or withdraws the write at the time `at`.
async fn unless_withdrawn<T>(
    node: &Node,
    at: Option<Mono>,
    step: impl Future<Output = T>,
) -> Result<T, WriteFailure> {
    let Some(at) = at else { return Ok(step.await) };
    timeout(wait(node, at), step).await.map_err(|_| withdrawn(node))
}

/// Puts, unless the store has not begun the put by the time `at`.
async fn put_or_withdraw(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    command: PutCommand,
    at: Mono,
) -> Result<WriteEvent, WriteFailure> {
    let withdrawal = Withdrawal::default();
    let mut put = pin!(put::write(node, request, plan, command, Some(withdrawal.clone())));
    match timeout(wait(node, at), &mut put).await {
        Ok(result) => Ok(WriteEvent::Put(result)),
        Err(_) if withdrawal.withdraw() => Err(withdrawn(node)),
        Err(_) => Ok(WriteEvent::Put(put.await)),
    }
}

/// The time that the store gets for a step.
fn wait(node: &Node, withdraw_at: Mono) -> Duration {
    let now = node.clock.mono();
    step_deadline(withdraw_at, now).since(now)
}

fn withdrawn(node: &Node) -> WriteFailure {
    node.metrics.coordinator.withdrawn.inc();
    WriteFailure::withdrawn()
}

struct Own<'a> {
    node: &'a Node,
    request: &'a Request,
}

impl OwnReplica for Own<'_> {
    fn is_in_region(&self, node: NodeId) -> bool {
        let view = &self.request.view;
        view.node(node).is_some() || !view.is_shared(self.request.object.bucket())
    }

    fn record(&mut self) -> Record {
        self.node.store.read_inline(&self.request.object).ok().flatten().unwrap_or_default()
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        work(&mut self.node.store.dedup_cache())
    }

    fn random(&mut self) -> u64 {
        OsEntropy.next_u64()
    }
}

async fn read(node: &Arc<Node>, request: &Arc<Request>, needs: ReadNeeds) -> WriteEvent {
    let (metrics, began) = (&node.metrics.coordinator, node.clock.mono());
    if needs.lookup.is_some_and(|lookup| lookup.waits_for_all) {
        metrics.repeated.inc();
    }
    let read = gather(node, request, needs).await;
    let is_slow = node.clock.mono().since(began).as_millis() >= u128::from(LOOKUP_WAIT_MS);
    if is_slow || read.as_ref().is_err_and(|failure| failure.kind == GetFailureKind::Deadline) {
        metrics.query_timeouts.inc();
    }
    WriteEvent::Read(read)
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
    WriteEvent::Merge(merged.map_err(|error| store_code(error).as_str().to_owned()))
}
