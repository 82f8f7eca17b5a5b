//! Listing the keys of a bucket.
//!
//! | module | does |
//! |---|---|
//! | [`details`] | the details or values of the keys of a page |
//! | [`lines`] | page after page in one answer |
//!
//! Not here: the making of a page ([`crate::listing`]).

pub(crate) mod details;
mod lines;

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::key::Bucket;
use dynamo_core::requests::listing::cursor;
use http::HeaderMap;
use http::request::Parts;
use serde::Serialize;
use service_kit::auth::scope::Scope;
use utoipa::{IntoParams, ToSchema};

use self::details::{ListedKey, Page};
use super::described::BucketPath;
use crate::api::call::Call;
use crate::api::fresh_json;
use crate::openapi::documents::{Entry, ListingLine};
use crate::openapi::headers::TimeoutHeader;
use crate::refused::Refused;
use crate::request::accept::{Accept, JSON, not_acceptable};
use crate::request::list::ListParams;
use crate::request::path;
use crate::state::App;

/// The form of a listing with one key in each line.
const LINES: &str = "application/x-ndjson";

/// Query parameters of a listing, only for the description of the API.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "described, never built: `crate::request::list` reads them")]
struct ListQuery {
    /// Only keys that begin with this.
    prefix: Option<String>,
    /// Only keys from this one on, in the order of their bytes.
    start: Option<String>,
    /// Only keys before this one.
    end: Option<String>,
    /// Most keys of a page. Default: 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
    /// Go on where an earlier page ended. Empty for the beginning.
    cursor: Option<String>,
    /// Also give size, age, expiry and siblings. That costs a read of each key, and needs the scope
    /// `read` too.
    details: Option<bool>,
    /// Also give the values, instead of `details`. That has the same cost and scope. A page then ends at
    /// 1 MiB. As NDJSON, each line is an `Entry`.
    values: Option<bool>,
    /// List the same keys from the greatest to the least.
    reverse: Option<bool>,
    /// Replicas of each partition that must respond: `1` to `n`, `one`, `quorum` or `all`. Default:
    /// the value of the bucket.
    r: Option<String>,
    /// Respond even if too few replicas of some partition respond. `complete` is false then.
    notfound_ok: Option<bool>,
    /// Time for one page in milliseconds. Default: 2,000.
    #[param(minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
}

/// One page of keys.
#[derive(Debug, Serialize, ToSchema)]
pub struct KeysPage {
    /// The bucket.
    bucket: String,
    /// The keys in the order of their bytes, each percent-encoded as in a path.
    keys: Vec<String>,
    /// With `details`: an entry for each key, in the same order.
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<Vec<ListedKey>>,
    /// With `values`: an entry for each key, in the same order.
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Entry>>,
    /// Goes on behind this page. Only the last page has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
    /// True only for the last page. With `notfound_ok`, it is false only if keys or details may be missing.
    complete: bool,
}

impl KeysPage {
    fn new(bucket: &Bucket, Page { draft, details, .. }: Page, params: &ListParams) -> Self {
        Self {
            bucket: bucket.to_string(),
            keys: draft.candidates.iter().map(|key| key.object.key_text()).collect(),
            details,
            values: None,
            cursor: draft.end.as_deref().map(|end| cursor::encode(end, params.range.reverse)),
            complete: draft.complete && (params.notfound_ok || draft.end.is_none()),
        }
    }
}

/// List the keys of a bucket
///
/// Page by page, in the order of their bytes. A page may be short or empty and still have a cursor;
/// only a page without one is the last. A key that exists all the time is in exactly one page. With
/// `Accept: application/x-ndjson` one response has all pages: a line `{"key":…}` for each key, and
/// `{"done":true}` at the end.
#[utoipa::path(get, operation_id = "list_keys", path = "/v1/kv/{bucket}", tag = "objects",
    params(BucketPath, ListQuery, TimeoutHeader),
    responses(
        (status = 200, description = "A page of keys", content(
            (KeysPage = "application/json"), (ListingLine = "application/x-ndjson"))),
        (status = 400, description = "Malformed request"),
        (status = 406, description = "Accept allows none of the available media types"),
        (status = 503, description = "absence_unconfirmed: too few replicas of some partition respond; not_ready: \
            their key indexes are not built yet"),
    ))]
pub async fn list(State(app): State<App>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let for_lines = asks_for_lines(&parts.headers).then(|| parts.clone());
    let (call, _) = Call::begin(&app, Request::from_parts(parts, body));
    let result = answer(&call, for_lines).await;
    call.conclude_object(result)
}

async fn answer(call: &Call<'_>, for_lines: Option<Parts>) -> Result<Response, Refused> {
    let bucket = path::bucket(call.path(), path::KV_PREFIX)?;
    let props = call.app.ring()?.view.bucket(&bucket);
    let params = ListParams::read(call.query(), call.headers(), &props)?;
    if params.details || params.values {
        call.permit(Scope::Read, &bucket)?;
    }
    let accept = Accept::parse(call.headers())?;
    if for_lines.is_none() && !accept.takes(JSON) {
        return Err(not_acceptable(&format!("{JSON} or {LINES}")).into());
    }
    let mut first = details::page(call, &bucket, &params).await?;
    if let Some(parts) = for_lines {
        return Ok(lines::respond(call.app, parts, bucket, params, first));
    }
    let values = first.values.take();
    let page = KeysPage::new(&bucket, first, &params);
    Ok(match values {
        Some(values) => values.respond("values", &page)?,
        None => fresh_json(page),
    })
}

/// True if the client prefers lines. `*/*` alone does not ask for them.
fn asks_for_lines(headers: &HeaderMap) -> bool {
    let is_preferred = |accept: Accept| accept.quality(LINES) > accept.quality(JSON);
    Accept::parse(headers).is_ok_and(is_preferred)
}
