//! Many requests for objects in one body, a JSON object a line. Each has its own response, in a
//! line of its own. A batch is not atomic, and adds nothing to the protocol between hosts.
//!
//! | module | contents |
//! |---|---|
//! | [`parse`] | the lines, checked before the first item is done |
//! | [`run`] | several items at once, their lines in order |
//! | [`answer`] | the line that answers an item |

pub(super) mod answer;
pub(crate) mod parse;
mod run;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::wire::headers::{CONTEXT, EXPIRES_AT, META_PREFIX};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use service_kit::auth::scope::Scope;
use service_kit::http::body::{BodyLimits, BodyReader};
use service_kit::http::error::{ErrorCode, Problem, escape_echo};
use utoipa::IntoParams;

use self::parse::{BATCH_PARAMETERS, Parser};
use self::run::Batch;
use super::call::Call;
use super::kv::write::InFlight;
use crate::limits::{BATCH_BODY_BYTES_MAX, BATCH_WHOLE_BYTES_MAX, BATCH_WRITE_BYTES};
use crate::openapi::documents::{BatchAnswerLine, BatchLine};
use crate::openapi::headers::{DigestHeaders, RepeatedHeader, TimeoutHeader};
use crate::operations::Operation;
use crate::request::accept::{Accept, not_acceptable};
use crate::request::params::timeout;
use crate::request::query::Query;
use crate::request::{bad_header, digest, headers};
use crate::state::App;

/// The media type of a JSON object a line.
const LINES: &str = "application/x-ndjson";

/// Media types of a body that is taken as lines: the names of the format, and what clients send by
/// default.
const TAKEN: [&str; 8] = [
    LINES,
    "application/ndjson",
    "application/jsonl",
    "application/x-jsonlines",
    "application/json",
    "application/octet-stream",
    "application/x-www-form-urlencoded",
    "text/plain",
];

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "described, never built")]
struct BatchQuery {
    /// Replies that each get waits for: `1` to `n`, `one`, `quorum` or `all`. Default: the value of
    /// the bucket.
    r: Option<String>,
    /// Acknowledgements that each write waits for: `1` to `n`, `one`, `quorum`, `all`, or `any`.
    /// Default: the value of the bucket.
    w: Option<String>,
    /// Durability of a copy before it is acknowledged: `fsync` or `buffered`. Default: the value of
    /// the bucket.
    durability: Option<String>,
    /// Time for the whole batch in milliseconds. Items that have not begun by then are answered
    /// with 504. Default: 2,000.
    #[param(minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "described, never built")]
struct BatchHeaders {
    /// Up to 255 characters that name this batch. If the same body is sent again with the same key,
    /// each write is applied once.
    #[param(rename = "Idempotency-Key")]
    idempotency_key: Option<String>,
}

/// Do many operations
///
/// The body has one JSON object a line, and the response has one line for each of them, in the same
/// order, with the status of the single request. Nothing is atomic, and the order of execution is
/// open, so each key may be named once. The schemas are those of one line.
#[utoipa::path(post, operation_id = "batch", path = "/v1/batch", tag = "objects",
    params(BatchQuery, BatchHeaders, TimeoutHeader, DigestHeaders, RepeatedHeader),
    request_body(content = BatchLine, content_type = "application/x-ndjson",
        description = "At most 1,000 lines and 16 MiB"),
    responses(
        (status = 200, description = "A line for each item, whatever became of it",
            body = BatchAnswerLine, content_type = "application/x-ndjson"),
        (status = 400, description = "Malformed request; the detail names the line, and nothing happened"),
        (status = 406, description = "Accept does not allow application/x-ndjson"),
        (status = 413, description = "The body or a value is too large; nothing happened"),
        (status = 415, description = "The body is of another media type"),
        (status = 503, description = "not_ready; nothing happened"),
    ))]
