//! The decisions of a call that need no state: what is retried, when, and which error is reported.

use std::time::Duration;

use http::StatusCode;

use crate::error::{Error, Outcome};
use crate::limits::{
    ANSWER_GRACE, HEDGE_DELAY_DIVISOR, HEDGE_DELAY_MAX_DIVISOR, HEDGE_DELAY_MIN, SLOW_ANSWER_GRACE,
};
use crate::transport::exchange::{Answer, Kind, Pace, Request};

/// The time after which a silent attempt is joined by another. `None` if it never is.
pub(super) fn hedge_delay(request: &Request, timeout: Duration) -> Option<Duration> {
    let longest = timeout / HEDGE_DELAY_MAX_DIVISOR;
    match (request.pace, request.kind) {
        (Pace::Watch, _) | (_, Kind::Write) => None,
        (Pace::Batch, _) => Some(longest),
        (Pace::Single, _) => {
            Some((timeout / HEDGE_DELAY_DIVISOR).max(HEDGE_DELAY_MIN).min(longest))
        }
    }
}

/// The time beyond the deadline in which a response is still awaited.
pub(super) fn grace(request: &Request) -> Duration {
    if request.pace == Pace::Single { ANSWER_GRACE } else { SLOW_ANSWER_GRACE }
}

/// False if no response with this status is retried.
pub(super) fn may_be_retried(status: StatusCode) -> bool {
    matches!(status.as_u16(), 421 | 429 | 502..=504)
}

/// True if an attempt that ended in `error`, with `answer` if there was one, is retried.
pub(super) fn is_retried(error: &Error, answer: Option<&Answer>, kind: Kind) -> bool {
    let is_not_applied = error.outcome() == Outcome::NotApplied;
    error.retryable()
        && match answer.filter(|answer| !answer.is_from_proxy()) {
            Some(answer) if answer.status != 429 => {
                matches!(answer.status.as_u16(), 421 | 503) && is_not_applied
            }
            _ => kind != Kind::Write || is_not_applied,
        }
}

/// True if a router has refused the attempt because the cluster is busy.
pub(super) fn is_shed(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.status == 429 && problem.code == "overloaded")
}

/// The part of the pause after `error` that the server has asked for. A 429 is about the caller.
/// Any other status is about one endpoint, and does not delay an endpoint that was not tried yet.
pub(super) fn asked_pause(error: &Error, has_tried_all: bool) -> Duration {
    let is_about_caller = error.problem().is_some_and(|problem| problem.status == 429);
    if is_about_caller || has_tried_all { error.retry_after() } else { Duration::ZERO }
}

/// True if `kept` is reported rather than the `later` error.
pub(super) fn says_more(kept: &Error, later: &Error) -> bool {
    let rank =
        |error: &Error| (error.code().map(|code| !code.starts_with("http_")), is_untrusted(error));
    rank(kept) > rank(later)
}

/// True if the endpoint's certificate was rejected. The words are those of rustls.
fn is_untrusted(error: &Error) -> bool {
    matches!(error, Error::Unreachable { reason, .. } if reason.contains("invalid peer certificate"))
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::*;

    #[test]
    fn a_rejected_certificate_says_more_than_a_later_broken_connection() {
        let failed = |reason: String| Error::Unreachable {
            endpoint: String::new(),
            reason,
            attempts: 1,
            outcome: Outcome::NotApplied,
        };
        let rejected =
            failed(rustls::Error::from(rustls::CertificateError::UnknownIssuer).to_string());
        let broken = failed("connection reset".to_owned());
        assert!(says_more(&rejected, &broken) && !says_more(&broken, &rejected));
    }

    #[test]
    fn the_hedge_delay_follows_the_timeout() {
        let request = Request::new(Method::GET, "/", Kind::Read);
        for (timeout, delay) in [(100, 50), (2000, 1000), (10_000, 1000), (60_000, 6000)] {
            let found = hedge_delay(&request, Duration::from_millis(timeout));
            assert_eq!(found, Some(Duration::from_millis(delay)));
        }
    }

    #[test]
    fn a_write_without_a_key_is_retried_only_if_it_was_not_applied() {
        let request = Request::new(Method::POST, "/", Kind::Write);
        assert_eq!(hedge_delay(&request, Duration::from_secs(2)), None);
        let lost = |outcome| Error::Unreachable {
            endpoint: String::new(),
            reason: String::new(),
            attempts: 1,
            outcome,
        };
        assert!(is_retried(&lost(Outcome::NotApplied), None, Kind::Write));
        assert!(!is_retried(&lost(Outcome::Unknown), None, Kind::Write));
    }
}
