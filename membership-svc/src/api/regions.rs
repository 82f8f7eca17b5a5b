//! `/v1/regions/{name}`: the links with other regions. Workers make them, and operators end them.

use axum::extract::{Path, State};
use dynamo_core::membership::links::{self, LinkError};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::regions::messages::LinkRequest;
use http::StatusCode;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::StrictJson;

use super::{ApiState, problem};

/// `PUT /v1/regions/{name}`.
///
/// # Errors
/// 409 if the name or the cluster is taken or forgotten, 501 if a host runs an earlier release.
pub async fn link(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    StrictJson(LinkRequest { cluster, cluster_version }): StrictJson<LinkRequest>,
) -> Result<StatusCode, Problem> {
    let wall = state.agent.clock.wall();
    if change(&state, |view| links::link(view, &name, (cluster, cluster_version), wall)).await? {
        tracing::info!(target: "audit", region = name, %cluster, "a region is linked");
    }
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE /v1/regions/{name}`.
///
/// # Errors
/// 404 if no region has this name.
pub async fn forget(
    State(state): State<ApiState>,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    let wall = state.agent.clock.wall();
    if change(&state, |view| links::forget(view, &name, wall)).await? {
        tracing::warn!(target: "audit", region = name, "a region is forgotten");
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Makes a change, and tells all hosts. False if it changes nothing.
async fn change(
    state: &ApiState,
    change: impl FnOnce(&Membership) -> Result<Option<Delta>, LinkError>,
) -> Result<bool, Problem> {
    let changed = state.agent.change(change).await;
    let changed = changed.map_err(|error| problem(error, |error| refused(&error)))?;
    if changed {
        crate::gossip::announce(&state.agent, &state.client).await;
    }
    Ok(changed)
}

pub(super) fn refused(error: &LinkError) -> Problem {
    let code = match error {
        LinkError::NotFounded => ErrorCode::NotReady,
        LinkError::NotUpgraded(_) | LinkError::RegionNotFinalized => ErrorCode::NotImplemented,
        LinkError::Name | LinkError::Itself => ErrorCode::Unprocessable,
        LinkError::Unknown => ErrorCode::NotFound,
        LinkError::Forgotten(_)
        | LinkError::NameTaken { .. }
        | LinkError::OtherName(_)
        | LinkError::TooMany => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}
