//! The headers of every response about an object: its versions, the replies of replicas, and the
//! times.

use std::fmt::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::{Evidence, SiblingView, VersionsView};
use dynamo_core::versions::record::expiry::ExactExpiry;
use dynamo_core::wire::headers::{
    ACKS, CONTEXT, COORDINATOR, CUSTOM_EXPIRY, DELETED, DURABILITY, EXPIRES_AT, HINTED,
    META_PREFIX, PRIMARIES, SIBLINGS, TYPE,
};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderName, LAST_MODIFIED, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue};
use service_kit::time::rfc3339;

use super::{Coordinated, Trip};

/// Room for all headers of a response, so that the map grows once.
const HEADERS_TYPICAL: usize = 24;

const X_ATOLL_CONTEXT: HeaderName = HeaderName::from_static(CONTEXT);
const X_ATOLL_SIBLINGS: HeaderName = HeaderName::from_static(SIBLINGS);
const X_ATOLL_TYPE: HeaderName = HeaderName::from_static(TYPE);
const X_ATOLL_EXPIRES_AT: HeaderName = HeaderName::from_static(EXPIRES_AT);
const X_ATOLL_CUSTOM_EXPIRY: HeaderName = HeaderName::from_static(CUSTOM_EXPIRY);
const X_ATOLL_ACKS: HeaderName = HeaderName::from_static(ACKS);
const X_ATOLL_PRIMARIES: HeaderName = HeaderName::from_static(PRIMARIES);
const X_ATOLL_HINTED: HeaderName = HeaderName::from_static(HINTED);
const X_ATOLL_COORDINATOR: HeaderName = HeaderName::from_static(COORDINATOR);
const X_ATOLL_DURABILITY: HeaderName = HeaderName::from_static(DURABILITY);
const X_ATOLL_DELETED: HeaderName = HeaderName::from_static(DELETED);
const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");

/// The headers about the version set, the evidence and the times.
pub fn common(found: &Coordinated) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(HEADERS_TYPICAL);
    versions(&mut headers, &found.versions);
    evidence(&mut headers, &found.evidence);
    timing(&mut headers, found.trip);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers
}

