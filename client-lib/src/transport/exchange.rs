//! One HTTP exchange with one address: its request, its response and its errors.

use std::time::SystemTime;

use bytes::Bytes;
use dynamo_core::time::WallMs;
use http::header::{HeaderMap, HeaderValue};
use http::{Method, StatusCode};

use crate::error::{Error, Problem};
use crate::limits::ANSWER_BYTES_MAX;
use crate::trace::Trace;

const REQUIRE_SERVING: &str = "x-atoll-require-serving";

/// The effect of a request, which decides if it may be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Changes nothing. A refusal or a lost response has no effect on the store.
    Read,
    /// Changes something, and names the change so that a repetition is applied once.
    NamedWrite,
    /// Changes something, and a repetition might change it again. It is repeated only if it
    /// certainly did not arrive.
    Write,
}

/// How long a response may take before that is a sign of trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Single,
    /// Many operations, which may need much of the timeout.
    Batch,
    /// Waits for a change, so silence is normal.
    Watch,
}

/// The deadline header that the receiver reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadlineHeader {
    /// A router: `X-Atoll-Timeout-Ms`.
    Client,
    /// A storage node: `X-Atoll-Deadline-Ms`.
    Peer,
    /// The route reads no deadline.
    None,
}

/// A request that can be sent to any address, any number of times.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: Method,
    /// Path and query, percent-encoded.
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) kind: Kind,
    pub(crate) deadline: DeadlineHeader,
    pub(crate) pace: Pace,
    /// A longer response is refused while it arrives.
    pub(crate) answer_bytes_max: usize,
    pub(crate) trace: Trace,
}

impl Request {
    /// A request without headers and body.
    pub(crate) fn new(method: Method, path: impl Into<String>, kind: Kind) -> Self {
        Self {
            method,
            path: path.into(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            kind,
            deadline: DeadlineHeader::None,
            pace: Pace::Single,
            answer_bytes_max: ANSWER_BYTES_MAX,
            trace: Trace::default(),
        }
    }

    /// Asks the router to refuse the request unless it meets `level`: `region` or `caught-up`.
    pub(crate) fn require_serving(&mut self, level: &'static str) {
        self.headers.insert(REQUIRE_SERVING, HeaderValue::from_static(level));
    }

    pub(crate) fn requires_serving(&self) -> bool {
        self.headers.contains_key(REQUIRE_SERVING)
    }

    /// Adds the header `name`.
    ///
    /// Fails with [`Error::Parameter`] if `value` cannot be a header value.
    pub(crate) fn header(&mut self, name: &'static str, value: &str) -> Result<(), Error> {
        let value = HeaderValue::from_str(value).map_err(|_| Error::Parameter {
            name: name.to_owned(),
            reason: "contains characters not allowed in a header".to_owned(),
        })?;
        self.headers.insert(name, value);
        Ok(())
    }
}

/// The time of the wall clock.
pub(crate) fn wall_now() -> WallMs {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// A complete response.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// True if another attempt of the same call may have applied the write.
    pub(crate) in_doubt: bool,
}

impl Answer {
    /// True if a proxy says that it cannot reach the endpoint. That is no sign of life.
    pub(crate) fn is_from_proxy(&self) -> bool {
        matches!(self.status.as_u16(), 502..=504) && Problem::document(self).is_none()
    }

    /// True if the router refused because of [`Request::require_serving`].
    pub(crate) fn is_not_serving(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
            && self.headers.contains_key("x-atoll-not-serving")
    }

    /// The text of a header. `None` if it is missing or not text.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

/// The reason why there is no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    /// No connection: the request certainly did not arrive.
    #[error("cannot connect")]
    Connect(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The connection broke after it was made: the request may have arrived.
    #[error("connection lost")]
    Broken(#[source] hyper::Error),
    /// The response is larger than allowed.
    #[error("the response is longer than {0} bytes")]
    TooLarge(usize),
    /// The address and path are not a URL.
    #[error("not a valid URL")]
    Url(#[source] http::Error),
}
