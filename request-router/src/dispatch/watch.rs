//! Sends a watch to one node at a time until one of them answers.
//!
//! A node may take a minute for its response, so silence proves nothing here. The request is not
//! hedged, and its time says nothing about its speed. Instead, a node that is silent for a while
//! gets a ping now and then. If it is gone, the next one is asked with the time that is left. It
//! begins with a read, so no change is missed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::routing::{ChoiceReason, Purpose};
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::watch::{
    COORDINATE_WATCH_PATH, WATCH_ANSWER_MS, WatchMessage, WatchResponse,
};
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, FrameError, decode_frame, encode_frame};
use http::HeaderValue;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::request_id::X_REQUEST_ID;
use service_kit::peer::{PeerError, PeerResponse};
use service_kit::ring_watch::stated_status;
use service_kit::telemetry::trace::TRACEPARENT;

use super::{Answer, Forward, note_failure, request};
use crate::answer::{Coordinated, Trip};
use crate::limits::{RING_REFRESH_WAIT, WATCH_CHECK};
use crate::metrics::OperationKind;
use crate::operations::{Get, Origin};
use crate::refused::Refused;
use crate::ring_view::RingView;
use crate::state::Router;

/// A node for a watch.
struct Choice {
    node: NodeId,
    address: String,
    reason: ChoiceReason,
    /// True if it has declined before.
    is_last_resort: bool,
}

/// The consequence of an ended attempt.
enum AfterAttempt {
    Answer(PeerResponse),
    Stop(Refused),
    /// The node's host is not current.
    Declined,
    /// Another node may do better. Has the refusal, if there is one.
    Next(Option<Refused>),
}

impl Router {
    /// Sends the watch of `get` to one node after the other until a response is final. `None` if
    /// the time is over, and there is nothing new.
    pub(crate) async fn watch(
        &self,
        get: &Get,
        message: &WatchMessage,
        origin: Origin<'_>,
    ) -> Result<Option<Coordinated>, Refused> {
        self.metrics.forwards.inc();
        self.busiest.count(&get.object, self.hit(origin, OperationKind::Get, 0));
        let message = encode_frame(message, []).map_err(|error| failed(&error))?;
        let mut forward =
            Forward { purpose: Purpose::Watch, ..Forward::read(get, self.ring()?, origin) };
        let started = self.clock.mono();
        let (mut tried, mut attempts) = (Vec::new(), 0);
        let mut refusal = None;
        let mut declined = Vec::new();
        while !self.clock.remaining(forward.deadline).is_zero() {
            forward.ring = self.ring()?;
            let untried = self.choice(&forward, &tried);
            let is_up = |choice: &Choice| self.balance.state(choice.node) != PeerState::Down;
            let choice = if untried.as_ref().is_some_and(is_up) {
                untried
            } else {
                declined.pop().or(untried)
            };
            let Some(choice) = choice else { break };
            attempts += 1;
            tried.push(choice.node);
            let sent = self.clock.mono();
            let end = self.attempt(&forward, &message, &choice, &tried).await;
            match self.judge(&forward.ring, choice.node, sent, end).await {
                AfterAttempt::Answer(response) => {
                    let now = self.clock.mono();
                    let trip = Trip {
                        coordinator: choice.node,
                        reason: choice.reason,
                        attempts,
                        coordination: now.since(started),
                        total: now.since(origin.started),
                    };
                    let news = read(response.body).map_err(|error| failed(&error))?;
                    return Ok(news.map(|answer| answer.after(trip)));
                }
                AfterAttempt::Stop(refused) => return Err(refused),
                AfterAttempt::Declined => {
                    declined.push(Choice { is_last_resort: true, ..choice });
                    continue;
                }
                AfterAttempt::Next(refused) => refusal = refusal.or(refused),
            }
            if self.clock.mono().since(sent) > WATCH_CHECK {
                // The nodes that failed before may be back.
                tried = vec![choice.node];
                declined.clear();
                refusal = None;
            }
        }
        Err(refusal.unwrap_or_else(|| self.unanswered(&forward).into()))
    }

