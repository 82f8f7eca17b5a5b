//! One refusal: a code of the table, and the details of this occurrence. On the wire it is
//! `application/problem+json` (RFC 9457), and it can be read back from a peer's response.
//!
//! Invariants: a response has at most `ERROR_BYTES_MAX` bytes. A 4xx is `not_applied`, unless a
//! proxy retries. Input
//! of the caller is repeated only through [`escape_echo`].

use std::fmt;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use dynamo_core::limits::ERROR_BYTES_MAX;
use http::header::{
    ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue,
    RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use super::error::{ErrorCode, Outcome};
use crate::limits::ERROR_DETAIL_BYTES_MAX;
pub use crate::text::escape_echo;

/// The media type of every error response.
pub(crate) const PROBLEM_JSON: HeaderValue = HeaderValue::from_static("application/problem+json");

/// Prefix of the `type` of a problem; the code follows, which is also its anchor in
/// `docs/errors.md`. It is a name and not an address (RFC 9457, section 3.1.1): nobody fetches it,
/// and it stays the same if the documentation moves.
const TYPE_PREFIX: &str = "https://atoll.example/errors#";

/// Default number of seconds after which a refused caller may try again.
const RETRY_AFTER_S_DEFAULT: u32 = 1;

/// The response of one replica, in a refusal for want of a quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaResult {
    /// Node id of the replica.
    pub node: String,
    /// The result in one word: `ok`, `timeout`, or an error code.
    pub result: String,
}

/// A refusal on its way to the caller. It is boxed so that `Result<T, Problem>` stays small.
#[derive(Clone, PartialEq)]
pub struct Problem(Box<Fields>);

#[derive(Debug, Clone, PartialEq)]
struct Fields {
    code: ErrorCode,
    status: StatusCode,
    detail: String,
    outcome: Outcome,
    retryable: bool,
    required: Option<u32>,
    got: Option<u32>,
    versions: Option<(u32, u32)>,
    replicas: Vec<ReplicaResult>,
    request_id: Option<String>,
    headers: HeaderMap,
}

/// The JSON of a problem. It is also read from peers, so only the fields that we always send are
/// required.
#[derive(Debug, Serialize, Deserialize)]
struct Wire<'a> {
    #[serde(rename = "type", default)]
    kind: String,
    #[serde(default)]
    title: std::borrow::Cow<'a, str>,
    status: u16,
    code: std::borrow::Cow<'a, str>,
    #[serde(default)]
    detail: String,
    outcome: Outcome,
    #[serde(default)]
    retryable: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    required: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    got: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    min: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replicas: Vec<ReplicaResult>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
}

