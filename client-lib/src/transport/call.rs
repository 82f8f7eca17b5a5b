//! One call: attempts at several addresses, one after the other, until one answers. The deadline, a
//! number of attempts and the retry budget limit them.
//!
//! Only these are repeated, and each is safe to repeat:
//! - a request that never arrived, because there was no connection;
//! - a refusal with 421 or 429, or with 503 unless the write may have been applied;
//! - a lost connection or a silent endpoint, if the request is a read or names its write: the store
//!   applies a named write once, even if another node gets the repetition.
//!
//! In particular, a write that missed its quorum half way is reported and not repeated.
//!
//! A refused write may still be applied by another attempt that is in flight. So the refusal is
//! held back until all attempts have ended. If one of them never reports its outcome, the error
//! says that the write may have happened.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::StatusCode;
use tokio::sync::Notify;

use crate::error::{Error, Outcome, Problem};
use crate::limits::{
    ANSWER_GRACE, ATTEMPTS_MAX, PATIENCE_DIVISOR, PATIENCE_MAX, SLOW_ANSWER_GRACE,
};
use crate::transport::backoff::Dice;
use crate::transport::budget::RetryBudget;
use crate::transport::endpoints::Endpoints;
use crate::transport::exchange::{Answer, ExchangeError, Http, Kind, Request};

/// Chooses the address of the next attempt.
pub(crate) trait Route: Sync {
    /// The base URL of the next attempt. `tried` has those of the earlier attempts. `None` if no
    /// other address is left.
    fn next(&self, tried: &[Arc<str>]) -> Option<Arc<str>>;

    /// Called after refusals that mean "not here": the caller's ring may be stale.
    fn misdirected(&self) {}
}

/// Shared by all calls of a client.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) http: Http,
    pub(crate) dice: Dice,
    pub(crate) endpoints: Arc<Endpoints>,
    budget: Mutex<RetryBudget>,
    started: Instant,
    suspect: Arc<Notify>,
}

impl Caller {
    /// A caller over `endpoints`.
    pub(crate) fn new(http: Http, endpoints: Arc<Endpoints>) -> Self {
        Self {
            http,
            dice: Dice::seeded(),
            endpoints,
            budget: Mutex::default(),
            started: Instant::now(),
            suspect: Arc::new(Notify::new()),
        }
    }

    /// Notified whenever an endpoint becomes suspect.
    pub(crate) fn suspect(&self) -> Arc<Notify> {
        Arc::clone(&self.suspect)
    }

    /// Notes that `base` does not answer.
    pub(crate) fn failed(&self, base: &str) {
        if self.endpoints.failed(base, Instant::now()) {
            tracing::warn!(endpoint = %base, "endpoint does not answer; it is avoided until it does");
            self.suspect.notify_one();
        }
    }

    /// Sends `request` along `route` until it is answered. Refusals that are not repeated count as
    /// answers.
    ///
    /// # Errors
    /// [`Error::Unreachable`], [`Error::Timeout`], and [`Error::Refused`] if retries ran out.
    pub(crate) async fn call(
        &self,
        request: &Request,
        route: &impl Route,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        self.note_call();
        let mut call = Call {
            caller: self,
            request,
            deadline: Instant::now() + timeout,
            tried: Vec::new(),
            flights: Flights(Vec::new()),
            maybe_applied: false,
            refusal: None,
            last: None,
        };
        call.run(route, timeout).await
    }

    /// Sends `request` to one address, for answers that may take as long as the timeout. Silence
    /// before its end means nothing. The caller repeats the request, and then says so.
    ///
    /// # Errors
    /// [`Error::Unreachable`], [`Error::Timeout`], and [`Error::BadAnswer`] for one that is too
    /// long.
    pub(crate) async fn once(
        &self,
        request: &Request,
        route: &impl Route,
        repeated: bool,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        self.note_call();
        let base = route.next(&[]).ok_or_else(|| nowhere(0))?;
        let exchange = self.http.exchange(Arc::clone(&base), request, repeated, timeout);
        let outcome =
            if request.kind == Kind::Read { Outcome::NotApplied } else { Outcome::Unknown };
        let error = match tokio::time::timeout(timeout + SLOW_ANSWER_GRACE, exchange).await {
            Ok(Ok(answer)) => {
                if !answer.is_from_proxy() {
                    self.endpoints.answered(&base);
                } else if request.is_watch || answer.status != StatusCode::GATEWAY_TIMEOUT {
                    self.failed(&base);
                }
                return Ok(answer);
            }
            Ok(Err(error @ ExchangeError::TooLarge(_))) => {
                return Err(Error::BadAnswer { reason: error.to_string(), outcome });
            }
            Ok(Err(error)) => Error::unanswered(&base, &error, request.kind),
            Err(_) => Error::Timeout { timeout, outcome },
        };
        self.failed(&base);
        Err(error)
    }

