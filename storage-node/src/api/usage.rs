//! This node's part in the lists of buckets and of hosts.

use axum::Json;
use axum::extract::State;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::operators::messages::hosts::HostDocument;
use dynamo_core::operators::messages::usage::{UsageDocument, UsageRequest};
use dynamo_core::operators::usage::weight::Weights;
use dynamo_core::ring::PartitionSet;
use service_kit::http::error::Problem;
use service_kit::http::json::StrictJson;

use super::{Api, blocking};

/// `POST /v1/usage`.
pub async fn usage(
    State(Api { node, .. }): State<Api>,
    StrictJson(request): StrictJson<UsageRequest>,
) -> Result<Json<UsageDocument>, Problem> {
    let view = node.ring()?;
    let held = node.possession.inventory().and_then(|inventory| inventory.held());
    let held = held.unwrap_or_else(|| ByBucket::all(PartitionSet::empty(view.partitions())));
    let read = move || {
        node.store.usage(|slices| Weights::new(&view, node.me, &held, slices, &request.absent))
    };
    blocking(read).await.map(Json)
}

/// `GET /v1/host`. It responds in any state of the store.
pub async fn host(State(Api { node, .. }): State<Api>) -> Json<HostDocument> {
    Json(node.host_document())
}
