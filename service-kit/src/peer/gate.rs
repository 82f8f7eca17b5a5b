//! The receiving side of [`super::PeerIdentity`]. It refuses messages of another cluster, another
//! protocol, a release that does not support the cluster version, or an older incarnation of their
//! sender. Handlers get the facts that the message states.
//!
//! Invariants: a handler behind a strict gate never sees a message from an unidentified sender. If
//! peers are authenticated, no handler sees an unsigned message, not even a plain one. If hosts
//! have certificates, no handler sees a message over a connection without one. The gate itself
//! knows which of these are required, so code that builds routes behind it cannot forget them.
//!
//! Not here: signing and checking messages ([`super::auth`]).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, NodeId};
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::time::Mono;
use dynamo_core::wire::headers::number;
use dynamo_core::wire::sender::SenderLine;
use http::{HeaderMap, HeaderName};
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Registry};

use super::auth::PeerAuth;
use super::identity::{
    PROTOCOL_MAX, PROTOCOL_MIN, PeerIdentity, ProcessRole, X_ATOLL_DEADLINE_MS, X_ATOLL_RECEIVER,
    X_ATOLL_SENDER, X_ATOLL_SUPPORTS,
};
use crate::http::entrance::Check;
use crate::http::error::{ErrorCode, Problem, escape_echo};
use crate::limits::GATE_SENDERS_MAX;
use crate::metrics::{MetricsError, PeerGateMetrics};
use crate::telemetry::hosts::host_name;
use crate::time::Clock;
use crate::tls::{PeerCertificate, Tls};

/// The facts that a message states about its sender; an extension of every request behind a gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerContext {
    /// The sender, `None` for a plain request of an operator.
    pub sender: Option<PeerSender>,
    /// Time until which the sender waits for the response, if stated.
    pub deadline: Option<Mono>,
}

/// An identified sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerSender {
    pub node: NodeId,
    /// The role of the process on that node.
    pub role: ProcessRole,
    /// The incarnation of the process.
    pub incarnation: Incarnation,
    /// The highest cluster version that it supports; `None` for a client library.
    pub supports: Option<ClusterVersion>,
}

/// Checks the messages that arrive for one process. Clones share the known incarnations.
#[derive(Debug, Clone)]
pub struct PeerGate {
    identity: PeerIdentity,
    clock: Clock,
    seen: Arc<Mutex<HashMap<(NodeId, ProcessRole), Incarnation>>>,
    refused: IntCounterVec,
    /// True if hosts must have certificates.
    certified: bool,
    plain_allowed: bool,
}

/// Reasons for which a gate refuses messages.
const GATE_CODES: [ErrorCode; 7] = [
    ErrorCode::NotReady,
    ErrorCode::BadHeader,
    ErrorCode::ProtocolVersion,
    ErrorCode::WrongCluster,
    ErrorCode::WrongNode,
    ErrorCode::StaleIncarnation,
    ErrorCode::Unauthorized,
];

impl PeerGate {
    /// A gate that requires an identified sender on every message. It also requires a certificate
    /// on every connection if `tls` is mutual.
    ///
    /// Fails if the registry already has a gate.
    pub fn register(
        identity: PeerIdentity,
        tls: &Tls,
        clock: Clock,
        registry: &Registry,
    ) -> Result<Self, MetricsError> {
        let PeerGateMetrics { refused } = PeerGateMetrics::register(registry)?;
        // Create all labels at the start, so that alerts see the first refusal as an increase.
        for code in GATE_CODES {
            refused.with_label_values(&[code.as_str()]);
        }
        let (certified, seen) = (tls.is_mutual(), Arc::default());
        Ok(Self { identity, clock, seen, refused, certified, plain_allowed: false })
    }

    /// The same gate for routes that an operator may ask with plain curl. A request without any
    /// identity passes; one with an identity is checked as usual.
    pub fn allowing_plain(&self) -> Self {
        Self { plain_allowed: true, ..self.clone() }
    }

    /// Forgets the earlier processes of `node`, whose storage process now has this `incarnation`. See
    /// [`dynamo_core::membership::successions`].
    pub fn start_over(&self, node: NodeId, incarnation: Incarnation) {
        let mut seen = self.seen.lock();
        seen.insert((node, ProcessRole::Storage), incarnation);
        seen.remove(&(node, ProcessRole::Worker));
    }

    /// True if a request claims to come from a host, by its signature or by the certificate of its
    /// connection. The gate verifies the claim.
    pub fn is_claimed(&self, request: &Request) -> bool {
        certificate(request).is_some() || PeerAuth::is_claimed(request.headers())
    }