    /// Notes one call that is not a retry.
    pub(crate) fn note_call(&self) {
        self.with_budget(RetryBudget::deposit);
    }

    /// Takes one retry from the budget. False if there is none left.
    pub(crate) fn may_retry(&self) -> bool {
        self.with_budget(RetryBudget::withdraw)
    }

    fn with_budget<T>(&self, act: impl FnOnce(&mut RetryBudget, u64) -> T) -> T {
        let mut budget = self.budget.lock();
        act(&mut budget, self.started.elapsed().as_secs())
    }
}

type Exchange<'a> = Pin<Box<dyn Future<Output = Result<Answer, ExchangeError>> + Send + 'a>>;

/// Attempts that are still in flight.
struct Flights<'a>(Vec<(Arc<str>, Exchange<'a>)>);

impl Flights<'_> {
    /// The first attempt to finish. Pends for ever if there is none.
    async fn next(&mut self) -> (Arc<str>, Result<Answer, ExchangeError>) {
        std::future::poll_fn(|cx| {
            let done = self.0.iter_mut().enumerate().find_map(|(index, (_, exchange))| {
                match exchange.as_mut().poll(cx) {
                    Poll::Ready(result) => Some((index, result)),
                    Poll::Pending => None,
                }
            });
            match done {
                Some((index, result)) => Poll::Ready((self.0.swap_remove(index).0, result)),
                None => Poll::Pending,
            }
        })
        .await
    }
}

/// The next step after a finished attempt.
enum AfterAttempt {
    Answer(Answer),
    Again { after: Duration, failure: Error },
    Fail(Error),
}

struct Call<'a> {
    caller: &'a Caller,
    request: &'a Request,
    deadline: Instant,
    tried: Vec<Arc<str>>,
    flights: Flights<'a>,
    maybe_applied: bool,
    /// The final refusal of one attempt, while others are in flight.
    refusal: Option<Answer>,
    last: Option<Error>,
}

impl<'a> Call<'a> {
    async fn run(&mut self, route: &impl Route, timeout: Duration) -> Result<Answer, Error> {
        let patience = (timeout / PATIENCE_DIVISOR).min(PATIENCE_MAX);
        self.launch(route);
        if self.flights.0.is_empty() {
            return Err(self.nowhere());
        }
        let mut next_attempt = Instant::now() + patience;
        let mut impatient = true;
        loop {
            let outgoing = self.deadline + ANSWER_GRACE;
            tokio::select! {
                biased;
                (base, result) = self.flights.next(), if !self.flights.0.is_empty() => {
                    match self.judge(&base, result, route) {
                        AfterAttempt::Answer(answer) => match self.settle(answer) {
                            Some(settled) => return settled,
                            None => next_attempt = outgoing,
                        },
                        AfterAttempt::Fail(error) => return Err(self.finish(error)),
                        AfterAttempt::Again { after, failure } => {
                            self.keep(failure);
                            next_attempt = Instant::now() + after;
                            impatient = false;
                            if self.is_exhausted(next_attempt) && self.flights.0.is_empty() {
                                return Err(self.out_of_attempts());
                            }
                        }
                    }
                }
                () = sleep_until(next_attempt), if !self.is_exhausted(next_attempt) => {
                    if impatient {
                        for (base, _) in &self.flights.0 {
                            self.caller.failed(base);
                        }
                    }
                    let granted = self.may_repeat(impatient) && self.caller.may_retry();
                    if granted {
                        self.launch(route);
                    }
                    if self.flights.0.is_empty() {
                        return Err(self.out_of_attempts());
                    }
                    // Without a permitted retry, wait for the deadline.
                    next_attempt = if granted { Instant::now() + patience } else { outgoing };
                    impatient = true;
                }
                () = sleep_until(outgoing) => {
                    for (base, _) in &self.flights.0 {
                        self.caller.failed(base);
                    }
                    let outcome = self.outcome_of_silence();
                    return Err(Error::Timeout { timeout, outcome });
                }
            }
        }
    }

