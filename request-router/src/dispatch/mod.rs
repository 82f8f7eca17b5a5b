//! Sends one operation to a coordinator and brings back its response: the only hop that a request
//! takes inside the ring (paper section 4.5).
//!
//! If a coordinator cannot be reached, refuses without an effect, or is late, the router asks the
//! next one. Sending a write twice is safe: both attempts carry the same put id, so readers see the
//! write once. The first response wins; the other attempts are dropped. In a last-write-wins bucket
//! the router also [proposes](dynamo_core::versions::lww::proposal) the rank for all attempts.
//!
//! | module | contents |
//! |---|---|
//! | `attempts` | performs the effects of the race of one operation |
//! | [`balance`], [`probe`] | the load and health of coordinators |
//! | `messages` | operations for one coordinator, many in one message |
//! | `watch` | a get that waits for a change, at one node at a time |
//!
//! Not here: the order of the coordinators, and when the next is asked
//! ([`dynamo_core::requests::routing`]).

mod attempts;
pub mod balance;
mod messages;
pub mod probe;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::WriteQuorum;
use dynamo_core::requests::failure_detector::FailureKind;
use dynamo_core::requests::routing::{CoordinatorOrder, Purpose};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::context::peek_fastest;
use dynamo_core::versions::messages::coordinate::{Evidence, ReplicaView, VersionsView};
use dynamo_core::versions::messages::operations::RankReport;
use dynamo_core::wire::headers::{IF_CURRENT, RING_VERSION};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use service_kit::peer::{NotSentReason, PeerError, PeerRequest, PeerResponse};
use service_kit::telemetry::hosts::host_name;

pub use self::messages::Messages;
use crate::answer::{Coordinated, Trip};
use crate::dispatch::balance::Balance;
use crate::limits::CANDIDATES_MAX;
use crate::operations::{Get, Origin, Write};
use crate::refused::Refused;
use crate::ring_view::RingView;
use crate::state::Router;

/// The way of one operation to a coordinator.
#[derive(Debug)]
pub(crate) struct Forward<'a> {
    object: &'a ObjectKey,
    purpose: Purpose,
    ring: Arc<RingView>,
    /// The fastest reader that the client's context names. It is preferred as coordinator.
    preferred: Option<NodeId>,
    /// Time at which the client stops waiting.
    deadline: Mono,
    /// Replies or acknowledgements that it needs. A refusal for a missed quorum shows them.
    required: u8,
    origin: Origin<'a>,
    /// True for a put whose first attempt may be the client's retry, and would do harm if it were.
    may_be_retry: bool,
}

impl<'a> Forward<'a> {
    pub(crate) fn read(get: &'a Get, ring: Arc<RingView>, origin: Origin<'a>) -> Self {
        let Get { object, preferred, deadline, .. } = get;
        let props = ring.view.bucket(object.bucket());
        let required = get.options.r.unwrap_or(props.r).resolve(props.n).unwrap_or(props.n);
        let (purpose, preferred, deadline) = (Purpose::Read, *preferred, *deadline);
        Self { object, purpose, ring, preferred, deadline, required, origin, may_be_retry: false }
    }

    pub(crate) fn write(
        write: &'a Write,
        ring: Arc<RingView>,
        origin: Origin<'a>,
        may_be_retry: bool,
    ) -> Self {
        let Write { object, context, deadline, .. } = write;
        let props = ring.view.bucket(object.bucket());
        let required = match write.w.unwrap_or(props.w) {
            WriteQuorum::Any => 1,
            WriteQuorum::Of(w) => w.resolve(props.n).unwrap_or(props.n),
        };
        let preferred = context.as_deref().and_then(peek_fastest);
        let (purpose, deadline) = (Purpose::Write, *deadline);
        Self { object, purpose, ring, preferred, deadline, required, origin, may_be_retry }
    }

