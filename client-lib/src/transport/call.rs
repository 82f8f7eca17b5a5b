//! One call: attempts at several endpoints, until one succeeds or the deadline passes. The rules
//! are in Atoll's `clients/README.md`.
//!
//! The client's operations on the cluster add one rule: a write without an idempotency key is
//! never hedged, and is retried only if it was certainly not applied.
//!
//! Dropping a call closes its open attempts and frees their connection slots.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::future::{Future, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use dynamo_core::wire::headers::{HEDGE, HOST_STATUS, IF_CURRENT};
use http::header::HeaderValue;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use crate::error::{Error, Outcome};
use crate::limits::{ATTEMPTS_MAX, HEDGE_RECHECK, OUTAGE_NOTICE_TIME, OUTAGE_PAUSE};
use crate::transport::backoff::Dice;
use crate::transport::budget::RetryBudget;
use crate::transport::endpoints::Endpoints;
use crate::transport::exchange::{Answer, ExchangeError, Kind, Pace, Request};
use crate::transport::http::Http;
use crate::transport::policy;

/// Where the attempts of one call go.
#[derive(Debug, Default)]
pub(crate) struct Route<'a> {
    /// Base URLs, in the order in which they are tried.
    pub(crate) order: VecDeque<Arc<str>>,
    /// True if a single endpoint may have two open attempts, because it may be a load balancer.
    pub(crate) may_hedge_alone: bool,
    /// True if the endpoints are one of two regions. Silence or a refusal then has them all pinged.
    pub(crate) may_fail_over: bool,
    /// True if attempts require serving, until no endpoint meets that.
    pub(crate) prefers_serving: bool,
    /// True if a coordinator whose host is not current may decline once. It is then asked last.
    pub(crate) prefers_current: bool,
    /// Notified at each retry, which is a sign that the caller's ring is stale.
    pub(crate) on_retry: Option<&'a Notify>,
}

impl Route<'_> {
    /// A route over `order`, without further options.
    pub(crate) fn over(order: impl IntoIterator<Item = Arc<str>>) -> Self {
        Self { order: order.into_iter().collect(), ..Self::default() }
    }
}

/// Shared by all calls of a client to one set of endpoints.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) http: Http,
    pub(crate) dice: Dice,
    pub(crate) endpoints: Arc<Endpoints>,
    budget: RetryBudget,
}

impl Caller {
    /// A caller over `endpoints`.
    pub(crate) fn new(http: Http, endpoints: Arc<Endpoints>) -> Self {
        Self { http, dice: Dice::seeded(), endpoints, budget: RetryBudget::new() }
    }

    /// The route of the next call that any endpoint can serve.
    pub(crate) fn any(&self) -> Route<'static> {
        Route::over(self.endpoints.next_order())
    }

    /// Sends `request` along `route`. Returns a success, or for a read any response that is not
    /// retried.
    ///
    /// # Errors
    /// The error of the call, with the outcome of all its attempts.
    pub(crate) async fn call(
        &self,
        request: &Request,
        route: Route<'_>,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        self.call_until(request, route, timeout, pending()).await
    }

    /// The same as [`Self::call`], but it fails as soon as `abandon` ends.
    pub(crate) async fn call_until(
        &self,
        request: &Request,
        route: Route<'_>,
        timeout: Duration,
        abandon: impl Future<Output = ()>,
    ) -> Result<Answer, Error> {
        self.budget.note_call();
        let call = Call {
            caller: self,
            request,
            route,
            timeout,
            deadline: Instant::now() + timeout,
            attempts: 0,
            refusals: 0,
            was_shed: false,
            declined: Vec::new(),
            flights: Flights(Vec::new()),
            hedge_at: None,
            retry_at: None,
            noticed_by: None,
            launched_at: None,
            queued: None,
            maybe_applied: false,
            failure: None,
            is_final: false,
        };
        call.run(abandon).await
    }
}

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

type Exchanged = Result<Answer, ExchangeError>;

/// An open attempt.
struct Flight<'a> {
    base: Arc<str>,
    sent: Instant,
    exchange: Boxed<'a, Exchanged>,
}

/// The open attempts of a call.
struct Flights<'a>(Vec<Flight<'a>>);

