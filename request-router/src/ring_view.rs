//! The ring as the router works with it: the parsed view, and its JSON for client libraries.
//!
//! The JSON leaves out the addresses of hosts that the agent adds. They differ between agents that
//! know the same ring. A client that polls several routers would take each response for a new ring.

use bytes::Bytes;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot, SnapshotError};
use dynamo_core::operators::visibility::restricted_ring;
use http::HeaderValue;

/// One snapshot in all the forms that requests need. Immutable; a newer one replaces it as a whole.
#[derive(Debug)]
pub struct RingView {
    /// The parsed view.
    pub view: ClusterView,
    /// The snapshot for clients that may see all buckets.
    pub whole: EncodedRing,
    /// The ring's version, as it is sent to coordinators.
    pub version: HeaderValue,
}

/// A snapshot as clients get it.
#[derive(Debug, Clone)]
pub struct EncodedRing {
    pub json: Bytes,
    /// Entity tag of `json`.
    pub etag: HeaderValue,
}

impl EncodedRing {
    fn new(snapshot: &RingSnapshot) -> Result<Self, RingViewError> {
        let json = serde_json::to_vec(snapshot)?;
        Ok(Self { etag: header(snapshot.etag(&json))?, json: json.into() })
    }
}

fn header(text: String) -> Result<HeaderValue, RingViewError> {
    HeaderValue::try_from(text).map_err(|_| RingViewError::Tag)
}

/// A published snapshot that cannot be used. The one in use stays.
#[derive(Debug, thiserror::Error)]
pub enum RingViewError {
    /// Not the JSON of a snapshot.
    #[error("not a ring snapshot: {0}")]
    Json(#[from] serde_json::Error),
    /// A snapshot that does not fit together.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A tag or version that cannot be a header.
    #[error("the tag of the snapshot is not a header value")]
    Tag,
}

impl RingView {
    /// Reads a published snapshot.
    pub fn parse(bytes: &[u8]) -> Result<Self, RingViewError> {
        let snapshot: RingSnapshot = serde_json::from_slice(bytes)?;
        let whole = EncodedRing::new(&snapshot)?;
        let version = header(snapshot.version.to_string())?;
        let view = ClusterView::for_process(snapshot)?;
        Ok(Self { view, whole, version })
    }

    /// The snapshot for a client that sees only the `visible` buckets.
    pub fn restricted(&self, visible: impl Fn(&str) -> bool) -> Result<EncodedRing, RingViewError> {
        let snapshot = restricted_ring(&self.view, visible);
        snapshot.as_ref().map_or_else(|| Ok(self.whole.clone()), EncodedRing::new)
    }
}
