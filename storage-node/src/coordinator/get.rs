//! Performs the effects of one get.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::replica;
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailure, GetOp, GetOutcome, GetPlan, PutLookup, ReplicaFailure,
    ReplicaReply, asks_all,
};
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::ring::Role;
use dynamo_core::time::Mono;
use dynamo_core::versions::claims::{ClaimStep, KeyClaim};
use dynamo_core::versions::client_view::{show_custom_expiry, styled_view};
use dynamo_core::versions::crdt::printing::Style;
use dynamo_core::versions::messages::coordinate::{Evidence, GetMessage, GetResponse, ReplicaView};
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::ring_watch::doubted_clock;
use service_kit::rng::OsEntropy;

use super::driver::{Operation, Run, drive};
use super::refusal::{context_too_long, get_problem};
use super::request::Request;
use super::timeline::Stage;
use crate::freshness::Answers;
use crate::limits::BACKGROUND_WRITE_TIMEOUT;
use crate::metrics::RequestEnd;
use crate::node::{Node, store_code};
use crate::peers::sender::{Extras, OnClaim};
use crate::store::preload::Urgency;

/// Handles a client's get.
pub async fn get(
    node: &Arc<Node>,
    request: &Arc<Request>,
    message: &GetMessage,
) -> Result<(GetResponse, Vec<Bytes>), Problem> {
    let result = answer(node, request, message).await;
    let end = result.as_ref().map_or_else(RequestEnd::of, |_| RequestEnd::Ok);
    let seconds = node.clock.mono().since(request.started).as_secs_f64();
    node.metrics.coordinator.get.of(end).observe(seconds);
    result
}

async fn answer(
    node: &Arc<Node>,
    request: &Arc<Request>,
    message: &GetMessage,
) -> Result<(GetResponse, Vec<Bytes>), Problem> {
    let needs = needs_of(request, message)?;
    let outcome = read_for_client(node, request, needs).await?;
    let (mut answer, mut values) = shown(node, request, &outcome, message.values, message.style())?;
    message.fit(&mut answer.versions, &mut values);
    Ok((answer, values))
}

/// Reads a record whose expiry this node will decide.
pub(super) async fn read_for_client(
    node: &Arc<Node>,
    request: &Arc<Request>,
    needs: ReadNeeds,
) -> Result<GetOutcome, Problem> {
    let guard = ExpiryGuard::new(node.status.doubts_clock(), needs.r, needs.pr);
    let outcome = gather(node, request, needs).await.map_err(|failure| get_problem(&failure))?;
    if guard.refuses_record(&outcome.record) { Err(doubted_clock()) } else { Ok(outcome) }
}

/// The requirements of a client's get.
pub(super) fn needs_of(request: &Request, message: &GetMessage) -> Result<ReadNeeds, Problem> {
    Ok(ReadNeeds {
        r: request.r(message.r)?,
        pr: request.strict("pr", message.pr, request.props.pr)?,
        notfound_ok: message.notfound_ok.unwrap_or(request.props.notfound_ok),
        explain: message.explain,
        lookup: None,
    })
}

/// The response to a client, with the values if they are wanted.
///
/// Fails if the object's clock is too long for a context.
pub(super) fn shown(
    node: &Node,
    request: &Request,
    outcome: &GetOutcome,
    values: bool,
    style: Style<'_>,
) -> Result<(GetResponse, Vec<Bytes>), Problem> {
    let metrics = &node.metrics.coordinator;
    metrics.acks.observe(f64::from(outcome.acks));
    let stands_in = |role: &Role| matches!(role, Role::Fallback { .. });
    if outcome.primaries < outcome.acks || outcome.replicas.iter().any(|r| stands_in(&r.role)) {
        metrics.fallbacks_used.inc();
    }
    let token = |context: &_| node.token(&request.object, context);
    let now = node.clock.wall();
    let (mut versions, values) =
        styled_view(&outcome.record, now, (values, style), outcome.fastest, token)
            .map_err(|error| context_too_long(&error))?;
    show_custom_expiry(&outcome.record, now, request.props.ttl_s, &mut versions);
    metrics.versions_per_read.observe(versions.sibling_count as f64);
    let replicas = outcome.replicas.iter().map(ReplicaView::from).collect();
    Ok((GetResponse { versions, evidence: evidence(node, request, outcome), replicas }, values))
}

/// Facts about a read.
pub(super) fn evidence(node: &Node, request: &Request, outcome: &GetOutcome) -> Evidence {
    Evidence {
        acks: outcome.acks,
        asked: outcome.asked,
        primaries: outcome.primaries,
        n: outcome.n,
        hinted: 0,
        coordinator: node.me,
        durability: request.props.durability,
    }
}

