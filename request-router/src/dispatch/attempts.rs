//! Performs the effects of the [`Race`] of one operation.

use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::FailureKind;
use dynamo_core::requests::quorum::Outcome as Applied;
use dynamo_core::requests::routing::{
    AttemptCause, AttemptEnd, Race, RaceEffect, RaceEvent, RaceFailure, RaceKind, is_proposer,
};
use dynamo_core::requests::write::Proposer;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::messages::coordinate::PutMessage;
use dynamo_core::versions::messages::operations::{
    Deadlines, OperationLine, OperationMessage, RankReport,
};
use dynamo_core::wire::headers::RING_VERSION;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::request_id::RequestId;
use service_kit::peer::{NotSentReason, PeerError};
use service_kit::ring_watch::stated_status;

use super::{Answer, Forward, Receiver, Reply, note_failure};
use crate::answer::{Coordinated, Trip};
use crate::limits::RING_REFRESH_WAIT;
use crate::operations::FirstAttempt;
use crate::refused::Refused;
use crate::state::Router;

/// One attempt that has not ended.
struct Running<'a> {
    node: NodeId,
    sent: Mono,
    reply: Pin<Box<dyn Future<Output = Reply> + Send + 'a>>,
}

/// The attempts of one operation.
struct Attempts<'a> {
    router: &'a Router,
    forward: Forward<'a>,
    message: &'a OperationMessage,
    value: &'a Bytes,
    first: &'a FirstAttempt,
    /// Time at which a write began. The coordinators compare it with their own clocks.
    began: Option<WallMs>,
    proposer: Option<Proposer<String>>,
    /// The report of the attempt that has just ended.
    report: Option<Box<RankReport>>,
    running: Vec<Running<'a>>,
    /// The response of the attempt that has just ended, and its node.
    answer: Option<(NodeId, Answer)>,
}

impl Router {
    /// Sends `message` with its `value` to one coordinator after the other until a response is
    /// final.
    ///
    /// No `async fn`: that would keep a second copy of the arguments.
    pub(crate) fn forward<'a>(
        &'a self,
        forward: Forward<'a>,
        message: &'a OperationMessage,
        value: &'a Bytes,
        first: &'a FirstAttempt,
    ) -> impl Future<Output = Result<Coordinated, Refused>> {
        let kind = match message {
            OperationMessage::Get(_) => RaceKind::Read,
            OperationMessage::Put(_) => RaceKind::Write(value.len()),
            OperationMessage::Edit(_) => RaceKind::Edit(value.len()),
        };
        let began = (kind != RaceKind::Read).then(|| self.clock.wall());
        let running = Vec::with_capacity(1);
        self.metrics.forwards.inc();
        let proposer = began.and_then(|began| self.proposer(&forward, message, began));
        let mut attempts = Attempts {
            router: self,
            forward,
            message,
            value,
            first,
            began,
            proposer,
            report: None,
            running,
            answer: None,
        };
        async move { attempts.run(kind).await }
    }

    fn proposer(
        &self,
        forward: &Forward<'_>,
        message: &OperationMessage,
        now: WallMs,
    ) -> Option<Proposer<String>> {
        let (view, bucket) = (&forward.ring.view, forward.object.bucket());
        if !is_proposer(self.status.get(), view.bucket(bucket).reconciliation) {
            return None;
        }
        let subject = message.subject(view.delete_wins(bucket))?;
        Some(Proposer::start(subject, forward.origin.is_retry, now, self.clock.mono()))
    }
}