/// Adds the headers of responses with a body. The response may differ for another client (`Vary`).
/// Caches must ask before they reuse it. A browser must not run it as a page of this origin.
pub fn body(headers: &mut HeaderMap) {
    headers.insert(VARY, HeaderValue::from_static("accept"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
}

/// Adds the metadata of one sibling, its type, and the time at which it expires.
pub fn meta(headers: &mut HeaderMap, sibling: &SiblingView) {
    if let Some(at) = sibling.expires_at.and_then(|at| HeaderValue::try_from(rfc3339(at)).ok()) {
        headers.insert(X_ATOLL_EXPIRES_AT, at);
    }
    if let Some(kind) = sibling.kind {
        headers.insert(X_ATOLL_TYPE, HeaderValue::from_static(kind.as_str()));
    }
    for (name, value) in &sibling.meta {
        let name = HeaderName::try_from(format!("{META_PREFIX}{name}"));
        let value = HeaderValue::from_str(value);
        // The metadata was checked when it was stored, but perhaps by a peer of another version
        // with other rules.
        if let (Ok(name), Ok(value)) = (name, value) {
            headers.insert(name, value);
        }
    }
}

/// A quoted entity tag.
pub fn quoted(etag: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(["\"", etag, "\""].concat()).ok()
}

/// A time in the format of HTTP; `None` after the year 9999, which the format cannot express.
pub fn http_date(at: WallMs) -> Option<String> {
    const YEAR_10000_MS: u64 = 253_402_300_800_000;
    let time: Option<SystemTime> =
        (at.0 < YEAR_10000_MS).then(|| UNIX_EPOCH + Duration::from_millis(at.0));
    time.map(httpdate::fmt_http_date)
}

/// The custom expiry of a read, in the form in which a put asks for it.
pub fn custom_expiry(versions: &VersionsView) -> Option<String> {
    let time = versions.custom_expiry?.time();
    Some(time.map_or_else(|| ExactExpiry::NEVER.to_owned(), rfc3339))
}

fn versions(headers: &mut HeaderMap, versions: &VersionsView) {
    if let Some(context) = versions.context.as_deref().and_then(|c| HeaderValue::from_str(c).ok()) {
        headers.insert(X_ATOLL_CONTEXT, context);
    }
    if let Some(etag) = versions.etag.as_deref().and_then(quoted) {
        headers.insert(ETAG, etag);
    }
    let newest = versions.siblings.iter().map(|sibling| sibling.last_modified).max();
    if let Some(date) = newest.and_then(http_date).and_then(|d| HeaderValue::try_from(d).ok()) {
        headers.insert(LAST_MODIFIED, date);
    }
    if let Some(text) = custom_expiry(versions) {
        headers.extend(HeaderValue::try_from(text).map(|text| (X_ATOLL_CUSTOM_EXPIRY, text)));
    }
    if versions.deleted {
        headers.insert(X_ATOLL_DELETED, HeaderValue::from_static("true"));
    }
    headers.insert(X_ATOLL_SIBLINGS, count(versions.sibling_count));
}

fn evidence(headers: &mut HeaderMap, evidence: &Evidence) {
    headers.insert(X_ATOLL_ACKS, ratio(evidence.acks, evidence.asked));
    headers.insert(X_ATOLL_PRIMARIES, ratio(evidence.primaries, evidence.n));
    headers.insert(X_ATOLL_HINTED, count(evidence.hinted.into()));
    if let Ok(node) = HeaderValue::try_from(evidence.coordinator.to_string()) {
        headers.insert(X_ATOLL_COORDINATOR, node);
    }
    let durability = match evidence.durability {
        dynamo_core::params::Durability::Fsync => "fsync",
        dynamo_core::params::Durability::Buffered => "buffered",
    };
    headers.insert(X_ATOLL_DURABILITY, HeaderValue::from_static(durability));
}

fn timing(headers: &mut HeaderMap, trip: Trip) {
    let mut text = String::with_capacity(48);
    let mut part = |name: &str, took: Duration| {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        write!(text, "{name};dur={}.{:03}", us / 1000, us % 1000)
    };
    let mut written =
        part("coordinator", trip.coordination).and_then(|()| part(", total", trip.total));
    if trip.attempts > 1 {
        written = written.and_then(|()| write!(text, ", attempts;desc={}", trip.attempts));
    }
    if let (Ok(()), Ok(value)) = (written, HeaderValue::try_from(text)) {
        headers.insert(SERVER_TIMING, value);
    }
}

/// A number. The usual ones need no allocation.
fn count(number: usize) -> HeaderValue {
    ["0", "1"].get(number).map_or_else(|| number.into(), |text| HeaderValue::from_static(text))
}

/// `got/asked`. The usual ones need no allocation.
fn ratio(got: u8, asked: u8) -> HeaderValue {
    match (got, asked) {
        (2, 2) => return HeaderValue::from_static("2/2"),
        (2, 3) => return HeaderValue::from_static("2/3"),
        _ => {}
    }
    // Digits and a slash are always a valid header value.
    HeaderValue::try_from(format!("{got}/{asked}")).unwrap_or(HeaderValue::from_static("0/0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_that_http_cannot_write_are_left_out() {
        assert_eq!(http_date(WallMs(0)).as_deref(), Some("Thu, 01 Jan 1970 00:00:00 GMT"));
        assert_eq!(
            http_date(WallMs(1_785_542_400_999)).as_deref(),
            Some("Sat, 01 Aug 2026 00:00:00 GMT")
        );
        assert_eq!(http_date(WallMs(u64::MAX)), None);
        assert_eq!(http_date(WallMs(253_402_300_800_000)), None);
        assert!(http_date(WallMs(253_402_300_799_999)).is_some());
    }
}
