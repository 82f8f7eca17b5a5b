//! The common part of all coordinated requests.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::{NameError, ObjectKey};
use dynamo_core::limits::TIMEOUT_MS_DEFAULT;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::{BucketProps, ParamError, Quorum, WriteQuorum};
use dynamo_core::repair::transfer::stand_ins::StandIn;
use dynamo_core::requests::quorum::{OwnersReport, reported_owners};
use dynamo_core::ring::{ReplicaSets, RingVersion};
use dynamo_core::time::Mono;
use service_kit::http::error::{ErrorCode, Problem};

use super::group::Group;
use super::timeline::Timeline;
use crate::node::Node;
use crate::peers::sender::OnOwners;

/// A client request at its coordinator.
#[derive(Debug)]
pub struct Request {
    /// The operations that came with it.
    pub group: Arc<Group>,
    /// The ring for this request.
    pub view: Arc<ClusterView>,
    pub object: ObjectKey,
    /// Properties of its bucket, [as they are in effect](BucketProps::in_effect).
    pub props: BucketProps,
    /// The object's replicas.
    pub replicas: ReplicaSets,
    /// Time of its arrival.
    pub started: Mono,
    /// Time at which its client stops waiting.
    pub deadline: Mono,
    /// The ring with which the sender chose this node.
    pub senders_ring: Option<RingVersion>,
    pub(super) timeline: Timeline,
    /// Set for a write in a leftover partition. Its put keeps the request until all hints are stored.
    pub(super) stand_in: OnceLock<StandIn>,
}

impl Request {
    /// Finds the replicas of a request in the ring.
    ///
    /// Returns `not_ready` if no ring is known, and the problems of bad names.
    pub fn new(
        node: &Node,
        group: Arc<Group>,
        bucket: &str,
        key: Bytes,
        deadline: Option<Mono>,
        senders_ring: Option<RingVersion>,
    ) -> Result<Self, Problem> {
        let view = node.ring()?;
        let bucket = bucket.parse().map_err(name_problem)?;
        let object = ObjectKey::new(bucket, key).map_err(name_problem)?;
        node.check_fence(&view, object.bucket())?;
        let props = view.bucket(object.bucket()).in_effect();
        let replicas = view.replica_sets(&object);
        let started = node.clock.mono();
        let deadline =
            deadline.unwrap_or_else(|| started.plus(Duration::from_millis(TIMEOUT_MS_DEFAULT)));
        let timeline = Timeline::default();
        Ok(Self {
            group,
            view,
            object,
            props,
            replicas,
            started,
            deadline,
            senders_ring,
            timeline,
            stand_in: OnceLock::new(),
        })
    }

    /// True if the sender used the ring that this node uses.
    pub fn is_same_ring(&self) -> bool {
        self.senders_ring == Some(self.view.version())
    }

    /// The report of the local replica. The node's ring may have changed since the request began.
    pub fn own_owners(&self, node: &Node) -> OwnersReport {
        let owners = reported_owners(node.view.load().as_deref(), &self.object);
        OwnersReport::new(node.me, owners, &self.view)
    }

    /// Passes the owners that `from` reports to `listener`.
    pub fn on_owners(
        &self,
        from: NodeId,
        listener: impl Fn(OwnersReport) + Send + 'static,
    ) -> OnOwners {
        let view = Arc::clone(&self.view);
        Box::new(move |owners| listener(OwnersReport::new(from, owners, &view)))
    }

    /// Number of replies that a get waits for.
    pub fn r(&self, asked: Option<Quorum>) -> Result<u8, Problem> {
        asked.unwrap_or(self.props.r).resolve(self.props.n).map_err(|e| parameter("r", &e))
    }

    /// Number of replies or acknowledgements of primaries to wait for. `name` is `pr` or `pw`.
    pub fn strict(
        &self,
        name: &'static str,
        asked: Option<Quorum>,
        default: u8,
    ) -> Result<u8, Problem> {
        asked.map_or(Ok(default), |quorum| {
            quorum.resolve(self.props.n).map_err(|e| parameter(name, &e))
        })
    }

    /// Number of acknowledgements that a put waits for.
    pub fn w(&self, asked: Option<WriteQuorum>) -> WriteQuorum {
        asked.unwrap_or(self.props.w)
    }
}

/// The refusal of a parameter.
pub fn parameter(name: &str, error: &ParamError) -> Problem {
    Problem::new(ErrorCode::BadParameter, format!("{name}: {error}"))
}

/// The refusal of a bucket or key.
pub fn name_problem(error: NameError) -> Problem {
    let code = match error {
        NameError::Bucket => ErrorCode::BadBucket,
        NameError::Reserved => ErrorCode::ReservedBucket,
        NameError::EmptyKey => ErrorCode::EmptyKey,
        NameError::KeyTooLong => ErrorCode::KeyTooLong,
        NameError::Encoding => ErrorCode::BadPercentEncoding,
    };
    Problem::new(code, error.to_string())
}
