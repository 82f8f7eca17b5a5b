//! Errors, and their meaning for a write. A client of an eventually consistent store must always be
//! able to determine whether a write may have been applied.

use std::fmt;
use std::time::Duration;

use dynamo_core::limits::ECHO_BYTES_MAX;
use dynamo_core::wire::headers;
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::transport::exchange::{Answer, ExchangeError, Kind};

/// The content type of a problem document.
pub(crate) const PROBLEM_JSON: &str = "application/problem+json";

/// The fate of a failed write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// No replica was changed, and none will be.
    NotApplied,
    /// The write may have happened in part or in whole, or may still happen.
    Unknown,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotApplied => "not_applied",
            Self::Unknown => "unknown",
        })
    }
}

/// The response of one replica, in a refusal because of a missed quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaResult {
    /// Node id of the replica.
    pub node: String,
    /// `ok`, `timeout`, or an error code.
    pub result: String,
}

/// A refusal by the server: its `application/problem+json` document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// The machine-readable code, for example `quorum_unavailable`.
    pub code: String,
    /// A few words, the same for every occurrence of the code.
    #[serde(default)]
    pub title: String,
    /// One sentence about this occurrence.
    #[serde(default)]
    pub detail: String,
    /// `Unknown` if the refused write may have happened, as far as this response knows.
    pub outcome: Outcome,
    /// True if the same request may succeed later.
    #[serde(default)]
    pub retryable: bool,
    /// Number of responses that were needed, if a quorum was missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required: Option<u32>,
    /// Number of responses that came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub got: Option<u32>,
    /// The response of each replica, if the server sends them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ReplicaResult>,
    /// The id of the request in the server's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Time to wait before the next attempt, if the server sends one.
    #[serde(skip)]
    pub retry_after: Option<Duration>,
    /// The present context of the key, if the refusal carries one (`too_many_siblings`,
    /// `precondition_failed`).
    #[serde(skip)]
    pub context: Option<Context>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.code, self.status)?;
        if let (Some(required), Some(got)) = (self.required, self.got) {
            write!(f, ", {got} of {required}")?;
        }
        if !self.detail.is_empty() {
            write!(f, ": {}", self.detail)?;
        }
        Ok(())
    }
}

impl Problem {
    /// Reads the refusal in a response. This never fails. A response without a readable document
    /// (for example from a proxy) becomes a problem with the code `http_<status>`. Its outcome is
    /// unknown unless the status is below 500.
    pub(crate) fn of(answer: &Answer) -> Self {
        let status = answer.status.as_u16();
        let document = Self::document(answer);
        // A 429 is `unknown` if a proxy may have made an earlier attempt.
        let has_outcome = status >= 500 || (status == 429 && document.is_some());
        let mut problem = document.unwrap_or_else(|| Self::without_document(status));
        problem.status = status;
        if !has_outcome {
            problem.outcome = Outcome::NotApplied;
        }
        problem.retry_after = answer
            .text(http::header::RETRY_AFTER.as_str())
            .and_then(|seconds| seconds.parse().ok())
            .map(Duration::from_secs);
        problem.context = answer.text(headers::CONTEXT).map(Context::from_token);
        if problem.request_id.is_none() {
            problem.request_id = answer.text(headers::REQUEST_ID).map(str::to_owned);
        }
        problem
    }

    /// The problem document of a response, if it has one.
    pub(crate) fn document(answer: &Answer) -> Option<Self> {
        answer.text("content-type").filter(|name| name.starts_with(PROBLEM_JSON))?;
        serde_json::from_slice(&answer.body).ok()
    }

    fn without_document(status: u16) -> Self {
        Self {
            status,
            code: format!("http_{status}"),
            title: String::new(),
            detail: "the response carries no problem document; is this an Atoll endpoint?"
                .to_owned(),
            outcome: Outcome::Unknown,
            retryable: matches!(status, 429 | 502..=504),
            required: None,
            got: None,
            replicas: Vec::new(),
            request_id: None,
            retry_after: None,
            context: None,
        }
    }
}

/// The reason why a call failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration of the client is not valid.
    #[error("invalid client configuration: {0}")]
    Config(String),
    /// The bucket or key is not a valid name; nothing was sent.
    #[error("invalid name: {0}")]
    Name(#[from] dynamo_core::key::NameError),
    /// A parameter is not valid; nothing was sent.
    #[error("invalid {name}: {reason}")]
    Parameter {
        /// Name of the parameter.
        name: String,
        /// The reason why it is not valid.
        reason: String,
    },
    /// The server refused.
    #[error("{problem}")]
    Refused {
        /// The server's reason.
        problem: Box<Problem>,
        /// `Unknown` if the write may have happened, earlier attempts of the same call included.
        outcome: Outcome,
    },
    /// No endpoint responded.
    #[error("no endpoint responded after {attempts} attempts; the last one, {endpoint}: {reason}")]
    Unreachable {
        /// The endpoint that was tried last.
        endpoint: String,
        /// The reason why it did not respond.
        reason: String,
        /// Number of attempts.
        attempts: usize,
        /// `Unknown` if the write may have happened.
        outcome: Outcome,
    },
    /// The call's own timeout passed without a response.
    #[error("no response within {} ms", timeout.as_millis())]
    Timeout {
        /// The timeout.
        timeout: Duration,
        /// `Unknown` if the write may have happened.
        outcome: Outcome,
    },
    /// A response that this client does not understand.
    #[error("unexpected response: {reason}")]
    BadAnswer {
        /// The reason why the response is not understood.
        reason: String,
        /// `Unknown` if the write may have happened.
        outcome: Outcome,
    },
    /// There are several versions, but the call asked for one.
    #[error("{count} concurrent versions; read them all and put the merged one")]
    Siblings {
        /// Number of versions.
        count: usize,
        /// The context that supersedes them all.
        context: Option<Context>,
    },
    /// The merge function of an update refused the versions.
    #[error("the versions cannot be merged: {0}")]
    Merge(String),
    /// An update met concurrent writers in every one of its rounds.
    #[error("gave up after {rounds} rounds against concurrent writers: {last}")]
    Contention {
        /// Number of rounds.
        rounds: usize,
        /// The error of the last round.
        last: Box<Self>,
    },
    /// A direct mode could not get the ring from any endpoint.
    #[error("the ring is not known yet: {0}")]
    NoRing(String),
}

