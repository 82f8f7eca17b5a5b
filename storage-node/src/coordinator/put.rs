//! Performs the effects of one put.

use std::sync::Arc;

use dynamo_core::id::{NodeId, PutId};
use dynamo_core::operators::size::{NearLimit, near_limit};
use dynamo_core::params::Durability;
use dynamo_core::requests::failure_detector::hedge_delay_with_value;
use dynamo_core::requests::quorum::{
    LocalFailure, PutEffect, PutEvent, PutFailure, PutOp, PutOutcome, PutPlan, ReplicaFailure,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::claims::{ClaimId, ClaimStep};
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use service_kit::http::error::ErrorCode;
use service_kit::telemetry::hosts::host_name;
use tracing::Instrument;

use super::driver::{Operation, Run, drive};
use super::get::failure_of;
use super::request::Request;
use super::timeline::Stage;
use crate::freshness::Answers;
use crate::limits::{KEEP_HINT_TIME, SIZE_WARNING_INTERVAL};
use crate::node::{Node, store_code};
use crate::peers::sender::{Extras, OnClaim};
use crate::store::put::{PutError, PutProgress, PutRequest, Withdrawal};

/// Events of a put.
enum Event {
    /// The local store minted the dot.
    Minted(Box<Minted>),
    /// Any other event of the state machine.
    Op(PutEvent),
}

/// Writes the object to its replicas. Slower replicas, hints and fallbacks follow in the
/// background, even if the caller gives up: once one replica has the write, the others must get it.
pub async fn write(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    command: PutCommand,
    withdrawal: Option<Withdrawal>,
) -> Result<(PutOutcome, Arc<Minted>), PutFailure> {
    let (now, bytes) = (node.clock.mono(), command.action.length());
    let plan = &PutPlan { claim: command.claim.as_deref(), ..plan.clone() };
    let claim = plan.claim.map(|claim| claim.id);
    let (durability, is_strict) = (plan.durability, plan.pw > 0);
    let (op, effects) = node.health.with(|h| {
        let hedge_delay = |peer| hedge_delay_with_value(h.hedge_delay(peer), bytes);
        PutOp::start(plan, |peer| h.state(peer), hedge_delay, now)
    })?;
    let put = Put {
        request: Arc::clone(request),
        durability,
        id: command.put_id,
        claim,
        command: Some(command),
        withdrawal,
        op,
        is_strict,
        minted: None,
        answered_at: None,
        stored_by: Answers::of(request.props.n),
    };
    request.group.uncancelled(drive(node, &request.group, put, effects).in_current_span()).await
}

/// One running put.
struct Put {
    request: Arc<Request>,
    durability: Durability,
    id: PutId,
    claim: Option<ClaimId>,
    /// Taken by the local write.
    command: Option<PutCommand>,
    withdrawal: Option<Withdrawal>,
    op: PutOp,
    is_strict: bool,
    minted: Option<Arc<Minted>>,
    answered_at: Option<Mono>,
    /// Owners that have the put, for the replication lag and the freshness of reads.
    stored_by: Answers,
}

impl Operation for Put {
    type Event = Event;
    type Effect = PutEffect;
    type Outcome = (PutOutcome, Arc<Minted>);
    type Failure = PutFailure;

    const TIMER: Event = Event::Op(PutEvent::Timer);

    fn on_event(&mut self, event: Event, node: &Node) -> Vec<PutEffect> {
        let event = match event {
            Event::Op(event) => event,
            Event::Minted(minted) => {
                if minted.replayed && !minted.found_nothing() {
                    node.metrics.coordinator.replayed.inc();
                }
                if let Some(near) = near_limit(&minted, node.value_bytes_max) {
                    self.warn_of_size(near, node);
                }
                self.minted = Some(Arc::from(minted));
                PutEvent::Minted
            }
        };
        self.note_stored(&event, node);
        let now = node.clock.mono();
        let timeline = &self.request.timeline;
        match &event {
            PutEvent::LocalDone | PutEvent::LocalFailed(_) => {
                timeline.ended(Stage::Write, node.me, now)
            }
            PutEvent::Acked { from, .. } | PutEvent::Failed { from, .. } => {
                timeline.ended(Stage::Write, *from, now)
            }
            _ => {}
        }
        if self.is_strict && event == PutEvent::LocalDone {
            self.op.on_event(PutEvent::Owners(self.request.own_owners(node)), |_| false, now);
        }
        if let Some(id) = self.claim.filter(|_| event == PutEvent::LocalDone)
            && !node.claims.lock().end(self.request.object.position(), id)
        {
            self.op.on_event(PutEvent::Overtaken { from: node.me }, |_| false, now);
        }
        self.op.on_event(event, |late| node.health.may_bypass(late, now), now)
    }

    async fn perform(&mut self, effect: PutEffect, run: &mut Run<Self>) {
        match effect {
            PutEffect::WriteLocal => self.write_local(run),
            PutEffect::Send { node, hint_for, durability } => {
                self.send(node, hint_for, durability, run);
            }
            // Boxed because it is rare: inline it would enlarge every request's future.
            PutEffect::KeepHint { for_node } => {
                Box::pin(self.keep_hint(for_node, run.node())).await
            }
            PutEffect::Answer(outcome) => {
                // The dot is minted before any acknowledgement.
                let minted = self.minted.clone().expect("an acknowledged put has a dot");
                if self.claim.is_some() {
                    let key = self.request.object.position();
                    run.node().store.dedup_cache().note_success(key, self.id, outcome.hinted > 0);
                }
                self.answered_at = Some(run.node().clock.mono());
                self.note_lag(run.node());
                run.end(Ok((outcome, minted)));
            }
            PutEffect::Fail(failure) => run.end(Err(failure)),
            PutEffect::Overdue { node } => run.overdue(node),
            PutEffect::SetTimer(at) => run.set_timer(at),
            PutEffect::Done => {
                self.note_delays(run.node());
                run.finish();
            }
        }
    }
}

impl Put {
    fn warn_of_size(&self, NearLimit { limit, size, max }: NearLimit, node: &Node) {
        node.metrics.coordinator.near_limit.with_label_values(&[limit]).inc();
        let (mut warned_at, now) = (node.size_warned_at.lock(), node.clock.mono());
        if warned_at.is_some_and(|at| now.since(at) < SIZE_WARNING_INTERVAL) {
            return;
        }
        *warned_at = Some(now);
        drop(warned_at);
        let (bucket, position) = (self.request.object.bucket(), self.request.object.position());
        tracing::warn!(%bucket, ?position, limit, size, max, "an object is near a size limit");
    }

    fn write_local(&mut self, run: &Run<Self>) {
        let Some(command) = self.command.take() else { return };
        let request = PutRequest {
            object: self.request.object.clone(),
            command,
            durability: self.durability,
            deadline: Some(self.request.deadline),
            withdrawal: self.withdrawal.take(),
        };
        let listener = run.listener(|progress| match progress {
            PutProgress::Minted(minted) => Event::Minted(minted),
            PutProgress::Done(Ok(())) => Event::Op(PutEvent::LocalDone),
            PutProgress::Done(Err(error)) => Event::Op(PutEvent::LocalFailed(local_failure(error))),
        });
        self.request.timeline.sent(Stage::Write, run.node().me, run.node().clock.mono());
        run.node().store.put(request, Box::new(listener));
    }

    /// Keeps a hint by reference. Waits until it is durable, because a response may depend on it.
    async fn keep_hint(&self, for_node: NodeId, node: &Node) {
        if self.minted.as_ref().is_some_and(|minted| minted.delta.is_empty()) {
            return;
        }
        let object = self.request.object.clone();
        let by = node.clock.mono().plus(KEEP_HINT_TIME);
        match node.hints.keep_reference(object, for_node, by).await {
            Ok(()) => node.handoff.noted(for_node, node.clock.mono()),
            Err(error) => {
                let host = host_name(for_node);
                tracing::warn!(%error, host, target = %for_node, "a hint by reference was not stored");
            }
        }
    }

    fn send(&self, to: NodeId, hint_for: Option<NodeId>, durability: Durability, run: &Run<Self>) {
        // The state machine sends only after the dot is minted.
        let Some(minted) = &self.minted else { return };
        if hint_for.is_some() {
            run.node().metrics.coordinator.hints_sent.inc();
        }
        let record: Record = minted.delta.clone();
        let object = self.request.object.clone();
        let puts = if self.request.replicas.pending.contains(&hint_for.unwrap_or(to)) {
            let cache = run.node().store.dedup_cache();
            minted.ids_for_pending_owner(self.id, cache.of(object.position()))
        } else {
            minted.forwarded_ids(self.id)
        };
        let op = ReplicaOp::Merge { object, record, hint_for, durability, puts };
        let reply = Box::new(run.listener(move |result| Event::Op(event_of(to, result))));
        let event = |report| Event::Op(PutEvent::Owners(report));
        let on_owners = self.is_strict.then(|| self.request.on_owners(to, run.listener(event)));
        let overtaken = move |_| Event::Op(PutEvent::Overtaken { from: to });
        let on_claim = || Box::new(run.listener(overtaken)) as OnClaim;
        let claim = self.claim.map(|id| (ClaimStep::End(id), on_claim()));
        let extras = Extras { on_owners, claim };
        self.request.timeline.sent(Stage::Write, to, run.node().clock.mono());
        run.node().peers.send(to, op, self.op.replication_deadline(), extras, reply);
    }

    /// Notes which owners have the put, for a metric only. The state machine decides on the quorum.
    fn note_stored(&mut self, event: &PutEvent, node: &Node) {
        let by = match event {
            PutEvent::LocalDone => node.me,
            PutEvent::Acked { from, .. } => *from,
            _ => return,
        };
        let now = node.clock.mono();
        if self.request.replicas.owners.contains(&by) && self.stored_by.note(by, now) {
            self.note_lag(node);
        }
    }

    /// Notes when the replicas had the put. A replayed put is left out, because the replicas had it
    /// before.
    fn note_delays(&self, node: &Node) {
        if self.minted.as_ref().is_some_and(|minted| !minted.replayed) {
            let Request { replicas, started, .. } = &*self.request;
            node.noted.put(self.stored_by.delays(node.me, replicas, *started));
        }
    }

    fn note_lag(&self, node: &Node) {
        let Some(answered) = self.answered_at else { return };
        if self.stored_by.count() == self.request.replicas.owners.len() {
            let lag = node.clock.mono().since(answered).as_secs_f64();
            node.metrics.coordinator.replication_lag_seconds.observe(lag);
        }
    }
}

fn local_failure(error: PutError) -> LocalFailure {
    match error {
        PutError::Refused(refusal) => LocalFailure::Refused(refusal),
        PutError::Store(error) => {
            LocalFailure::Store { code: store_code(error).as_str().to_owned() }
        }
    }
}

fn event_of(from: NodeId, result: Result<ReplicaResult, ReplicaFailure>) -> PutEvent {
    match result {
        Ok(ReplicaResult::Merged) => PutEvent::Acked { from },
        Ok(ReplicaResult::Refused { code }) => PutEvent::Failed { from, failure: failure_of(code) },
        Ok(_) => {
            let code = ErrorCode::BadFrame.as_str().to_owned();
            PutEvent::Failed { from, failure: ReplicaFailure::Refused(code) }
        }
        Err(failure) => PutEvent::Failed { from, failure },
    }
}
