//! `/v1/regions/{name}/sync`: a comparison in both directions, started by an operator.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use dynamo_core::membership::links::LinkError;
use dynamo_core::regions::sync::{SyncProgress, SyncRequest};
use service_kit::http::error::{ErrorCode, Problem};

use crate::api::call::Call;
use crate::api::fresh_json;
use crate::limits::WORKER_TIMEOUT;
use crate::state::App;

/// Start a comparison with a region
///
/// Each of the two regions sends what the other lacks.
#[utoipa::path(post, operation_id = "sync_region", path = "/v1/regions/{name}/sync", tag = "regions",
    params(("name" = String, Path, description = "The name of the region")),
    responses((status = 200, description = "`sent`, `received` and `partial`", body = Object),
              (status = 404, description = "No region has this name"),
              (status = 503, description = "The link is down")))]
pub async fn start(State(app): State<App>, Path(name): Path<String>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = sync(&call, &name, true).await.map(fresh_json);
    call.conclude(result)
}

/// Check whether two regions have each other's writes
#[utoipa::path(get, operation_id = "region_sync_progress", path = "/v1/regions/{name}/sync", tag = "regions",
    params(("name" = String, Path, description = "The name of the region")),
    responses((status = 200, description = "`sent`, `received` and `partial`", body = Object),
              (status = 404, description = "No region has this name"),
              (status = 503, description = "The link is down")))]
pub async fn progress(
    State(app): State<App>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = sync(&call, &name, false).await.map(fresh_json);
    call.conclude(result)
}

async fn sync(call: &Call<'_>, name: &str, start: bool) -> Result<SyncProgress, Problem> {
    call.no_parameters()?;
    let (app, ring) = (call.app, call.app.ring()?);
    let region = ring.view.links().find(|link| link.name == name).map(|link| link.cluster);
    let cluster =
        region.ok_or_else(|| Problem::new(ErrorCode::NotFound, LinkError::Unknown.to_string()))?;
    if start {
        app.compare_regions(&ring, region).await;
    }
    let (survey, received) = tokio::join!(
        app.survey_regions(&ring, WORKER_TIMEOUT),
        app.catch_up(&ring, SyncRequest { region, start })
    );
    let detail = format!("the link to {name} is down, or that region has no quorum");
    let received = received.ok_or_else(|| Problem::new(ErrorCode::NotReady, detail))?;
    if !start && let Some(problem) = survey.problem(cluster) {
        let detail = format!("the link to {name} is down: {problem}");
        return Err(Problem::new(ErrorCode::NotReady, detail));
    }
    Ok(SyncProgress {
        sent: survey.is_sent(cluster),
        received: received.is_sent,
        partial: received.lacks_records() || survey.is_partial(cluster),
    })
}
