//! `/v1/buckets/{bucket}`: properties of a bucket, kept by the membership.

use std::fmt::Display;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dynamo_core::key::Bucket;
use dynamo_core::membership::buckets::{BucketOptions, BucketPatch};
use dynamo_core::membership::messages::membership::BucketDocument;
use dynamo_core::params::BucketProps;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use service_kit::auth::scope::Scope;
use service_kit::http::error::{ErrorCode, Problem, escape_echo};
use service_kit::http::json::{parse_strict, printable};
use service_kit::http::warning_headers;
use utoipa::IntoParams;

use super::call::Call;
use super::fresh_json;
use crate::agent::AgentRequest;
use crate::answer::siblings::to_json;
use crate::redis::DatabaseSetup;
use crate::refused::Refused;
use crate::request::query::Query;
use crate::request::{bad_parameter, path, ttl};
use crate::state::App;

/// The query of a change of properties.
#[derive(Debug, Clone, Copy, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Force {
    /// proceed without a majority, which can undo other changes of the bucket
    force: Option<bool>,
}

impl Force {
    pub(super) fn of(call: &Call<'_>) -> Result<Self, Problem> {
        Ok(Self { force: Query::parse(call.query(), &["force"])?.switch("force")? })
    }

    /// `path` at the agent, with this query and the `options`.
    pub(super) fn agent_path(self, path: &str, options: BucketOptions) -> String {
        let parameters = [
            options.delete_wins.map(|wins| format!("delete_wins={wins}")),
            options.touch_interval_s.map(|seconds| format!("touch_interval_s={seconds}")),
            options.feed_s.map(|seconds| format!("feed_s={seconds}")),
            (self.force == Some(true)).then(|| "force=true".to_owned()),
        ];
        let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
        if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
    }
}

/// Properties of a bucket
#[utoipa::path(get, operation_id = "get_bucket", path = "/v1/buckets/{bucket}", tag = "buckets",
    params(("bucket" = String, Path, description = "1 to 64 of a-z 0-9 . _ -")),
    responses((status = 200, description = "Its own properties, or the defaults", body = Object)))]
pub async fn get(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = ask(&call, body).await;
    call.conclude(result)
}

/// Replace the properties of a bucket
///
/// Omitted members of `props` return to their defaults, but a session bucket keeps `reconciliation`, `pr`
/// and `pw`. To change single properties, use PATCH.
#[utoipa::path(put, operation_id = "put_bucket", path = "/v1/buckets/{bucket}", tag = "buckets",
    params(("bucket" = String, Path, description = "1 to 64 of a-z 0-9 . _ -"), Force),
    request_body(content = Object, description = "{\"n\":3,\"r\":\"quorum\",\"w\":\"quorum\"}"),
    responses((status = 200, description = "The properties", body = Object),
              (status = 422, description = "The properties contradict each other"),
              (status = 503, description = "No majority of the hosts responds")))]
pub async fn put(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = ask(&call, body).await;
    call.conclude(result)
}

/// Change some properties of a bucket
///
/// The others keep their values, which the host first reads from a majority of the hosts.
#[utoipa::path(patch, operation_id = "patch_bucket", path = "/v1/buckets/{bucket}", tag = "buckets",
    params(("bucket" = String, Path, description = "1 to 64 of a-z 0-9 . _ -"), Force),
    request_body(content = Object, description = "{\"ttl_s\":\"30m\"}"),
    responses((status = 200, description = "The properties, and any `warnings`", body = Object),
              (status = 422, description = "A property is invalid, or contradicts another"),
              (status = 503, description = "No majority of the hosts responds")))]
pub async fn patch(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = send_patch(&call, body).await;
    call.conclude(result)
}

/// Give a bucket the default properties again
#[utoipa::path(delete, operation_id = "delete_bucket", path = "/v1/buckets/{bucket}", tag = "buckets",
    params(("bucket" = String, Path, description = "1 to 64 of a-z 0-9 . _ -"), Force),
    responses((status = 204, description = "The bucket has the default properties again"),
              (status = 503, description = "No majority of the hosts responds")))]
pub async fn delete(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = ask(&call, body).await;
    call.conclude(result)
}

/// The caller's permissions in a bucket
///
/// Lets a program check its API key before it begins work of several steps. A router without API
/// keys lists all scopes.
#[utoipa::path(get, operation_id = "get_permissions", path = "/v1/permissions", tag = "buckets",
    params(("bucket" = String, Query, description = "it need not exist")),
    responses((status = 200, description = "The list `scopes`, including cluster-wide ones", body = Object)))]
pub async fn permissions(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = scopes(&call).map(|scopes| fresh_json(json!({ "scopes": scopes })));
    call.conclude(result)
}

fn scopes(call: &Call<'_>) -> Result<Vec<Scope>, Problem> {
    let bucket = Query::parse(call.query(), &["bucket"])?.parsed::<Bucket>("bucket")?;
    let bucket = bucket.ok_or_else(|| bad_parameter("bucket", "is required"))?;
    Ok(call.principal().map_or_else(|| Scope::ALL.to_vec(), |who| who.scopes_in(bucket.as_str())))
}

async fn ask(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    if call.method().is_safe() {
        call.no_parameters()?;
    }
    let force = Force::of(call)?;
    let bucket = path::bucket(call.path(), path::BUCKETS_PREFIX)?;
    if !call.sees(bucket.as_str()) {
        call.permit_admin()?;
    }
    let method = call.method().clone();
    if method == Method::DELETE
        && let Some(DatabaseSetup { props }) = DatabaseSetup::after_reset(call.app, &bucket)?
    {
        let options =
            BucketOptions { delete_wins: Some(true), touch_interval_s: Some(0), feed_s: Some(0) };
        call.app.check_properties_current().await?;
        let path = force.agent_path(&path_of(&bucket), options);
        let body = to_json(&props)?.into();
        let ask =
            AgentRequest { method: Method::PUT, path: &path, body, if_match: None, id: call.id() };
        let reset = change(call.app, ask).await?;
        return Ok((StatusCode::NO_CONTENT, warning_headers(&reset.warnings)).into_response());
    }
    let given =
        if method == Method::PUT { properties(call, body).await? } else { Default::default() };
    send(call, force, &bucket, given).await
}

