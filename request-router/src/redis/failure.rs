//! The errors of commands. Clients repeat a command after `TRYAGAIN`, so only a command without any
//! effect gets it.

use std::fmt::Display;

use service_kit::http::error::{ErrorCode, Outcome, Problem};

/// The kind of a failure, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The command is wrong, or not supported.
    Refused,
    /// The client lacks a key or a scope, or is over a rate.
    Denied,
    /// The cluster could not do it, and nothing was applied.
    Unavailable,
    /// It may have been applied, in whole or in part.
    Unknown,
}

impl Cause {
    pub(super) const ALL: [Self; 4] =
        [Self::Refused, Self::Denied, Self::Unavailable, Self::Unknown];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Denied => "denied",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    /// The error as the client gets it.
    pub(super) text: String,
    /// True if Redis would have run the command, and Atoll never will.
    pub(super) is_unsupported: bool,
}

impl Failure {
    /// A refusal of the kind `ERR`.
    pub(super) fn refused(reason: impl Display) -> Self {
        Self::of_kind("ERR", reason)
    }

    /// The refusal of a data command that Redis would run. The first sentence of `reason` is
    /// logged, so it must not contain a key: that may be a session ID.
    pub(super) fn unsupported(reason: impl Display) -> Self {
        Self { is_unsupported: true, ..Self::refused(reason) }
    }

    /// A refusal whose first word is `kind`.
    pub(super) fn of_kind(kind: &str, reason: impl Display) -> Self {
        Self { cause: Cause::Refused, text: format!("{kind} {reason}"), is_unsupported: false }
    }

    pub(super) fn denied(kind: &str, reason: impl Display) -> Self {
        Self { cause: Cause::Denied, ..Self::of_kind(kind, reason) }
    }

    /// True if the cluster is at fault.
    pub(super) fn is_server_error(&self) -> bool {
        matches!(self.cause, Cause::Unavailable | Cause::Unknown)
    }

    pub(super) fn syntax() -> Self {
        Self::refused("syntax error")
    }

    pub(super) fn no_integer() -> Self {
        Self::refused("value is not an integer or out of range")
    }

    pub(super) fn overflow() -> Self {
        Self::refused("increment or decrement would overflow")
    }

    pub(super) fn wrong_type() -> Self {
        Self::of_kind("WRONGTYPE", "Operation against a key holding the wrong kind of value")
    }

    pub(super) fn no_key() -> Self {
        Self::denied("NOAUTH", "Authentication required. Send an API key as the password.")
    }

    /// The same failure, of a command that may have written something before.
    pub(super) fn after_write(self) -> Self {
        if self.cause == Cause::Unknown {
            return self;
        }
        let reason = format!("the command may have been applied in part: {}", self.reason());
        Self { cause: Cause::Unknown, ..Self::refused(reason) }
    }

    /// The text after the first word.
    fn reason(&self) -> &str {
        self.text.split_once(' ').map_or("", |(_, reason)| reason)
    }

    /// The first sentence of the reason.
    pub(super) fn summary(&self) -> &str {
        self.reason().split(". ").next().unwrap_or_default()
    }

    /// The same failure as `redis.distinct_errors` reports it. phpredis returns `false` for `ERR`,
    /// and throws for prefixes that it does not know.
    pub(super) fn with_distinct_prefix(self) -> Self {
        let prefix = match self.cause {
            _ if !self.text.starts_with("ERR ") => return self,
            _ if self.is_unsupported => "UNSUPPORTED",
            Cause::Unknown => "UNKNOWN",
            Cause::Unavailable => "UNAVAILABLE",
            Cause::Refused | Cause::Denied => return self,
        };
        Self { text: format!("{prefix} {}", self.reason()), ..self }
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        let (code, detail) = (problem.code().as_str(), problem.detail());
        match problem.code() {
            ErrorCode::Unauthorized => Self::no_key(),
            ErrorCode::Forbidden => Self::denied("NOPERM", detail),
            ErrorCode::TooManyRequests => Self::denied("TRYAGAIN", detail),
            ErrorCode::WrongType => Self::wrong_type(),
            ErrorCode::KeyDeleted => Self::refused(detail),
            _ if problem.status().is_client_error() => Self::unsupported(detail),
            _ if problem.known_outcome() == Outcome::Unknown => Self {
                cause: Cause::Unknown,
                text: format!("ERR the write may or may not have been applied: {detail} ({code})"),
                is_unsupported: false,
            },
            _ => {
                let kind = if problem.is_retryable() { "TRYAGAIN" } else { "ERR" };
                let text = format!("{kind} {detail} ({code})");
                Self { cause: Cause::Unavailable, text, is_unsupported: false }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_errors_leave_err_only_to_a_deleted_key() {
        for code in ErrorCode::ALL {
            for outcome in [Outcome::NotApplied, Outcome::Unknown] {
                let problem = Problem::new(*code, "why").outcome(outcome);
                let Failure { cause, text, .. } = Failure::from(problem).with_distinct_prefix();
                assert_eq!(text.starts_with("ERR "), *code == ErrorCode::KeyDeleted, "{text}");
                assert_eq!(text.starts_with("UNKNOWN "), cause == Cause::Unknown, "{text}");
            }
        }
    }

    #[test]
    fn only_a_command_without_effect_may_be_tried_again() {
        for code in ErrorCode::ALL {
            for outcome in [Outcome::NotApplied, Outcome::Unknown] {
                let problem = Problem::new(*code, "why").outcome(outcome);
                let is_unknown = problem.known_outcome() == Outcome::Unknown;
                let failure = Failure::from(problem);
                assert_eq!(failure.cause == Cause::Unknown, is_unknown, "{failure:?}");
                assert!(!is_unknown || failure.text.starts_with("ERR "), "{failure:?}");
                assert!(failure.after_write().text.starts_with("ERR the "));
            }
        }
        let absent = Problem::new(ErrorCode::AbsenceUnconfirmed, "why");
        assert_eq!(Failure::from(absent).text, "TRYAGAIN why (absence_unconfirmed)");
    }
}
