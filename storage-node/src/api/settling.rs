//! The sweeps of the settled time.

use axum::Json;
use axum::extract::State;
use dynamo_core::repair::settling::messages::{HostReport, SettlingRequest};
use service_kit::http::error::Problem;
use service_kit::http::json::StrictJson;

use super::Api;

/// `POST /v1/settling`.
pub async fn exchange(
    State(api): State<Api>,
    StrictJson(request): StrictJson<SettlingRequest>,
) -> Result<Json<HostReport>, Problem> {
    api.node.on_settling(request).await.map(Json)
}