    /// The same operation with another deadline.
    pub(crate) fn until(self, deadline: Mono) -> Self {
        Self { deadline, ..self }
    }

    /// The coordinators in the order in which they are tried.
    fn order(&self, balance: &Balance, now: Mono) -> CoordinatorOrder {
        let sets = self.ring.view.replica_sets(self.object);
        let mut order = balance.order(&sets, self.purpose, self.preferred, now);
        order.nodes.truncate(CANDIDATES_MAX);
        order
    }
}

/// The successful response of a coordinator.
#[derive(Debug)]
struct Answer {
    versions: VersionsView,
    values: Vec<Bytes>,
    evidence: Evidence,
    replicas: Vec<ReplicaView>,
}

impl Answer {
    fn after(self, trip: Trip) -> Coordinated {
        let Self { versions, values, evidence, replicas } = self;
        Coordinated { versions, values, evidence, replicas, trip, memory: None }
    }
}

/// The result of one attempt.
#[derive(Debug)]
enum Reply {
    Answered(Answer),
    /// `is_resent` as below.
    Outranked {
        report: RankReport,
        is_resent: bool,
    },
    /// `is_resent` if it is the response to a second copy of the message, after the first was lost.
    Refused {
        refusal: Refused,
        is_resent: bool,
    },
    Failed(PeerError),
}

impl Reply {
    fn refused(response: PeerResponse) -> Self {
        Self::Refused { is_resent: response.is_resent, refusal: Refused::by_peer(response) }
    }
}

/// The coordinator of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Receiver {
    node: NodeId,
    /// True if it is to decline unless its host is current.
    may_decline: bool,
}

impl Router {
    fn receiver(&self, node: NodeId, is_last_resort: bool) -> Receiver {
        let reaches_quorums = self.serving.borrow().is_confirmed;
        let status = self.status.known();
        let may_decline = !is_last_resort && status.prefers_current(reaches_quorums);
        Receiver { node, may_decline }
    }
}

/// A request to a coordinator.
fn request<'a>(
    (receiver, address): (Receiver, &'a str),
    path: &'a str,
    ring: &RingView,
    (content_type, body): (HeaderValue, Bytes),
    timeout: Duration,
) -> PeerRequest<'a> {
    // With room for the headers of the caller, and of the peer client.
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(CONTENT_TYPE, content_type);
    headers.insert(const { http::HeaderName::from_static(RING_VERSION) }, ring.version.clone());
    if receiver.may_decline {
        let value = const { HeaderValue::from_static("true") };
        headers.insert(const { http::HeaderName::from_static(IF_CURRENT) }, value);
    }
    // Reads have no effect, and writes carry a put id.
    PeerRequest::idempotent(Method::POST, address, path, timeout)
        .with(headers, body)
        .to(receiver.node)
}

/// Reports to the balance that `node` has not responded after `waited`, as far as `error` is evidence
/// against it.
pub(crate) fn note_failure(
    balance: &Balance,
    node: NodeId,
    now: Mono,
    waited: Duration,
    error: &PeerError,
) {
    let kind = match error {
        PeerError::NotSent(NotSentReason::Connect(_)) => FailureKind::Refused,
        PeerError::NotSent(NotSentReason::ConnectTimeout) => FailureKind::Timeout { waited },
        PeerError::NotSent(NotSentReason::Deadline) => FailureKind::Overloaded,
        PeerError::NotSent(NotSentReason::Invalid(text)) => {
            tracing::warn!(host = host_name(node), %node, reason = text, "a coordinator cannot be contacted");
            return;
        }
        PeerError::Unknown(_) => FailureKind::ConnectionLost,
        // It may wait for replicas that are down, see `Balance::overdue`.
        PeerError::Deadline => return,
        PeerError::TooLarge { .. } | PeerError::BadResponse(_) => {
            tracing::warn!(host = host_name(node), %node, %error, "invalid response from a coordinator");
            return;
        }
    };
    balance.failed(node, now, kind);
}
