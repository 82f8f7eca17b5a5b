//! Members, and changes to them: stage, plan, commit.

use axum::Json;
use axum::extract::{RawQuery, State};
use dynamo_core::membership::messages::membership::{
    ClusterDocument, CommitDocument, PlanDocument, ReservationDocument, ReservationRequest,
    StageRequest, StagedDocument,
};
use dynamo_core::membership::plan::{self, CommitError, plan_named};
use dynamo_core::membership::stage::{self, StageError};
use dynamo_core::membership::view::Membership;
use http::HeaderMap;
use http::header::IF_MATCH;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::StrictJson;

use super::{ApiState, no_query, problem};
use crate::agent::{Agent, describe};
use crate::commit::commit_staged;
use crate::peers;

/// `GET /v1/cluster`.
///
/// Fails with 400 for any query parameter.
pub async fn document(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<ClusterDocument>, Problem> {
    no_query(query.as_deref())?;
    Ok(Json(ClusterDocument::of(&state.agent.view())))
}

/// `POST /v1/cluster/stage`.
///
/// Fails with 404 for an unknown node, 409 if the change is impossible at present, 422 for invalid
/// values.
pub async fn stage(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    StrictJson(request): StrictJson<StageRequest>,
) -> Result<Json<StagedDocument>, Problem> {
    no_query(query.as_deref())?;
    let agent = &state.agent;
    let wall = agent.clock.wall();
    let staging = agent.change(|view| {
        let change = request.resolve(view)?;
        stage::stage(view, change, wall).map(Some)
    });
    staging.await.map_err(|error| problem(error, |error| refused_stage(&error)))?;
    Ok(Json(staged(&agent.view())))
}

/// `DELETE /v1/cluster/stage`.
///
/// Fails with 400 for any query parameter, 503 if the change cannot be made durable.
pub async fn drop_staged(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<StagedDocument>, Problem> {
    no_query(query.as_deref())?;
    let agent = &state.agent;
    let wall = agent.clock.wall();
    let dropping = agent.change(|view| Ok::<_, StageError>(stage::drop_staged(view, wall)));
    dropping.await.map_err(|error| problem(error, |error| refused_stage(&error)))?;
    Ok(Json(staged(&agent.view())))
}

/// `GET /v1/cluster/plan`.
///
/// Fails with 409 if nothing is staged.
pub async fn plan(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<PlanDocument>, Problem> {
    no_query(query.as_deref())?;
    let disks = peers::disks(&state.agent, &state.client).await;
    let view = state.agent.view().clone();
    let founding = state.agent.founding();
    // A claim over a large ring takes up to a second.
    let planned = tokio::task::spawn_blocking(move || {
        let plan = plan::plan(&view, founding, &disks)?;
        Ok(PlanDocument::of(&plan, &view))
    });
    match planned.await {
        Ok(planned) => planned.map(Json).map_err(|error| refused_commit(&error)),
        Err(error) => Err(Problem::new(ErrorCode::Internal, error.to_string())),
    }
}

/// `POST /v1/cluster/commit` with the plan's name in `If-Match`.
///
/// Fails with 400 without `If-Match`, 412 `stale_plan` if the plan is not the present one, 409 if
/// there is nothing to commit, the plan has refusals, or a removal lacks its reservation.
pub async fn commit(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Json<CommitDocument>, Problem> {
    let force = query.as_deref() == Some("force=true");
    no_query(query.as_deref().filter(|_| !force))?;
    let tag = tag_of(&headers)?;
    let agent = &state.agent;
    let _one_at_a_time = state.committing.lock().await;
    let committed = commit_staged(agent, &state.client, &tag, force).await;
    committed.map_err(|error| problem(error, |error| refused_commit(&error)))?;
    audit(agent, &tag, force);
    let view = agent.view();
    let cluster = view
        .cluster()
        .ok_or_else(|| Problem::new(ErrorCode::Internal, "the commit did not create a cluster"))?;
    Ok(Json(CommitDocument { cluster, version: view.version() }))
}

/// `POST /v1/cluster/reservation`.
///
/// Fails with 400 for any query parameter.
pub async fn reserve(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    StrictJson(request): StrictJson<ReservationRequest>,
) -> Result<Json<ReservationDocument>, Problem> {
    no_query(query.as_deref())?;
    let (view, now) = (state.agent.view(), state.agent.clock.mono());
    let granted = state.reservation.lock().on_request(&view, request, now);
    Ok(Json(ReservationDocument { granted }))
}

fn staged(view: &Membership) -> StagedDocument {
    StagedDocument { staged: view.staged().to_vec() }
}

/// Writes the committed changes to the audit log, in one line.
fn audit(agent: &Agent, plan: &str, force: bool) {
    let view = agent.view();
    let Some(event) = view.history().events().rfind(|event| event.id.issuer == view.me()) else {
        return;
    };
    let changes: Vec<String> = event
        .changes
        .iter()
        .map(|change| {
            let (kind, node) = describe(change);
            format!("{kind} {node}")
        })
        .collect();
    tracing::info!(
        target: "audit",
        plan,
        force,
        ring = %view.version(),
        changes = changes.join(", "),
        "membership plan committed"
    );
}

/// The plan's name, with or without the quotes of an entity tag.
fn tag_of(headers: &HeaderMap) -> Result<String, Problem> {
    let missing = || {
        Problem::new(
            ErrorCode::BadHeader,
            "If-Match must contain the plan ID; see GET /v1/cluster/plan",
        )
    };
    let mut given = headers.get_all(IF_MATCH).iter();
    let value = given.next().ok_or_else(missing)?;
    if given.next().is_some() {
        return Err(Problem::new(ErrorCode::DuplicateHeader, "If-Match is given twice"));
    }
    value.to_str().ok().and_then(plan_named).ok_or_else(missing)
}

fn refused_stage(error: &StageError) -> Problem {
    let code = match error {
        StageError::Unknown => ErrorCode::NotFound,
        StageError::Invalid => ErrorCode::Unprocessable,
        StageError::Ambiguous
        | StageError::NotCandidate(..)
        | StageError::NotMember(..)
        | StageError::Replicas(_)
        | StageError::TooMany => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}

fn refused_commit(error: &CommitError) -> Problem {
    let code = match error {
        CommitError::Stale { .. } => ErrorCode::StalePlan,
        CommitError::Nothing
        | CommitError::Refused(_)
        | CommitError::NoMajority { .. }
        | CommitError::Removed => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}
