//! HTTP/1.1 as every Atoll process serves it: one accept loop with limits, strict requests, bounded
//! bodies, one error table.

pub mod accept;
mod activity;
pub mod admin;
pub mod admission;
pub mod body;
mod connection;
pub mod entrance;
pub mod error;
pub mod fallback;
pub mod hosts;
pub mod json;
pub mod log_level;
pub mod origins;
mod over_limit;
pub(crate) mod problem;
mod refusal;
pub mod request_id;
pub mod routes;
pub mod server;
mod service;
mod slots;
pub mod strict;
mod unread;

/// A header name that is parsed at compile time. A lookup by `&str` parses it for every request.
#[macro_export]
macro_rules! header_name {
    ($name:expr) => {
        const { ::http::HeaderName::from_static($name) }
    };
}

/// The headers that carry `warnings` in a response without a body.
pub fn warning_headers(warnings: &[String]) -> http::HeaderMap {
    let name = http::HeaderName::from_static(dynamo_core::wire::headers::WARNING);
    let values = warnings.iter().filter_map(|warning| http::HeaderValue::from_str(warning).ok());
    values.map(|value| (name.clone(), value)).collect()
}
