//! Headers of object requests. `service_kit::http::strict` has already refused repeated ones.

use dynamo_core::id::PutId;
use dynamo_core::limits::{
    CONTENT_TYPE_BYTES_MAX, CONTEXT_BYTES_MAX, CONTEXT_TOKENS_MAX, META_BYTES_MAX,
    META_ENTRIES_MAX, TIMEOUT_MS_MAX,
};
use dynamo_core::time::WallMs;
use dynamo_core::versions::crdt::CRDT_CONTENT_TYPE;
use dynamo_core::wire::headers::{
    CONTEXT, EXPIRES_AT, IDEMPOTENCY_KEY, META_PREFIX, REPEATED, TIMEOUT_MS, UNLESS_DELETED,
};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue};
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Problem};
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::bad_header;
use super::query::digits;
use crate::limits::IDEMPOTENCY_KEY_BYTES_MAX;

/// The causal context as the client sent it. A text that cannot be a token is refused here. Only
/// the coordinator can tell if a token is genuine.
///
/// Fails with 400 `bad_context`.
pub fn context(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = headers.get(header_name!(CONTEXT)) else { return Ok(None) };
    let text = value.to_str().map_err(|_| not_base64url())?;
    context_text(text).map(Some)
}

/// The causal context in `text`.
///
/// Fails with 400 `bad_context`.
pub fn context_text(text: &str) -> Result<String, Problem> {
    let mut tokens = 0usize;
    for token in text.split('.') {
        tokens += 1;
        if token.len() > CONTEXT_BYTES_MAX || tokens > CONTEXT_TOKENS_MAX {
            return Err(Problem::new(ErrorCode::BadContext, "the context is too long"));
        }
        let plain = token.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'));
        if token.is_empty() || !plain {
            return Err(not_base64url());
        }
    }
    Ok(text.to_owned())
}

fn not_base64url() -> Problem {
    Problem::new(ErrorCode::BadContext, "the context is not base64url")
}

/// The client's own id of a put. A UUID is used as it is, and any other text is hashed. Two texts
/// share an id with a probability of 2^-128.
///
/// Fails with 400 `bad_header`.
pub fn put_id(headers: &HeaderMap) -> Result<Option<PutId>, Problem> {
    headers.get(header_name!(IDEMPOTENCY_KEY)).map(parse_put_id).transpose()
}

pub(crate) fn parse_put_id(value: impl AsRef<[u8]>) -> Result<PutId, Problem> {
    put_id_of(value.as_ref()).map_err(|why| bad_header("Idempotency-Key", why))
}

/// The id of the write that a client has named `bytes`, or the reason why that is no name.
pub fn put_id_of(bytes: &[u8]) -> Result<PutId, String> {
    let visible = bytes.iter().all(|b| (b' '..=b'~').contains(b));
    if !visible || !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&bytes.len()) {
        return Err(format!("1 to {IDEMPOTENCY_KEY_BYTES_MAX} visible ASCII characters expected"));
    }
    if let Some(id) = std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()) {
        return Ok(id);
    }
    let mut hash = Sha256::new();
    hash.update(b"atoll idempotency key v1\0");
    hash.update(bytes);
    let digest: [u8; 32] = hash.finalize().into();
    let bits = digest.iter().take(16).fold(0u128, |bits, byte| (bits << 8) | u128::from(*byte));
    Ok(PutId(bits))
}

/// True if the client says that this is a retry. Generated clients send `false` with a first attempt.
pub fn is_retry(headers: &HeaderMap) -> bool {
    let value = headers.get(const { http::HeaderName::from_static(REPEATED) });
    value.is_some_and(|value| value != "false")
}

/// True if the write must lose against every delete.
pub fn is_unless_deleted(headers: &HeaderMap) -> bool {
    let value = headers.get(const { http::HeaderName::from_static(UNLESS_DELETED) });
    value.is_some_and(|value| value != "false")
}

/// The deadline of `X-Atoll-Timeout-Ms`.
///
/// Fails with 400 `bad_header`.
pub fn timeout_ms(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(value) = headers.get(header_name!(TIMEOUT_MS)) else { return Ok(None) };
    let number = value.to_str().ok().and_then(digits);
    number.filter(|ms| (1..=TIMEOUT_MS_MAX).contains(ms)).map(Some).ok_or_else(|| {
        bad_header("X-Atoll-Timeout-Ms", format!("a number from 1 to {TIMEOUT_MS_MAX} expected"))
    })
}

