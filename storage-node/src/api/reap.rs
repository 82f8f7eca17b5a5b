//! Tombstone reaping routes. A node reports what it stores for some objects, and the responses of
//! all nodes determine which records are removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::messages::reap::{
    CandidatesRequest, CandidatesResponse, HorizonResponse, ReapCheckRequest, ReapCheckResponse,
    ReapMessageError, ReapPresence, ReapQuery, ReapRequest, ReapResponse,
};
use dynamo_core::repair::messages::tree::KeysResponse;
use dynamo_core::requests::feed::message::Layout;
use dynamo_core::versions::record::digest::RecordDigest;
use http::{HeaderMap, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::json::{JsonResponse, parse_strict, require_json};
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::PeerContext;

use super::{Api, blocking, only_nodes};
use crate::background::strays;
use crate::limits::SHORT_CALL_TIMEOUT;
use crate::node::{Node, store_problem};
use crate::store::StoreError;

/// `POST /v1/reap/candidates`.
pub async fn candidates(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<CandidatesResponse>, Problem> {
    require_json(&headers)?;
    only_nodes(&peer)?;
    let held = api.bodies.read(&headers, body).await?;
    api.node.status.require_cluster_time()?;
    let CandidatesRequest { partition, kind, cursor } = parse_strict(held.bytes())?;
    let (node, view) = (Arc::clone(&api.node), api.node.ring()?);
    let partitions = view.partitions();
    if !partitions.contains(partition) {
        return Err(Problem::new(ErrorCode::NotFound, "there is no such partition"));
    }
    let slice = node.slices.admit(&headers, peer.deadline).await?;
    let page = blocking(move || {
        let _slice = slice;
        node.store.candidates(kind, partitions.range(partition), cursor, &view)
    });
    let page = page.await?.map_err(store_problem)?;
    let found = KeysResponse::new(&page.keys, None);
    Ok(JsonResponse(CandidatesResponse {
        found,
        cursor: page.cursor,
        retained: Some(page.retained),
    }))
}

/// `POST /v1/reap/check`.
pub async fn check(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<ReapCheckResponse>, Problem> {
    require_json(&headers)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: ReapCheckRequest = parse_strict(held.bytes())?;
    api.node.status.require_cluster_time()?;
    let queries = request.queries().map_err(bad_message)?;
    let node = Arc::clone(&api.node);
    let (view, recovery) = (node.ring()?, node.store.recovery().map_err(store_problem)?);
    if !queries.iter().all(|query| recovery.allows_removal(&view, query.object.bucket())) {
        let detail = "this node is not in sync with the other regions";
        return Err(Problem::new(ErrorCode::NotReady, detail));
    }
    let ring = view.version();
    let now = node.clock.wall().max(request.now.unwrap_or_default());
    node.join_round(&view, now).await.map_err(store_problem)?;
    let slice = node.slices.admit(&headers, peer.deadline).await?;
    let feeds = Arc::clone(&view);
    let (queries, presence) = blocking(move || {
        let _slice = slice;
        let of = |query| presence_at(&node, &feeds, query);
        let presence = queries.iter().map(of).collect::<Result<Vec<_>, StoreError>>();
        presence.map(|presence| (queries, presence))
    })
    .await?
    .map_err(store_problem)?;
    let found = queries.iter().map(|query| &query.object).zip(presence.iter().copied());
    strays::hand_over(&api.node, &view, found.collect()).await;
    let (store, epoch) = (api.node.epochs.file().store_id, api.node.epochs.actor().epoch);
    Ok(JsonResponse(ReapCheckResponse { ring, store, epoch, presence, actors: Vec::new() }))
}

/// The response of `node` to one query. Blocks.
fn presence_at(
    node: &Node,
    view: &ClusterView,
    query: &ReapQuery,
) -> Result<ReapPresence, StoreError> {
    let object = &query.object;
    let found = if query.is_about_epochs() {
        let digest = match node.read_replica(object, node.reconciliation(object.bucket())) {
            Err(StoreError::Corrupt) => Some(RecordDigest::UNREADABLE),
            read => query.digest(&read?),
        };
        ReapPresence { digest, ..ReapPresence::default() }
    } else {
        node.store.presence(object, Layout::of(view, object.bucket()))?
    };
    Ok(ReapPresence { hint: node.hints.owes(object)?, ..found })
}

/// `GET /v1/reap/horizon`.
pub async fn horizon(State(api): State<Api>) -> Result<JsonResponse<HorizonResponse>, Problem> {
    api.node.horizon().map(JsonResponse).map_err(store_problem)
}

/// `POST /v1/reap/horizon`: the horizon of a storage node that this one may be unable to ask.
pub async fn take_horizon(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Problem> {
    require_json(&headers)?;
    let sender = peer.sender.filter(|sender| sender.role == ProcessRole::Storage);
    let sender = sender
        .ok_or_else(|| Problem::new(ErrorCode::BadRequest, "only a storage node has a horizon"))?;
    let held = api.bodies.read(&headers, body).await?;
    let sent = parse_strict(held.bytes())?;
    let view = api.node.ring()?;
    let age = &api.node.age;
    // An answer is preferred, because the message may be old if this process was paused.
    if !age.status().is_checked()
        && age.ask(&view, sender.node, SHORT_CALL_TIMEOUT / 2).await.is_ok()
    {
        return Ok(StatusCode::NO_CONTENT);
    }
    age.compare(&view, sender.node, sent, age.now());
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /v1/reap`.
///
/// Returns 409 if the ring version differs.
pub async fn reap(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<ReapResponse>, Problem> {
    require_json(&headers)?;
    only_nodes(&peer)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: ReapRequest = parse_strict(held.bytes())?;
    api.node.status.require_cluster_time()?;
    api.node.same_ring(request.ring)?;
    let spread_by = request.spread_by;
    let items = request.items().map_err(bad_message)?;
    if let Some(spread_by) = spread_by {
        api.node.note_spread(spread_by).await.map_err(store_problem)?;
    }
    if items.is_empty() {
        return Ok(JsonResponse(ReapResponse { results: Vec::new() }));
    }
    let _slice = api.node.slices.admit(&headers, peer.deadline).await?;
    let node = Arc::clone(&api.node);
    let looked_up = blocking(move || {
        let mut hinted = BTreeSet::new();
        for item in &items {
            if node.hints.owes(&item.object)? {
                hinted.insert(item.object.clone());
            }
        }
        Ok((items, hinted))
    });
    let (items, hinted) = looked_up.await?.map_err(store_problem)?;
    let results = api.node.store.reap(items, hinted).await.map_err(store_problem)?;
    Ok(JsonResponse(ReapResponse { results }))
}

#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn bad_message(error: ReapMessageError) -> Problem {
    Problem::new(ErrorCode::BadRequest, error.to_string()).outcome(Outcome::NotApplied)
}