    /// The next node to ask: the first in order that was not tried.
    fn choice(&self, forward: &Forward<'_>, tried: &[NodeId]) -> Option<Choice> {
        let order = forward.order(&self.balance, self.clock.mono());
        order.nodes.into_iter().filter(|node| !tried.contains(node)).find_map(|node| {
            let address = forward.ring.view.node(node)?.addresses.storage.clone()?;
            Some(Choice { node, address, reason: order.reason, is_last_resort: false })
        })
    }

    /// Asks one node. `None` if it went down, and another one is up.
    async fn attempt(
        &self,
        forward: &Forward<'_>,
        message: &Bytes,
        choice: &Choice,
        tried: &[NodeId],
    ) -> Option<Result<PeerResponse, PeerError>> {
        let _watching = self.balance.watching(choice.node);
        let Forward { ring, origin, deadline, .. } = forward;
        let timeout = self.clock.remaining(*deadline) + Duration::from_millis(WATCH_ANSWER_MS);
        let body = (HeaderValue::from_static(FRAME_CONTENT_TYPE), message.clone());
        let to = self.receiver(choice.node, choice.is_last_resort);
        let mut request =
            request((to, &choice.address), COORDINATE_WATCH_PATH, ring, body, timeout);
        request.headers.extend(origin.id.map(|id| (X_REQUEST_ID, id.to_header())));
        request.headers.extend(origin.trace.map(|trace| (TRACEPARENT, trace.clone())));
        let mut call = self.watches.peers().call(request);
        loop {
            if let Ok(end) = tokio::time::timeout(WATCH_CHECK, call.as_mut()).await {
                return Some(end);
            }
            self.balance.check_silent(choice.node, self.clock.mono());
            let is_down = self.balance.state(choice.node) == PeerState::Down;
            let other = || self.choice(forward, tried);
            if is_down && other().is_some_and(|o| self.balance.state(o.node) == PeerState::Up) {
                return None;
            }
        }
    }

    /// Decides the consequence of an ended attempt.
    async fn judge(
        &self,
        ring: &Arc<RingView>,
        node: NodeId,
        sent: Mono,
        end: Option<Result<PeerResponse, PeerError>>,
    ) -> AfterAttempt {
        let response = match end {
            Some(Ok(response)) => response,
            Some(Err(error)) => {
                let now = self.clock.mono();
                note_failure(&self.balance, node, now, now.since(sent), &error);
                return AfterAttempt::Next(None);
            }
            None => return AfterAttempt::Next(None),
        };
        if response.status.is_success() {
            return AfterAttempt::Answer(response);
        }
        if stated_status(&response.headers).is_some() {
            return AfterAttempt::Declined;
        }
        let refused = Refused::by_peer(response);
        if refused.problem.code() == ErrorCode::NotOwner {
            self.metrics.not_owner.inc();
            self.newer_ring(ring, RING_REFRESH_WAIT).await;
            return AfterAttempt::Next(Some(refused));
        }
        if refused.problem.code().may_differ_elsewhere() {
            AfterAttempt::Next(Some(refused))
        } else {
            AfterAttempt::Stop(refused)
        }
    }

    /// The refusal if no node has responded.
    fn unanswered(&self, forward: &Forward<'_>) -> Problem {
        let problem = if self.clock.remaining(forward.deadline).is_zero() {
            let detail = "no replica of the key responded before the deadline";
            Problem::new(ErrorCode::DeadlineExceeded, detail)
        } else {
            let detail = "no replica of the key could be reached";
            let problem = Problem::new(ErrorCode::QuorumUnavailable, detail);
            problem.counts(forward.required.into(), 0)
        };
        problem.outcome(Outcome::NotApplied)
    }
}

/// The news in the response to a watch.
fn read(frame: Bytes) -> Result<Option<Answer>, FrameError> {
    let (WatchResponse { news, versions, evidence }, mut parts) = decode_frame(frame)?;
    let carried = versions.siblings.iter().filter(|_| versions.values);
    let values = carried.map(|sibling| parts.take(sibling.len)).collect::<Result<_, _>>()?;
    parts.finish()?;
    Ok(news.then_some(Answer { versions, values, evidence, replicas: Vec::new() }))
}

fn failed(error: &FrameError) -> Problem {
    tracing::warn!(%error, "a watch or its response is not a valid frame");
    Problem::new(ErrorCode::Internal, "the watch or its response could not be forwarded")
        .outcome(Outcome::NotApplied)
}