    /// Starts an attempt at the next address of the route. If there is no other, an earlier address
    /// is used: a second try at the only endpoint is better than none.
    fn launch(&mut self, route: &impl Route) {
        let next = route.next(&self.tried).or_else(|| {
            let in_flight = |base: &Arc<str>| self.flights.0.iter().any(|(b, _)| b == base);
            self.tried.iter().rev().find(|base| !in_flight(base)).cloned()
        });
        let Some(base) = next else { return };
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        self.tried.push(Arc::clone(&base));
        let caller = self.caller;
        let request = self.request;
        let repeated = self.tried.len() > 1 && request.kind == Kind::NamedWrite;
        let to = Arc::clone(&base);
        let exchange = async move {
            let in_flight = caller.endpoints.send(&to);
            let result = caller.http.exchange(Arc::clone(&to), request, repeated, remaining).await;
            match &result {
                Ok(answer) if answer.is_from_proxy() => caller.failed(&to),
                Ok(_) => in_flight.answered(),
                Err(_) => {}
            }
            result
        };
        self.flights.0.push((base, Box::pin(exchange)));
    }

    /// The result of the call after `answer`; `None` if it has to wait for the other attempts.
    fn settle(&mut self, answer: Answer) -> Option<Result<Answer, Error>> {
        let kind = self.request.kind;
        if kind == Kind::Read || !answer.status.is_client_error() {
            return Some(Ok(answer));
        }
        if !self.flights.0.is_empty() {
            self.refusal = Some(answer);
            return None;
        }
        if self.maybe_applied {
            return Some(Err(self.finish(Error::refused(&answer, kind))));
        }
        Some(Ok(answer))
    }

    fn judge(
        &mut self,
        base: &Arc<str>,
        result: Result<Answer, ExchangeError>,
        route: &impl Route,
    ) -> AfterAttempt {
        let kind = self.request.kind;
        let pause = self.caller.dice.pause(self.tried.len().saturating_sub(1));
        let answer = match result {
            Ok(answer) => answer,
            Err(error) => {
                let failure = Error::unanswered(base, &error, kind);
                match error {
                    ExchangeError::Url(_) | ExchangeError::TooLarge(_) => {
                        return AfterAttempt::Fail(failure);
                    }
                    ExchangeError::Connect(_) => self.caller.failed(base),
                    ExchangeError::Broken(_) => {
                        self.caller.failed(base);
                        self.maybe_applied |= kind != Kind::Read;
                        if kind == Kind::Write {
                            return AfterAttempt::Fail(failure);
                        }
                    }
                }
                return AfterAttempt::Again { after: pause, failure };
            }
        };
        let after = match answer.status {
            StatusCode::MISDIRECTED_REQUEST => {
                route.misdirected();
                pause
            }
            StatusCode::TOO_MANY_REQUESTS => {
                Problem::of(&answer).retry_after.unwrap_or(pause).max(pause)
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                let problem = Problem::of(&answer);
                if kind != Kind::Read && problem.outcome == Outcome::Unknown {
                    return AfterAttempt::Answer(answer);
                }
                pause
            }
            _ => return AfterAttempt::Answer(answer),
        };
        AfterAttempt::Again { after, failure: Error::refused(&answer, kind) }
    }

    /// True if another attempt may be made. Earlier ones are silent (`impatient`) or have failed.
    fn may_repeat(&self, impatient: bool) -> bool {
        !(impatient && self.request.kind == Kind::Write)
    }

    /// Keeps the failure to be reported: the last one, but a refusal says more than a host that is
    /// away.
    fn keep(&mut self, failure: Error) {
        let was_refused = matches!(self.last, Some(Error::Refused { .. }));
        if !(was_refused && matches!(failure, Error::Unreachable { .. })) {
            self.last = Some(failure);
        }
    }

    fn is_exhausted(&self, next_attempt: Instant) -> bool {
        self.refusal.is_some() || self.tried.len() >= ATTEMPTS_MAX || next_attempt >= self.deadline
    }

    fn outcome_of_silence(&self) -> Outcome {
        let silent = !self.flights.0.is_empty() && self.request.kind != Kind::Read;
        if silent || self.maybe_applied { Outcome::Unknown } else { Outcome::NotApplied }
    }

    fn out_of_attempts(&mut self) -> Error {
        let refused = self.refusal.take().map(|answer| Error::refused(&answer, self.request.kind));
        let error = refused.or_else(|| self.last.take()).unwrap_or_else(|| self.nowhere());
        self.finish(error)
    }

    fn nowhere(&self) -> Error {
        nowhere(self.tried.len())
    }

    fn finish(&self, error: Error) -> Error {
        let silent = !self.flights.0.is_empty() && self.request.kind != Kind::Read;
        error.or_unknown(self.maybe_applied || silent).after(self.tried.len())
    }
}

fn nowhere(attempts: usize) -> Error {
    Error::Unreachable {
        endpoint: "none".to_owned(),
        reason: "there is no endpoint to send the request to".to_owned(),
        attempts,
        outcome: Outcome::NotApplied,
    }
}

async fn sleep_until(at: Instant) {
    tokio::time::sleep_until(tokio::time::Instant::from_std(at)).await;
}
