//! Comparing replicas: digests of subtrees, and the keys of leaves (paper section 4.7).
//!
//! For repair, an unreadable record is missing, so that the other replica sends its own. Backups, transfers
//! and `atoll verify` must not overlook a lost record: for them it has [`RecordDigest::UNREADABLE`].

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TreeMessageError, TreeState,
};
use dynamo_core::replica::damage::shows_losses;
use dynamo_core::versions::record::digest::RecordDigest;
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{JsonResponse, parse_strict, require_json};
use service_kit::peer::gate::PeerContext;

use super::{Api, blocking};
use crate::background::kind_of;
use crate::node::store_problem;

/// `POST /v1/tree/digests`.
pub async fn digests(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<DigestsResponse>, Problem> {
    require_json(&headers)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: DigestsRequest = parse_strict(held.bytes())?;
    let prefixes = request.prefixes().map_err(bad_message)?;
    let node = Arc::clone(&api.node);
    let ring = node.ring()?.version();
    let slice = node.slices.admit(&headers, peer.deadline).await?;
    let (classes, (state, digests)) = blocking(move || {
        let _slice = slice;
        let classes = node.store.tree_classes();
        let (state, mut digests) = node.store.tree_digests(request.n, &prefixes);
        if shows_losses(kind_of(&headers)) {
            node.store.add_unreadable(request.n, &prefixes, &mut digests);
        }
        let is_same = node.store.tree_classes() == classes;
        (Some(classes), if is_same { (state, digests) } else { (TreeState::Building, Vec::new()) })
    })
    .await?;
    let store = api.node.epochs.file().store_id;
    Ok(JsonResponse(DigestsResponse { ring, classes, store, state, digests }))
}

/// `POST /v1/tree/keys`.
pub async fn keys(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<KeysResponse>, Problem> {
    require_json(&headers)?;
    let held = api.bodies.read(&headers, body).await?;
    let request: KeysRequest = parse_strict(held.bytes())?;
    let (leaves, after) = request.parse().map_err(bad_message)?;
    let node = Arc::clone(&api.node);
    let slice = node.slices.admit(&headers, peer.deadline).await?;
    let mut page = blocking(move || {
        let _slice = slice;
        node.store.tree_keys(request.n, &leaves, after.as_ref())
    })
    .await?
    .map_err(store_problem)?;
    if shows_losses(kind_of(&headers)) {
        for entry in page.keys.iter_mut().filter(|it| api.node.store.has_fragment(&it.object)) {
            entry.digest = RecordDigest::UNREADABLE;
            entry.dead_since = None;
        }
    } else {
        page.keys.retain(|entry| entry.digest != RecordDigest::UNREADABLE);
    }
    Ok(JsonResponse(KeysResponse::new(&page.keys, page.next.as_ref())))
}

#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn bad_message(error: TreeMessageError) -> Problem {
    Problem::new(ErrorCode::BadRequest, error.to_string())
}
