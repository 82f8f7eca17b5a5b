//! The one table of errors: every refusal of every process has one of these codes. The codes are
//! part of the API: they are never renamed, and never reused for something else.
//!
//! `docs/errors.md` shows the table to users, and a test compares both.
//!
//! Not here: the text of a single refusal, and its form on the wire ([`Problem`]).

use dynamo_core::wire::headers::PROXY_RETRIES;
use http::{HeaderMap, HeaderName, StatusCode};
use serde::{Deserialize, Serialize};

pub use super::problem::{Problem, ReplicaResult, escape_echo};

/// The effect of a refused write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Nothing was changed anywhere, and nothing will be.
    NotApplied,
    /// The write may take effect in part or in whole, now or later.
    Unknown,
}

impl Outcome {
    /// Its text in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotApplied => "not_applied",
            Self::Unknown => "unknown",
        }
    }
}

/// True if a proxy may have made an earlier attempt of this request. The client sees only the last
/// response, see [`Problem::behind_retrying_proxy`].
pub fn is_behind_retrying_proxy(headers: &HeaderMap) -> bool {
    let value = headers.get(const { HeaderName::from_static(PROXY_RETRIES) });
    value.is_some_and(|value| value != "false")
}

macro_rules! error_table {
    ($($variant:ident $code:literal $status:literal $retryable:literal $title:literal, $doc:literal, $remedy:literal;)*) => {
        /// The kinds of error, as a closed set.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorCode {
            $(#[doc = $doc] $variant,)*
        }

        impl ErrorCode {
            /// Every code, in the order of the table.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The code's name on the wire.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $code,)* }
            }

            /// A few words for people, the same for every occurrence.
            pub fn title(self) -> &'static str {
                match self { $(Self::$variant => $title,)* }
            }

            /// One sentence for the documentation of the API.
            pub fn doc(self) -> &'static str {
                match self { $(Self::$variant => $doc,)* }
            }

            /// The caller's possible remedy, for the documentation of the API.
            pub fn remedy(self) -> &'static str {
                match self { $(Self::$variant => $remedy,)* }
            }

            /// True if the same request may succeed later without change, unless a single refusal
            /// says otherwise.
            pub fn retryable(self) -> bool {
                match self { $(Self::$variant => $retryable,)* }
            }

            /// The HTTP status as a number.
            pub fn status_number(self) -> u16 {
                match self { $(Self::$variant => $status,)* }
            }
        }
    };
}