/// Reads the object from its replicas. Late replies and repairs follow in the background.
pub async fn gather(
    node: &Arc<Node>,
    request: &Arc<Request>,
    needs: ReadNeeds,
) -> Result<GetOutcome, GetFailure> {
    let all =
        needs.lookup.is_none() && asks_all(node.noted.wants_gets(request.props.n), &mut OsEntropy);
    let plan = GetPlan {
        me: node.me,
        n: request.props.n,
        r: needs.r,
        pr: needs.pr,
        notfound_ok: needs.notfound_ok,
        reconciliation: request.props.reconciliation,
        all,
        explain: needs.explain,
        lookup: needs.lookup,
        replicas: &request.replicas,
        deadline: request.deadline,
        wall: node.clock.wall(),
    };
    let now = node.clock.mono();
    let (op, effects) = node
        .health
        .with(|h| GetOp::start(&plan, |peer| h.state(peer), |peer| h.hedge_delay(peer), now))?;
    let replied = all.then(|| Answers::of(request.props.n));
    let (is_strict, lookup) = (needs.pr > 0, needs.lookup);
    let get = Get { request: Arc::clone(request), op, is_strict, lookup, begun: now, replied };
    let outcome = drive(node, &request.group, get, effects).await?;
    // There is nothing to settle, so do not wait for the lock.
    if outcome.record.versions().nth(1).is_none() {
        return Ok(outcome);
    }
    let (rules, cache) = ((plan.reconciliation, needs.notfound_ok), node.store.dedup_cache());
    outcome.reconciled(rules, cache.of(request.object.position()), plan.wall)
}

/// One running get.
struct Get {
    request: Arc<Request>,
    op: GetOp,
    is_strict: bool,
    /// Set for the read of a write.
    lookup: Option<PutLookup>,
    begun: Mono,
    /// The replicas that have replied, for the freshness of reads. `None` if not all were asked
    /// from the start: then the times of the others are not known.
    replied: Option<Answers>,
}

impl Operation for Get {
    type Event = GetEvent;
    type Effect = GetEffect;
    type Outcome = GetOutcome;
    type Failure = GetFailure;

    const TIMER: GetEvent = GetEvent::Timer;

    fn on_event(&mut self, event: GetEvent, node: &Node) -> Vec<GetEffect> {
        let now = node.clock.mono();
        if let GetEvent::Reply { from, .. } | GetEvent::Failed { from, .. } = &event {
            self.request.timeline.ended(Stage::Read, *from, now);
        }
        if let (GetEvent::Reply { from, .. }, Some(replied)) = (&event, &mut self.replied) {
            replied.note(*from, now);
        }
        if self.is_strict && matches!(event, GetEvent::Reply { from, .. } if from == node.me) {
            self.op.on_event(GetEvent::Owners(self.request.own_owners(node)), |_| false, now);
        }
        self.op.on_event(event, |late| node.health.may_bypass(late, now), now)
    }

    fn perform(&mut self, effect: GetEffect, run: &mut Run<Self>) -> impl Future<Output = ()> {
        match effect {
            GetEffect::Read { node, unless } => {
                let put = self.lookup.map(|lookup| lookup.put);
                self.read(node, (unless, put), self.lookup.and_then(|lookup| lookup.claim), run)
            }
            GetEffect::LookUp { node, put } => self.read(node, (None, Some(put)), None, run),
            GetEffect::Answer(outcome) => run.end(Ok(outcome)),
            GetEffect::Fail(failure) => run.end(Err(failure)),
            GetEffect::Repair { node, record } => self.repair(run.node(), node, record),
            GetEffect::Overdue { node } => run.overdue(node),
            GetEffect::SetTimer(at) => run.set_timer(at),
            GetEffect::Done => {
                let (node, replicas) = (run.node(), &self.request.replicas);
                if let Some(replied) = &self.replied {
                    node.noted.get(replied.delays(node.me, replicas, self.begun));
                }
                run.finish();
            }
        }
        std::future::ready(())
    }
}

