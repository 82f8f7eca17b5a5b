//! The routes of the client port. Handlers parse, forward and answer. The coordinator, the
//! membership agent or `dynamo-core` decides the response.
//!
//! | module | routes |
//! |---|---|
//! | [`kv`] | `/v1/kv/…`: objects |
//! | [`buckets`], [`cluster`] | `/v1/buckets…`, `/v1/cluster…`: passed to the membership agent |
//! | [`upgrade`] | `/v1/cluster/upgrade…`: the releases of all processes, and finalizing |
//! | [`usage`], [`hosts`] | the buckets and the hosts, with their sizes |
//! | [`ring`], [`health`], [`hints`] | `/v1/ring…`, health, `/v1/hints…` |
//! | [`load`] | what clients experience, how evenly the nodes share it, who is slow |
//! | [`api_keys`] | `/v1/api-keys…`: the API keys of the cluster |
//! | [`top`] | the busiest keys, buckets and API keys |
//! | [`transfers`], [`anti_entropy`] | what the workers of all hosts do |
//! | [`bulk`] | `/v1/admin/…`: reading and writing everything |
//! | [`compaction`], [`log_level`] | `/v1/admin/…`: files and logs of the nodes |
//! | [`regions`] | `/v1/regions…`, `/v1/link/…`: other regions, and their requests |
//! | [`batch`] | many requests for objects in one body |
//! | [`feed`] | `/v1/feeds/…`: the changes of a bucket |
//! | `entries` | the keys of a feed or a listing, with their values |

pub mod anti_entropy;
pub mod api_keys;
pub mod backup;
pub mod batch;
pub mod buckets;
pub mod bulk;
pub(crate) mod call;
pub mod cluster;
pub mod compaction;
pub(crate) mod entries;
pub mod feed;
pub mod health;
pub mod hints;
pub mod hosts;
pub mod kv;
pub mod load;
pub mod log_level;
pub mod regions;
pub mod ring;
pub mod top;
pub mod transfers;
pub mod upgrade;
pub mod usage;

use axum::response::{IntoResponse, Response};
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::ring::Partitions;
use service_kit::http::error::{ErrorCode, Problem, escape_echo};
use service_kit::http::json::JsonResponse;

/// The node with this id or name.
fn resolve(view: &ClusterView, name: &str) -> Result<NodeId, Problem> {
    view.resolve(name).ok_or_else(|| {
        let shown = escape_echo(name.as_bytes());
        Problem::new(ErrorCode::NotFound, format!("no node is called '{shown}'"))
    })
}

/// The refusal of a partition that the ring does not have.
fn no_partition(asked: impl std::fmt::Display, partitions: Partitions) -> Problem {
    let (shown, count) = (asked.to_string(), partitions.get());
    let shown = escape_echo(shown.as_bytes());
    let detail = format!("there is no partition '{shown}'; there are {count}, from 0");
    Problem::new(ErrorCode::Unprocessable, detail)
}

/// A JSON response that caches must not store.
fn fresh_json(value: impl serde::Serialize) -> Response {
    let mut response = JsonResponse(value).into_response();
    let no_store = http::HeaderValue::from_static("no-store");
    response.headers_mut().insert(http::header::CACHE_CONTROL, no_store);
    response
}
