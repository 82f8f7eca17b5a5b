//! Responses of PUT, POST and DELETE.

use axum::body::Body;
use axum::response::Response;
use http::header::LOCATION;
use http::{HeaderValue, StatusCode};
use service_kit::http::error::Problem;

use super::siblings::with_status;
use super::{Coordinated, headers, siblings, value};
use crate::request::accept::{Accept, SiblingForm};

/// 204 with the new context.
pub fn done(found: &Coordinated) -> Response {
    with_status(StatusCode::NO_CONTENT, headers::common(found), Body::empty())
}

/// 201 with the path of the new object.
pub fn created(found: &Coordinated, location: HeaderValue) -> Response {
    let mut head = headers::common(found);
    head.insert(LOCATION, location);
    with_status(StatusCode::CREATED, head, Body::empty())
}

/// 200 or 300 with the resulting versions. The write has happened, so this is never a 406: the
/// client gets the default form even if it does not accept it.
///
/// Fails with 500 if they cannot be encoded.
pub fn with_versions(found: &Coordinated, accept: &Accept) -> Result<Response, Problem> {
    let mut all = found.siblings();
    match (all.next(), all.next()) {
        (None, _) => Ok(done(found)),
        (Some((view, bytes)), None) => Ok(value::respond(headers::common(found), view, bytes)),
        (Some(_), Some(_)) => {
            siblings::respond(found, accept.sibling_form().unwrap_or(SiblingForm::Json))
        }
    }
}
