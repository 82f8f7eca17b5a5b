//! The links with other regions, their credentials, and the bucket properties that they exchange.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use dynamo_core::membership::buckets;
use dynamo_core::membership::credentials::{self, Update};
use dynamo_core::membership::links::{self, LinkError};
use dynamo_core::membership::shared_buckets::{self, Adoption, Offer};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::regions::linking::{AdoptRequest, AgentLinks, AgentRequest};
use dynamo_core::regions::messages::{BucketRegions, LinkRequest};
use http::{HeaderMap, StatusCode};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{StrictJson, parse_strict};

use super::{ApiState, problem};
use crate::majority::{self, Timeouts};

/// `PUT /v1/regions/{name}`.
///
/// # Errors
/// 409 if the name or the cluster is taken or forgotten, 501 if the other region is too old.
pub async fn link(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    StrictJson(LinkRequest { cluster, cluster_version }): StrictJson<LinkRequest>,
) -> Result<StatusCode, Problem> {
    let wall = state.agent.clock.wall();
    if change(&state, |view| links::link(view, &name, cluster, cluster_version, wall)).await? {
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

/// `POST /v1/links`.
pub async fn registers(
    State(state): State<ApiState>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<AgentLinks>, Problem> {
    let request = parse_strict(state.bodies.read(&headers, body).await?.bytes())?;
    match request {
        AgentRequest::Read => {}
        AgentRequest::ApiKeys(keys) => *state.api_keys.lock() = keys,
        AgentRequest::Finalized(regions) => {
            let wall = state.agent.clock.wall();
            if change(&state, |view| Ok(links::finalize(view, &regions, wall))).await? {
                tracing::info!("all linked regions are finalized");
            }
        }
        AgentRequest::Removed { cluster, sender, nodes } => {
            let count = nodes.len();
            let wall = state.agent.clock.wall();
            if change(&state, |view| Ok(links::set_removed(view, cluster, sender, nodes, wall)))
                .await?
            {
                tracing::info!(%cluster, count, "the force-removed nodes of a region have changed");
            }
        }
        AgentRequest::Update(cluster, update) => {
            let (is_link, wall) = (matches!(update, Update::Link { .. }), state.agent.clock.wall());
            change(&state, |view| credentials::update(view, cluster, update, wall)).await?;
            if is_link {
                tracing::info!(target: "audit", %cluster, "a region is linked with new credentials");
            }
        }
    }
    let (api_keys, view) = (state.api_keys.lock().clone(), state.agent.view());
    let buckets = shared_buckets::offer(&view).map(|offer| offer.digest());
    let stored = credentials::stored(view.registers());
    Ok(Json(AgentLinks { node: view.me(), stored, api_keys, buckets }))
}

/// `GET /v1/links/buckets`.
///
/// # Errors
/// 503 before the cluster is bootstrapped.
pub async fn offer(State(state): State<ApiState>) -> Result<Json<Offer>, Problem> {
    shared_buckets::offer(&state.agent.view())
        .map(Json)
        .ok_or_else(|| refused(&LinkError::NotFounded))
}

/// `POST /v1/links/buckets`.
///
/// # Errors
/// 404 if the region is not linked.
pub async fn adopt(
    State(state): State<ApiState>,
    StrictJson(AdoptRequest { offer, in_use }): StrictJson<AdoptRequest>,
) -> Result<Json<Adoption>, Problem> {
    let draft = shared_buckets::adopt(&state.agent.view(), &offer, in_use.as_ref());
    let (draft, mut adoption) = draft.map_err(|error| refused(&error))?;
    let names: Vec<String> = draft.buckets.into_keys().collect();
    if !names.is_empty() {
        // An adoption keeps the feed, and must see a conflict. In an outage it proceeds as a PUT does.
        let read = majority::read(&state.agent, &state.client, &names, Timeouts::CHANGE).await;
        if let Err(lack) = read.map_err(|error| problem(error, |never| match never {}))? {
            tracing::warn!(%lack, "bucket properties are replicated without a majority");
        }
    }
    let decide = |view: &Membership| {
        let delta;
        (delta, adoption) = shared_buckets::adopt(view, &offer, in_use.as_ref())?;
        Ok(Some(delta).filter(|delta| !delta.is_empty()))
    };
    change(&state, decide).await?;
    for bucket in &adoption.adopted {
        tracing::info!(target: "audit", bucket, from = %offer.from, "bucket properties replicated");
    }
    Ok(Json(adoption))
}

/// `PUT /v1/region/bucket-defaults`.
///
/// # Errors
/// The change is refused, or cannot be stored.
pub async fn set_default(
    State(state): State<ApiState>,
    StrictJson(BucketRegions { regions }): StrictJson<BucketRegions>,
) -> Result<StatusCode, Problem> {
    let wall = state.agent.clock.wall();
    if change(&state, |view| buckets::set_default_regions(view, regions, wall)).await? {
        tracing::info!(target: "audit", ?regions, "the default regions of buckets are set");
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Applies a change and broadcasts it to all hosts. False if it changes nothing.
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
        LinkError::RegionNotFinalized(_) => ErrorCode::NotImplemented,
        LinkError::Name | LinkError::Itself | LinkError::TooLarge => ErrorCode::Unprocessable,
        LinkError::Unknown => ErrorCode::NotFound,
        LinkError::Forgotten(_)
        | LinkError::NameTaken { .. }
        | LinkError::OtherName(_)
        | LinkError::AwaitsRegions
        | LinkError::TooMany => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}
