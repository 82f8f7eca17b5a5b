//! Objects on the router's HTTP API: turns calls into requests, and responses into results.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::expiry::ExactExpiry;
use dynamo_core::wire::headers;
use http::header::{CONTENT_TYPE, ETAG, LAST_MODIFIED};
use http::{Method, StatusCode};
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::context::Context;
use crate::error::{Error, Outcome, echo};
use crate::kv::evidence::Evidence;
use crate::kv::get::GetResult;
use crate::kv::operation::{GetOperation, PutContent, PutOperation};
use crate::kv::put::PutResult;
use crate::kv::query::Query;
use crate::kv::version::{About, Siblings, Version};
use crate::transport::exchange::{Answer, DeadlineHeader, Kind, Request};

/// The request of a get.
///
/// Fails with [`Error::Parameter`] for a key that no URL can carry.
pub(crate) fn get_request(operation: &GetOperation) -> Result<Request, Error> {
    let mut query = Query::default();
    query.add("r", operation.options.r);
    query.add("pr", operation.options.pr);
    query.add("notfound_ok", operation.options.notfound_ok);
    query.add("as_change", operation.options.as_change.then_some(true));
    let path = query.behind(object_path(&operation.object)?);
    let mut request = Request::new(Method::GET, path, Kind::Read);
    request.trace = operation.trace.clone();
    request.deadline = DeadlineHeader::Client;
    Ok(request)
}

/// The request of a put or delete.
///
/// Fails with [`Error::Parameter`] for a key, content type or metadata that HTTP cannot carry.
pub(crate) fn put_request(operation: &PutOperation) -> Result<Request, Error> {
    let mut query = Query::default();
    query.add("w", operation.w);
    query.add("pw", operation.pw);
    query.add("durability", operation.durability);
    query.add("sliding", operation.is_sliding.then_some(true));
    let method = match &operation.content {
        PutContent::Value { ttl, exact_expiry, .. } => {
            query.add("ttl_s", ttl.map(whole_seconds));
            query.add("expiry", exact_expiry.map(expiry_text));
            Method::PUT
        }
        PutContent::Delete => Method::DELETE,
        PutContent::Change { ttl, convert, .. } => {
            query.add("convert", convert.then_some(true));
            query.add("ttl_s", ttl.map(whole_seconds));
            Method::POST
        }
        PutContent::Touch(ttl) => {
            query.add("ttl_s", ttl.map(whole_seconds));
            query.add("expiry", ttl.is_none().then_some(ExactExpiry::NEVER));
            Method::PATCH
        }
    };
    let path = query.behind(object_path(&operation.object)?);
    let mut request = Request::new(method, path, Kind::NamedWrite);
    request.trace = operation.trace.clone();
    request.deadline = DeadlineHeader::Client;
    request.header(headers::IDEMPOTENCY_KEY, &operation.put_id.to_string())?;
    if let Some(context) = &operation.context {
        request.header(headers::CONTEXT, context.token())?;
    }
    if let PutContent::Value { bytes, content_type, meta, kept_expiry, .. } = &operation.content {
        request.body = bytes.clone();
        if let Some(name) = content_type {
            request.header("content-type", name)?;
        }
        if let Some(at) = kept_expiry.and_then(rfc3339) {
            request.header(headers::EXPIRES_AT, &at)?;
        }
        // One too many is refused. Thousands would not fit into a map of headers.
        for (name, value) in meta.iter().take(dynamo_core::limits::META_ENTRIES_MAX + 1) {
            add_meta(&mut request, name, value)?;
        }
    }
    if let PutContent::Change { json, .. } = &operation.content {
        request.body = json.clone();
    }
    if operation.unless_deleted {
        request.header(headers::UNLESS_DELETED, "true")?;
    }
    if let Some(condition) = &operation.condition {
        let (name, value) = match condition {
            Condition::Exists => ("if-match", "*".to_owned()),
            Condition::Absent => ("if-none-match", "*".to_owned()),
            Condition::Matches(tags) => ("if-match", quoted(tags)),
            Condition::MatchesNone(tags) => ("if-none-match", quoted(tags)),
        };
        request.header(name, &value)?;
    }
    Ok(request)
}

