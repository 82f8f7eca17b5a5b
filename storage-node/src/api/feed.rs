//! This node's part of a poll of a change feed.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use dynamo_core::replica::feed::upkeep::Duty;
use dynamo_core::requests::feed::message::{FeedPage, FeedRequest};
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{JsonResponse, parse_strict, require_json};

use super::{Api, blocking};
use crate::node::store_problem;

/// `POST /v1/feed/page`.
pub async fn page(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<FeedPage>, Problem> {
    require_json(&headers)?;
    let request: FeedRequest = parse_strict(api.bodies.read(&headers, body).await?.bytes())?;
    let (node, view) = (Arc::clone(&api.node), api.node.ring()?);
    node.check_fence(&view, &request.bucket)?;
    let not_ready = || Problem::new(ErrorCode::NotReady, "the feed index is not ready");
    let inventory = node.possession.inventory().ok_or_else(not_ready)?;
    let duty = Duty::of(&view, node.me, &inventory, &request.bucket).ok_or_else(not_ready)?;
    let page = blocking(move || node.store.feed_page(&request, &duty)).await?;
    page.map_err(store_problem)?.map(JsonResponse).ok_or_else(not_ready)
}