error_table! {
    BadRequest "bad_request" 400 false "Malformed request",
        "The request is malformed and no more specific code applies.",
        "Correct the request; the detail says what is wrong with it.";
    BadHost "bad_host" 400 false "Host header missing or invalid",
        "HTTP/1.1 requires exactly one valid Host header.",
        "Send one Host header with the name, or name and port, of the router.";
    BadPercentEncoding "bad_percent_encoding" 400 false "Invalid percent-encoding",
        "Path or query has a '%' that is not followed by two hexadecimal digits.",
        "Percent-encode a literal '%' as %25.";
    BadParameter "bad_parameter" 400 false "Invalid query parameter",
        "A query parameter has a value outside its documented range; the detail names it.",
        "Use a value within the range.";
    UnknownParameter "unknown_parameter" 400 false "Unknown query parameter",
        "Unknown query parameter; the detail names it.",
        "Check the spelling, and whether the method supports the parameter.";
    DuplicateParameter "duplicate_parameter" 400 false "Query parameter given twice",
        "A query parameter was given more than once; the detail names it.",
        "Remove the duplicate.";
    DuplicateHeader "duplicate_header" 400 false "Header given twice",
        "A single-value header was repeated; the detail names it.",
        "Send the named header once.";
    BadHeader "bad_header" 400 false "Invalid header",
        "A header has an invalid value; the detail names it.",
        "Correct the value of the named header.";
    BadFraming "bad_framing" 400 false "Invalid message framing",
        "Transfer-Encoding is not just 'chunked', or a chunk of the body is malformed. The connection is closed.",
        "Send Content-Length or 'Transfer-Encoding: chunked'; look for a proxy that rewrites messages.";
    BadBucket "bad_bucket" 400 false "Invalid bucket name",
        "Bucket names are 1 to 64 of a-z, 0-9, '.', '_' and '-', and start with a letter or digit.",
        "Choose another bucket name.";
    ReservedBucket "reserved_bucket" 403 false "Reserved bucket name",
        "Bucket names that start with '_' belong to the system.",
        "Choose a bucket name that starts with a letter or digit.";
    EmptyKey "empty_key" 400 false "Empty key",
        "A key has at least one byte.",
        "Put the key after the bucket: /v1/kv/{bucket}/{key}.";
    KeyTooLong "key_too_long" 400 false "Key too long",
        "A key has at most 1,024 bytes after percent-decoding.",
        "Use a shorter key, for example a hash of the long one.";
    BadContext "bad_context" 400 false "Invalid causal context",
        "X-Atoll-Context is not a vector clock that this cluster issued for this bucket and key.",
        "Read the key again and use the context from that response, unchanged and for this key only.";
    ContextVersion "context_version" 400 false "Causal context of another version",
        "X-Atoll-Context was issued by a version of Atoll that this node does not understand.",
        "Read the key again and use the context from that response; finish a rolling upgrade.";
    BadJson "bad_json" 400 false "Invalid JSON",
        "The body is not one JSON value, repeats a key, or is nested too deeply.",
        "Send one JSON value in UTF-8, each key once.";
    TruncatedBody "truncated_body" 400 false "Body ended early",
        "The connection closed before the body was complete; nothing was stored.",
        "Check Content-Length, and send the complete body.";
    DigestMismatch "digest_mismatch" 400 false "Digest does not match",
        "The body does not match the digest header; nothing was stored.",
        "Recompute the digest and retry; check for a proxy that modifies the body.";
    BadFrame "bad_frame" 400 false "Invalid peer frame",
        "An internode message is malformed.",
        "Check that both processes run compatible versions; only Atoll sends such messages.";
    Unauthorized "unauthorized" 401 false "Credentials required",
        "Credentials are missing, unknown, expired or revoked.",
        "Send a valid API key: Authorization: Bearer atoll_…; see docs/security.md to create one.";
    Forbidden "forbidden" 403 false "Not permitted",
        "The credentials do not permit this operation.",
        "Use credentials that permit this, or ask for the permission.";
    ForeignOrigin "foreign_origin" 403 false "Origin not allowed",
        "A browser sent the request for a web page of another origin, or a local port without authentication was reached under a foreign host name.",
        "List the page's origin, or one with that host name, in the setting allowed_origins of the routers.";
    NotFound "not_found" 404 false "Not found",
        "The object or resource does not exist.",
        "Check the name, or create the object.";
    UnknownRoute "unknown_route" 404 false "No such route",
        "This process has no such route.",
        "Check path and port: objects are at /v1/kv/{bucket}/{key} of a router, port 7700 by default.";
    MethodNotAllowed "method_not_allowed" 405 false "Method not allowed",
        "The resource does not support this method; see the Allow header.",
        "Use one of the methods in Allow.";
    NotAcceptable "not_acceptable" 406 false "Not acceptable",
        "No representation of the resource matches Accept.",
        "Add one of the offered media types to Accept.";
    RequestTimeout "request_timeout" 408 false "Request too slow",
        "The body did not arrive in time. The connection is closed.",
        "Send the body faster, or allow more time with timeout_ms.";
    Conflict "conflict" 409 false "Conflict",
        "The request conflicts with the current state; the detail says how.",
        "Read the current state before you retry.";
    TooManySiblings "too_many_siblings" 409 false "Too many siblings",
        "The key has too many concurrent versions; write with the context of this response to merge them.",
        "Read the siblings, merge them, and write the result with the context of this response.";
    KeyDeleted "key_deleted" 409 false "Key deleted",
        "The bucket has delete_wins, and the key was deleted after the read that this write is based on.",
        "Treat the session as ended. To create the key again, read it and use the new context, or send none.";
    WrongType "wrong_type" 409 false "Wrong type",
        "The write does not match the type of the object, or of one of its fields.",
        "Send a CRDT update of the type that the detail names, or delete the object or drop the field first.";
    WrongCluster "wrong_cluster" 409 false "Wrong cluster",
        "The message belongs to another cluster.",
        "Check the configured seeds and addresses: they must belong to one cluster.";
    StaleIncarnation "stale_incarnation" 409 false "Stale incarnation",
        "A newer process has taken over this node ID; the older one is refused.",
        "Stop the older process: two of them run with the same node id.";
    StalePlan "stale_plan" 412 false "Plan out of date",
        "The membership changed since the plan (the preview of topology changes) was made.",
        "Review the new plan, and commit it by its hash.";
    ClockSkew "clock_skew" 409 true "Clocks too far apart",
        "A timestamp of the message is more than a minute off this node's clock.",
        "Synchronize the clocks, then retry.";
    FeedDisabled "feed_disabled" 409 false "Feed disabled",
        "The bucket has no change feed in this region.",
        "Set the bucket property feed_s.";
    Gone "gone" 410 false "Gone",
        "The addressed member, hint target or cursor no longer exists.",
        "Refresh the membership, or restart the listing.";
    CursorExpired "cursor_expired" 410 false "Cursor expired",
        "The change feed cannot continue from this cursor without a gap.",
        "Start again without a cursor, and with an empty copy.";
    PreconditionFailed "precondition_failed" 412 false "Precondition failed",
        "The If-Match or If-None-Match condition failed.",
        "Read the object again before you retry.";
    PayloadTooLarge "payload_too_large" 413 false "Body too large",
        "The body is larger than this route accepts.",
        "Send a smaller body; split large values.";
    UnsupportedMediaType "unsupported_media_type" 415 false "Unsupported media type",
        "Content-Type or Content-Encoding is not one that this route accepts.",
        "Send the documented Content-Type, and the body without Content-Encoding.";
    ExpectationFailed "expectation_failed" 417 false "Unknown expectation",
        "Only Expect: 100-continue is supported.",
        "Leave out Expect, or send 100-continue.";
    NotOwner "not_owner" 421 true "Not a replica of this key",
        "This node is not a replica of the key in its view of the ring; the detail names the ring version.",
        "Fetch the ring again and send the request to a replica of the key; routers do so automatically.";
    WrongNode "wrong_node" 421 true "Wrong node",
        "The message is for a node that previously had this address.",
        "Check DNS if it persists for more than a minute.";
    Unprocessable "unprocessable" 422 false "Invalid content",
        "The body is well-formed but its content is not valid for this route.",
        "Correct the content; the detail says which part.";
    IdempotencyMismatch "idempotency_mismatch" 422 false "Idempotency key reused",
        "The idempotency key was used before for another value or CRDT update.",
        "Use a new idempotency key for every new request.";
    ProtocolVersion "protocol_version" 426 false "Protocol version not supported",
        "The peer speaks a protocol version outside the stated range.",
        "Upgrade the older of the two processes.";
    TooManyRequests "too_many_requests" 429 true "Too many requests",
        "The caller exceeded its rate limit; Retry-After says when to try again.",
        "Honor Retry-After, and reduce the request rate.";
    HeaderTooLarge "header_too_large" 431 false "Request head too large",
        "The request line and headers exceed the size limit, or there are too many headers. The connection is closed.",
        "Send fewer or shorter headers, or shorten the path and query.";
    Internal "internal" 500 false "Internal error",
        "An unexpected server error occurred; the log has the request id.",
        "Look for the request id in the server's log and report it; a write may have been applied, so read before you retry.";
    NotImplemented "not_implemented" 501 false "Not implemented",
        "Some host runs a release that lacks this feature, or the upgrade is not finalized.",
        "Upgrade all hosts, then run `atoll upgrade finalize`, also in linked regions.";
    QuorumUnavailable "quorum_unavailable" 503 true "Quorum not reached",
        "Fewer replicas responded than the quorum requires; required and got give the counts.",
        "Retry, or lower the quorum; if the outcome is unknown, use the same idempotency key.";
    AbsenceUnconfirmed "absence_unconfirmed" 503 true "Absence not confirmed",
        "The key was not found, but too few primary replicas responded to confirm that it does not exist.",
        "Try again, or accept an unconfirmed result with notfound_ok.";
    Overloaded "overloaded" 503 true "Overloaded",
        "The cluster is too busy to finish the request in time. The status is 503 instead if a write may have been applied, at the connection limit, and between Atoll's own processes.",
        "Honor Retry-After, with jitter; add hosts if it persists.";
    NotReady "not_ready" 503 true "Not ready",
        "The node has not finished starting, or is stopping.",
        "Try again, or use another node.";
    StoreUnavailable "store_unavailable" 503 true "Store unavailable",
        "The node's store does not accept this operation now.",
        "Retry on another node; check the node's disk and log.";
    StoreFull "store_full" 503 true "Disk full",
        "The node's disk is full; reads and deletes still work.",
        "Retry on another node; add disk space, or delete data.";
    DeadlineExceeded "deadline_exceeded" 504 true "Deadline exceeded",
        "The deadline of the request passed before its quorum was reached, or before every queried node responded.",
        "Allow more time with timeout_ms; if the outcome is unknown, retry with the same idempotency key.";
}

