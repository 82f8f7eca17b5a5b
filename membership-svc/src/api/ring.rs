//! The ring snapshot, with long poll.

use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use dynamo_core::limits::RING_WAIT_MS_MAX;
use dynamo_core::wire::headers::{CLOCK_SECONDED, HOST_STATUS, TIME};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, StatusCode};
use service_kit::http::error::{ErrorCode, Problem, escape_echo};
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::PeerContext;
use service_kit::ring_watch::{stated_seconded, stated_status};

use super::ApiState;
use crate::agent::Published;

/// `GET /v1/ring`: the snapshot, or 304 if `If-None-Match` names it. With `wait_ms` the response
/// waits for a snapshot that the header does not name, or for another status of this host than the
/// request states.
///
/// Fails with 400 for a bad query, 503 `not_ready` before the founding.
pub async fn snapshot(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    Extension(peer): Extension<PeerContext>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let wait = wait_of(query.as_deref())?;
    let _older =
        peer.sender.and_then(|sender| state.older_routers.poll(sender, &state.agent.clock));
    let known = headers.get(IF_NONE_MATCH).and_then(|tag| tag.to_str().ok());
    let (mut published, mut steps) = (state.agent.subscribe(), state.agent.time.steps());
    let is_news = |published: &Option<Published>| {
        published.as_ref().is_some_and(|published| !is_named(published, known))
    };
    let mut statuses = state.agent.statuses();
    let known_status = stated_status(&headers);
    let mut seconded = state.agent.time.seconded();
    let known_seconded = stated_seconded(&headers);
    tokio::select! {
        biased;
        // The sender lives as long as the agent, so `wait_for` does not fail while requests are
        // served.
        _ = published.wait_for(is_news) => {}
        // Clients that follow the ring use the time of this agent.
        _ = steps.changed() => {}
        _ = statuses.wait_for(|status| known_status.is_some_and(|known| known != *status)) => {}
        _ = seconded.wait_for(|present| known_seconded.is_some_and(|known| known != *present)) => {}
        () = tokio::time::sleep(wait) => {}
        () = state.stopping.requested() => {}
    }
    // Read first, so that it is not newer than the ring and the time.
    let status = HeaderValue::from_static(statuses.borrow().as_str());
    let is_seconded = HeaderValue::from(u16::from(*seconded.borrow()));
    let mut present = published.borrow().clone();
    let role = peer.sender.map(|sender| sender.role);
    if let (Some(present), Some(ProcessRole::Router | ProcessRole::Storage)) = (&mut present, role)
    {
        present.body = present.with_keys.clone();
    }
    let mut response = answer(present, known)?;
    response.headers_mut().insert(TIME, HeaderValue::from(state.agent.clock.wall().0));
    response.headers_mut().insert(HOST_STATUS, status);
    response.headers_mut().insert(CLOCK_SECONDED, is_seconded);
    Ok(response)
}

/// True if `tag` is the entity tag of the snapshot.
fn is_named(published: &Published, tag: Option<&str>) -> bool {
    tag == Some(published.etag.as_str())
}

/// The response for a client that has the snapshot with the tag `known`, or none.
fn answer(present: Option<Published>, known: Option<&str>) -> Result<Response, Problem> {
    let Some(present) = present else {
        return Err(Problem::new(
            ErrorCode::NotReady,
            "the cluster has not been founded: stage and commit its first members, unless `atoll \
             health` says that this host has lost its history",
        ));
    };
    if is_named(&present, known) {
        return Ok(not_modified(&present));
    }
    Ok(snapshot_of(present))
}

fn snapshot_of(published: Published) -> Response {
    let mut response = Body::from(published.body).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    tag(headers, &published.etag);
    response
}

fn not_modified(published: &Published) -> Response {
    let mut response = StatusCode::NOT_MODIFIED.into_response();
    tag(response.headers_mut(), &published.etag);
    response
}

fn tag(headers: &mut HeaderMap, etag: &str) {
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(value) = HeaderValue::from_str(etag) {
        headers.insert(ETAG, value);
    }
}

/// Parses `wait_ms`: plain digits, at most once.
fn wait_of(query: Option<&str>) -> Result<Duration, Problem> {
    let mut wait = None;
    for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if name != "wait_ms" {
            let shown = escape_echo(name.as_bytes());
            let detail = format!("this route has no parameter '{shown}', only wait_ms");
            return Err(Problem::new(ErrorCode::UnknownParameter, detail));
        }
        if wait.is_some() {
            return Err(Problem::new(ErrorCode::DuplicateParameter, "wait_ms is given twice"));
        }
        let digits = (1..=6).contains(&value.len()) && value.bytes().all(|b| b.is_ascii_digit());
        let ms = value.parse::<u64>().ok().filter(|ms| digits && *ms <= RING_WAIT_MS_MAX);
        let bad = || {
            let detail = format!("wait_ms must be 0..{RING_WAIT_MS_MAX} in plain digits");
            Problem::new(ErrorCode::BadParameter, detail)
        };
        wait = Some(ms.ok_or_else(bad)?);
    }
    Ok(Duration::from_millis(wait.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: a client that asked without a tag at the moment of the founding was told that
    /// nothing had changed.
    #[test]
    fn not_modified_only_if_the_client_has_the_snapshot() {
        let (body, with_keys) = ("{}".into(), "{}".into());
        let present = Published { etag: "\"1\"".to_owned(), body, with_keys };
        let cases = [
            (None, None, Err(ErrorCode::NotReady)),
            (None, Some("\"1\""), Err(ErrorCode::NotReady)),
            (Some(&present), None, Ok(StatusCode::OK)),
            (Some(&present), Some("\"0\""), Ok(StatusCode::OK)),
            (Some(&present), Some("\"1\""), Ok(StatusCode::NOT_MODIFIED)),
        ];
        for (present, known, expected) in cases {
            let answered = answer(present.cloned(), known);
            let said = answered.map(|answer| answer.status()).map_err(|problem| problem.code());
            assert_eq!(said, expected, "{known:?}");
        }
    }
}
