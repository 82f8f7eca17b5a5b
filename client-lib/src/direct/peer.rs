//! The headers that a storage node expects of its callers, as between processes. A client takes the
//! role of a router.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::wire::frame::FRAME_CONTENT_TYPE;
use dynamo_core::wire::headers;
use dynamo_core::wire::sender::{CLIENT_INCARNATION, CLIENT_ROLE, SenderLine};
use http::Method;

use crate::error::Error;
use crate::transport::exchange::{DeadlineHeader, Kind, Request};

/// The protocol version that this client speaks.
const PROTOCOL: u32 = 1;

/// The random identity of one client. No node has it, and it owns nothing.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sender(NodeId);

impl Sender {
    pub(super) fn new() -> Self {
        Self(NodeId(uuid::Uuid::new_v4().as_u128()))
    }

    pub(super) fn node(&self) -> NodeId {
        self.0
    }

    /// A request to `POST` a frame to `path`.
    ///
    /// Returns the errors of [`Request::header`]; all values here are plain text.
    pub(super) fn request(
        &self,
        path: &str,
        view: &ClusterView,
        kind: Kind,
    ) -> Result<Request, Error> {
        let mut request = Request::new(Method::POST, path, kind);
        request.deadline = DeadlineHeader::Peer;
        request.header("content-type", FRAME_CONTENT_TYPE)?;
        let sender = SenderLine {
            protocol: PROTOCOL,
            cluster: Some(view.cluster()),
            node: self.0,
            role: CLIENT_ROLE,
            incarnation: CLIENT_INCARNATION,
        };
        request.header(headers::SENDER, &sender.to_string())?;
        request.header(headers::SUPPORTS, &ClusterVersion::LATEST.to_string())?;
        request.header(headers::RING_VERSION, &view.version().to_string())?;
        Ok(request)
    }
}
