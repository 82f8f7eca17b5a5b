//! Regions: `/v1/regions…` for operators, and [`link`] for the workers of other regions.

pub mod link;
mod nodes;
pub mod setup;
pub mod sync;

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::membership::buckets::BucketOptions;
use dynamo_core::membership::links::check_name;
use dynamo_core::regions::far::OTHER_BUCKETS;
use dynamo_core::regions::messages::{BucketRegions, REGIONS_PATH, RegionStatus};
use http::Method;
use service_kit::http::error::{ErrorCode, Problem};

use super::buckets::Force;
use super::call::Call;
use super::fresh_json;
use crate::agent::AgentRequest;
use crate::limits::WORKER_TIMEOUT;
use crate::refused::Refused;
use crate::request::path;
use crate::state::App;

/// The other regions
///
/// For each: whether it takes this cluster's writes, how far it is behind, and when it was last
/// found to have everything.
#[utoipa::path(get, operation_id = "list_regions", path = "/v1/regions", tag = "regions",
    responses((status = 200, description = "One entry for each region", body = Vec<Object>)))]
pub async fn list(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        statuses(&call, WORKER_TIMEOUT).await.map(fresh_json)
    };
    let result = result.await;
    call.conclude(result)
}

/// The links, without the names of buckets that the caller may not see.
pub(super) async fn statuses(
    call: &Call<'_>,
    timeout: Duration,
) -> Result<Vec<RegionStatus>, Problem> {
    let mut statuses = call.app.survey_regions(&call.app.ring()?, timeout).await.statuses;
    for status in &mut statuses {
        status.held_back.retain(|bucket| bucket == OTHER_BUCKETS || call.sees(bucket));
        status.unlike.retain(|bucket| bucket == OTHER_BUCKETS || call.sees(bucket));
    }
    Ok(statuses)
}

/// Forget a region
///
/// Nothing is kept for it any more, and its cluster is refused from now on. This cannot be undone.
#[utoipa::path(delete, operation_id = "forget_region", path = "/v1/regions/{name}", tag = "regions",
    params(("name" = String, Path, description = "Its name")),
    responses((status = 204, description = "The region is forgotten"),
              (status = 404, description = "No region has this name")))]
pub async fn forget(
    State(app): State<App>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        check_name(&name).map_err(|error| Problem::new(ErrorCode::NotFound, error.to_string()))?;
        let (path, body) = (format!("{REGIONS_PATH}/{name}"), Bytes::new());
        let (method, id) = (Method::DELETE, call.id());
        app.ask_agent(AgentRequest { method, path: &path, body, if_match: None, id }).await
    };
    let result = result.await;
    call.conclude(result)
}

/// Choose the regions of a bucket
///
/// With `none` its objects stay in this region, and those of other regions are refused.
#[utoipa::path(put, operation_id = "put_bucket_regions", path = "/v1/buckets/{bucket}/regions",
    tag = "regions", params(("bucket" = String, Path, description = "1 to 64 of a-z 0-9 . _ -"), Force),
    request_body(content = Object, description = "{\"regions\":\"none\"} or {\"regions\":\"all\"}"),
    responses((status = 200, description = "The properties of the bucket", body = Object),
              (status = 501, description = "An upgrade is not finalized")))]
pub async fn of_bucket(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = set_regions(&call, body).await;
    call.conclude(result)
}

async fn set_regions(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let force = Force::of(call)?;
    let bucket = call.path().strip_suffix("/regions").unwrap_or_default();
    let bucket = path::bucket(bucket, path::BUCKETS_PREFIX)?;
    let path = format!("{}{bucket}/regions", path::BUCKETS_PREFIX);
    let path = force.agent_path(&path, BucketOptions::default());
    let (wanted, body) = call.json::<BucketRegions>(body).await?;
    call.app.check_replication(wanted.regions).await?;
    let ask =
        AgentRequest { method: Method::PUT, path: &path, body, if_match: None, id: call.id() };
    call.app.ask_agent(ask).await
}