impl Error {
    /// `Unknown` if the failed write may have happened. `NotApplied` for reads.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused { outcome, .. }
            | Self::Unreachable { outcome, .. }
            | Self::Timeout { outcome, .. }
            | Self::BadAnswer { outcome, .. } => *outcome,
            Self::Contention { last, .. } => last.outcome(),
            Self::Config(_)
            | Self::Name(_)
            | Self::Parameter { .. }
            | Self::Siblings { .. }
            | Self::Merge(_)
            | Self::NoRing(_) => Outcome::NotApplied,
        }
    }

    /// True if the same call may succeed later without change. A put whose outcome is unknown is
    /// safe to repeat with the same idempotency key.
    #[must_use]
    pub fn retryable(&self) -> bool {
        match self {
            Self::Refused { problem, .. } => problem.retryable,
            Self::Unreachable { .. }
            | Self::Timeout { .. }
            | Self::Contention { .. }
            | Self::NoRing(_) => true,
            _ => false,
        }
    }

    /// The server's refusal, if the error is one.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused { problem, .. } => Some(problem),
            Self::Contention { last, .. } => last.problem(),
            _ => None,
        }
    }

    /// The server's error code, if the error is a refusal. Every error has a [`name`](Self::name).
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        self.problem().map(|problem| problem.code.as_str())
    }

    /// The code of any error, the same as in the clients for Python and JavaScript: the server's
    /// [`code`](Self::code), or `unreachable`, `timeout`, `bad_answer`, `siblings`,
    /// `invalid_argument` or `merge_failed`.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Refused { problem, .. } => &problem.code,
            Self::Contention { last, .. } => last.name(),
            Self::Unreachable { .. } | Self::NoRing(_) => "unreachable",
            Self::Timeout { .. } => "timeout",
            Self::BadAnswer { .. } => "bad_answer",
            Self::Siblings { .. } => "siblings",
            Self::Config(_) | Self::Name(_) | Self::Parameter { .. } => "invalid_argument",
            Self::Merge(_) => "merge_failed",
        }
    }

    /// The pause that the server has asked for. Zero if there is none.
    pub(crate) fn retry_after(&self) -> Duration {
        self.problem().and_then(|problem| problem.retry_after).unwrap_or_default()
    }

    /// True for the errors of a router that has not yet noticed an outage of its region.
    pub(crate) fn may_be_outage(&self) -> bool {
        matches!(
            self.code(),
            Some("quorum_unavailable" | "absence_unconfirmed" | "store_unavailable" | "not_ready")
        )
    }

    /// The refusal of `answer` to a request of `kind`.
    pub(crate) fn refused(answer: &Answer, kind: Kind) -> Self {
        let problem = Problem::of(answer);
        let outcome = if kind == Kind::Read { Outcome::NotApplied } else { problem.outcome };
        Self::Refused { problem: Box::new(problem), outcome }
    }

    /// The failure to get a response from `endpoint` to a request of `kind`.
    pub(crate) fn unanswered(endpoint: &str, error: &ExchangeError, kind: Kind) -> Self {
        let applied = match error {
            ExchangeError::Connect(_) | ExchangeError::Url(_) => false,
            ExchangeError::Broken(_) | ExchangeError::TooLarge(_) => kind != Kind::Read,
        };
        let outcome = if applied { Outcome::Unknown } else { Outcome::NotApplied };
        let reason = summary(error);
        if matches!(error, ExchangeError::TooLarge(_)) {
            return Self::BadAnswer { reason, outcome };
        }
        Self::Unreachable { endpoint: endpoint.to_owned(), reason, attempts: 1, outcome }
    }

    /// Notes that an earlier attempt of the same call may have been applied.
    pub(crate) fn or_unknown(self, maybe_applied: bool) -> Self {
        if maybe_applied { self.with_outcome(Outcome::Unknown) } else { self }
    }

    /// The same error with another outcome, if it is of a kind that has one.
    pub(crate) fn with_outcome(mut self, changed: Outcome) -> Self {
        if let Self::Refused { outcome, .. }
        | Self::Unreachable { outcome, .. }
        | Self::Timeout { outcome, .. }
        | Self::BadAnswer { outcome, .. } = &mut self
        {
            *outcome = changed;
        }
        self
    }

    /// Notes the number of attempts that the call took.
    pub(crate) fn after(mut self, made: usize) -> Self {
        if let Self::Unreachable { attempts, .. } = &mut self {
            *attempts = made;
        }
        self
    }
}

/// The text of an error and of its root cause. The errors between them only repeat the address.
fn summary(error: &dyn std::error::Error) -> String {
    let mut root = error;
    while let Some(cause) = root.source() {
        root = cause;
    }
    let (text, cause) = (error.to_string(), root.to_string());
    if text == cause { text } else { format!("{text}: {cause}") }
}

/// At most 64 escaped bytes of a server's response, safe to show in a message.
pub(crate) fn echo(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        let escaped = byte.escape_ascii();
        if text.len() + escaped.len() > ECHO_BYTES_MAX {
            break;
        }
        text.extend(escaped.map(char::from));
    }
    text
}
