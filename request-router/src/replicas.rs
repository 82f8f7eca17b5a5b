//! Requests to storage nodes for backups, restores and other regions, and their fan-out to replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::survey::sources::Sources;
use dynamo_core::versions::messages::replica::{
    REPLICA_BATCH_PATH, ReplicaResult, decode_response,
};
use dynamo_core::wire::frame::FRAME_CONTENT_TYPE;
use dynamo_core::wire::headers::BACKGROUND;
use futures_util::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::PeerRequest;
use service_kit::telemetry::hosts::host_name;

use crate::dispatch::note_failure;
use crate::limits::{BULK_TIMEOUT, FAN_OUT_PARALLEL_MAX, LINK_MERGE_TIMEOUT};
use crate::ring_view::RingView;
use crate::state::App;

/// The responses of the nodes that gave one, and the failure of another.
pub(crate) struct Responses<T> {
    pub(crate) of: BTreeMap<NodeId, T>,
    pub(crate) problem: Option<Problem>,
}

impl<T> Responses<T> {
    pub(crate) async fn gather<F>(
        nodes: impl IntoIterator<Item = NodeId>,
        ask: impl Fn(NodeId) -> F,
    ) -> Self
    where
        F: Future<Output = Result<T, Problem>>,
    {
        let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        let mut all = Self { of: BTreeMap::new(), problem: None };
        let results = stream::iter(nodes.clone()).map(ask).buffered(FAN_OUT_PARALLEL_MAX);
        let results: Vec<_> = results.collect().await;
        for (node, result) in nodes.into_iter().zip(results) {
            match result {
                Ok(response) => drop(all.of.insert(node, response)),
                Err(problem) => all.problem = Some(problem),
            }
        }
        all
    }

    pub(crate) fn require(&self, sources: &Sources) -> Result<(), Problem> {
        let short = sources.shortfall(&self.of.keys().copied().collect::<Vec<_>>());
        short.map_or(Ok(()), |(has, needs)| Err(too_few(has, needs, self.problem.clone())))
    }
}

/// The refusal if too few holders responded. If one of them was only overloaded, its own refusal is
/// passed on, because it says when to try again.
pub(crate) fn too_few(got: usize, quorum: usize, problem: Option<Problem>) -> Problem {
    if let Some(problem) = problem.filter(|problem| problem.code() == ErrorCode::Overloaded) {
        return problem;
    }
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Problem::new(ErrorCode::QuorumUnavailable, "too few nodes that hold the partition respond")
        .counts(count(quorum), count(got))
        .outcome(Outcome::NotApplied)
}

pub(crate) fn unreadable(node: NodeId, error: impl Display) -> Problem {
    tracing::warn!(host = host_name(node), %node, %error, "a storage node sent an unreadable response");
    Problem::new(ErrorCode::Internal, "a storage node sent an unreadable response")
}

impl App {
    /// Like [`Self::ask_bulk_json`], with a JSON response.
    pub async fn ask_bulk_for<T: DeserializeOwned>(
        &self,
        ring: &RingView,
        node: NodeId,
        kind: Kind,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Problem> {
        let response = self.ask_bulk_json(ring, node, kind, path, body).await?;
        serde_json::from_slice(&response).map_err(|error| unreadable(node, error))
    }

    /// Sends an encoded batch of `operations` replica operations, and returns their results.
    pub async fn replica_batch(
        &self,
        ring: &RingView,
        node: NodeId,
        kind: Option<Kind>,
        batch: Bytes,
        operations: usize,
    ) -> Result<Vec<ReplicaResult>, Problem> {
        let response =
            self.ask_bulk(ring, node, kind, REPLICA_BATCH_PATH, FRAME_CONTENT_TYPE, batch);
        decode_response(response.await?, operations).map_err(|error| unreadable(node, error))
    }

    /// One request of background work to one storage node, with a JSON body.
    pub async fn ask_bulk_json(
        &self,
        ring: &RingView,
        node: NodeId,
        kind: Kind,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Bytes, Problem> {
        let body = serde_json::to_vec(body).map_err(|error| {
            tracing::error!(%error, "a request could not be encoded");
            Problem::new(ErrorCode::Internal, "the request could not be encoded")
        })?;
        self.ask_bulk(ring, node, Some(kind), path, "application/json", Bytes::from(body)).await
    }

    /// One request to one storage node. With a `kind` it is background work, and waits for a permit.
    ///
    /// # Errors
    /// The node's refusal; 503 `not_ready` if it does not respond. Repeating the request is safe.
    async fn ask_bulk(
        &self,
        ring: &RingView,
        node: NodeId,
        kind: Option<Kind>,
        path: &str,
        content_type: &'static str,
        body: Bytes,
    ) -> Result<Bytes, Problem> {
        let silent = || {
            let detail = "a storage node that is needed does not respond";
            Problem::new(ErrorCode::NotReady, detail).outcome(Outcome::Unknown).retry_after_s(1)
        };
        let address = ring.view.node(node).and_then(|info| info.addresses.storage.as_deref());
        let address = address.ok_or_else(silent)?;
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if let Some(kind) = kind {
            headers.insert(
                HeaderName::from_static(BACKGROUND),
                HeaderValue::from_static(kind.as_str()),
            );
        }
        let timeout = if kind.is_some() { BULK_TIMEOUT } else { LINK_MERGE_TIMEOUT };
        let request = PeerRequest::idempotent(Method::POST, address, path, timeout)
            .to(node)
            .with(headers, body);
        let began = self.clock.mono();
        let response = self.peers.call(request).await.map_err(|error| {
            tracing::warn!(host = host_name(node), %node, %error, "a storage node did not respond to a bulk request");
            note_failure(
                &self.balance,
                node,
                self.clock.mono(),
                self.clock.mono().since(began),
                &error,
            );
            silent()
        })?;
        Ok(response.into_success()?.body)
    }
}
