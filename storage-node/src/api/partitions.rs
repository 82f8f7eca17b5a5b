//! Partition routes: list, read, acquire and release (paper section 4.9).

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::id::PartitionId;
use dynamo_core::repair::messages::partition::{
    DropRequest, DropResponse, Page, PageRequest, PartitionMessageError, PartitionsDocument,
    PartitionsRequest, encode_page,
};
use dynamo_core::versions::messages::replica::RecentPuts;
use dynamo_core::wire::frame::FrameError;
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{JsonResponse, parse_strict, require_json};
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::{PeerContext, PeerSender};

use super::coordinate::frame_response;
use super::{Api, blocking, only_nodes};
use crate::node::{Node, store_problem};
use crate::store::pages::{PageOf, PartitionPage};

/// `GET /v1/partitions`.
pub async fn list(State(api): State<Api>) -> Result<JsonResponse<PartitionsDocument>, Problem> {
    api.node.partitions().map(JsonResponse)
}

/// `POST /v1/partitions/{partition}/page`.
pub async fn page(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    Path(partition): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    require_json(&headers)?;
    only_nodes(&peer)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: PageRequest = parse_strict(held.bytes())?;
    let after = request.after().map_err(bad_message)?;
    let node = Arc::clone(&api.node);
    let view = node.ring()?;
    node.admit_reader(&peer, None).await?;
    node.check_verified()?;
    let partition = partition.parse().map(PartitionId).ok();
    let partition = partition
        .filter(|partition| view.partitions().contains(*partition))
        .ok_or_else(|| Problem::new(ErrorCode::NotFound, "there is no such partition"))?;
    let slice = node.slices.admit(&headers, peer.deadline).await?;
    let frame = blocking(move || {
        let _slice = slice;
        let of = PageOf { view: &view, partition, for_node: request.for_node };
        let read = node.store.partition_page(&of, after.as_ref()).map_err(store_problem)?;
        let (unreadable, (frame, records)) = (read.unreadable, encoded(&node, &of, read)?);
        let metrics = &node.metrics.store.partitions;
        metrics.page_records.inc_by(records);
        metrics.page_unreadable.inc_by(unreadable);
        metrics.page_bytes.inc_by(frame.len() as u64);
        Ok::<_, Problem>(frame)
    })
    .await??;
    Ok(frame_response(frame))
}

/// Encodes a page as a frame, and returns its number of records. Halves the page until its metadata
/// fits.
fn encoded(node: &Node, of: &PageOf<'_>, mut read: PartitionPage) -> Result<(Bytes, u64), Problem> {
    let (ring, store) = (of.view.version(), node.epochs.file().store_id);
    loop {
        let (records, next) = (std::mem::take(&mut read.records), read.next.clone());
        let moved = records.iter().filter(|_| of.for_node.is_some());
        let puts = moved
            .filter_map(|(object, record)| {
                let puts = RecentPuts(node.store.superseded_puts(object, record));
                (!puts.is_empty()).then(|| (object.clone(), puts))
            })
            .collect();
        let page = Page { ring, store, records, puts, unreadable: read.unreadable, next };
        let frame = encode_page(&page);
        read.records = page.records;
        match frame {
            Ok(frame) => return Ok((frame, read.records.len() as u64)),
            Err(FrameError::HeaderTooLong) if read.halve() => {}
            Err(error) => {
                tracing::error!(%error, "a page could not be encoded");
                return Err(Problem::new(ErrorCode::Internal, "the page could not be encoded"));
            }
        }
    }
}

/// `POST /v1/partitions/hold`.
pub async fn hold(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<PartitionsDocument>, Problem> {
    let request = partitions_request(&api, &peer, &headers, body).await?;
    api.node.hold(&request).await?;
    api.node.partitions().map(JsonResponse)
}

/// `POST /v1/partitions/release`.
pub async fn release(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<PartitionsDocument>, Problem> {
    let request = partitions_request(&api, &peer, &headers, body).await?;
    api.node.release(&request).await?;
    api.node.partitions().map(JsonResponse)
}

/// `POST /v1/partitions/drop`.
pub async fn drop_page(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<DropResponse>, Problem> {
    require_json(&headers)?;
    own_worker(&api.node, &peer)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: DropRequest = parse_strict(held.bytes())?;
    let _slice = api.node.slices.admit(&headers, peer.deadline).await?;
    api.node.drop_page(request).await.map(JsonResponse)
}

async fn partitions_request(
    api: &Api,
    peer: &PeerContext,
    headers: &HeaderMap,
    body: Body,
) -> Result<PartitionsRequest, Problem> {
    require_json(headers)?;
    own_worker(&api.node, peer)?;
    let held = api.bodies.read(headers, body).await?;
    let request: PartitionsRequest = parse_strict(held.bytes())?;
    request.check().map_err(bad_message)?;
    Ok(request)
}

/// Refuses everyone but this node's own worker, which decides on the partitions held here. A router
/// does not count, whatever node it names: it is no node, and no certificate confirms its claim.
fn own_worker(node: &Node, peer: &PeerContext) -> Result<(), Problem> {
    let is_own = |sender: &PeerSender| sender.node == node.me && sender.role == ProcessRole::Worker;
    if peer.sender.as_ref().is_some_and(is_own) {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::Forbidden, "only the worker of this node may do this"))
}

#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn bad_message(error: PartitionMessageError) -> Problem {
    Problem::new(ErrorCode::BadRequest, error.to_string())
}
