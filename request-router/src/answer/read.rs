//! Responses of GET and HEAD.

use axum::body::Body;
use axum::response::Response;
use dynamo_core::versions::messages::coordinate::Condition;
use http::header::{CONTENT_LENGTH, ETAG};
use http::{HeaderMap, StatusCode};
use service_kit::http::error::{ErrorCode, Problem};

use super::siblings::with_status;
use super::{Coordinated, headers, siblings, value};
use crate::refused::Refused;
use crate::request::accept::{Accept, JSON, MULTIPART, not_acceptable};
use crate::request::conditions::{ReadVerdict, on_read};
use crate::request::params::GetParams;

/// The options of a read that decide the form of its response.
#[derive(Debug, Clone, Copy)]
pub struct Wish<'a> {
    /// The parameters.
    pub params: &'a GetParams,
    /// The representations that the client accepts.
    pub accept: &'a Accept,
    /// The precondition.
    pub condition: Option<&'a Condition>,
}

/// The response to a read.
///
/// # Errors
/// The refusal, with the headers of the versions that were found: 404, 406, 412.
pub fn respond(found: &Coordinated, wish: Wish<'_>) -> Result<Response, Refused> {
    if found.versions.siblings.is_empty() {
        if on_read(wish.condition, None) == ReadVerdict::Failed {
            return Err(precondition_failed(found));
        }
        return Err(absent(found));
    }
    match on_read(wish.condition, found.versions.etag.as_deref()) {
        ReadVerdict::Proceed => {}
        ReadVerdict::NotModified => return Ok(not_modified(found)),
        ReadVerdict::Failed => return Err(precondition_failed(found)),
    }
    let chosen = match (&wish.params.sibling, wish.params.resolve_lww) {
        (Some(etag), _) => match found.tagged(etag) {
            Some(index) => Some(index),
            None => {
                let detail = "the key has no sibling with this entity tag (any more)";
                return Err(refuse(found, ErrorCode::NotFound, detail));
            }
        },
        (None, true) => found.latest(),
        (None, false) => (found.versions.siblings.len() == 1).then_some(0),
    };
    match chosen.and_then(|index| found.siblings().nth(index)) {
        Some((view, bytes)) => {
            if !wish.accept.takes(value::content_type(view)) {
                let problem = not_acceptable(value::content_type(view));
                return Err(refused(found, problem));
            }
            Ok(value::respond(headers::common(found), view, bytes))
        }
        None => {
            let form = wish
                .accept
                .sibling_form()
                .ok_or_else(|| refused(found, not_acceptable(&format!("{JSON} or {MULTIPART}"))))?;
            siblings::respond(found, form).map_err(Refused::from)
        }
    }
}

fn not_modified(found: &Coordinated) -> Response {
    let mut head = headers::common(found);
    headers::body(&mut head);
    with_status(StatusCode::NOT_MODIFIED, head, Body::empty())
}

/// The refusal of a read that has found no sibling.
pub fn absent(found: &Coordinated) -> Refused {
    let detail = if found.versions.deleted {
        "the key was deleted, or has expired"
    } else {
        "the key does not exist"
    };
    refuse(found, ErrorCode::NotFound, detail)
}

fn precondition_failed(found: &Coordinated) -> Refused {
    let detail = "the object has other versions than If-Match names";
    refuse(found, ErrorCode::PreconditionFailed, detail)
}

fn refuse(found: &Coordinated, code: ErrorCode, detail: &str) -> Refused {
    refused(found, Problem::new(code, detail))
}

/// A refusal with the headers of the versions that were found. So a 404 carries the context of a
/// deleted key.
fn refused(found: &Coordinated, problem: Problem) -> Refused {
    let mut headers: HeaderMap = headers::common(found);
    headers.remove(CONTENT_LENGTH);
    if problem.code() == ErrorCode::NotFound && found.versions.siblings.is_empty() {
        headers.remove(ETAG);
    }
    Refused { problem, headers, by_peer: false }
}