impl<'a> Attempts<'a> {
    async fn run(&mut self, kind: RaceKind) -> Result<Coordinated, Refused> {
        let Router { clock, balance, metrics, .. } = self.router;
        let started = clock.mono();
        let order = self.forward.order(balance, started);
        metrics.chosen(order.reason);
        let (mut race, mut effects) =
            Race::start(kind, order.nodes, self.forward.deadline, balance, started);
        let mut now = started;
        loop {
            let mut wants_ring = false;
            for effect in effects {
                match effect {
                    RaceEffect::Ask { node, cause, is_retry } => {
                        metrics.attempted(cause);
                        let to = self.router.receiver(node, race.is_last_resort(node));
                        self.ask(to, is_retry, race.fails_over(cause), now);
                    }
                    RaceEffect::Overdue(node) => balance.overdue(node, now),
                    RaceEffect::HedgeDenied => metrics.hedges_denied.inc(),
                    RaceEffect::RefreshRing => wants_ring = true,
                    RaceEffect::SecondRound => self.begin_second_round(),
                    RaceEffect::Answer { cause, attempts } => {
                        if cause == AttemptCause::Hedge {
                            metrics.hedges_won.inc();
                        }
                        metrics.coordination_seconds.observe(now.since(started).as_secs_f64());
                        let (coordinator, answer) = self.take_answer();
                        return Ok(answer.after(Trip {
                            coordinator,
                            reason: order.reason,
                            attempts,
                            coordination: now.since(started),
                            total: now.since(self.forward.origin.started),
                        }));
                    }
                    RaceEffect::Fail { failure, outcome } => {
                        metrics.coordination_seconds.observe(now.since(started).as_secs_f64());
                        return Err(self.refusal(failure, outcome));
                    }
                }
            }
            let event = if wants_ring {
                // Boxed because it is rare: inline it would enlarge every request's future.
                RaceEvent::Order(Box::pin(self.newer_order()).await)
            } else {
                let mut timer = pin!(tokio::time::sleep(race.timer().since(now)));
                poll_fn(|cx| match self.poll_ended(cx) {
                    Poll::Pending => timer.as_mut().poll(cx).map(|()| RaceEvent::Timer),
                    ended @ Poll::Ready(_) => ended,
                })
                .await
            };
            now = clock.mono();
            effects = race.on_event(event, balance, now);
        }
    }

    fn begin_second_round(&mut self) {
        self.running.clear();
        if let (Some(proposer), Some(report)) = (&mut self.proposer, self.report.take()) {
            proposer.on_outranked((*report).into());
        }
    }

    /// The response that has just come, with the fallbacks of both rounds.
    fn take_answer(&mut self) -> (NodeId, Answer) {
        let (coordinator, mut answer) = self.answer.take().expect("one has just come");
        if let Some(proposer) = &self.proposer {
            answer.evidence.hinted = proposer.hinted(answer.evidence.hinted);
        }
        (coordinator, answer)
    }

