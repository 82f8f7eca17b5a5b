//! Several versions as one JSON document, the default form of 300. A value is a JSON string if it
//! is UTF-8 text, otherwise base64. So the document never alters bytes.

use axum::body::Body;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::versions::crdt::change::Kind;
use dynamo_core::versions::messages::coordinate::SiblingView;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, StatusCode};
use serde::Serialize;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::time::rfc3339;
use std::collections::BTreeMap;

use super::{Coordinated, headers, multipart, value};
use crate::request::accept::SiblingForm;

/// The document of a 300.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Siblings<'a> {
    /// The context that a put needs to replace all of them.
    context: Option<&'a str>,
    /// The versions.
    siblings: Vec<Sibling<'a>>,
}

/// One version.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Sibling<'a> {
    /// Entity tag of this version, for `?sibling=`.
    etag: &'a str,
    /// The content type it was stored with.
    content_type: &'a str,
    /// `counter`, `set`, `register` or `map`; absent for a plain value.
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<&'static str>,
    /// Time at which it was accepted, in RFC 3339.
    last_modified: String,
    /// Time at which it expires, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    /// User metadata.
    meta: BTreeMap<&'a str, &'a str>,
    /// The value, if it is UTF-8 text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<&'a str>,
    /// The value in base64, if it is not UTF-8 text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// 300 in the form that the client accepts.
///
/// # Errors
/// 500 if the document cannot be encoded.
pub fn respond(found: &Coordinated, form: SiblingForm) -> Result<Response, Problem> {
    let mut head = headers::common(found);
    headers::body(&mut head);
    let body = match form {
        SiblingForm::Json => {
            head.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            encode(&document(found))?
        }
        SiblingForm::Multipart => {
            let boundary = multipart::boundary(&mut service_kit::rng::OsEntropy);
            head.insert(CONTENT_TYPE, multipart::content_type(&boundary));
            multipart::encode(found, &boundary)
        }
    };
    Ok(with_status(StatusCode::MULTIPLE_CHOICES, head, body))
}

/// All versions.
pub fn document(found: &Coordinated) -> Siblings<'_> {
    let siblings = found.siblings().map(|(view, value)| version(view, value)).collect();
    Siblings { context: found.versions.context.as_deref(), siblings }
}

/// The only version, with the entity tag that a GET has; `None` if there is none, or several.
pub fn only_version(found: &Coordinated) -> Option<Sibling<'_>> {
    let mut all = found.siblings();
    let (Some((view, value)), None) = (all.next(), all.next()) else { return None };
    let only = version(view, value);
    Some(Sibling { etag: found.versions.etag.as_deref().unwrap_or(only.etag), ..only })
}

fn version<'a>(view: &'a SiblingView, value: Option<&'a Bytes>) -> Sibling<'a> {
    let text = value.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes));
    let (value, value_base64) = match text {
        None => (None, None),
        Some(Ok(text)) => (Some(text), None),
        Some(Err(bytes)) => (None, Some(STANDARD.encode(bytes))),
    };
    Sibling {
        etag: &view.etag,
        content_type: value::content_type(view),
        r#type: view.kind.map(Kind::as_str),
        last_modified: rfc3339(view.last_modified),
        expires_at: view.expires_at.map(rfc3339),
        meta: view.meta.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect(),
        value,
        value_base64,
    }
}

/// Encodes a document of a response.
///
/// # Errors
/// 500. Only a bug can cause it.
pub fn encode(document: &impl Serialize) -> Result<Body, Problem> {
    to_json(document).map(Body::from)
}

/// Encodes a document as bytes.
pub fn to_json(document: &impl Serialize) -> Result<Vec<u8>, Problem> {
    let mut json = Vec::new();
    write_json(document, &mut json).map(|()| json)
}

/// Adds a document to `out`.
pub fn write_json(document: &impl Serialize, out: &mut Vec<u8>) -> Result<(), Problem> {
    serde_json::to_writer(out, document).map_err(|error| {
        tracing::error!(%error, "a response could not be encoded");
        Problem::new(ErrorCode::Internal, "the response could not be encoded")
    })
}

/// A response with this status, head and body.
pub fn with_status(status: StatusCode, head: HeaderMap, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    *response.headers_mut() = head;
    response
}