impl Flights<'_> {
    /// The first attempt to finish. Pends forever if there is none.
    async fn next(&mut self) -> (Arc<str>, Exchanged) {
        poll_fn(|cx| {
            for (index, flight) in self.0.iter_mut().enumerate() {
                if let Poll::Ready(result) = flight.exchange.as_mut().poll(cx) {
                    return Poll::Ready((self.0.remove(index).base, result));
                }
            }
            Poll::Pending
        })
        .await
    }

    fn count_at(&self, base: &str) -> usize {
        self.0.iter().filter(|flight| &*flight.base == base).count()
    }
}

/// An attempt that waits for a connection slot.
struct Queued {
    base: Arc<str>,
    was_suspect: bool,
    slot: Boxed<'static, Option<OwnedSemaphorePermit>>,
}

struct Call<'a> {
    caller: &'a Caller,
    request: &'a Request,
    route: Route<'a>,
    timeout: Duration,
    deadline: Instant,
    attempts: usize,
    /// The attempts that only showed that their router does not serve, or is busy. They do not count.
    refusals: usize,
    /// True once a router has shed an attempt.
    was_shed: bool,
    /// The coordinators that have declined. These attempts are among the `refusals`.
    declined: Vec<String>,
    flights: Flights<'a>,
    /// The end of the hedge delay of the latest attempt.
    hedge_at: Option<Instant>,
    /// The end of the pause after a failed attempt.
    retry_at: Option<Instant>,
    /// Until then the routers may still notice an outage. Attempts continue until one starts later.
    noticed_by: Option<Instant>,
    /// The start of the latest attempt.
    launched_at: Option<Instant>,
    queued: Option<Queued>,
    maybe_applied: bool,
    /// The failure to report.
    failure: Option<Error>,
    /// True after a failure that is not retried.
    is_final: bool,
}