pub async fn batch(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let (items, timeout, memory) = match read(&call, body).await {
        Ok(batch) => batch,
        Err(problem) => return call.conclude_object(Err(problem)),
    };
    audit_deletes(&call, &items).await;
    let mut batch = Batch::new(app.clone(), call.into_head(), timeout, items, memory);
    let first = poll_fn(|cx| batch.poll_chunk(cx, BATCH_WHOLE_BYTES_MAX)).await;
    let body = if batch.is_done() {
        Body::from(first)
    } else {
        Body::new(Streamed { first: Some(first), batch })
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(LINES));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Records the buckets in which a batch is about to delete.
async fn audit_deletes(call: &Call<'_>, items: &[Operation]) {
    let deletes = items.iter().filter(|item| item.scope() == Scope::Delete);
    let mut buckets: Vec<_> = deletes.map(|item| item.object().bucket()).collect();
    buckets.dedup();
    if let Some(who) = call.principal() {
        buckets.retain(|bucket| who.permits(Scope::Delete, bucket.as_str()));
    }
    call.app.deletes.begin(call.origin().requester(), &buckets, "POST /v1/batch").await;
}

/// Reads a batch, and checks all of it.
async fn read(
    call: &Call<'_>,
    body: Body,
) -> Result<(Vec<Operation>, Duration, InFlight<App>), Problem> {
    let app = call.app;
    let query = Query::parse(call.query(), &BATCH_PARAMETERS)?;
    let timeout = timeout(&query, call.headers())?;
    check_head(call.headers())?;
    let put_id = headers::put_id(call.headers())?;
    let ring = app.ring()?;
    let mut limits = BodyLimits::up_to(BATCH_BODY_BYTES_MAX);
    limits.timeout = limits.timeout.min(call.left(timeout));
    let reader = BodyReader::new(limits, app.budget.clone());
    let (body, reservation) = reader.read(call.headers(), body).await?.into_parts();
    let _read = InFlight::new(app, reservation);
    digest::check(call.headers(), &body)?;
    // The items have copies of their values, which are never longer than their text in the body.
    let memory = InFlight::new(app.clone(), app.budget.reserve(body.len())?);
    let parser =
        Parser { app, query: &query, ring, put_id, deadline: call.started().plus(timeout) };
    let items = parser.items(&body).await?;
    app.metrics.batch.items.observe(items.len() as f64);
    Ok((items, timeout, memory))
}

/// Checks the headers of a batch.
fn check_head(headers: &HeaderMap) -> Result<(), Problem> {
    let accept = Accept::parse(headers)?;
    if !accept.takes(LINES) {
        return Err(not_acceptable(LINES));
    }
    if let Some(value) = headers.get(CONTENT_TYPE) {
        let text = value.to_str().unwrap_or_default();
        let kind = text.split(';').next().unwrap_or_default().trim();
        if !TAKEN.iter().any(|taken| taken.eq_ignore_ascii_case(kind)) {
            let shown = escape_echo(value.as_bytes());
            let detail = format!("Content-Type '{shown}' is not {LINES}");
            return Err(Problem::new(ErrorCode::UnsupportedMediaType, detail));
        }
    }
    // A client that sends them relies on them.
    let of_one_object = |name: &str| {
        [CONTEXT, EXPIRES_AT, IF_MATCH.as_str(), IF_NONE_MATCH.as_str()].contains(&name)
            || name.starts_with(META_PREFIX)
    };
    match headers.keys().find(|name| of_one_object(name.as_str())) {
        Some(name) => Err(bad_header(name.as_str(), "is for a single object, not for a batch")),
        None => Ok(()),
    }
}

/// A response that is too long to be held in memory.
struct Streamed {
    first: Option<Bytes>,
    batch: Batch,
}

impl HttpBody for Streamed {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let chunk = match self.first.take() {
            Some(first) => first,
            None if self.batch.is_done() => return Poll::Ready(None),
            None => ready!(self.batch.poll_chunk(cx, BATCH_WRITE_BYTES)),
        };
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use utoipa::OpenApi;

    use super::parse::BATCH_PARAMETERS;
    use crate::openapi::ApiDoc;

    #[test]
    fn exactly_the_parameters_that_are_read_are_described() {
        let document = serde_json::to_value(ApiDoc::openapi()).unwrap();
        let parameters = document["paths"]["/v1/batch"]["post"]["parameters"].as_array().unwrap();
        let of_query = parameters.iter().filter(|parameter| parameter["in"] == "query");
        let names: BTreeSet<&str> = of_query.map(|one| one["name"].as_str().unwrap()).collect();
        assert_eq!(names, BATCH_PARAMETERS.into());
    }
}
