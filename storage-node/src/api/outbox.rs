//! The outbox, for the worker that sends it to other regions. It needs no permit: it is the last
//! step of clients' writes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use dynamo_core::key::{NameError, ObjectKey};
use dynamo_core::limits::OUTBOX_PAGE_ROWS_MAX;
use dynamo_core::regions::messages::{OutboxPage, OutboxRequest, Waiting};
use dynamo_core::regions::outbox::Lane;
use dynamo_core::regions::sync::{Backlog, StoreReport};
use http::HeaderMap;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{JsonResponse, parse_strict, require_json};
use service_kit::peer::gate::PeerContext;

use super::{Api, blocking, only_nodes};
use crate::limits::OUTBOX_WAIT;
use crate::node::store_problem;
use crate::store::outbox::Answered;

/// `POST /v1/outbox`.
pub async fn page(
    State(api): State<Api>,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<OutboxPage>, Problem> {
    require_json(&headers)?;
    only_nodes(&peer)?;
    let held = api.bodies.read(&headers, body).await?;
    let OutboxRequest { region, lane, bytes, after, read_at, sent, refused } =
        parse_strict(held.bytes())?;
    if sent.len() + refused.len() > OUTBOX_PAGE_ROWS_MAX {
        return Err(Problem::new(ErrorCode::BadRequest, "too many rows for one page"));
    }
    let bad = |error: NameError| Problem::new(ErrorCode::BadRequest, error.to_string());
    let after = after.as_ref().map(ObjectKey::try_from).transpose().map_err(bad)?;
    let rows = sent.iter().map(|row| (row, false)).chain(refused.iter().map(|row| (row, true)));
    let rows = rows.map(|(Waiting(object, row), is_refused)| {
        Ok((ObjectKey::try_from(object)?, *row, is_refused))
    });
    let rows: Vec<_> = rows.collect::<Result<_, _>>().map_err(bad)?;
    if !rows.is_empty() {
        let answered = Answered { region, lane, read_at, rows };
        api.node.store.answer_outbox(answered).await.map_err(store_problem)?;
    }
    let read = || async {
        let (node, after) = (Arc::clone(&api.node), after.clone());
        let page = blocking(move || node.store.outbox_page(region, lane, after.as_ref(), bytes));
        page.await?.map_err(store_problem)
    };
    let mut written = pin!(api.node.store.outbox_written());
    written.as_mut().enable();
    let page = read().await?;
    let is_idle = page.rows.is_empty() && lane == Lane::Fresh && after.is_none();
    if is_idle && tokio::time::timeout(OUTBOX_WAIT, written).await.is_ok() {
        return read().await.map(JsonResponse);
    }
    Ok(JsonResponse(page))
}

/// `POST /v1/recovery`.
pub async fn recovery(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<JsonResponse<StoreReport>, Problem> {
    require_json(&headers)?;
    let update = parse_strict(api.bodies.read(&headers, body).await?.bytes())?;
    // The gap is known only once there is a ring.
    let (node, view) = (Arc::clone(&api.node), api.node.ring()?);
    let recovery = node.store.update_recovery(update).await.map_err(store_problem)?;
    let outboxes = blocking(move || {
        let backlog = |region| {
            let page = node.store.outbox_page(region, Lane::Fresh, None, usize::MAX)?;
            let ages = page.rows.iter().map(|row| page.read_at.0.saturating_sub(row.1.since.0));
            Ok((region, Backlog { waiting: page.waiting, lag_ms: ages.max().unwrap_or(0) }))
        };
        view.links().map(|link| backlog(link.cluster)).collect::<Result<BTreeMap<_, _>, _>>()
    });
    let outboxes = outboxes.await?.map_err(store_problem)?;
    let sweeps = api.node.board.lock().progress();
    Ok(JsonResponse(StoreReport { recovery, outboxes, sweeps }))
}
