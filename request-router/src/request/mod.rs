//! Turns the bytes of a client request into validated values, once, before anything else happens.
//! Everything here is a pure function of the request. Every refusal names the part that is wrong.
//!
//! | module | reads |
//! |---|---|
//! | [`path`] | bucket and key from the raw path |
//! | [`query`], [`params`] | the strict query string and the knobs of a request |
//! | [`list`] | the names that a listing is about |
//! | [`headers`], [`conditions`], [`digest`] | context, idempotency, metadata, preconditions |
//! | [`accept`] | which representations the client takes |

pub mod accept;
pub mod conditions;
pub mod digest;
pub mod expiry;
pub mod headers;
pub mod list;
pub mod params;
pub mod path;
pub mod query;
pub mod ttl;

use service_kit::http::error::{ErrorCode, Problem, escape_echo};

/// The refusal of a query parameter's value.
pub fn bad_parameter(name: &str, why: impl std::fmt::Display) -> Problem {
    let shown = escape_echo(name.as_bytes());
    Problem::new(ErrorCode::BadParameter, format!("parameter '{shown}': {why}"))
}

/// The refusal of a header's value.
pub fn bad_header(name: &str, why: impl std::fmt::Display) -> Problem {
    let shown = escape_echo(name.as_bytes());
    Problem::new(ErrorCode::BadHeader, format!("header '{shown}': {why}"))
}