    /// The message of this round. A delete gets the context that its first round has found.
    fn message(&self) -> Cow<'a, OperationMessage> {
        match (self.message, self.proposer.as_ref().and_then(Proposer::context).cloned()) {
            (OperationMessage::Put(delete), context @ Some(_)) => {
                Cow::Owned(OperationMessage::Put(PutMessage { context, ..delete.clone() }))
            }
            (message, _) => Cow::Borrowed(message),
        }
    }

    /// Sends the operation to one coordinator.
    fn ask(&mut self, to: Receiver, is_retry: bool, fails_over: bool, now: Mono) {
        let node = to.node;
        let Self { router, value, began, .. } = *self;
        let Forward { origin, deadline, may_be_retry, .. } = self.forward;
        self.first.get_or_init(|| (node, now));
        let is_retry = is_retry || origin.is_retry;
        let ring = Arc::clone(&self.forward.ring);
        let line = OperationLine {
            op: self.message(),
            timeout_ms: Some(Deadlines::stated_ms(deadline, now)),
            id: origin.id.map(RequestId::as_str).map(Cow::Borrowed),
            traceparent: origin.trace.and_then(|trace| trace.to_str().ok()).map(Cow::Borrowed),
            repeated: is_retry || may_be_retry,
            first: !is_retry && may_be_retry,
            sent: began,
            proposal: self.proposer.as_ref().map(Proposer::proposal),
        };
        let counted = router.balance.sending(node);
        let reply = Box::pin(async move {
            let _counted = counted;
            if ring.view.node(node).is_none_or(|info| info.addresses.storage.is_none()) {
                let reason = NotSentReason::Connect("it has no address".to_owned());
                return Reply::Failed(PeerError::NotSent(reason));
            }
            router.messages.send(to, &ring, &line, value, deadline, fails_over).await
        });
        self.running.push(Running { node, sent: now, reply });
    }

    /// The end of the first attempt that has one.
    fn poll_ended(&mut self, cx: &mut Context<'_>) -> Poll<RaceEvent<Refused>> {
        for index in 0..self.running.len() {
            if let Poll::Ready(reply) = self.running[index].reply.as_mut().poll(cx) {
                let Running { node, sent, .. } = self.running.remove(index);
                let is_resent = matches!(
                    reply,
                    Reply::Refused { is_resent: true, .. }
                        | Reply::Outranked { is_resent: true, .. }
                );
                let end = self.judge(node, sent, reply);
                return Poll::Ready(RaceEvent::Ended { node, end, is_resent });
            }
        }
        Poll::Pending
    }

    /// Reports a reply to the balance, and says what kind of end it is.
    fn judge(&mut self, node: NodeId, sent: Mono, reply: Reply) -> AttemptEnd<Refused> {
        let Router { clock, balance, metrics, .. } = self.router;
        let now = clock.mono();
        let refusal = match reply {
            Reply::Answered(answer) => {
                balance.answered(node, now, now.since(sent));
                self.answer = Some((node, answer));
                return AttemptEnd::Answered;
            }
            Reply::Outranked { report, .. } => {
                balance.answered(node, now, now.since(sent));
                self.report = Some(Box::new(report));
                return AttemptEnd::Outranked { is_stored: false };
            }
            Reply::Failed(error) => {
                note_failure(balance, node, now, now.since(sent), &error);
                return match error {
                    PeerError::NotSent(_) => AttemptEnd::NotSent,
                    PeerError::Unknown(_) | PeerError::Deadline => AttemptEnd::Lost,
                    PeerError::TooLarge { .. } | PeerError::BadResponse(_) => AttemptEnd::Unusable,
                };
            }
            Reply::Refused { refusal, .. } => refusal,
        };
        match refusal.problem.code() {
            ErrorCode::NotReady if stated_status(&refusal.headers).is_some() => {
                balance.unwritable(node);
                return AttemptEnd::Declined;
            }
            ErrorCode::Overloaded | ErrorCode::NotReady => {
                balance.failed(node, now, FailureKind::Overloaded);
            }
            // A host of an unsupported release is like one that is down.
            ErrorCode::ProtocolVersion => {
                balance.failed(node, now, FailureKind::Refused);
                return AttemptEnd::NotSent;
            }
            ErrorCode::StoreUnavailable | ErrorCode::StoreFull => balance.unwritable(node),
            _ => balance.answered(node, now, now.since(sent)),
        }
        let outcome = match refusal.problem.known_outcome() {
            Outcome::NotApplied => Applied::NotApplied,
            _ => Applied::Unknown,
        };
        if refusal.problem.code() == ErrorCode::NotOwner {
            metrics.not_owner.inc();
            let theirs = refusal.headers.get(RING_VERSION);
            let has_other_ring = theirs.is_some_and(|ring| *ring != self.forward.ring.version);
            AttemptEnd::NotOwner { has_other_ring }
        } else if refusal.problem.code() == ErrorCode::StoreUnavailable
            && outcome == Applied::NotApplied
        {
            AttemptEnd::Unwritable(refusal)
        } else if refusal.problem.code().may_differ_elsewhere() {
            AttemptEnd::Unable { refusal, outcome }
        } else {
            AttemptEnd::Refused { refusal, outcome }
        }
    }

    /// The coordinators under a newer ring; none if there is no such ring.
    async fn newer_order(&mut self) -> Vec<NodeId> {
        let Some(ring) = self.router.newer_ring(&self.forward.ring, RING_REFRESH_WAIT).await else {
            return Vec::new();
        };
        self.forward.ring = ring;
        self.forward.order(&self.router.balance, self.router.clock.mono()).nodes
    }

    /// The refusal of the operation, with the `outcome` of all of its attempts.
    fn refusal(&self, failure: RaceFailure<Refused>, outcome: Applied) -> Refused {
        let no_quorum = |detail| {
            let problem = Problem::new(ErrorCode::QuorumUnavailable, detail);
            problem.counts(self.forward.required.into(), 0).into()
        };
        let mut refused: Refused = match failure {
            RaceFailure::Refused(refused) => refused,
            RaceFailure::Deadline => {
                let detail = "no coordinator responded before the deadline";
                Problem::new(ErrorCode::DeadlineExceeded, detail).into()
            }
            RaceFailure::Silent => {
                no_quorum("the nodes that were asked to coordinate did not respond")
            }
            RaceFailure::Unreachable => {
                no_quorum("no node that may coordinate this key could be reached")
            }
            RaceFailure::Unusable => {
                let detail = "a storage node sent an unreadable response";
                Problem::new(ErrorCode::Internal, detail).into()
            }
        };
        refused.problem = match outcome {
            Applied::Unknown => refused.problem.beside_unknown_attempt(),
            Applied::NotApplied => refused.problem.outcome(Outcome::NotApplied),
        };
        refused
    }
}
