//! Transfers of partitions.

use std::sync::Arc;

use axum::extract::State;
use dynamo_core::repair::messages::worker::{AcceptLossRequest, TransfersDocument};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{JsonResponse, StrictJson};

use crate::worker::Worker;

/// `GET /v1/transfers`.
pub async fn all(State(worker): State<Arc<Worker>>) -> JsonResponse<TransfersDocument> {
    JsonResponse(worker.movement.document())
}

/// `POST /v1/transfers/accept-loss`.
///
/// Fails with 422 for an invalid list, 409 if a partition is not known to be without a holder.
pub async fn accept_loss(
    State(worker): State<Arc<Worker>>,
    StrictJson(request): StrictJson<AcceptLossRequest>,
) -> Result<JsonResponse<TransfersDocument>, Problem> {
    let refuse = |code, error: &dyn std::fmt::Display| Problem::new(code, error.to_string());
    request.check().map_err(|error| refuse(ErrorCode::Unprocessable, &error))?;
    worker
        .movement
        .accept_loss(&request.partitions)
        .map_err(|error| refuse(ErrorCode::Conflict, &error))?;
    let partitions = request.partitions.len();
    tracing::warn!(target: "audit", partitions, "the loss of partitions was accepted");
    Ok(JsonResponse(worker.movement.document()))
}
