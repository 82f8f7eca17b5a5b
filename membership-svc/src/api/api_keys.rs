//! The API keys of the cluster.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use dynamo_core::membership::api_keys::{self, KeyFacts, KeyFactsError};
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::parse_strict;

use super::{ApiState, problem};

/// `POST /v1/key-facts`: adds facts durably, and returns all.
///
/// # Errors
/// 503 without a cluster, 409 without room.
pub async fn add(
    State(state): State<ApiState>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<KeyFacts>, Problem> {
    let facts = parse_strict(state.bodies.read(&headers, body).await?.bytes())?;
    let changed = state.agent.change(|view| api_keys::add(view, facts)).await;
    if changed.map_err(|error| problem(error, refused))? {
        tracing::info!(target: "audit", "the API keys of the cluster have changed");
    }
    Ok(Json(state.agent.view().api_keys().clone()))
}

fn refused(error: KeyFactsError) -> Problem {
    let code = match error {
        KeyFactsError::NoCluster => ErrorCode::NotReady,
        KeyFactsError::Full => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}
