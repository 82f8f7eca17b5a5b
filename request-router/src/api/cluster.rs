//! The routes of `/v1/cluster…` that the membership agent responds: members and staged changes. The
//! router only checks that a body is unambiguous JSON. The agent interprets it.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::membership::plan::plan_named;
use http::HeaderValue;
use http::header::IF_MATCH;
use serde_json::{Map, Value};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::array_for_object;

use super::call::Call;
use crate::agent::AgentRequest;
use crate::refused::Refused;
use crate::request::bad_header;
use crate::request::query::Query;
use crate::state::App;

/// Changes that can be staged.
const CHANGES: [&str; 6] = ["join", "leave", "replace", "set", "force_remove", "raise_replicas"];

/// The cluster
///
/// Its id, members with state, address, zone and weight, ring version and defaults.
#[utoipa::path(get, path = "/v1/cluster", tag = "cluster",
    responses((status = 200, description = "The cluster", body = Object),
              (status = 503, description = "The membership agent does not respond")))]
pub async fn cluster(State(app): State<App>, request: Request) -> Response {
    pass(&app, request, Takes::Nothing).await
}

/// Stage a change of the membership
///
/// One of join, leave, replace, set, force_remove and raise_replicas. Nothing happens until commit.
#[utoipa::path(post, path = "/v1/cluster/stage", tag = "cluster",
    request_body(content = Object, description = "{\"join\":{\"node\":\"host-4\"}}"),
    responses((status = 200, description = "The staged changes", body = Object),
              (status = 422, description = "The body is not one of these changes")))]
pub async fn stage(State(app): State<App>, request: Request) -> Response {
    pass(&app, request, Takes::Change).await
}

/// Drop the staged changes
#[utoipa::path(delete, path = "/v1/cluster/stage", tag = "cluster",
    responses((status = 200, description = "Nothing is staged any more")))]
pub async fn unstage(State(app): State<App>, request: Request) -> Response {
    pass(&app, request, Takes::Nothing).await
}

/// Preview the staged changes
///
/// Moves, balance before and after, zones, warnings, and the plan's hash.
#[utoipa::path(get, path = "/v1/cluster/plan", tag = "cluster",
    responses((status = 200, description = "The plan; its hash is the field `plan`", body = Object)))]
pub async fn plan(State(app): State<App>, request: Request) -> Response {
    pass(&app, request, Takes::Nothing).await
}

/// Commit the staged changes
#[utoipa::path(post, path = "/v1/cluster/commit", tag = "cluster",
    params(("If-Match" = String, Header, description = "the hash of the plan to commit: its field `plan`"),
           ("force" = Option<bool>, Query, description = "commit also if the plan leaves too few hosts or too little space, or if most members do not respond")),
    responses((status = 200, description = "Committed", body = Object),
              (status = 409, description = "The plan is refused, or another removal or replacement is in progress"),
              (status = 412, description = "The membership changed since the plan was made")))]
pub async fn commit(State(app): State<App>, request: Request) -> Response {
    pass(&app, request, Takes::Plan).await
}

/// The input of a route besides its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Takes {
    Nothing,
    /// A change as its body.
    Change,
    /// The hash of a plan in `If-Match`; a body is not needed.
    Plan,
}

async fn pass(app: &App, request: Request, takes: Takes) -> Response {
    let (call, body) = Call::begin(app, request);
    let result = ask(&call, body, takes).await;
    call.conclude(result)
}

async fn ask(call: &Call<'_>, body: Body, takes: Takes) -> Result<Response, Refused> {
    let known: &[&str] = if takes == Takes::Plan { &["force"] } else { &[] };
    let force = Query::parse(call.query(), known)?.switch("force")?.unwrap_or(false);
    let if_match = match takes {
        Takes::Plan => Some(plan_hash(call.headers().get(IF_MATCH))?),
        Takes::Nothing | Takes::Change => None,
    };
    let body = match takes {
        Takes::Change => change(call.json(body).await?)?,
        Takes::Nothing | Takes::Plan => Bytes::new(),
    };
    let path = &format!("{}{}", call.path(), if force { "?force=true" } else { "" });
    let method = call.method().clone();
    call.app.ask_agent(AgentRequest { method, path, body, if_match, id: call.id() }).await
}

/// The hash of a plan. A commit must name it, so that nobody commits changes without having seen
/// their plan.
fn plan_hash(value: Option<&HeaderValue>) -> Result<HeaderValue, Problem> {
    let value = value.ok_or_else(|| {
        bad_header(
            "If-Match",
            "a commit needs the hash of its plan: the field 'plan' of GET /v1/cluster/plan",
        )
    })?;
    let name = value.to_str().ok().and_then(plan_named).and_then(|name| name.parse().ok());
    name.ok_or_else(|| bad_header("If-Match", "the hash of a plan has 16 hexadecimal digits"))
}

fn change((change, bytes): (Map<String, Value>, Bytes)) -> Result<Bytes, Problem> {
    if change.values().any(Value::is_array) {
        return Err(array_for_object());
    }
    let mut names = change.keys();
    match (names.next(), names.next()) {
        (Some(name), None) if CHANGES.contains(&name.as_str()) => Ok(bytes),
        _ => {
            let detail =
                format!("a change must be an object with exactly one of {}", CHANGES.join(", "));
            Err(Problem::new(ErrorCode::Unprocessable, detail))
        }
    }
}
