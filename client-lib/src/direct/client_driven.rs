//! Gets coordinated in the client (paper section 6.4). The client runs the state machine of
//! `dynamo_core::requests::quorum` over the replicas. It has no replica of its own, and cannot sign
//! contexts. So each replica sends the token of its record, and the joined tokens are the context.
//!
//! A driver continues after its response, to find stale replicas. It does not repair them itself,
//! as only nodes may send records. Instead it asks one of the stale replicas to coordinate a read.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::{CONTEXT_TOKENS_MAX, READ_REPAIR_WAIT_MS};
use dynamo_core::params::{BucketProps, Quorum};
use dynamo_core::requests::failure_detector::{FailureDetector, PeerState};
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailure, GetFailureKind, GetOp, GetOutcome, GetPlan, ReplicaFailure,
    ReplicaReply, asks_all,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::client_view::{read_view, show_custom_expiry};
use dynamo_core::versions::record::digest::RecordDigest;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Direct;
use super::coordinated::versions_of;
use super::replica_call::{ReplicaRead, Replicas};
use super::view::RingView;
use crate::context::Context;
use crate::error::{Error, Outcome, Problem, ReplicaResult};
use crate::kv::evidence::Evidence;
use crate::kv::get::GetResult;
use crate::kv::operation::GetOperation;
use crate::kv::routed::unquoted;
use crate::limits::ATTEMPTS_MAX;
use crate::transport::exchange::wall_now;

/// Shared by all gets of a client.
#[derive(Debug)]
pub(super) struct ReadDriver {
    me: NodeId,
    started: Instant,
    peers: Arc<Mutex<FailureDetector>>,
}

/// The result of a get: the merged replicas, with the tokens of those that responded in time.
type Ended = Result<(GetOutcome, Vec<String>), GetFailure>;

impl ReadDriver {
    /// A driver with the identity `me`, which must differ from every node's.
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, started: Instant::now(), peers: Arc::new(Mutex::new(FailureDetector::new())) }
    }

    /// Coordinates one get. The quorum may be missed because the ring has changed. So the get is
    /// tried again with a fresh ring.
    pub(super) async fn get(
        &self,
        direct: &Direct,
        operation: &GetOperation,
    ) -> Result<GetResult, Error> {
        let deadline = Instant::now() + operation.timeout;
        for attempt in 0.. {
            let failure = match self.attempt(direct, operation, deadline).await? {
                Ok((outcome, tokens)) => {
                    let props = direct.view.current().await?.bucket(operation.object.bucket());
                    return result(&outcome, &tokens, props.ttl_s);
                }
                Err(failure) => failure,
            };
            direct.view.mark_stale();
            let pause = direct.nodes.dice.pause(attempt);
            let hopeless = denial(&failure).is_some()
                || failure.kind == GetFailureKind::Deadline
                || attempt + 1 >= ATTEMPTS_MAX
                || Instant::now() + pause >= deadline;
            if hopeless {
                return Err(refusal(&failure));
            }
            tokio::time::sleep(pause).await;
        }
        unreachable!("the attempts are bounded above")
    }

    async fn attempt(
        &self,
        direct: &Direct,
        operation: &GetOperation,
        deadline: Instant,
    ) -> Result<Ended, Error> {
        let view = direct.view.current().await?;
        let props = view.bucket(operation.object.bucket()).in_effect();
        let quorum = |name: &str, quorum: Quorum| {
            quorum.resolve(props.n).map_err(|error| Error::Parameter {
                name: name.to_owned(),
                reason: error.to_string(),
            })
        };
        let r = quorum("r", operation.options.r.unwrap_or(props.r))?;
        let pr = operation.options.pr.map_or(Ok(props.pr), |pr| quorum("pr", pr))?;
        let sets = view.replica_sets(&operation.object);
        let remaining = deadline.saturating_duration_since(Instant::now());
        let BucketProps { n, reconciliation, notfound_ok, .. } = props;
        let plan = GetPlan {
            me: self.me,
            n,
            r,
            pr,
            notfound_ok: operation.options.notfound_ok.unwrap_or(notfound_ok),
            reconciliation,
            all: direct.nodes.dice.with(|dice| asks_all(false, dice)),
            explain: false,
            lookup: None,
            replicas: &sets,
            deadline: self.mono().plus(remaining),
            wall: wall_now(),
        };
        let endpoints = &direct.nodes.endpoints;
        let state = |node| {
            let base = RingView::storage_base(&direct.nodes.http, &view, node);
            base.map_or(PeerState::Down, |base| endpoints.load(&base).state)
        };
        let started = {
            let peers = self.peers.lock();
            GetOp::start(&plan, state, |node| peers.hedge_delay(node), self.mono())
        };
        let (op, effects) = match started {
            Ok(started) => started,
            Err(failure) => return Ok(Err(failure)),
        };
        let (answer, answered) = oneshot::channel();
        let drive = Drive {
            op,
            replicas: Replicas {
                nodes: Arc::clone(&direct.nodes),
                sender: direct.sender,
                view: Arc::clone(&view),
                object: operation.object.clone(),
                is_strict: pr > 0,
                trace: operation.trace.clone(),
            },
            peers: Arc::clone(&self.peers),
            origin: self.started,
            until: deadline + Duration::from_millis(READ_REPAIR_WAIT_MS),
            answer: Some(answer),
            tokens: Vec::new(),
            reads: JoinSet::new(),
            timer: None,
            repaired: false,
        };
        // This task is not joined: its work after the response must not delay the call.
        tokio::spawn(drive.run(effects));
        answered.await.map_err(|_| Error::Unreachable {
            endpoint: "the replicas".to_owned(),
            reason: "the read ended without a response".to_owned(),
            attempts: 1,
            outcome: Outcome::NotApplied,
        })
    }

    fn mono(&self) -> Mono {
        mono(self.started)
    }
}