impl Problem {
    /// A refusal with the status, effect and retryability of the table. `detail` is one sentence
    /// for people; it is cut at `ERROR_DETAIL_BYTES_MAX`.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        let mut detail = detail.into();
        truncate(&mut detail, ERROR_DETAIL_BYTES_MAX);
        let mut problem = Self(Box::new(Fields {
            code,
            status: code.status(),
            detail,
            outcome: code.default_outcome(),
            retryable: code.retryable(),
            required: None,
            got: None,
            versions: None,
            replicas: Vec::new(),
            request_id: None,
            headers: HeaderMap::new(),
        }));
        match code {
            ErrorCode::Overloaded | ErrorCode::TooManyRequests => {
                problem = problem.retry_after_s(RETRY_AFTER_S_DEFAULT);
            }
            ErrorCode::Unauthorized => {
                problem = problem
                    .header(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"atoll\""));
            }
            _ => {}
        }
        problem
    }

    /// Replaces the detail. It is cut as in [`Self::new`].
    pub fn with_detail(mut self, mut detail: String) -> Self {
        truncate(&mut detail, ERROR_DETAIL_BYTES_MAX);
        self.0.detail = detail;
        self
    }

    /// Sets the effect of a refused write. A 4xx stays `not_applied`.
    pub fn outcome(mut self, outcome: Outcome) -> Self {
        if !self.0.status.is_client_error() {
            self.0.outcome = outcome;
        }
        self
    }

    /// The refusal as a client gets it. Load that was shed without any effect has the status 429:
    /// clients wait after it and proxies pass it on, while both retry a 503 at once.
    pub fn for_client(mut self) -> Self {
        if self.0.code == ErrorCode::Overloaded && self.0.outcome == Outcome::NotApplied {
            self.0.status = StatusCode::TOO_MANY_REQUESTS;
        }
        self
    }

    /// The refusal of a write of which a proxy may have made an earlier attempt. That attempt was
    /// refused too only if the request itself is at fault, not the state of the object or the load.
    pub fn behind_retrying_proxy(mut self) -> Self {
        if !self.0.status.is_client_error()
            || matches!(self.0.status.as_u16(), 404 | 409 | 412 | 429)
        {
            self.0.outcome = Outcome::Unknown;
        }
        self
    }

    /// The refusal of a write if another attempt of it may have been applied. A 4xx would promise
    /// that nothing was changed, so it becomes a 504 that names the original code.
    pub fn beside_unknown_attempt(self) -> Self {
        if !self.0.status.is_client_error() {
            return self.outcome(Outcome::Unknown);
        }
        let detail = format!(
            "one node refused the write with {}; another may have applied it but did not respond",
            self.0.code.as_str()
        );
        Self::new(ErrorCode::DeadlineExceeded, detail).outcome(Outcome::Unknown)
    }

    /// Overrides the table: states that a retry may help, or that it cannot.
    pub fn retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = retryable;
        self
    }

    /// Adds the number of replicas that were required, and of those that responded.
    pub fn counts(mut self, required: u32, got: u32) -> Self {
        self.0.required = Some(required);
        self.0.got = Some(got);
        self
    }

    /// Adds the supported protocol versions, for `protocol_version`.
    pub fn versions(mut self, min: u32, max: u32) -> Self {
        self.0.versions = Some((min, max));
        self
    }

    /// Adds the response of each replica. For operators only; the caller decides who is one.
    pub fn replicas(mut self, replicas: Vec<ReplicaResult>) -> Self {
        self.0.replicas = replicas;
        self
    }

    /// Sets the id of the refused request. The server adds it if it is missing.
    pub fn request_id(mut self, id: impl Into<String>) -> Self {
        self.0.request_id = Some(id.into());
        self
    }

    /// Adds the methods of the resource, for 405.
    pub fn allow(self, methods: &'static str) -> Self {
        self.header(ALLOW, HeaderValue::from_static(methods))
    }

    /// Sets the seconds after which the caller may try again.
    pub fn retry_after_s(self, seconds: u32) -> Self {
        self.header(RETRY_AFTER, HeaderValue::from(seconds))
    }

    /// Closes the connection after the response.
    pub fn close(self) -> Self {
        self.header(CONNECTION, HeaderValue::from_static("close"))
    }

    /// Adds a header to the response, for example the current context beside `too_many_siblings`.
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.insert(name, value);
        self
    }

    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    /// The HTTP status.
    pub fn status(&self) -> StatusCode {
        self.0.status
    }

    /// The sentence for people.
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// The effect of the refused write.
    pub fn known_outcome(&self) -> Outcome {
        self.0.outcome
    }

    /// True if the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }

    /// `(required, got)` if both are stated.
    pub fn known_counts(&self) -> Option<(u32, u32)> {
        self.0.required.zip(self.0.got)
    }

    /// The response of each replica; empty if not stated.
    pub fn known_replicas(&self) -> &[ReplicaResult] {
        &self.0.replicas
    }

    /// The id of the refused request, if stated.
    pub fn known_request_id(&self) -> Option<&str> {
        self.0.request_id.as_deref()
    }

    /// Extra headers of the response.
    pub fn headers(&self) -> &HeaderMap {
        &self.0.headers
    }

    /// True if `body` is a problem as Atoll writes it.
    pub(crate) fn is_document(body: &[u8]) -> bool {
        serde_json::from_slice::<Wire<'_>>(body).is_ok()
    }

    /// Reads the refusal in a peer's response. It never fails: a response without a readable
    /// problem becomes the nearest code for its status, with `unknown` effect unless it is a 4xx.
    /// Of the peer's headers only `Retry-After` is kept.
    pub fn from_response(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let wire: Option<Wire<'_>> =
            if body.len() <= ERROR_BYTES_MAX { serde_json::from_slice(body).ok() } else { None };
        let mut problem = match wire {
            Some(wire) => Self::from_wire(status, wire),
            None => {
                let code = ErrorCode::for_status(status);
                let mut problem = Self::new(code, format!("a peer returned {}", status.as_u16()));
                problem.0.status = status;
                problem.outcome(Outcome::Unknown)
            }
        };
        if let Some(value) = headers.get(RETRY_AFTER) {
            problem.0.headers.insert(RETRY_AFTER, value.clone());
        }
        problem
    }

    fn from_wire(status: StatusCode, wire: Wire<'_>) -> Self {
        let code = ErrorCode::parse(&wire.code).unwrap_or_else(|| ErrorCode::for_status(status));
        let mut problem = Self::new(code, wire.detail);
        problem.0.status = status;
        problem.0.required = wire.required;
        problem.0.got = wire.got;
        problem.0.versions = wire.min.zip(wire.max);
        problem.0.replicas = wire.replicas;
        problem.0.request_id = wire.request_id;
        problem.outcome(wire.outcome).retryable(wire.retryable)
    }

    /// The JSON, of at most `ERROR_BYTES_MAX` bytes. If it is too long, the replica results are
    /// removed first, then the detail is halved.
    pub fn to_json(&self) -> Vec<u8> {
        let fields = &self.0;
        let mut wire = Wire {
            kind: format!("{TYPE_PREFIX}{}", fields.code.as_str()),
            title: fields.code.title().into(),
            status: fields.status.as_u16(),
            code: fields.code.as_str().into(),
            detail: fields.detail.clone(),
            outcome: fields.outcome,
            retryable: fields.retryable,
            required: fields.required,
            got: fields.got,
            min: fields.versions.map(|(min, _)| min),
            max: fields.versions.map(|(_, max)| max),
            replicas: fields.replicas.clone(),
            request_id: fields.request_id.clone(),
        };
        loop {
            // There are only strings and numbers, so encoding cannot fail. An empty body would
            // still be correct.
            let mut json = Vec::with_capacity(ERROR_BYTES_MAX / 2);
            serde_json::to_writer(&mut json, &wire).ok();
            if json.len() <= ERROR_BYTES_MAX {
                return json;
            }
            if wire.replicas.pop().is_none() {
                let half = wire.detail.len() / 2;
                if half == 0 {
                    wire.request_id = None;
                }
                truncate(&mut wire.detail, half);
            }
        }
    }
}

