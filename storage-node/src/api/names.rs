//! This node's part of a listing: a bucket's keys from the key index, and the partitions for which
//! they are complete.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::replica::damage::lists_with_fragment;
use dynamo_core::requests::listing::message::{NamesPage, NamesRequest, expiry_time};
use dynamo_core::ring::PartitionSet;
use dynamo_core::time::Mono;
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{parse_strict, require_json};
use service_kit::peer::gate::PeerContext;

use super::coordinate::frame_response;
use super::{Api, blocking};
use crate::node::{Node, store_problem};
use crate::store::StoreError;
use crate::store::names::page::NamesRange;

/// `POST /v1/names/page`.
pub async fn page(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    require_json(&headers)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: NamesRequest = parse_strict(held.bytes())?;
    if !request.is_within_limits() {
        return Err(Problem::new(
            ErrorCode::BadRequest,
            "a key is too long, or too many keys were requested",
        ));
    }
    let node = Arc::clone(&api.node);
    let view = node.ring()?;
    node.check_fence(&view, &request.bucket)?;
    let read = blocking(move || read(&node, &view, &request, peer.deadline)).await?;
    let frame = read.map_err(store_problem)?.encode().map_err(|error| {
        tracing::error!(%error, "failed to encode a page of keys");
        Problem::new(ErrorCode::Internal, "failed to encode the response")
    })?;
    Ok(frame_response(frame))
}

fn read(
    node: &Node,
    view: &ClusterView,
    request: &NamesRequest,
    deadline: Option<Mono>,
) -> Result<NamesPage, StoreError> {
    let before = held(node, view, &request.bucket);
    let mut damaged = fragments(node, view, &request.bucket);
    let to = request.to.as_ref().map(|to| to.0.as_ref());
    let doubts_clock = node.status.doubts_clock();
    let now = expiry_time(doubts_clock, node.clock.wall());
    let range = NamesRange {
        bucket: &request.bucket,
        from: &request.from,
        to,
        reverse: request.reverse,
        now,
    };
    let found = node.store.names(&range, request.living, deadline)?;
    // A partition that came or went while the names were read may be there in part.
    let mut held =
        held(node, view, &request.bucket).filtered(|partition| before.contains(partition));
    damaged.extend(fragments(node, view, &request.bucket));
    for object in damaged.iter().filter(|it| request.spans(it.key().as_ref(), found.end.as_deref()))
    {
        held.remove(view.ring().partition_of(object.position()));
    }
    Ok(NamesPage { ring: view.version(), held, names: found.names, end: found.end, doubts_clock })
}

/// The partitions of which the index has all names of `bucket`; none while it is incomplete.
fn held(node: &Node, view: &ClusterView, bucket: &Bucket) -> PartitionSet {
    let Some(inventory) = node.possession.inventory().filter(|_| node.store.has_names()) else {
        return PartitionSet::empty(view.partitions());
    };
    inventory.confirmed(view, node.me, bucket)
}

/// The damaged objects of `bucket` whose names may not be in their true state.
fn fragments(node: &Node, view: &ClusterView, bucket: &Bucket) -> Vec<ObjectKey> {
    let counts = !lists_with_fragment(view.bucket(bucket).n);
    let lost = node.store.lost_objects().into_iter();
    lost.filter(|it| counts && it.bucket() == bucket && node.store.has_fragment(it)).collect()
}