    /// Refuses a message that does not prove that it comes from a host. Its body is checked while
    /// it is read.
    fn believe(&self, request: Request) -> Result<Request, Problem> {
        if self.certified && certificate(&request).is_none() {
            tracing::debug!(reason = "no_certificate", "a message failed authentication");
            let detail = "only processes with a certificate of the cluster may use this route";
            return Err(Problem::new(ErrorCode::Unauthorized, detail));
        }
        self.identity.auth().check(request)
    }

    /// Reads the facts in the headers of a message. If they do not fit: 409 `wrong_cluster` or
    /// `stale_incarnation`, 421 `wrong_node`, 426 `protocol_version` or 400 `bad_header`.
    fn check_headers(&self, headers: &HeaderMap) -> Result<PeerContext, Problem> {
        let deadline = self.deadline(headers)?;
        if self.plain_allowed && !headers.contains_key(X_ATOLL_SENDER) {
            return Ok(PeerContext { sender: None, deadline });
        }
        let line = sender_line(headers)?;
        self.check_cluster(line.cluster)?;
        self.check_receiver(headers)?;
        let role = ProcessRole::parse(line.role)
            .ok_or_else(|| malformed(&X_ATOLL_SENDER, line.role.as_bytes()))?;
        let supports = supported(&line, headers)?;
        if let Some(supports) = supports {
            let version = self.identity.cluster_version();
            version.admit(supports).map_err(|error| {
                // An older router passes this code on as 503, so that its clients try another one.
                let is_router = role == ProcessRole::Router;
                let code = if is_router { ErrorCode::NotReady } else { ErrorCode::ProtocolVersion };
                Problem::new(code, error.to_string())
                    .versions(version.max(ClusterVersion::LOWEST).0, PROTOCOL_MAX)
            })?;
        }
        let sender = PeerSender { node: line.node, role, incarnation: line.incarnation, supports };
        self.check_incarnation(sender)?;
        Ok(PeerContext { sender: Some(sender), deadline })
    }

    /// Checks the headers of a client that authenticates in another way. Its protocol and cluster
    /// have to fit. Its claimed sender is ignored, because a client is no peer.
    ///
    /// Fails with 409 `wrong_cluster`, 421 `wrong_node`, 426 `protocol_version`, 400 `bad_header`.
    pub fn check_client(&self, headers: &HeaderMap) -> Result<PeerContext, Problem> {
        if headers.contains_key(X_ATOLL_SENDER) {
            self.check_cluster(sender_line(headers)?.cluster)?;
        }
        self.check_receiver(headers)?;
        Ok(PeerContext { sender: None, deadline: self.deadline(headers)? })
    }

    /// The deadline that a message states. It is limited to the longest timeout that a client may
    /// ask for.
    fn deadline(&self, headers: &HeaderMap) -> Result<Option<Mono>, Problem> {
        let left = stated(headers, &X_ATOLL_DEADLINE_MS, number)?;
        Ok(left.map(|ms| self.clock.deadline(Duration::from_millis(ms.min(TIMEOUT_MS_MAX)))))
    }

    /// Counts a refusal, unless it only tells a sender our receiver number: every sender needs that
    /// after a restart.
    fn refuse(&self, problem: Problem) -> Problem {
        if problem.code() != ErrorCode::Unauthorized || !problem.is_retryable() {
            self.refused.with_label_values(&[problem.code().as_str()]).inc();
        }
        problem
    }

