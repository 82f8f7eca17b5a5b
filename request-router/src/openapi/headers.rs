//! The request headers that several operations read, and all response headers.

use dynamo_core::wire::headers::{
    ACKS, CONTEXT, COORDINATOR, CUSTOM_EXPIRY, DELETED, DURABILITY, EXPIRES_AT, HINTED,
    META_PREFIX, PRIMARIES, RECONCILIATION, REQUEST_ID, SIBLINGS, TYPE, WARNING,
};
use utoipa::IntoParams;
use utoipa::openapi::header::HeaderBuilder;
use utoipa::openapi::{Components, Object, Ref, RefOr, Response, Type};

/// Headers of every request.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "described, never built")]
pub(super) struct TraceHeaders {
    /// The id of the request in the logs: up to 64 letters, digits, `-`, `_` and `.`. Otherwise the
    /// router generates one.
    #[param(rename = "X-Request-Id")]
    request_id: Option<String>,
    /// The W3C trace context of the caller.
    traceparent: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "described, never built")]
pub(crate) struct TimeoutHeader {
    /// As `timeout_ms`; both must agree.
    #[param(rename = "X-Atoll-Timeout-Ms", minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "described, never built")]
pub(crate) struct RepeatedHeader {
    /// Send `true` with every attempt after the first. The coordinator then asks the other replicas
    /// for the earlier attempt before it writes.
    #[param(rename = "X-Atoll-Repeated")]
    repeated: Option<bool>,
}

/// Checks of a request body.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "described, never built")]
pub(crate) struct DigestHeaders {
    /// `sha-256=:…:` or `sha-512=:…:` of the body. A body that does not match is refused.
    #[param(rename = "Content-Digest")]
    content_digest: Option<String>,
    /// The same as `Content-Digest`.
    #[param(rename = "Repr-Digest")]
    repr_digest: Option<String>,
    /// As `Content-Digest`, in the older form without colons: `sha-256=…`.
    #[param(rename = "Digest")]
    digest: Option<String>,
    /// The MD5 of the body in base64. A body that does not match is refused.
    #[param(rename = "Content-MD5")]
    content_md5: Option<String>,
    /// The bytes of the body, for a chunked request. A body of another length is refused.
    #[param(rename = "X-Content-Length")]
    content_length: Option<u64>,
}

/// Names of response headers with their descriptions.
type Headers = &'static [(&'static str, &'static str)];

const EVERY: Headers = &[
    (REQUEST_ID, "The id of the request in the logs."),
    ("cache-control", "`no-cache` or `no-store`: a cache must not reuse the response unchecked."),
    ("x-content-type-options", "`nosniff`, for browsers."),
];

/// The versions of an object, and the replicas that took part.
const EVIDENCE: Headers = &[
    (
        CONTEXT,
        "The versions that the client has seen with this response. Opaque: send it back with the next write.",
    ),
    ("etag", "Entity tag of the version set, or of the ring."),
    ("last-modified", "Time at which the latest version was accepted."),
    (SIBLINGS, "Number of versions."),
    (DELETED, "`true` if the key had a value that was deleted or has expired."),
    (
        CUSTOM_EXPIRY,
        "In a read: the expiry, or `never`, if a client has asked for it. To keep it, put with this as `expiry`.",
    ),
    (
        RECONCILIATION,
        "In a read: `lww` if a write replaces newer versions too, unless it has a condition.",
    ),
    (ACKS, "Replies or acknowledgements received, out of those requested: `2/2`."),
    (PRIMARIES, "Primaries among them, of the N of the bucket: `2/3`."),
    (HINTED, "Replicas that fallbacks keep for nodes that were not reached."),
    (COORDINATOR, "The node that coordinated the request."),
    (DURABILITY, "Durability of the acknowledged copies: `fsync` or `buffered`."),
    (
        "server-timing",
        "Milliseconds at the coordinator, and in total; `attempts` if several coordinators were asked.",
    ),
];

/// Responses with stored bytes.
const STORED: Headers = &[
    ("vary", "`accept`: the form of the response depends on that header."),
    ("content-security-policy", "`sandbox`: a browser must not run the value as a page."),
];

/// Responses with one value.
const VALUE: Headers = &[
    (META_PREFIX, "Metadata of the value, one header for each name behind this."),
    (EXPIRES_AT, "Time at which the value expires, in RFC 3339; absent if it does not."),
    (TYPE, "`counter`, `set`, `register` or `map`; absent for a plain value."),
];

const CREATED: Headers = &[("location", "The path of what the request has created.")];
const RESET: Headers =
    &[(WARNING, "One header for each warning, such as the end of strict quorums.")];
const RETRY: Headers = &[("retry-after", "Seconds to wait before a retry.")];
const LOGIN: Headers = &[("www-authenticate", "`Bearer`: send an API key.")];
const METHODS: Headers = &[("allow", "With 405: the methods of this path.")];

/// Adds the descriptions to which [`add_to`] refers.
pub(super) fn add_components(components: &mut Components) {
    let all = [EVERY, EVIDENCE, STORED, VALUE, CREATED, RESET, RETRY, LOGIN, METHODS];
    for (name, about) in all.concat() {
        let header = HeaderBuilder::new().schema(Some(Object::with_type(Type::String)));
        components.headers.insert(name.into(), RefOr::T(header.description(Some(about)).build()));
    }
}

/// Adds the headers that a response with this status may have. `operation` is the operation's id.
pub(super) fn add_to(response: &mut Response, status: &str, operation: &str) {
    let of_any: &[Headers] = match status {
        "201" | "202" => &[EVERY, CREATED],
        "401" => &[EVERY, LOGIN],
        "429" | "503" => &[EVERY, RETRY],
        "default" => &[EVERY, RETRY, METHODS],
        _ => &[EVERY],
    };
    let of_object: &[Headers] = match status {
        _ if !operation.ends_with("_object") => &[],
        "200" => &[EVIDENCE, STORED, VALUE],
        "300" | "304" => &[EVIDENCE, STORED],
        "201" | "204" | "404" | "406" | "409" | "412" => &[EVIDENCE],
        _ => &[],
    };
    let own = match (operation, status) {
        ("ring", "200" | "304") => Some("etag"),
        ("records", "200") => Some(ACKS),
        ("delete_bucket", "204") => Some(WARNING),
        _ => None,
    };
    let names = of_any.iter().chain(of_object).copied().flatten().map(|(name, _)| *name);
    for name in names.chain(own) {
        let shared = Ref::new(format!("#/components/headers/{name}"));
        response.headers.insert(name.into(), RefOr::Ref(shared));
    }
}