/// The expiry of the versions that the client has read, from `X-Atoll-Expires-At`.
///
/// Fails with 400 `bad_header`.
pub fn expires_at(headers: &HeaderMap) -> Result<Option<WallMs>, Problem> {
    headers.get(header_name!(EXPIRES_AT)).map(parse_expires_at).transpose()
}

pub(crate) fn parse_expires_at(value: impl AsRef<[u8]>) -> Result<WallMs, Problem> {
    let time = OffsetDateTime::parse(ascii(value.as_ref()), &Rfc3339).ok();
    let ms = time.and_then(|time| u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok());
    ms.map(WallMs).ok_or_else(|| {
        let why = "send back the text of a GET, such as 2026-08-01T00:00:00.123Z";
        bad_header("X-Atoll-Expires-At", why)
    })
}

/// The media type to store, checked by its grammar. `None` if the header is absent; reads then
/// return `application/octet-stream`.
///
/// Fails with 400 `bad_header`.
pub fn content_type(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    headers.get(CONTENT_TYPE).map(parse_content_type).transpose()
}

pub(crate) fn parse_content_type(value: impl AsRef<[u8]>) -> Result<String, Problem> {
    let value = value.as_ref();
    let refuse = |why: String| Err(bad_header("Content-Type", why));
    if value.len() > CONTENT_TYPE_BYTES_MAX {
        return refuse(format!("longer than {CONTENT_TYPE_BYTES_MAX} bytes"));
    }
    let text = ascii(value);
    if text == CRDT_CONTENT_TYPE {
        return refuse(format!("{CRDT_CONTENT_TYPE} is reserved"));
    }
    match text.parse::<mime::Mime>() {
        // A range such as `text/*` belongs in `Accept`, and is not the type of a value. The parser
        // accepts an empty subtype, so it is checked here.
        Ok(kind)
            if kind.type_() != mime::STAR
                && kind.subtype() != mime::STAR
                && kind.subtype() != "" =>
        {
            Ok(text.to_owned())
        }
        _ => refuse("not a media type".to_owned()),
    }
}

/// User metadata, names in lower case without their prefix, sorted by name.
///
/// Fails with 400 `bad_header` for values that are not visible ASCII, 431 if there is too much
/// metadata.
pub fn meta(headers: &HeaderMap) -> Result<Vec<(String, String)>, Problem> {
    let mut entries = Vec::new();
    let mut bytes = 0usize;
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix(META_PREFIX) else { continue };
        if name.is_empty() {
            return Err(bad_header(META_PREFIX, "a name expected after the prefix"));
        }
        bytes += name.len() + value.len();
        if bytes > META_BYTES_MAX || entries.len() >= META_ENTRIES_MAX {
            let detail = format!(
                "user metadata is at most {META_ENTRIES_MAX} entries of {META_BYTES_MAX} bytes together"
            );
            return Err(Problem::new(ErrorCode::HeaderTooLarge, detail));
        }
        entries.push((name.to_owned(), visible(name, value)?.to_owned()));
    }
    entries.sort_unstable();
    Ok(entries)
}

/// The text of `value`; empty if it is not ASCII.
fn ascii(value: &[u8]) -> &str {
    std::str::from_utf8(value).ok().filter(|text| text.is_ascii()).unwrap_or_default()
}

fn visible<'v>(name: &str, value: &'v HeaderValue) -> Result<&'v str, Problem> {
    value
        .to_str()
        .map_err(|_| bad_header(&format!("{META_PREFIX}{name}"), "visible ASCII expected"))
}

#[cfg(test)]
mod tests {
    use http::HeaderName;
    use service_kit::time::rfc3339;

    use super::*;