fn mono(origin: Instant) -> Mono {
    Mono::default().plus(origin.elapsed())
}

type Read = (NodeId, Duration, Result<ReplicaRead, ReplicaFailure>);

/// One get in progress.
struct Drive {
    op: GetOp,
    replicas: Replicas,
    peers: Arc<Mutex<FailureDetector>>,
    origin: Instant,
    /// The time when everything ends, repairs included.
    until: Instant,
    answer: Option<oneshot::Sender<Ended>>,
    /// Tokens of the distinct records received so far, in the order of their arrival.
    tokens: Vec<(RecordDigest, String)>,
    reads: JoinSet<Read>,
    timer: Option<Mono>,
    /// True if a stale replica was told to repair itself and the others.
    repaired: bool,
}

impl Drive {
    async fn run(mut self, effects: Vec<GetEffect>) {
        if self.perform(effects) {
            return;
        }
        loop {
            let timer = self.timer.map(|at| self.origin + at.since(Mono::default()));
            let event = tokio::select! {
                Some(read) = self.reads.join_next(), if !self.reads.is_empty() => {
                    // A read that panicked counts as silent. The timer handles it.
                    let Ok(read) = read else { continue };
                    self.heard(read)
                }
                () = sleep_until(timer.unwrap_or(self.until)), if timer.is_some() => {
                    self.timer = None;
                    GetEvent::Timer
                }
                () = sleep_until(self.until) => return,
            };
            let now = mono(self.origin);
            let effects =
                self.op.on_event(event, |late| self.peers.lock().may_bypass(late, now), now);
            if self.perform(effects) {
                return;
            }
        }
    }

    /// Turns the result of a read into an event.
    fn heard(&mut self, (from, took, result): Read) -> GetEvent {
        match result {
            Err(failure) => GetEvent::Failed { from, failure },
            Ok(ReplicaRead { reply, token, owners }) => {
                if let Some(report) = owners {
                    self.op.on_event(GetEvent::Owners(report), |_| false, mono(self.origin));
                }
                // The endpoints record reachability. Only the response time is recorded here.
                self.peers.lock().on_success(from, mono(self.origin), took);
                if let (ReplicaReply::Record { record, .. }, Some(token)) = (&reply, token) {
                    let digest = RecordDigest::of(record);
                    if self.tokens.iter().all(|(known, _)| *known != digest) {
                        self.tokens.push((digest, token));
                    }
                }
                GetEvent::Reply { from, reply }
            }
        }
    }

    /// Performs the effects. True if the get is over.
    fn perform(&mut self, effects: Vec<GetEffect>) -> bool {
        let remaining = self.until.saturating_duration_since(Instant::now());
        for effect in effects {
            match effect {
                GetEffect::Read { node, unless } => self.read(node, unless, None),
                GetEffect::LookUp { node, put } => self.read(node, None, Some(put)),
                GetEffect::Answer(outcome) => {
                    let tokens = self.tokens.iter().map(|(_, token)| token.clone()).collect();
                    self.end(Ok((outcome, tokens)));
                }
                GetEffect::Fail(failure) => self.end(Err(failure)),
                GetEffect::Repair { node, .. } => self.repair(node, remaining),
                GetEffect::Overdue { node } => {
                    self.peers.lock().on_overdue(node, mono(self.origin));
                }
                GetEffect::SetTimer(at) => self.timer = Some(at),
                GetEffect::Done => return true,
            }
        }
        false
    }

