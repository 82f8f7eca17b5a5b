//! Hints held for other nodes, and sync points for waiting until they are delivered.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use dynamo_core::entropy::Entropy;
use dynamo_core::operators::messages::hosts::{HintsDocument, TargetHints};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{parse_strict, require_json};
use service_kit::rng::OsEntropy;
use uuid::Uuid;

use super::Api;
use crate::node::{Node, store_problem};

/// A sync point to set.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SyncPointRequest {
    /// Its id. A new one is made if it is absent. Repeating a request with the same id changes
    /// nothing.
    pub id: Option<Uuid>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SyncPointDocument {
    pub id: Uuid,
    /// Hints that existed when it was set and still exist.
    pub hints: u64,
    /// True if no such hint is left.
    pub done: bool,
}

/// `GET /v1/hints`.
pub async fn totals(State(api): State<Api>) -> Json<HintsDocument> {
    let by_target = api.node.hints.totals();
    let targets: Vec<TargetHints> = by_target
        .into_iter()
        .map(|(node, total)| TargetHints { node, hints: total.hints, bytes: total.bytes })
        .collect();
    let hints = targets.iter().map(|target| target.hints).sum();
    let bytes = targets.iter().map(|target| target.bytes).sum();
    Json(HintsDocument { hints, bytes, targets, clock_ms: api.node.clock.own_wall().0 })
}

/// `POST /v1/hints/sync-point`.
pub async fn set_sync_point(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<SyncPointDocument>, Problem> {
    let held = api.bodies.read(&headers, body).await?;
    let request = if held.bytes().is_empty() {
        SyncPointRequest::default()
    } else {
        require_json(&headers)?;
        parse_strict(held.bytes())?
    };
    let id = request.id.unwrap_or_else(|| fresh_id(&mut OsEntropy));
    api.node.handoff.sync_points.set(id, api.node.hints.generation());
    // The operator waits for the hints, so deliver them now.
    api.node.handoff.wake();
    document(&api.node, id).await.map(Json)
}

/// `GET /v1/hints/sync-point/{id}`.
///
/// Returns 404 for a sync point that this process does not know.
pub async fn sync_point(
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<Json<SyncPointDocument>, Problem> {
    let id = Uuid::try_parse(&id)
        .map_err(|_| Problem::new(ErrorCode::NotFound, "the id of a sync point must be a UUID"))?;
    document(&api.node, id).await.map(Json)
}

fn fresh_id(entropy: &mut impl Entropy) -> Uuid {
    let bits = (u128::from(entropy.next_u64()) << 64) | u128::from(entropy.next_u64());
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}

async fn document(node: &Arc<Node>, id: Uuid) -> Result<SyncPointDocument, Problem> {
    let generation = node
        .handoff
        .sync_points
        .get(id)
        .ok_or_else(|| Problem::new(ErrorCode::NotFound, "no such sync point"))?;
    let hints = node.hints.born_before(generation).await.map_err(store_problem)?;
    Ok(SyncPointDocument { id, hints, done: hints == 0 })
}