/// The result in the response to a get.
///
/// Fails with [`Error::Refused`] and [`Error::BadAnswer`].
pub(crate) fn get_result(answer: &Answer) -> Result<GetResult, Error> {
    let evidence = Evidence::of_headers(answer);
    let context = answer.text(headers::CONTEXT).map(Context::from_token);
    let etag = answer.text(ETAG.as_str()).map(unquoted);
    let is_lww = answer.text(headers::RECONCILIATION) == Some("lww");
    match answer.status {
        StatusCode::OK if context.is_none() => Err(no_context(Outcome::NotApplied)),
        StatusCode::OK => {
            let expires_at = answer.text(headers::EXPIRES_AT).and_then(wall_ms);
            let about = About { expires_at, kind: answer.text(headers::TYPE).and_then(kind) };
            let mut versions = Siblings::read([(single_version(answer), about)]);
            versions.custom_expiry = custom_expiry(answer);
            versions.is_lww = is_lww;
            Ok(GetResult { versions, context, deleted: false, etag, evidence })
        }
        StatusCode::MULTIPLE_CHOICES => {
            let (body_context, mut versions) = siblings(&answer.body)?;
            versions.custom_expiry = custom_expiry(answer);
            versions.is_lww = is_lww;
            let context =
                context.or(body_context).ok_or_else(|| no_context(Outcome::NotApplied))?;
            let context = Some(context);
            Ok(GetResult { versions, context, deleted: false, etag, evidence })
        }
        StatusCode::NOT_FOUND if is_absence(answer) => {
            let deleted = answer.text(headers::DELETED) == Some("true");
            let context = answer.text(headers::CONTEXT).map(|token| Context::of_read(token, 0));
            let mut versions = Siblings::default();
            versions.is_lww = is_lww;
            Ok(GetResult { versions, context, deleted, etag, evidence })
        }
        _ => Err(Error::refused(answer, Kind::Read)),
    }
}

/// The result in the response to a put or delete.
///
/// Fails with [`Error::Refused`] and [`Error::BadAnswer`].
pub(crate) fn put_result(answer: &Answer) -> Result<PutResult, Error> {
    if !answer.status.is_success() {
        return Err(Error::refused(answer, Kind::NamedWrite));
    }
    let context = answer.text(headers::CONTEXT).map(Context::from_token);
    if context.is_none() && answer.status != StatusCode::NO_CONTENT {
        return Err(no_context(Outcome::Unknown));
    }
    Ok(PutResult {
        context,
        etag: answer.text(ETAG.as_str()).map(unquoted),
        siblings: answer.text(headers::SIBLINGS).and_then(|text| text.parse().ok()),
        put_id: None,
        evidence: Evidence::of_headers(answer),
    })
}

/// True if a 404 is about the object, not about the route (for example with a wrong base URL). Only
/// the former has our problem document or our headers.
fn is_absence(answer: &Answer) -> bool {
    #[derive(Deserialize)]
    struct Code {
        code: String,
    }
    answer.headers.contains_key(headers::ACKS)
        || answer.headers.contains_key(headers::DELETED)
        || serde_json::from_slice::<Code>(&answer.body).is_ok_and(|doc| doc.code == "not_found")
}

fn single_version(answer: &Answer) -> Version {
    let meta = answer
        .headers
        .iter()
        .filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix(headers::META_PREFIX)?;
            Some((name.to_owned(), value.to_str().ok()?.to_owned()))
        })
        .collect();
    Version {
        value: answer.body.clone(),
        content_type: answer.text(CONTENT_TYPE.as_str()).map(str::to_owned),
        meta,
        last_modified: answer
            .text(LAST_MODIFIED.as_str())
            .and_then(|text| httpdate::parse_http_date(text).ok()),
        etag: answer.text(ETAG.as_str()).map(unquoted),
    }
}

#[derive(Deserialize)]
struct SiblingsDto {
    #[serde(default)]
    context: Option<Context>,
    siblings: Vec<SiblingDto>,
}

#[derive(Deserialize)]
struct SiblingDto {
    #[serde(default)]
    etag: Option<String>,
    #[serde(default)]
    content_type: Option<String>,
    #[serde(default)]
    last_modified: Option<String>,
    #[serde(default)]
    expires_at: Option<String>,
    #[serde(default)]
    meta: BTreeMap<String, String>,
    #[serde(default)]
    value: Option<String>,
    #[serde(default)]
    value_base64: Option<String>,
    #[serde(default)]
    r#type: Option<String>,
}

fn siblings(body: &[u8]) -> Result<(Option<Context>, Siblings), Error> {
    let dto: SiblingsDto = serde_json::from_slice(body)
        .map_err(|error| bad(format!("invalid JSON for siblings: {error}")))?;
    let versions: Result<Vec<_>, Error> = dto.siblings.into_iter().map(version).collect();
    Ok((dto.context, Siblings::read(versions?)))
}