    fn read(&mut self, node: NodeId, unless: Option<RecordDigest>, put: Option<PutId>) {
        let remaining = self.until.saturating_duration_since(Instant::now());
        let replicas = self.replicas.clone();
        self.reads.spawn(async move {
            let sent = Instant::now();
            let result = replicas.read(node, unless, put, remaining).await;
            (node, sent.elapsed(), result)
        });
    }

    /// Asks one stale replica to repair all. Once is enough, because it compares all replicas.
    fn repair(&mut self, node: NodeId, remaining: Duration) {
        if std::mem::replace(&mut self.repaired, true) {
            return;
        }
        let replicas = self.replicas.clone();
        tokio::spawn(async move {
            if let Err(failure) = replicas.repair(node, remaining).await {
                tracing::debug!(%node, ?failure, "a stale replica was not repaired");
            }
        });
    }

    fn end(&mut self, ended: Ended) {
        if let Some(answer) = self.answer.take() {
            // The caller may have given up.
            drop(answer.send(ended));
        }
    }
}

/// The outcome in the form of the client's API.
fn result(outcome: &GetOutcome, tokens: &[String], ttl_s: u64) -> Result<GetResult, Error> {
    let bad =
        |reason: &str| Error::BadAnswer { reason: reason.to_owned(), outcome: Outcome::NotApplied };
    if tokens.len() > CONTEXT_TOKENS_MAX {
        return Err(bad("more distinct replicas than a context can hold"));
    }
    let token = |_: &_| Ok::<_, Infallible>(tokens.join("."));
    let now = wall_now();
    let (mut view, values) = match read_view(&outcome.record, now, true, outcome.fastest, token) {
        Ok(shown) => shown,
        Err(never) => match never {},
    };
    show_custom_expiry(&outcome.record, now, ttl_s, &mut view);
    let context = view.context.as_deref().filter(|token| !token.is_empty());
    let context = context.map(|token| Context::of_read(token, view.siblings.len()));
    if view.context.is_some() && context.is_none() {
        return Err(bad("the versions have no context"));
    }
    let evidence = Evidence {
        acks: Some(outcome.acks),
        asked: Some(outcome.asked),
        primaries: Some(outcome.primaries),
        n: Some(outcome.n),
        ..Evidence::default()
    };
    let etag = view.etag.as_deref().map(unquoted);
    let deleted = view.deleted;
    let versions = versions_of(view, values);
    Ok(GetResult { versions, context, deleted, etag, evidence })
}

/// Status and code if replicas do not accept this client. A newer ring or a second try would not
/// change that.
fn denial(failure: &GetFailure) -> Option<(u16, &'static str)> {
    failure.replicas.iter().find_map(|report| match report.result_text().as_str() {
        "unauthorized" => Some((401, "unauthorized")),
        "forbidden" => Some((403, "forbidden")),
        _ => None,
    })
}

/// The refusal that a coordinator would have sent.
fn refusal(failure: &GetFailure) -> Error {
    let denial = denial(failure);
    let (status, code) = denial.unwrap_or(match failure.kind {
        GetFailureKind::QuorumUnavailable => (503, "quorum_unavailable"),
        GetFailureKind::AbsenceUnconfirmed => (503, "absence_unconfirmed"),
        GetFailureKind::Deadline => (504, "deadline_exceeded"),
    });
    let replicas = failure.replicas.iter().map(|report| ReplicaResult {
        node: report.node.to_string(),
        result: report.result_text(),
    });
    let problem = Problem {
        status,
        code: code.to_owned(),
        title: String::new(),
        detail: "the client queried the replicas directly".to_owned(),
        outcome: Outcome::NotApplied,
        retryable: denial.is_none(),
        required: Some(u32::from(failure.required)),
        got: Some(u32::from(failure.got)),
        replicas: replicas.collect(),
        request_id: None,
        retry_after: None,
        context: None,
    };
    Error::Refused { problem: Box::new(problem), outcome: Outcome::NotApplied }
}

async fn sleep_until(at: Instant) {
    tokio::time::sleep_until(tokio::time::Instant::from_std(at)).await;
}
