//! The sizes of this node's files, and the start of their compaction.

use axum::Json;
use axum::extract::State;
use dynamo_core::operators::messages::compaction::{CompactionDocument, CompactionEnd};
use service_kit::http::error::{ErrorCode, Problem};

use super::Api;
use crate::engine::compaction::CompactionError;

/// `GET /v1/admin/compaction`.
pub async fn status(State(api): State<Api>) -> Json<CompactionDocument> {
    let status = api.node.compactor.status();
    Json(CompactionDocument {
        file_bytes: status.file_bytes,
        used_bytes: status.used_bytes,
        room_needed: status.room_needed,
        room_free: status.room_free,
        running: status.is_running.then_some((status.progress * 100.0) as u8),
        last: status.last.map(|last| CompactionEnd {
            took_ms: u64::try_from(last.took.as_millis()).unwrap_or(u64::MAX),
            bytes_before: last.bytes_before,
            bytes_after: last.bytes_after,
            error: last.error.map(|error| error.to_string()),
        }),
    })
}

/// `POST /v1/admin/compaction`. A compaction that runs already goes on.
///
/// Returns `store_full` if the disk lacks the room.
pub async fn start(State(api): State<Api>) -> Result<Json<CompactionDocument>, Problem> {
    api.node.compactor.start().map_err(|error| {
        let code = match error {
            CompactionError::NoRoom { .. } => ErrorCode::StoreFull,
            CompactionError::Stopped => ErrorCode::NotReady,
            CompactionError::Engine(_) => ErrorCode::StoreUnavailable,
        };
        Problem::new(code, error.to_string())
    })?;
    Ok(status(State(api)).await)
}