impl fmt::Debug for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.code.as_str(), self.0.detail)
    }
}

impl std::error::Error for Problem {}

/// The problem behind a response, kept in its extensions so that the server can add the request id.
#[derive(Clone)]
pub(crate) struct ResponseProblem(Arc<Problem>);

impl ResponseProblem {
    /// Changes the problem of `response`, if it has one, and encodes it again.
    pub(crate) fn change(response: &mut Response, change: impl FnOnce(Problem) -> Problem) {
        let Some(Self(problem)) = response.extensions_mut().remove() else { return };
        let problem = change(Arc::unwrap_or_clone(problem));
        let json = problem.to_json();
        *response.status_mut() = problem.status();
        response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(json.len()));
        *response.body_mut() = Body::from(json);
        response.extensions_mut().insert(Self(Arc::new(problem)));
    }

    pub(crate) fn of(response: &Response) -> Option<&Problem> {
        response.extensions().get::<Self>().map(|problem| &*problem.0)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let json = self.to_json();
        let mut response = Response::new(Body::empty());
        *response.status_mut() = self.0.status;
        *response.headers_mut() = self.0.headers.clone();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, PROBLEM_JSON);
        // Caches may store a 404 and some other responses unless told otherwise.
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        headers.insert(CONTENT_LENGTH, HeaderValue::from(json.len()));
        *response.body_mut() = Body::from(json);
        response.extensions_mut().insert(ResponseProblem(Arc::new(self)));
        response
    }
}