impl Get {
    fn read(
        &self,
        from: NodeId,
        (unless, put): (Option<RecordDigest>, Option<PutId>),
        claim: Option<KeyClaim>,
        run: &Run<Self>,
    ) {
        self.request.timeline.sent(Stage::Read, from, run.node().clock.mono());
        if from == run.node().me {
            if let Some((claim, put)) = claim.zip(put) {
                let reply = run.node().take_claim(self.request.object.position(), claim, put);
                run.raise(GetEvent::Claim { from, reply });
            }
            return self.read_local(run);
        }
        let object = self.request.object.clone();
        let op = ReplicaOp::Read { object, unless, token: false, put };
        let reply = Box::new(run.listener(move |result| event_of(from, result)));
        let on_owners =
            self.is_strict.then(|| self.request.on_owners(from, run.listener(GetEvent::Owners)));
        let on_claim =
            || Box::new(run.listener(move |reply| GetEvent::Claim { from, reply })) as OnClaim;
        let claim = claim.map(|claim| (ClaimStep::Take(claim), on_claim()));
        run.node().peers.send(from, op, self.request.deadline, Extras { on_owners, claim }, reply);
    }

    /// Reads the replica of this node. If that may take long, the get goes on meanwhile.
    fn read_local(&self, run: &Run<Self>) {
        if !run.node().is_cold() {
            return run.raise(own_reply(run.node(), &self.request));
        }
        let (node, request) = (Arc::clone(run.node()), Arc::clone(&self.request));
        let report = run.listener(|event| event);
        self.request.group.adopt(async move {
            node.preload_replicas(Urgency::Request, &[&request.object]).await;
            report(own_reply(&node, &request));
        });
    }

    /// Brings a stale replica up to date. The response does not wait for it. If no permit of
    /// background work is free, the repair is left to the next read or to anti-entropy.
    fn repair(&self, node: &Arc<Node>, to: NodeId, record: Record) {
        let metrics = &node.metrics.coordinator;
        let Some(slice) = node.slices.take_free(Kind::ReadRepair) else {
            metrics.read_repairs_skipped.inc();
            return;
        };
        metrics.read_repairs.inc();
        let object = self.request.object.clone();
        let durability = Durability::Fsync;
        if to == node.me {
            let node = Arc::clone(node);
            let merge = node.merge_of(object, record);
            node.background.clone().spawn(async move {
                if let Err(error) = node.store.merge(vec![merge], durability, None).await {
                    tracing::debug!(%error, "read repair of the local replica failed");
                }
                drop(slice);
            });
            return;
        }
        let puts = node.store.superseded_puts(&object, &record);
        let op = ReplicaOp::Merge { object, record, hint_for: None, durability, puts };
        let deadline = node.clock.deadline(BACKGROUND_WRITE_TIMEOUT);
        let reply = Box::new(move |_| drop(slice));
        node.peers.send(to, op, deadline, Extras::default(), reply);
    }
}

fn own_reply(node: &Node, request: &Request) -> GetEvent {
    let (from, object) = (node.me, &request.object);
    let found = node.read_replica(object, request.props.reconciliation);
    let holds = node.holds(&request.view, object);
    let reply = match found {
        Ok(record) => replica::read::reply(record, holds, None, None),
        Err(error) => {
            let code = store_code(error).as_str().to_owned();
            return GetEvent::Failed { from, failure: ReplicaFailure::Refused(code) };
        }
    };
    GetEvent::Reply { from, reply }
}

fn event_of(from: NodeId, result: Result<ReplicaResult, ReplicaFailure>) -> GetEvent {
    let failed = |failure| GetEvent::Failed { from, failure };
    match result {
        Ok(ReplicaResult::Record { record, applied: Some(put), holds, .. }) => {
            GetEvent::Reply { from, reply: ReplicaReply::Applied { record, put, holds } }
        }
        Ok(ReplicaResult::Record { record, holds, .. }) => {
            GetEvent::Reply { from, reply: ReplicaReply::Record { record, holds } }
        }
        Ok(ReplicaResult::Same { holds }) => {
            GetEvent::Reply { from, reply: ReplicaReply::Same { holds } }
        }
        Ok(ReplicaResult::Absent { holds }) => {
            GetEvent::Reply { from, reply: ReplicaReply::Absent { holds } }
        }
        Ok(ReplicaResult::Refused { code }) => failed(failure_of(code)),
        Ok(ReplicaResult::Merged) => {
            failed(ReplicaFailure::Refused(ErrorCode::BadFrame.as_str().to_owned()))
        }
        Err(failure) => failed(failure),
    }
}

/// Converts the error code of a single operation into a failure.
pub(super) fn failure_of(code: String) -> ReplicaFailure {
    if code == ErrorCode::Overloaded.as_str() {
        ReplicaFailure::Overloaded
    } else if code == ErrorCode::DeadlineExceeded.as_str() {
        ReplicaFailure::Timeout
    } else {
        ReplicaFailure::Refused(code)
    }
}
