//! Requests of web pages. A browser sends a POST for any page to any address, also to loopback, and
//! names the page in `Origin`. So every listener refuses foreign origins. Those that a setting lists
//! are served, with the headers of CORS.
//!
//! Not here: pages that pass for the listener's own ([`super::hosts`]), and authentication. Programs
//! send no `Origin`, or any that they like.

use std::sync::Arc;

use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HOST, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use super::error::{ErrorCode, Problem, escape_echo};
use super::strict::{METHODS, is_host};
use crate::config::Invalid;
use crate::limits::PREFLIGHT_MAX_AGE_S;

/// The entry that allows every origin.
const ANY: &str = "*";

/// The console sends this header. A foreign page can send it only after a preflight, and that is
/// refused. So the console also works behind a proxy that changes `Host`.
const CONSOLE: &str = "x-atoll-console";

/// The files of the console. A browser names an origin when it loads scripts, and they hold no data.
const CONSOLE_FILES: &str = "/console/";

/// The foreign origins that a listener serves. By default there are none.
#[derive(Debug, Clone, Default)]
pub struct Origins(Arc<[String]>);

impl Origins {
    /// The origins in the setting `key`.
    ///
    /// Fails if an entry is not written as browsers send it, and so would never match.
    pub fn parse(key: &str, entries: &[String]) -> Result<Self, Invalid> {
        let Some(wrong) = entries.iter().find(|entry| *entry != ANY && !is_origin(entry)) else {
            return Ok(Self(entries.into()));
        };
        let reason = format!(
            "'{}' is not an origin: write https://app.example or http://localhost:3000, in \
             lower case, without a path or a default port",
            escape_echo(wrong.as_bytes())
        );
        Err(Invalid::new(key, reason))
    }

    /// The hosts of the origins, with their ports; `None` if every origin is allowed.
    pub(super) fn hosts(&self) -> Option<impl Iterator<Item = &str>> {
        let hosts = self.0.iter().filter_map(|entry| Some(entry.split_once("://")?.1));
        self.0.iter().all(|entry| entry != ANY).then_some(hosts)
    }

    /// The origin of a request, if it is listed.
    pub(super) fn listed(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = headers.get(ORIGIN)?;
        self.0.iter().any(|entry| entry == ANY || origin == entry).then(|| origin.clone())
    }

    /// Checks the origin of a request. Returns the response if the request is a preflight.
    ///
    /// Fails with 403 `foreign_origin`.
    pub(super) fn admit(&self, request: &Parts) -> Result<Option<Response>, Problem> {
        let Some(origin) = request.headers.get(ORIGIN) else { return Ok(None) };
        if self.listed(&request.headers).is_some() {
            return Ok(preflight(request));
        }
        let is_file =
            request.method == Method::GET && request.uri.path().starts_with(CONSOLE_FILES);
        if is_file || is_own(origin, &request.headers) {
            return Ok(None);
        }
        let detail = format!("pages of '{}' may not use this port", escape_echo(origin.as_bytes()));
        Err(Problem::new(ErrorCode::ForeignOrigin, detail))
    }

    /// Lets a page of the origin `listed` read a response.
    pub(super) fn share(&self, listed: Option<HeaderValue>, answer: &mut HeaderMap) {
        if !self.0.is_empty() {
            answer.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Some(origin) = listed {
            answer.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            answer.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
        }
    }
}

/// True if the page came from the address that the request goes to. No foreign page can set any of
/// these headers.
fn is_own(origin: &HeaderValue, headers: &HeaderMap) -> bool {
    // Browsers send it only over TLS and to loopback.
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin" || site == "none";
    }
    let host = origin.to_str().ok().and_then(|text| text.split_once("://")).map(|(_, host)| host);
    let is_origin = |name: &str| {
        let named = headers.get(name).and_then(|value| value.to_str().ok());
        named.zip(host).is_some_and(|(named, host)| named.eq_ignore_ascii_case(host))
    };
    is_origin(HOST.as_str()) || is_origin("x-forwarded-host") || headers.contains_key(CONSOLE)
}

/// The response to a browser that asks which requests it may send. It needs no API key.
fn preflight(request: &Parts) -> Option<Response> {
    let asked = &request.headers;
    if request.method != Method::OPTIONS || !asked.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
    headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE_S.into());
    // A wildcard would not cover `Authorization`.
    if let Some(names) = asked.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    Some(response)
}

/// True for `scheme://host` with an optional port, as a browser writes it.
fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else { return false };
    let has_default_port = matches!(
        (scheme, host.rsplit_once(':')),
        ("http", Some((_, "80"))) | ("https", Some((_, "443")))
    );
    !scheme.is_empty()
        && is_host(host.as_bytes())
        && !has_default_port
        && !text.contains(|c: char| c == '*' || c.is_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_would_never_match_are_refused() {
        let is_taken = |entry: &str| Origins::parse("origins", &[entry.to_owned()]).is_ok();
        for good in ["*", "https://app.example", "http://localhost:3000", "http://[::1]:8080"] {
            assert!(is_taken(good), "{good}");
        }
        let bad = [
            "",
            "null",
            "app.example",
            "https://app.example/",
            "https://App.example",
            "https://*.example",
            "https://app.example:443",
        ];
        for bad in bad {
            assert!(!is_taken(bad), "{bad}");
        }
    }
}