impl ErrorCode {
    /// The HTTP status.
    pub fn status(self) -> StatusCode {
        StatusCode::from_u16(self.status_number()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// True if a refusal is about the coordinator and not about the request, so that another
    /// coordinator may do better.
    pub fn may_differ_elsewhere(self) -> bool {
        matches!(
            self,
            Self::Overloaded
                | Self::NotReady
                | Self::StoreUnavailable
                | Self::StoreFull
                | Self::Internal
                | Self::QuorumUnavailable
                | Self::AbsenceUnconfirmed
                | Self::WrongCluster
                | Self::StaleIncarnation
                | Self::ProtocolVersion
        )
    }

    /// The code with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str() == name)
    }

    /// The nearest code for a status that came without one of our codes.
    pub fn for_status(status: StatusCode) -> Self {
        match status.as_u16() {
            401 => Self::Unauthorized,
            403 => Self::Forbidden,
            404 => Self::NotFound,
            405 => Self::MethodNotAllowed,
            406 => Self::NotAcceptable,
            408 => Self::RequestTimeout,
            409 => Self::Conflict,
            410 => Self::Gone,
            412 => Self::PreconditionFailed,
            413 => Self::PayloadTooLarge,
            415 => Self::UnsupportedMediaType,
            417 => Self::ExpectationFailed,
            421 => Self::NotOwner,
            422 => Self::Unprocessable,
            426 => Self::ProtocolVersion,
            429 => Self::TooManyRequests,
            414 | 431 => Self::HeaderTooLarge,
            400..=499 => Self::BadRequest,
            501 => Self::NotImplemented,
            503 => Self::Overloaded,
            504 => Self::DeadlineExceeded,
            _ => Self::Internal,
        }
    }

    /// The effect of a refused write, unless a single refusal says otherwise. A 4xx never changed
    /// anything, and neither did a node that refused before it began.
    pub fn default_outcome(self) -> Outcome {
        match self {
            Self::Internal | Self::QuorumUnavailable | Self::DeadlineExceeded => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fmt::Write;

    use super::*;

    /// The codes are part of the API: the golden file changes only by added lines.
    #[test]
    fn the_table_matches_the_golden_file() {
        let mut table = String::new();
        for code in ErrorCode::ALL {
            writeln!(
                table,
                "{} {} {} {}",
                code.as_str(),
                code.status_number(),
                if code.retryable() { "retryable" } else { "final" },
                code.default_outcome().as_str()
            )
            .unwrap();
        }
        assert_eq!(table, include_str!("../../tests/golden/error_codes.txt"));
    }

    #[test]
    fn codes_are_distinct_and_parse_back() {
        let names: BTreeSet<_> = ErrorCode::ALL.iter().map(|c| c.as_str()).collect();
        assert_eq!(names.len(), ErrorCode::ALL.len());
        for &code in ErrorCode::ALL {
            assert_eq!(ErrorCode::parse(code.as_str()), Some(code));
            assert_eq!(code.status().as_u16(), code.status_number());
            assert!(code.status().is_client_error() || code.status().is_server_error());
            let class = ErrorCode::for_status(code.status()).status();
            assert_eq!(class.as_u16() / 100, code.status_number() / 100, "{code:?}");
        }
        assert_eq!(ErrorCode::parse("nope"), None);
    }
}
