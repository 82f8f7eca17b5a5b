//! Identity of this node, the reports of its storage node, and callbacks to new nodes.

use std::net::SocketAddr;

use axum::Json;
use axum::extract::{ConnectInfo, RawQuery, State};
use dynamo_core::membership::messages::membership::{
    CallbackDocument, CallbackRequest, NodeView, StorageReport,
};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::StrictJson;

use super::{ApiState, no_query, problem};

/// `GET /v1/node`.
///
/// Fails with 400 for any query parameter.
pub async fn view(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<NodeView>, Problem> {
    no_query(query.as_deref())?;
    Ok(Json(state.agent.node()))
}

/// `POST /v1/cluster/callback`.
///
/// Fails with 400 for any query parameter.
pub async fn call_back(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    StrictJson(request): StrictJson<CallbackRequest>,
) -> Result<Json<CallbackDocument>, Problem> {
    no_query(query.as_deref())?;
    Ok(Json(crate::callback::perform(&state.agent, &state.client, request.node).await))
}

/// `POST /v1/local/storage`: takes the storage node's report on its store. The agent gossips it
/// from then on. Only a process on this host may report.
///
/// Fails with 403 from another host, 422 for another node, 409 `stale_incarnation` if a newer
/// storage process has reported.
pub async fn storage(
    State(state): State<ApiState>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    RawQuery(query): RawQuery,
    StrictJson(report): StrictJson<StorageReport>,
) -> Result<Json<NodeView>, Problem> {
    no_query(query.as_deref())?;
    // A connection to an address of its own host comes from that address.
    let source = from.ip().to_canonical();
    if !source.is_loopback() && Some(source) != state.own_ip {
        return Err(Problem::new(ErrorCode::Forbidden, "only a process of this host may report"));
    }
    let agent = &state.agent;
    let reporting = agent.change_own_state(|view| view.report(report));
    reporting.await.map_err(|error| {
        problem(error, |error| Problem::new(ErrorCode::Unprocessable, error.to_string()))
    })?;
    agent.heard_storage();
    Ok(Json(agent.node()))
}