/// The version that a JSON document describes, with its expiry and type.
///
/// Fails with [`Error::BadAnswer`].
pub(crate) fn one_version(document: &[u8]) -> Result<(Version, About), Error> {
    let dto = serde_json::from_slice(document)
        .map_err(|error| bad(format!("invalid JSON for a version: {error}")))?;
    version(dto)
}

fn version(sibling: SiblingDto) -> Result<(Version, About), Error> {
    let value = match (sibling.value, sibling.value_base64) {
        (Some(text), None) => Bytes::from(text),
        (None, Some(text)) => STANDARD
            .decode(&text)
            .map(Bytes::from)
            .map_err(|_| bad(format!("a sibling is not base64: {}", echo(text.as_bytes()))))?,
        _ => return Err(bad("a sibling must have exactly one value encoding".to_owned())),
    };
    let last_modified = sibling
        .last_modified
        .and_then(|text| OffsetDateTime::parse(&text, &Rfc3339).ok())
        .map(SystemTime::from);
    let version = Version {
        value,
        content_type: sibling.content_type,
        meta: sibling.meta,
        last_modified,
        etag: sibling.etag.as_deref().map(unquoted),
    };
    let expires_at = sibling.expires_at.as_deref().and_then(wall_ms);
    Ok((version, About { expires_at, kind: sibling.r#type.as_deref().and_then(kind) }))
}

fn kind(name: &str) -> Option<crate::Kind> {
    serde_json::from_value(name.into()).ok()
}

/// A success that comes from something else than a router, such as the login page of a proxy.
fn no_context(outcome: Outcome) -> Error {
    let reason = "the response has no context; is the endpoint an Atoll router?".to_owned();
    Error::BadAnswer { reason, outcome }
}

fn bad(reason: String) -> Error {
    Error::BadAnswer { reason, outcome: Outcome::NotApplied }
}

/// The time in a text of RFC 3339.
fn wall_ms(text: &str) -> Option<WallMs> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok().map(WallMs)
}

/// A time in the form that [`wall_ms`] reads.
pub(crate) fn rfc3339(at: WallMs) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000_000).ok()?;
    time.format(&Rfc3339).ok()
}

/// The parameter `expiry`. A time after the year 9999 has no text.
pub(crate) fn expiry_text(expiry: ExactExpiry) -> String {
    expiry.time().and_then(rfc3339).unwrap_or_else(|| ExactExpiry::NEVER.to_owned())
}

pub(crate) fn custom_expiry(answer: &Answer) -> Option<ExactExpiry> {
    match answer.text(headers::CUSTOM_EXPIRY)? {
        ExactExpiry::NEVER => Some(ExactExpiry::Never),
        time => wall_ms(time).map(ExactExpiry::At),
    }
}

/// Path of an object. URLs cannot have a segment "." or "..". If a key has one among others, its
/// slashes are escaped, so that the key is one segment. If the whole key is "." or "..", no URL can
/// name it.
pub(crate) fn object_path(object: &ObjectKey) -> Result<String, Error> {
    let mut key = object.key_text();
    if matches!(key.as_str(), "." | "..") {
        return Err(Error::Parameter {
            name: "key".to_owned(),
            reason: "URLs cannot carry the keys \".\" and \"..\"; the direct modes can".to_owned(),
        });
    }
    if key.split('/').any(|segment| matches!(segment, "." | "..")) {
        key = key.replace('/', "%2F");
    }
    Ok(format!("/v1/kv/{}/{key}", object.bucket()))
}

fn add_meta(request: &mut Request, name: &str, value: &str) -> Result<(), Error> {
    let header: http::header::HeaderName =
        format!("{}{name}", headers::META_PREFIX).parse().map_err(|_| Error::Parameter {
            name: format!("metadata name {}", echo(name.as_bytes())),
            reason: "must be a header name: letters, digits and '-'".to_owned(),
        })?;
    let value = http::header::HeaderValue::from_str(value).map_err(|_| Error::Parameter {
        name: format!("metadata value of {}", echo(name.as_bytes())),
        reason: "must be printable ASCII".to_owned(),
    })?;
    request.headers.insert(header, value);
    Ok(())
}

pub(crate) fn whole_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

fn quoted(tags: &[String]) -> String {
    tags.iter().map(|tag| format!("\"{tag}\"")).collect::<Vec<_>>().join(", ")
}

/// An entity tag without its quotes, and without the mark of a weak one.
pub(crate) fn unquoted(tag: &str) -> String {
    tag.trim_start_matches("W/").trim_matches('"').to_owned()
}