async fn send(
    call: &Call<'_>,
    force: Force,
    bucket: &Bucket,
    (body, options): (Bytes, BucketOptions),
) -> Result<Response, Refused> {
    let method = call.method().clone();
    if !method.is_safe() {
        call.app.check_properties_current().await?;
    }
    let path = force.agent_path(&path_of(bucket), options);
    let ask = AgentRequest { method, path: &path, body, if_match: None, id: call.id() };
    if ask.method == Method::PUT {
        return send_change(call.app, bucket, ask, options).await;
    }
    call.app.ask_agent(ask).await
}

fn path_of(bucket: &Bucket) -> String {
    format!("{}{bucket}", path::BUCKETS_PREFIX)
}

/// Has the agent make a change, and returns the bucket as it is then.
async fn change(app: &App, ask: AgentRequest<'_>) -> Result<BucketDocument, Refused> {
    let response = app.call_agent(ask).await?;
    serde_json::from_slice(&response.body).map_err(|_| {
        Problem::new(ErrorCode::Internal, "the membership agent sent an unreadable response").into()
    })
}

/// Passes on a change, and adds the warning for a Redis database, which the agent does not know.
async fn send_change(
    app: &App,
    bucket: &Bucket,
    ask: AgentRequest<'_>,
    options: BucketOptions,
) -> Result<Response, Refused> {
    if !app.config.redis.databases.iter().any(|name| name == bucket.as_str()) {
        return app.ask_agent(ask).await;
    }
    let mut changed = change(app, ask).await?;
    changed.warnings.extend(DatabaseSetup::warning(&changed, options.delete_wins.is_some()));
    Ok(fresh_json(changed))
}

async fn send_patch(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let force = Force::of(call)?;
    let bucket = path::bucket(call.path(), path::BUCKETS_PREFIX)?;
    let (given, _) = call.json(body).await?;
    let patch = parse_patch(given)?;
    if let Some(regions) = patch.regions {
        call.app.check_replication(regions).await?;
    }
    call.app.check_properties_current().await?;
    let path = force.agent_path(&path_of(&bucket), BucketOptions::default());
    let body = to_json(&patch)?.into();
    let ask =
        AgentRequest { method: Method::PATCH, path: &path, body, if_match: None, id: call.id() };
    send_change(call.app, &bucket, ask, patch.options()).await
}

fn parse_patch(mut given: Map<String, Value>) -> Result<BucketPatch, Problem> {
    for name in ["ttl_s", "touch_interval_s", "feed_s"] {
        if let Some(text) = given.get(name).and_then(Value::as_str) {
            let seconds = ttl::seconds(text, 0).map_err(|error| wrong(name, &error))?;
            given.insert(name.to_owned(), seconds.into());
        }
    }
    let patch = parse_properties(&given)?;
    // In a JSON merge patch, null resets a member. Ignoring it would be a false success.
    match given.iter().find(|(_, value)| value.is_null()) {
        Some((name, _)) => Err(wrong(name, &"expected a value, not null")),
        None => Ok(patch),
    }
}

/// Parses the members of a body. A refusal names the member that is wrong.
fn parse_properties<T: DeserializeOwned>(given: &Map<String, Value>) -> Result<T, Problem> {
    for (name, value) in given {
        let alone = json!({ name: value });
        T::deserialize(alone).map_err(|error| {
            wrong(&escape_echo(name.as_bytes()), &printable(&error.to_string()))
        })?;
    }
    parse_strict(&to_json(given)?)
}

fn wrong(name: &str, error: &dyn Display) -> Problem {
    Problem::new(ErrorCode::Unprocessable, format!("property '{name}': {error}"))
}

/// The checked properties in a body, with `ttl_s` in seconds, and the options apart from them.
async fn properties(call: &Call<'_>, body: Body) -> Result<(Bytes, BucketOptions), Problem> {
    let (mut given, mut bytes) = call.json::<Map<String, Value>>(body).await?;
    if let Some(text) = given.get("ttl_s").and_then(Value::as_str) {
        let seconds = ttl::seconds(text, 0).map_err(|error| wrong("ttl_s", &error))?;
        given.insert("ttl_s".to_owned(), seconds.into());
        bytes = to_json(&given)?.into();
    }
    let flag = |value: Value| {
        value.as_bool().ok_or_else(|| wrong("delete_wins", &"expected true or false"))
    };
    let delete_wins = given.remove("delete_wins").map(flag).transpose()?;
    if delete_wins == Some(true) {
        given.entry("reconciliation").or_insert_with(|| "lww".into());
    }
    let seconds = |value: Value| {
        let seconds = ttl::seconds(value.to_string().trim_matches('"'), 0)?;
        u32::try_from(seconds).map_err(|error| error.to_string())
    };
    let mut take =
        |name| given.remove(name).map(seconds).transpose().map_err(|it| wrong(name, &it));
    let (touch_interval_s, feed_s) = (take("touch_interval_s")?, take("feed_s")?);
    let options = BucketOptions { delete_wins, touch_interval_s, feed_s };
    if options != BucketOptions::default() {
        bytes = to_json(&given)?.into();
    }
    let props: BucketProps = parse_properties(&given)?;
    props.validated().map_err(|(name, error)| wrong(name, &error))?;
    Ok((bytes, options))
}