    fn headers(pairs: &[(&str, &[u8])]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| {
                let name = HeaderName::from_bytes(name.as_bytes()).unwrap();
                (name, HeaderValue::from_bytes(value).unwrap())
            })
            .collect()
    }

    #[test]
    fn contexts_look_like_tokens() {
        let long = "A".repeat(CONTEXT_BYTES_MAX + 1);
        let nine = ["A"; 9].join(".");
        let cases: [(&str, bool); 10] = [
            ("AbZ-_09", true),
            ("AA.BB", true),
            ("", false),
            ("AA=", false),
            ("AA..BB", false),
            ("AA.", false),
            ("A A", false),
            ("A+/", false),
            (&long, false),
            (&nine, false),
        ];
        for (text, ok) in cases {
            let got = context(&headers(&[(CONTEXT, text.as_bytes())]));
            match got {
                Ok(Some(token)) => assert!(ok && token == text, "{text}"),
                Ok(None) => panic!("{text} was not seen"),
                Err(problem) => {
                    assert!(!ok, "{text}: {problem}");
                    assert_eq!(problem.code(), ErrorCode::BadContext);
                }
            }
        }
        assert!(context(&headers(&[(CONTEXT, b"\xff")])).is_err());
        assert_eq!(context(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn put_ids_are_uuids_or_hashes() {
        let id = |text: &str| put_id(&headers(&[(IDEMPOTENCY_KEY, text.as_bytes())]));
        let uuid = "7d444840-9dc0-11d1-b245-5ffdce74fad2";
        assert_eq!(id(uuid), Ok(Some(PutId(0x7d44_4840_9dc0_11d1_b245_5ffd_ce74_fad2))));
        let order = id("order-17").unwrap();
        assert_eq!(id("order-17").unwrap(), order);
        assert_ne!(id("order-18").unwrap(), order);
        assert!(id(&"k".repeat(IDEMPOTENCY_KEY_BYTES_MAX)).is_ok());
        for bad in ["", &"k".repeat(IDEMPOTENCY_KEY_BYTES_MAX + 1), "tab\there"] {
            assert_eq!(id(bad).unwrap_err().code(), ErrorCode::BadHeader, "{bad}");
        }
        assert_eq!(put_id(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn expiry_is_read_as_a_get_writes_it() {
        let read = |text: &[u8]| expires_at(&headers(&[(EXPIRES_AT, text)]));
        for at in [WallMs(0), WallMs(1_785_542_400_123), WallMs(253_402_300_799_000)] {
            assert_eq!(read(rfc3339(at).as_bytes()), Ok(Some(at)));
        }
        assert_eq!(read(b"2026-08-01T02:00:00+02:00"), Ok(Some(WallMs(1_785_542_400_000))));
        let bad: [&[u8]; 6] = [
            b"",
            b"60",
            b"2026-08-01",
            b"Sat, 01 Aug 2026 00:00:00 GMT",
            b"1969-12-31T23:59:59Z",
            b"\xff",
        ];
        for text in bad {
            let shown = text.escape_ascii();
            assert_eq!(read(text).unwrap_err().code(), ErrorCode::BadHeader, "{shown}");
        }
        assert_eq!(expires_at(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn content_types_follow_the_grammar() {
        let long = format!("text/{}", "x".repeat(CONTENT_TYPE_BYTES_MAX - 5));
        let longer = format!("{long}x");
        let cases: [(&str, bool); 12] = [
            ("application/json", true),
            ("text/html; charset=utf-8", true),
            ("application/x-www-form-urlencoded", true),
            ("image/svg+xml", true),
            (&long, true),
            (&longer, false),
            ("", false),
            ("text", false),
            ("text/", false),
            ("text/html; charset", false),
            ("*/*", false),
            ("text/html, text/plain", false),
        ];
        for (text, ok) in cases {
            let got = content_type(&headers(&[("content-type", text.as_bytes())]));
            assert_eq!(got.is_ok(), ok, "{text}");
        }
        assert_eq!(content_type(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn metadata_is_bounded_and_sorted() {
        let got = meta(&headers(&[
            ("x-atoll-meta-b", b"2"),
            ("X-Atoll-Meta-A", b"1"),
            ("x-atoll-meta-__proto__", b""),
            ("other", b"3"),
        ]));
        let expected = [("__proto__", ""), ("a", "1"), ("b", "2")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(got.unwrap(), expected);

        let big = vec![b'v'; META_BYTES_MAX];
        type Given<'a> = &'a [(&'a str, &'a [u8])];
        let cases: [(Given<'_>, ErrorCode); 3] = [
            (&[("x-atoll-meta-a", &big)], ErrorCode::HeaderTooLarge),
            (&[("x-atoll-meta-", b"v")], ErrorCode::BadHeader),
            (&[("x-atoll-meta-a", b"\xe9")], ErrorCode::BadHeader),
        ];
        for (given, code) in cases {
            assert_eq!(meta(&headers(given)).unwrap_err().code(), code);
        }
        let names: Vec<String> =
            (0..=META_ENTRIES_MAX).map(|i| format!("x-atoll-meta-{i}")).collect();
        let many: Vec<(&str, &[u8])> = names.iter().map(|n| (n.as_str(), &b"v"[..])).collect();
        assert_eq!(meta(&headers(&many)).unwrap_err().code(), ErrorCode::HeaderTooLarge);
        assert!(meta(&headers(&many[1..])).is_ok());
    }

    #[test]
    fn a_first_attempt_may_say_that_it_is_no_retry() {
        assert!(is_retry(&headers(&[(REPEATED, b"true")])));
        assert!(!is_retry(&headers(&[(REPEATED, b"false")])));
        assert!(!is_retry(&HeaderMap::new()));
    }
}
