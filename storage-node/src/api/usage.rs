//! This node's part in the lists of buckets and of hosts.

use axum::Json;
use axum::extract::State;
use dynamo_core::by_bucket::ByBucket;
use dynamo_core::operators::messages::usage::{HostDocument, UsageDocument, UsageRequest};
use dynamo_core::operators::usage::weight::Weights;
use dynamo_core::ring::PartitionSet;
use service_kit::http::error::Problem;
use service_kit::http::json::StrictJson;

use super::{Api, blocking};
use crate::metrics::{RequestEnd, RequestMetrics};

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
    use RequestEnd::{Deadline, Failed, Ok, Refused, Unavailable};
    let (requests, space) = (&node.metrics.coordinator, &node.metrics.space);
    let count = |kind: &RequestMetrics, ends: &[RequestEnd]| -> u64 {
        ends.iter().map(|end| kind.of(*end).get_sample_count()).sum()
    };
    let kinds = [&requests.get, &requests.put, &requests.delete];
    let failed = kinds.map(|kind| count(kind, &[Unavailable, Deadline, Failed]));
    let [gets, puts, deletes] =
        kinds.map(|kind| count(kind, &[Ok, Refused, Unavailable, Deadline, Failed]));
    let bytes = |gauge: &prometheus::IntGauge| u64::try_from(gauge.get()).ok();
    let disk_bytes = bytes(&space.total_bytes).filter(|bytes| *bytes > 0);
    let total = node.store.total_usage();
    Json(HostDocument {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        store: node.store.state().as_str().to_owned(),
        disk_bytes,
        free_bytes: disk_bytes.and(bytes(&space.free_bytes)),
        data_bytes: disk_bytes.and(bytes(&space.data_bytes)),
        objects: total.objects,
        bytes: total.bytes,
        counting: node.store.is_counting(),
        requests: gets + puts + deletes,
        gets,
        puts,
        deletes,
        failed: failed.iter().sum(),
    })
}
