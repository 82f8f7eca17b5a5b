//! `/v1/ring…`: the snapshot that client libraries poll, and the location of one key.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::limits::RING_WAIT_MS_MAX;
use dynamo_core::requests::failure_detector::PeerState;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, DATE, ETAG, IF_NONE_MATCH};
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use service_kit::auth::api_keys::Principal;
use service_kit::auth::scope::Scope;
use service_kit::http::error::{ErrorCode, Problem};
use std::time::Duration;

use super::call::Call;
use super::fresh_json;
use crate::answer::headers::http_date;
use crate::request::conditions::{ReadVerdict, on_read, parse};
use crate::request::query::Query;
use crate::request::{bad_parameter, path};
use crate::ring_view::EncodedRing;
use crate::state::App;

/// The ring
///
/// The whole snapshot by which requests are routed. With If-None-Match and wait_ms the response
/// waits for a change. A key without the scope `admin` sees only its own buckets.
#[utoipa::path(get, path = "/v1/ring", tag = "cluster",
    params(
        ("wait_ms" = Option<u64>, Query, description = "longest wait for a change, 0 to 60,000"),
        ("If-None-Match" = Option<String>, Header, description = "the ETag of the known snapshot"),
    ),
    responses((status = 200, description = "The snapshot", body = Object),
              (status = 304, description = "Unchanged"),
              (status = 503, description = "No ring is known yet")))]
pub async fn ring(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = snapshot(&call).await.map(|mut response| {
        // A restore takes the cluster's time from it. The server's own header has the host's clock,
        // and stays ahead after that has been set back.
        let date = http_date(app.clock.wall()).and_then(|text| HeaderValue::try_from(text).ok());
        response.headers_mut().extend(date.map(|date| (DATE, date)));
        response
    });
    call.conclude(result)
}

async fn snapshot(call: &Call<'_>) -> Result<Response, Problem> {
    let (app, headers) = (call.app, call.headers());
    let query = Query::parse(call.query(), &["wait_ms"])?;
    let wait = Duration::from_millis(query.number("wait_ms", 0..=RING_WAIT_MS_MAX)?.unwrap_or(0));
    let condition = parse(headers)?;
    let known = |ring: &EncodedRing| {
        let etag = ring.etag.to_str().unwrap_or_default().trim_matches('"');
        headers.contains_key(IF_NONE_MATCH)
            && on_read(condition.as_ref(), Some(etag)) == ReadVerdict::NotModified
    };
    let until = tokio::time::Instant::now() + wait;
    let mut changes = app.watch.subscribe();
    loop {
        let current = visible(call)?;
        if !known(&current) {
            return Ok(whole(&current));
        }
        let change = tokio::time::timeout_at(until, changes.changed());
        if wait.is_zero()
            || !matches!(app.shutdown.unless_requested(change).await, Some(Ok(Ok(()))))
        {
            return Ok(unchanged(&current));
        }
    }
}

/// The newest snapshot, as the caller may see it.
fn visible(call: &Call<'_>) -> Result<EncodedRing, Problem> {
    let ring = call.app.ring()?;
    if call.principal().is_none_or(Principal::is_admin) {
        return Ok(ring.whole.clone());
    }
    ring.restricted(|bucket| call.sees(bucket)).map_err(|error| {
        tracing::error!(%error, "the ring could not be encoded");
        Problem::new(ErrorCode::Internal, "the response could not be encoded")
    })
}

fn whole(ring: &EncodedRing) -> Response {
    let mut response = with_tag(ring, Body::from(ring.json.clone()));
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

fn unchanged(ring: &EncodedRing) -> Response {
    let mut response = with_tag(ring, Body::empty());
    *response.status_mut() = StatusCode::NOT_MODIFIED;
    response
}

fn with_tag(ring: &EncodedRing, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(ETAG, ring.etag.clone());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

/// The location of one key.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Preference {
    /// The bucket.
    bucket: String,
    /// The key, percent-encoded.
    key: String,
    /// Its position in the hash space, 32 hexadecimal digits.
    position: String,
    /// Its partition.
    partition: u32,
    /// Replicas of each object of the bucket.
    n: u8,
    /// The version of the ring that this response is based on.
    ring_version: String,
    /// The preference list in order, then former holders that still serve reads.
    list: Vec<Place>,
}

/// One node of a preference list.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Place {
    /// The node.
    node: String,
    /// Its name.
    name: Option<String>,
    /// Its failure domain.
    zone: Option<String>,
    /// `primary`, `fallback` or `former_holder`.
    role: &'static str,
    /// True if it advertises a complete copy of the partition.
    holder: bool,
    /// True if this router can reach it.
    reachable: bool,
}

/// Location of a key
#[utoipa::path(get, path = "/v1/ring/preference", tag = "cluster",
    params(("bucket" = String, Query, description = "the bucket"),
           ("key" = String, Query, description = "the key, percent-encoded")),
    responses((status = 200, description = "Its preference list", body = Preference),
              (status = 400, description = "Not a bucket and a key")))]
pub async fn preference(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = place(&call).map(fresh_json);
    call.conclude(result)
}

fn place(call: &Call<'_>) -> Result<Preference, Problem> {
    let app = call.app;
    let query = Query::parse(call.query(), &["bucket", "key"])?;
    let missing = |name| bad_parameter(name, "is required");
    let bucket = query.text("bucket")?.ok_or_else(|| missing("bucket"))?;
    let key = query.bytes("key").ok_or_else(|| missing("key"))?;
    let object = path::named(bucket, Bytes::copy_from_slice(key))?;
    call.permit(Scope::Read, object.bucket())?;
    let ring = app.ring()?;
    let view = &ring.view;
    let n = view.bucket(object.bucket()).n;
    let partition = view.ring().partition_of(object.position());
    let sets = view.replica_sets(&object);
    let place = |node: NodeId, role: &'static str| {
        let info = view.node(node);
        Place {
            node: node.to_string(),
            name: info.map(|info| info.name.clone()),
            zone: info.and_then(|info| info.zone.clone()),
            role,
            holder: sets.holders.contains(&node),
            reachable: app.balance.state(node) == PeerState::Up,
        }
    };
    let former = sets.holders.iter().filter(|node| !sets.owners.contains(node));
    let list = sets
        .owners
        .iter()
        .map(|node| (node, "primary"))
        .chain(sets.fallbacks.iter().map(|node| (node, "fallback")))
        .chain(former.map(|node| (node, "former_holder")))
        .map(|(node, role)| place(*node, role))
        .collect();
    Ok(Preference {
        bucket: bucket.to_owned(),
        key: object.key_text(),
        position: format!("{:032x}", object.position().0),
        partition: partition.0,
        n,
        ring_version: view.version().to_string(),
        list,
    })
}
