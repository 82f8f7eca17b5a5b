//! The identity of the sender: headers that every message between processes carries, and their
//! proof.

use std::fmt;
use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, NodeId};
use dynamo_core::wire::headers::{DEADLINE_MS, RECEIVER, SENDER, SUPPORTS};
use dynamo_core::wire::sender::SenderLine;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

use super::auth::PeerAuth;
use crate::http::error::ErrorCode;

/// The sender of the message, as a [`SenderLine`]. A receiver of another cluster or protocol
/// refuses it. Of two processes with the same node and role, only the later incarnation is
/// accepted.
pub const X_ATOLL_SENDER: HeaderName = HeaderName::from_static(SENDER);
/// The highest cluster version that the sender supports, if that is above its protocol.
pub(super) const X_ATOLL_SUPPORTS: HeaderName = HeaderName::from_static(SUPPORTS);
/// The node that the message is for, if that matters; another node refuses it.
pub const X_ATOLL_RECEIVER: HeaderName = HeaderName::from_static(RECEIVER);
/// In the response to an agent with an old incarnation: the incarnation that is accepted.
pub const X_ATOLL_INCARNATION: HeaderName = HeaderName::from_static("x-atoll-incarnation");
/// Milliseconds that the receiver has for its response.
pub const X_ATOLL_DEADLINE_MS: HeaderName = HeaderName::from_static(DEADLINE_MS);

/// Lowest supported protocol version of a message.
pub const PROTOCOL_MIN: u32 = ClusterVersion::FIRST.0;
/// Highest supported protocol version of a message. A process sends the cluster version it knows,
/// but at least [`ClusterVersion::LOWEST`].
pub const PROTOCOL_MAX: u32 = ClusterVersion::LATEST.0;

/// The codes with which a release before the oldest peer refuses a request for its version.
pub const OF_OLDER_RELEASE: [ErrorCode; 3] =
    [ErrorCode::UnknownRoute, ErrorCode::NotFound, ErrorCode::ProtocolVersion];

/// The processes of a host. Each has incarnations of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProcessRole {
    /// request-router.
    Router,
    /// storage-node.
    Storage,
    /// membership-svc.
    Membership,
    /// anti-entropy-worker.
    Worker,
}

impl ProcessRole {
    const ALL: [Self; 4] = [Self::Router, Self::Storage, Self::Membership, Self::Worker];

    /// The role's text in headers.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Storage => "storage",
            Self::Membership => "membership",
            Self::Worker => "worker",
        }
    }

    /// The role with this text.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == text)
    }
}

/// The identity of this process towards its peers. Clones share the cluster, which may become known
/// only after the start (a new node learns it from its membership agent).
#[derive(Clone)]
pub struct PeerIdentity {
    node: NodeId,
    incarnation: Incarnation,
    role: ProcessRole,
    current: Arc<ArcSwap<Current>>,
    auth: PeerAuth,
}

/// The cluster, and the header with the whole identity, ready to be cloned into each message.
struct Current {
    cluster: Option<ClusterId>,
    version: ClusterVersion,
    header: HeaderValue,
}

impl Current {
    fn new(
        node: NodeId,
        incarnation: Incarnation,
        role: ProcessRole,
        cluster: Option<ClusterId>,
        version: ClusterVersion,
    ) -> Self {
        let (protocol, role) = (version.max(ClusterVersion::LOWEST).0, role.as_str());
        let header = text(&SenderLine { protocol, cluster, node, role, incarnation });
        Self { cluster, version, header }
    }
}

impl PeerIdentity {
    /// The identity of a process of `node` with this `incarnation`.
    pub fn new(
        node: NodeId,
        incarnation: Incarnation,
        role: ProcessRole,
        cluster: Option<ClusterId>,
    ) -> Self {
        let current = Current::new(node, incarnation, role, cluster, ClusterVersion::FIRST);
        let current = Arc::new(ArcSwap::from_pointee(current));
        Self { node, incarnation, role, current, auth: PeerAuth::off() }
    }

    /// The same identity, with signed messages; it accepts only signed ones.
    pub fn proven_by(self, auth: PeerAuth) -> Self {
        Self { auth, ..self }
    }

    /// Signs and checks messages.
    pub(super) fn auth(&self) -> &PeerAuth {
        &self.auth
    }

    /// Sets the cluster and its version; from now on every message names them, and processes that
    /// do not support the version are refused. The version of one cluster is never lowered.
    pub fn set_cluster(&self, cluster: ClusterId, version: ClusterVersion) {
        self.current.rcu(|known| {
            let is_same = known.cluster == Some(cluster);
            let version = if is_same { version.max(known.version) } else { version };
            Current::new(self.node, self.incarnation, self.role, Some(cluster), version)
        });
    }

    /// The cluster version that this process knows.
    pub fn cluster_version(&self) -> ClusterVersion {
        self.current.load().version
    }

    /// The cluster, if it is known.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.current.load().cluster
    }

    /// The node this process belongs to.
    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn role(&self) -> ProcessRole {
        self.role
    }

    /// The incarnation of this process.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Adds the identity to a message.
    pub(crate) fn stamp(&self, headers: &mut HeaderMap) {
        let current = self.current.load();
        headers.insert(X_ATOLL_SENDER, current.header.clone());
        if !current.version.is_finalized() {
            // A receiver that has the new version already must tell this process from an older one.
            static LATEST: LazyLock<HeaderValue> = LazyLock::new(|| PROTOCOL_MAX.into());
            headers.insert(X_ATOLL_SUPPORTS, LATEST.clone());
        }
    }
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerIdentity")
            .field("node", &self.node)
            .field("incarnation", &self.incarnation.0)
            .field("role", &self.role)
            .field("cluster", &self.cluster())
            .finish()
    }
}

/// The header for an id or a version that rarely changes, so that it is formatted once.
#[derive(Debug)]
pub struct LastHeader<T>(Mutex<Option<(T, HeaderValue)>>);

impl<T> Default for LastHeader<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: PartialEq + fmt::Display> LastHeader<T> {
    /// The header that names `value`.
    pub fn of(&self, value: T) -> HeaderValue {
        let mut last = self.0.lock();
        last.take_if(|(known, _)| *known != value);
        let format = || {
            let header = text(&value);
            (value, header)
        };
        last.get_or_insert_with(format).1.clone()
    }
}

/// The value of a header that names a node or a sender.
pub(super) fn text(named: &impl fmt::Display) -> HeaderValue {
    HeaderValue::from_str(&named.to_string()).expect("ids and words are a valid header value")
}
