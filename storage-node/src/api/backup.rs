//! The report of a backup job.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::json::{parse_strict, require_json};

use super::{Api, blocking};
use crate::last_backup::BackupState;

/// `POST /v1/admin/backup/report`.
pub async fn report(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<BackupState>, Problem> {
    require_json(&headers)?;
    let report = parse_strict(api.bodies.read(&headers, body).await?.bytes())?;
    let stored = blocking(move || api.node.last_backup.record(report, api.node.clock.wall()));
    // The report is in memory already, and may be in the file.
    let failed = |error| {
        Problem::new(ErrorCode::StoreUnavailable, format!("{error}")).outcome(Outcome::Unknown)
    };
    stored.await?.map(Json).map_err(failed)
}