impl Call<'_> {
    async fn run(mut self, abandon: impl Future<Output = ()>) -> Result<Answer, Error> {
        let mut abandon = std::pin::pin!(abandon);
        self.queue();
        while !self.flights.0.is_empty() || self.queued.is_some() || self.retry_at.is_some() {
            let has_flights = !self.flights.0.is_empty();
            let grace = if has_flights { policy::grace(self.request) } else { Duration::ZERO };
            tokio::select! {
                biased;
                (base, result) = self.flights.next() => {
                    if let Some(answer) = self.finish(&base, result) {
                        return Ok(Answer { in_doubt: self.is_in_doubt(), ..answer });
                    }
                }
                slot = when(self.queued.as_mut().map(|queued| &mut queued.slot)) => {
                    self.launch(slot);
                }
                () = when(self.retry_at.map(sleep_until)) => {
                    self.retry_at = None;
                    self.queue();
                }
                () = when(self.hedge_at.map(sleep_until)) => self.hedge(),
                () = &mut abandon => break,
                () = sleep_until(self.deadline + grace) => {
                    self.note_silence();
                    break;
                }
            }
        }
        Err(self.into_error())
    }

    fn may_attempt(&self) -> bool {
        let awaits_notice = self.launched_at.zip(self.noticed_by).is_some_and(|(at, by)| at < by);
        !self.is_final && (self.has_attempts() || awaits_notice)
    }

    fn has_attempts(&self) -> bool {
        self.attempts - self.refusals < ATTEMPTS_MAX.max(self.route.order.len())
    }

    /// Chooses the endpoint of the next attempt, if there may be one.
    fn queue(&mut self) {
        if !self.may_attempt() || self.queued.is_some() {
            return;
        }
        if self.route.prefers_serving && self.caller.endpoints.is_last_resort() {
            self.route.prefers_serving = false;
            self.route.order = self.caller.endpoints.next_order().into();
        }
        let (free, order) = (self.free_endpoint(), &mut self.route.order);
        let Some(base) = free.and_then(|index| order.remove(index)) else { return };
        order.push_back(Arc::clone(&base));
        let endpoints = &self.caller.endpoints;
        let slots = endpoints.slots(&base).filter(|_| self.request.pace != Pace::Watch);
        let slot = Box::pin(async move { slots?.acquire_owned().await.ok() });
        self.queued = Some(Queued { was_suspect: endpoints.is_suspect(&base), base, slot });
    }

    /// Starts the queued attempt, which holds `slot` until it ends.
    fn launch(&mut self, slot: Option<OwnedSemaphorePermit>) {
        let Some(Queued { base, was_suspect, .. }) = self.queued.take() else { return };
        let (caller, request, now) = (self.caller, self.request, Instant::now());
        if now >= self.deadline {
            return;
        }
        // The slots of a frozen router become free when its calls have gone elsewhere.
        let is_suspect = |base: &Arc<str>| caller.endpoints.is_suspect(base);
        if !was_suspect && is_suspect(&base) && !self.route.order.iter().all(is_suspect) {
            return self.queue();
        }
        let repeated = request.kind == Kind::NamedWrite && self.is_in_doubt();
        if self.attempts > 0
            && let Some(on_retry) = self.route.on_retry
        {
            on_retry.notify_one();
        }
        self.attempts += 1;
        self.launched_at = Some(now);
        self.hedge_at = policy::hedge_delay(request, self.timeout).map(|delay| now + delay);
        let (to, remaining) = (Arc::clone(&base), self.deadline - now);
        let mut request = Cow::Borrowed(request);
        if self.route.prefers_serving {
            request.to_mut().require_serving("region");
        }
        if self.route.prefers_current && !self.declined.iter().any(|other| **other == *base) {
            request.to_mut().headers.insert(IF_CURRENT, HeaderValue::from_static("true"));
        }
        if !self.flights.0.is_empty() {
            request.to_mut().headers.insert(HEDGE, HeaderValue::from_static("true"));
        }
        let exchange = async move {
            let request = &*request;
            let (_slot, in_flight) = (slot, caller.endpoints.send(&to));
            let result = caller.http.exchange(&to, request, repeated, remaining).await;
            match &result {
                Ok(answer) if answer.is_not_serving() => {
                    caller.endpoints.probe_all(Instant::now());
                    caller.endpoints.refused(&to, Instant::now());
                }
                Ok(answer) if !answer.is_from_proxy() => {
                    in_flight.answered(request.requires_serving());
                    if !policy::may_be_retried(answer.status) {
                        caller.budget.note_success(request.kind, now);
                    }
                }
                Err(ExchangeError::TooLarge(_) | ExchangeError::Url(_)) => {}
                _ => caller.endpoints.failed(&to, Instant::now()),
            }
            result
        };
        self.flights.0.push(Flight { base, sent: now, exchange: Box::pin(exchange) });
    }

    fn hedge(&mut self) {
        // A router may notice an outage only after the first pings.
        self.hedge_at = self.route.may_fail_over.then(|| Instant::now() + OUTAGE_PAUSE);
        self.note_silence();
        if !self.may_attempt() || self.queued.is_some() || self.free_endpoint().is_none() {
            return;
        }
        if self.spend_unless_served() {
            self.queue();
        } else {
            self.hedge_at.get_or_insert(Instant::now() + HEDGE_RECHECK);
        }
    }

    fn spend_unless_served(&self) -> bool {
        self.caller.budget.spend_unless_served(self.request.kind, self.deadline - self.timeout)
    }

    /// The place in the route of the first endpoint that may get another attempt.
    fn free_endpoint(&self) -> Option<usize> {
        let order = &self.route.order;
        let open_max = if self.route.may_hedge_alone && order.len() == 1 { 2 } else { 1 };
        order.iter().position(|base| self.flights.count_at(base) < open_max)
    }

    fn note_silence(&self) {
        for Flight { base, sent, .. } in &self.flights.0 {
            self.caller.endpoints.silent(base, Instant::now());
            self.caller.http.discard_idle(base, *sent);
            self.caller.http.avoid_address(base, self.deadline - self.timeout);
        }
        if self.route.may_fail_over && !self.flights.0.is_empty() {
            self.caller.endpoints.probe_all(Instant::now());
        }
    }

    /// Handles the end of an attempt. Returns the response if it is the result of the call.
    fn finish(&mut self, base: &str, result: Exchanged) -> Option<Answer> {
        let kind = self.request.kind;
        let (error, answer) = match result {
            Ok(answer) if answer.status.is_success() => return Some(answer),
            Ok(answer) if self.route.prefers_current && answer.text(HOST_STATUS).is_some() => {
                self.declined.push(base.to_owned());
                self.refusals += 1;
                self.queue();
                return None;
            }
            Ok(answer) if kind == Kind::Read && !policy::may_be_retried(answer.status) => {
                return Some(answer);
            }
            Ok(answer) => (Error::refused(&answer, kind), Some(answer)),
            Err(error) => (Error::unanswered(base, &error, kind), None),
        };
        self.maybe_applied |= error.outcome() == Outcome::Unknown;
        if self.is_final {
            return None;
        }
        (self.hedge_at, self.retry_at, self.queued) = (None, None, None);
        if policy::is_retried(&error, answer.as_ref(), kind) {
            let now = Instant::now();
            let is_hidden =
                self.failure.as_ref().is_some_and(|kept| policy::says_more(kept, &error));
            // The caller will see only the earlier response, although the region may have failed since.
            let may_hide_outage =
                is_hidden && !self.has_attempts() && !self.caller.endpoints.are_failing();
            if self.request.requires_serving() && (error.may_be_outage() || may_hide_outage) {
                self.noticed_by.get_or_insert(now + OUTAGE_NOTICE_TIME);
            }
            self.plan_retry(&error, answer.as_ref(), now);
            if is_hidden {
                return None;
            }
        } else {
            self.is_final = true;
            // Only a write has to wait for its other attempts.
            if kind == Kind::Read {
                self.flights.0.clear();
            }
        }
        self.failure = Some(error);
        None
    }

    /// Sets the time of the attempt that follows `error`, if there may be one.
    fn plan_retry(&mut self, error: &Error, answer: Option<&Answer>, now: Instant) {
        let endpoints = self.route.order.len();
        let (is_shed, is_not_serving) =
            (policy::is_shed(error), answer.is_some_and(Answer::is_not_serving));
        // The first router that sheds load may be the only busy one.
        let tries_other = is_shed && !std::mem::replace(&mut self.was_shed, true) && endpoints > 1;
        if tries_other
            || (is_not_serving && self.route.prefers_serving && self.refusals < endpoints)
        {
            self.refusals += 1;
        }
        let counted = self.attempts - self.refusals;
        let asked = policy::asked_pause(error, counted >= endpoints && !is_not_serving);
        let asked = if tries_other { Duration::ZERO } else { asked };
        let pause = if self.has_attempts() {
            asked.saturating_add(self.caller.dice.pause(counted.max(1) - 1))
        } else {
            asked.max(OUTAGE_PAUSE).saturating_add(self.caller.dice.pause(0))
        };
        if !self.may_attempt() || pause >= self.deadline.saturating_duration_since(now) {
            return;
        }
        // These add no load to the cluster, or lead to a failover.
        let is_free = answer.is_none_or(|answer| answer.is_from_proxy() || answer.status == 429)
            || is_not_serving
            || self.noticed_by.is_some();
        let is_paid = if is_shed {
            self.caller.budget.spend()
        } else {
            is_free || self.spend_unless_served()
        };
        self.retry_at = is_paid.then_some(now + pause);
    }

    /// True if an attempt that has failed or is still open may have applied the write.
    fn is_in_doubt(&self) -> bool {
        self.request.kind != Kind::Read && (self.maybe_applied || !self.flights.0.is_empty())
    }

    fn into_error(self) -> Error {
        let (in_doubt, outcome) = (self.is_in_doubt(), Outcome::NotApplied);
        let error = match self.failure {
            Some(failure) if self.is_final || self.flights.0.is_empty() => failure,
            _ if self.route.order.is_empty() => Error::Unreachable {
                endpoint: "none".to_owned(),
                reason: "there is no endpoint to send the request to".to_owned(),
                attempts: 0,
                outcome,
            },
            _ => Error::Timeout { timeout: self.timeout, outcome },
        };
        error.or_unknown(in_doubt).after(self.attempts)
    }
}

/// The output of `future`. Pends forever if there is none.
async fn when<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}

async fn sleep_until(at: Instant) {
    tokio::time::sleep_until(tokio::time::Instant::from_std(at)).await;
}