/// Cuts `text` to at most `bytes`, at a character boundary.
fn truncate(text: &mut String, bytes: usize) {
    text.truncate(text.floor_char_boundary(bytes));
}

#[cfg(test)]
mod tests {
    use dynamo_core::limits::ECHO_BYTES_MAX;

    use super::*;

    #[test]
    fn every_code_round_trips_and_stays_small() {
        for &code in ErrorCode::ALL {
            let long = "\u{1}é".repeat(2000);
            let replicas = (0..20)
                .map(|i| ReplicaResult { node: format!("{i:032x}"), result: "timeout".into() })
                .collect();
            let problem = Problem::new(code, long)
                .outcome(Outcome::Unknown)
                .counts(2, 1)
                .replicas(replicas)
                .request_id("r".repeat(64));
            let json = problem.to_json();
            assert!(json.len() <= ERROR_BYTES_MAX, "{code:?}: {}", json.len());
            let back = Problem::from_response(code.status(), &HeaderMap::new(), &json);
            assert_eq!(back.code(), code);
            assert_eq!(back.known_counts(), Some((2, 1)));
            let expected =
                if code.status_number() < 500 { Outcome::NotApplied } else { Outcome::Unknown };
            assert_eq!(back.known_outcome(), expected, "{code:?}");
        }
    }

    #[test]
    fn an_answer_without_a_problem_becomes_a_refusal() {
        let cases: [(u16, &[u8], ErrorCode, Outcome); 5] = [
            (502, b"<html>bad gateway</html>", ErrorCode::Internal, Outcome::Unknown),
            (503, b"", ErrorCode::Overloaded, Outcome::Unknown),
            (404, b"{}", ErrorCode::NotFound, Outcome::NotApplied),
            (
                409,
                br#"{"status":409,"code":"from_the_future","outcome":"unknown"}"#,
                ErrorCode::Conflict,
                Outcome::NotApplied,
            ),
            (
                503,
                br#"{"status":503,"code":"quorum_unavailable","outcome":"not_applied"}"#,
                ErrorCode::QuorumUnavailable,
                Outcome::NotApplied,
            ),
        ];
        for (status, body, code, outcome) in cases {
            let status = StatusCode::from_u16(status).unwrap();
            let problem = Problem::from_response(status, &HeaderMap::new(), body);
            assert_eq!((problem.code(), problem.status()), (code, status));
            assert_eq!(problem.known_outcome(), outcome, "{status}");
        }
    }

    #[test]
    fn refusal_beside_an_unknown_attempt_has_unknown_outcome() {
        for &code in ErrorCode::ALL {
            let problem = Problem::new(code, "no").beside_unknown_attempt();
            assert_eq!(problem.known_outcome(), Outcome::Unknown, "{code:?}");
            assert!(problem.status().is_server_error(), "{code:?}");
            let is_named = problem.detail().contains(code.as_str());
            assert_eq!(is_named, code.status().is_client_error(), "{code:?}: {problem}");
        }
    }

    #[test]
    fn input_is_escaped_and_cut() {
        assert_eq!(escape_echo(b"a\r\n\x1b[31m\xff"), "a\\r\\n\\x1b[31m\\xff");
        assert!(escape_echo(&[0u8; 1000]).len() <= ECHO_BYTES_MAX);
        assert_eq!(escape_echo(&[b'a'; 1000]).len(), ECHO_BYTES_MAX);
    }

    #[test]
    fn the_required_headers_are_present() {
        let has = |problem: Problem, name: HeaderName| {
            problem.into_response().headers().contains_key(name)
        };
        assert!(has(Problem::new(ErrorCode::Overloaded, ""), RETRY_AFTER));
        assert!(has(Problem::new(ErrorCode::TooManyRequests, ""), RETRY_AFTER));
        assert!(has(Problem::new(ErrorCode::Unauthorized, ""), WWW_AUTHENTICATE));
        assert!(has(Problem::new(ErrorCode::MethodNotAllowed, "").allow("GET"), ALLOW));
        assert!(has(Problem::new(ErrorCode::BadFraming, "").close(), CONNECTION));
    }
}