    fn check_cluster(&self, theirs: Option<ClusterId>) -> Result<(), Problem> {
        // Two processes without a cluster may talk: that is the way to learn one.
        let ours = self.identity.cluster();
        match (ours, theirs) {
            (Some(ours), Some(theirs)) if ours != theirs => {
                tracing::warn!(%ours, %theirs, "a message of another cluster was refused");
                Err(Problem::new(ErrorCode::WrongCluster, "the message is for another cluster"))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a message for another node: if this node acted on it, it would be counted as two
    /// replicas.
    fn check_receiver(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let theirs: Option<NodeId> = stated(headers, &X_ATOLL_RECEIVER, |text| text.parse().ok())?;
        let Some(theirs) = theirs.filter(|theirs| *theirs != self.identity.node()) else {
            return Ok(());
        };
        tracing::debug!(%theirs, "a message for another node was refused");
        Err(Problem::new(ErrorCode::WrongNode, "the message is for another node"))
    }

    fn check_incarnation(&self, sender: PeerSender) -> Result<(), Problem> {
        // The lock on its directory allows only one storage process, and a snapshot may have a lower incarnation.
        // Its agent then publishes that for all others.
        let is_own_store =
            sender.node == self.identity.node() && sender.role == ProcessRole::Storage;
        if is_own_store && self.identity.role() == ProcessRole::Membership {
            return Ok(());
        }
        let mut seen = self.seen.lock();
        if seen.len() >= GATE_SENDERS_MAX && !seen.contains_key(&(sender.node, sender.role)) {
            seen.clear();
        }
        let newest = seen.entry((sender.node, sender.role)).or_insert(sender.incarnation);
        if sender.incarnation < *newest {
            let detail = format!(
                "a newer process of the sending node is running (incarnation {})",
                newest.0
            );
            return Err(Problem::new(ErrorCode::StaleIncarnation, detail));
        }
        *newest = sender.incarnation;
        Ok(())
    }
}

/// Handlers find the [`PeerContext`] among the extensions.
impl Check for PeerGate {
    type Pass = ();

    fn check(&self, request: Request) -> Result<(Request, ()), Problem> {
        let admitted = self.believe(request).and_then(|mut request| {
            let context = self.check_headers(request.headers())?;
            if let (Some(sender), Some(shown)) = (context.sender, certificate(&request)) {
                // A router is no node, and may run on any host.
                if sender.role != ProcessRole::Router {
                    shown.check(sender.node)?;
                }
            }
            request.extensions_mut().insert(context);
            Ok((request, ()))
        });
        admitted.map_err(|problem| self.refuse(problem))
    }
}

/// Check for messages that state their sender in the body: only the certificate and the signature
/// are checked.
#[derive(Debug, Clone)]
pub struct SignatureOnly(pub PeerGate);

impl Check for SignatureOnly {
    type Pass = ();

    fn check(&self, request: Request) -> Result<(Request, ()), Problem> {
        let believed = self.0.believe(request).map(|request| (request, ()));
        believed.map_err(|problem| self.0.refuse(problem))
    }
}

/// The certificate of the connection that a message came over.
fn certificate(request: &Request) -> Option<&PeerCertificate> {
    request.extensions().get()
}

/// The stated sender of a message, if its protocol version is supported here.
fn sender_line(headers: &HeaderMap) -> Result<SenderLine<'_>, Problem> {
    let Some(value) = headers.get(X_ATOLL_SENDER) else {
        let detail = format!("header '{X_ATOLL_SENDER}' is missing");
        return Err(Problem::new(ErrorCode::BadHeader, detail));
    };
    let line = value.to_str().unwrap_or_default();
    let malformed = || malformed(&X_ATOLL_SENDER, value.as_bytes());
    let version = SenderLine::protocol_of(line).ok_or_else(malformed)?;
    if !(PROTOCOL_MIN..=PROTOCOL_MAX).contains(&version) {
        let detail = format!(
            "protocol {version} is not supported; supported are {PROTOCOL_MIN} to {PROTOCOL_MAX}"
        );
        let problem = Problem::new(ErrorCode::ProtocolVersion, detail);
        return Err(problem.versions(PROTOCOL_MIN, PROTOCOL_MAX));
    }
    SenderLine::parse(line).ok_or_else(malformed)
}

/// The highest cluster version that the sender of a message supports; `None` for a client library.
fn supported(
    line: &SenderLine<'_>,
    headers: &HeaderMap,
) -> Result<Option<ClusterVersion>, Problem> {
    let stated = stated(headers, &X_ATOLL_SUPPORTS, |text| u32::try_from(number(text)?).ok())?;
    let version = ClusterVersion(stated.unwrap_or_default().max(line.protocol));
    Ok((!line.is_client()).then_some(version))
}

/// [`PeerSender::supports`] of a message behind [`SignatureOnly`]; `None` if it names no sender.
pub fn sender_supports(headers: &HeaderMap) -> Option<ClusterVersion> {
    supported(&sender_line(headers).ok()?, headers).ok()?
}

fn malformed(name: &HeaderName, value: &[u8]) -> Problem {
    let shown = escape_echo(value);
    Problem::new(ErrorCode::BadHeader, format!("header '{name}' has the invalid value '{shown}'"))
}

/// The value of an optional header.
fn stated<T>(
    headers: &HeaderMap,
    name: &HeaderName,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Problem> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let parsed = value.to_str().ok().and_then(parse);
    parsed.map(Some).ok_or_else(|| malformed(name, value.as_bytes()))
}

impl PeerCertificate {
    /// Refuses a message of `node` if the certificate is not valid for that node.
    ///
    /// Fails with 401 if it is not.
    pub fn check(&self, node: NodeId) -> Result<(), Problem> {
        if self.is_valid_for(node) {
            return Ok(());
        }
        tracing::warn!(
            host = host_name(node),
            %node,
            "a message was refused: its certificate is not valid for the node that it names"
        );
        Err(Problem::new(ErrorCode::Unauthorized, "the certificate is not valid for this node"))
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use crate::peer::identity::text;

    fn identity(cluster: Option<u128>, incarnation: u64) -> PeerIdentity {
        let cluster = cluster.map(ClusterId);
        PeerIdentity::new(NodeId(7), Incarnation(incarnation), ProcessRole::Storage, cluster)
    }

    fn gate() -> PeerGate {
        let (clock, registry) = (Clock::system(), Registry::new());
        PeerGate::register(identity(Some(1), 1), &Tls::off(), clock, &registry).unwrap()
    }

    fn stamped(identity: &PeerIdentity) -> HeaderMap {
        let mut headers = HeaderMap::new();
        identity.stamp(&mut headers);
        headers
    }

    #[test]
    fn an_identified_message_passes() {
        let mut headers = stamped(&identity(Some(1), 3));
        headers.insert(X_ATOLL_DEADLINE_MS, HeaderValue::from_static("1500"));
        headers.insert(X_ATOLL_RECEIVER, text(&NodeId(7)));
        let context = gate().check_headers(&headers).unwrap();
        let sender = context.sender.unwrap();
        assert_eq!((sender.node, sender.incarnation), (NodeId(7), Incarnation(3)));
        assert!(context.deadline.is_some());
    }

    /// Changes one word in the sender header of a message.
    fn reword(headers: &mut HeaderMap, index: usize, word: &str) {
        let line = headers[X_ATOLL_SENDER].to_str().unwrap().to_owned();
        let mut words: Vec<&str> = line.split(' ').collect();
        words[index] = word;
        headers.insert(X_ATOLL_SENDER, words.join(" ").parse().unwrap());
    }

    #[test]
    fn each_refusal_has_its_code() {
        type Edit = fn(&mut HeaderMap);
        let cases: [(Edit, ErrorCode); 10] = [
            (|h| reword(h, 1, &"2".repeat(32)), ErrorCode::WrongCluster),
            (|h| reword(h, 1, "x"), ErrorCode::BadHeader),
            (|h| drop(h.insert(X_ATOLL_RECEIVER, text(&NodeId(8)))), ErrorCode::WrongNode),
            (|h| drop(h.insert(X_ATOLL_RECEIVER, "x".parse().unwrap())), ErrorCode::BadHeader),
            // The other words of such a message do not matter.
            (
                |h| drop(h.insert(X_ATOLL_SENDER, "99 x".parse().unwrap())),
                ErrorCode::ProtocolVersion,
            ),
            (|h| reword(h, 0, "+1"), ErrorCode::BadHeader),
            (|h| drop(h.remove(X_ATOLL_SENDER)), ErrorCode::BadHeader),
            (|h| reword(h, 4, ""), ErrorCode::BadHeader),
            (|h| reword(h, 3, "king"), ErrorCode::BadHeader),
            (|h| drop(h.insert(X_ATOLL_DEADLINE_MS, "-1".parse().unwrap())), ErrorCode::BadHeader),
        ];
        for (edit, code) in cases {
            let mut headers = stamped(&identity(Some(1), 3));
            edit(&mut headers);
            assert_eq!(gate().check_headers(&headers).unwrap_err().code(), code, "{headers:?}");
        }
    }

    #[test]
    fn an_older_incarnation_is_refused() {
        let gate = gate();
        assert!(gate.check_headers(&stamped(&identity(Some(1), 5))).is_ok());
        let stale = gate.check_headers(&stamped(&identity(Some(1), 4))).unwrap_err();
        assert_eq!(stale.code(), ErrorCode::StaleIncarnation);
        assert!(gate.check_headers(&stamped(&identity(Some(1), 6))).is_ok());
        gate.start_over(NodeId(7), Incarnation(3));
        assert!(gate.check_headers(&stamped(&identity(Some(1), 2))).is_err());
        assert!(gate.check_headers(&stamped(&identity(Some(1), 3))).is_ok());
    }

    #[test]
    fn an_agent_accepts_any_incarnation_of_its_own_storage_node() {
        for (node, is_accepted) in [(7, true), (8, false)] {
            let role = ProcessRole::Membership;
            let agent = PeerIdentity::new(NodeId(node), Incarnation(1), role, Some(ClusterId(1)));
            let gate = PeerGate::register(agent, &Tls::off(), Clock::system(), &Registry::new());
            let gate = gate.unwrap();
            assert!(gate.check_headers(&stamped(&identity(Some(1), 5))).is_ok());
            assert_eq!(gate.check_headers(&stamped(&identity(Some(1), 4))).is_ok(), is_accepted);
        }
    }

    #[test]
    fn older_processes_are_refused_at_any_cluster_version_but_no_client() {
        let gate = gate();
        let mut unfinalized = stamped(&identity(Some(1), 3));
        assert!(unfinalized[X_ATOLL_SENDER].as_bytes().starts_with(b"8 "), "0.9.0 refuses it");
        reword(&mut unfinalized, 0, "1");
        assert!(gate.check_headers(&unfinalized).is_ok(), "only the supported version counts");
        let mut older = unfinalized.clone();
        older.insert(X_ATOLL_SUPPORTS, 7.into());
        assert_eq!(gate.check_headers(&older).unwrap_err().code(), ErrorCode::ProtocolVersion);

        gate.identity.set_cluster(ClusterId(1), ClusterVersion::LATEST);
        gate.identity.set_cluster(ClusterId(1), ClusterVersion::FIRST);
        let finalized = stamped(&gate.identity);
        assert!(finalized[X_ATOLL_SENDER].as_bytes().starts_with(b"9 ") && finalized.len() == 1);
        older.insert(X_ATOLL_SUPPORTS, ClusterVersion::LOWEST.0.into());
        assert!(gate.check_headers(&unfinalized).is_ok());
        assert_eq!(gate.check_headers(&older).unwrap_err().code(), ErrorCode::ProtocolVersion);
        reword(&mut older, 3, "router");
        reword(&mut older, 4, "0");
        assert_eq!(gate.check_headers(&older).unwrap_err().code(), ErrorCode::NotReady);
        reword(&mut older, 4, "1");
        assert!(gate.check_headers(&older).is_ok(), "a client library of any release");
    }

    #[test]
    fn plain_requests_pass_only_if_allowed() {
        let gate = gate();
        assert!(gate.check_headers(&HeaderMap::new()).is_err());
        let plain = gate.allowing_plain();
        assert_eq!(plain.check_headers(&HeaderMap::new()).unwrap().sender, None);
        let foreign = stamped(&identity(Some(2), 1));
        assert_eq!(plain.check_headers(&foreign).unwrap_err().code(), ErrorCode::WrongCluster);
    }

    #[test]
    fn the_claimed_sender_of_a_client_is_ignored() {
        let gate = gate();
        assert!(gate.check_headers(&stamped(&identity(Some(1), 5))).is_ok());
        // The claim blocks nobody: messages of the real node are accepted as before.
        let context = gate.check_client(&stamped(&identity(Some(1), 9))).unwrap();
        assert_eq!(context.sender, None);
        assert!(gate.check_headers(&stamped(&identity(Some(1), 5))).is_ok());
        assert_eq!(gate.check_client(&HeaderMap::new()).unwrap().deadline, None);
        type Edit = fn(&mut HeaderMap);
        let cases: [(Edit, ErrorCode); 4] = [
            (|h| drop(h.insert(X_ATOLL_RECEIVER, text(&NodeId(8)))), ErrorCode::WrongNode),
            (|h| reword(h, 1, &"2".repeat(32)), ErrorCode::WrongCluster),
            (|h| reword(h, 0, "99"), ErrorCode::ProtocolVersion),
            (|h| drop(h.insert(X_ATOLL_DEADLINE_MS, "-1".parse().unwrap())), ErrorCode::BadHeader),
        ];
        for (edit, code) in cases {
            let mut headers = stamped(&identity(Some(1), 3));
            edit(&mut headers);
            assert_eq!(gate.check_client(&headers).unwrap_err().code(), code, "{headers:?}");
        }
    }

    #[test]
    fn a_cluster_is_learned_once_known() {
        let newcomer = identity(None, 1);
        let stated = |identity| sender_line(&stamped(identity)).unwrap().cluster;
        assert_eq!(stated(&newcomer), None);
        newcomer.clone().set_cluster(ClusterId(1), ClusterVersion::FIRST);
        assert_eq!(newcomer.cluster(), Some(ClusterId(1)));
        assert_eq!(stated(&newcomer), Some(ClusterId(1)));
    }
}
