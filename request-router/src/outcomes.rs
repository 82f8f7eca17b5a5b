//! What clients get: the one measure of availability and latency behind the dashboards, the alerts,
//! the console and `atoll top`.
//!
//! Invariant: each HTTP request for objects, batch item and Redis data command is counted once,
//! wherever it ends. It is abandoned if its [`Measurement`] is dropped without an outcome. Polls of
//! feeds have their own metrics: no customer waits for them.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::extract::Request;
use axum::response::Response;
use dynamo_core::time::Mono;
use dynamo_core::wire::headers::HEDGE;
use http::{HeaderMap, Method};
use prometheus::{Histogram, IntCounter};
use service_kit::header_name;
use service_kit::http::entrance::{Shed, is_truncated};
use service_kit::http::routes::Responding;
use service_kit::time::Clock;
use tower::Service;

use crate::metrics::{OperationKind, RouterMetrics};
use crate::request::params::is_watch;
use crate::request::path::FEEDS_PREFIX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Batch,
    Redis,
}

/// The labels of [`Protocol`], in its order.
const PROTOCOLS: [&str; 3] = ["http", "batch", "redis"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A success, or an error of the client.
    Ok,
    /// A server error, or `overloaded`.
    Failed,
    Abandoned,
}

/// The labels of [`Outcome`], in its order.
const OUTCOMES: [&str; 3] = ["ok", "failed", "abandoned"];

/// The series of one operation over one protocol.
#[derive(Debug)]
struct Series {
    clock: Clock,
    seconds: Histogram,
    counters: [IntCounter; OUTCOMES.len()],
    hedges: IntCounter,
}

/// All series. They exist from the start, so that alerts see the first failure as an increase.
#[derive(Debug)]
pub(crate) struct Outcomes([[Arc<Series>; PROTOCOLS.len()]; OperationKind::ALL.len()]);

impl Outcomes {
    pub(crate) fn new(metrics: &RouterMetrics, clock: &Clock) -> Arc<Self> {
        let series = |operation, protocol| Series {
            clock: clock.clone(),
            seconds: metrics.client_seconds.with_label_values(&[operation]),
            hedges: metrics.client_hedges.with_label_values(&[protocol, operation]),
            counters: OUTCOMES.map(|result| {
                metrics.client_requests.with_label_values(&[protocol, operation, result])
            }),
        };
        let of_kind = |kind: OperationKind| PROTOCOLS.map(|it| Arc::new(series(kind.as_str(), it)));
        Arc::new(Self(OperationKind::ALL.map(of_kind)))
    }

    pub(crate) fn begin(&self, protocol: Protocol, kind: OperationKind) -> Measurement {
        let series = Arc::clone(&self.0[kind as usize][protocol as usize]);
        Measurement {
            began: Some(series.clock.mono()),
            outcome: Some(Outcome::Abandoned),
            is_hedge: false,
            series,
        }
    }

    /// The latencies of `kind` over all protocols.
    pub(crate) fn seconds(&self, kind: OperationKind) -> Histogram {
        self.0[kind as usize][0].seconds.clone()
    }

    /// The number of requests over all protocols.
    pub(crate) fn count(&self, kind: OperationKind, outcome: Outcome) -> u64 {
        self.0[kind as usize].iter().map(|series| series.counters[outcome as usize].get()).sum()
    }
}

/// A request in progress. It is recorded when it is dropped.
#[derive(Debug)]
pub(crate) struct Measurement {
    series: Arc<Series>,
    /// `None` if it stays out of the latency.
    pub(crate) began: Option<Mono>,
    /// `None` if it is not counted.
    outcome: Option<Outcome>,
    is_hedge: bool,
}

impl Measurement {
    /// Notes whether the request is a client's hedge.
    pub(crate) fn with_headers(mut self, headers: &HeaderMap) -> Self {
        self.is_hedge = headers.get(header_name!(HEDGE)).is_some_and(|value| value == "true");
        self
    }

    pub(crate) fn end(mut self, has_failed: bool) {
        self.outcome = Some(if has_failed { Outcome::Failed } else { Outcome::Ok });
    }

    /// Records nothing, unless [`Self::end`] follows.
    pub(crate) fn cancel(&mut self) {
        (self.began, self.outcome) = (None, None);
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        let Series { clock, seconds, counters, hedges } = &*self.series;
        match self.outcome {
            // The first attempt stands for this call.
            Some(Outcome::Abandoned) if self.is_hedge => return,
            Some(Outcome::Ok) if self.is_hedge => hedges.inc(),
            _ => {}
        }
        if let Some(began) = self.began {
            seconds.observe(clock.mono().since(began).as_secs_f64());
        }
        if let Some(outcome) = self.outcome {
            counters[outcome as usize].inc();
        }
    }
}

/// Measures a route for objects. It stands before the entrance, which may refuse a request too.
#[derive(Debug, Clone)]
pub(crate) struct Measured<S> {
    pub(crate) outcomes: Arc<Outcomes>,
    pub(crate) route: S,
}

impl<S: Service<Request, Error = Infallible, Future = Responding>> Service<Request>
    for Measured<S>
{
    type Response = Response;
    type Error = Infallible;
    type Future = MeasuredResponse;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.route.poll_ready(cx)
    }

    fn call(&mut self, request: Request) -> MeasuredResponse {
        if request.uri().path().starts_with(FEEDS_PREFIX) {
            let response = self.route.call(request);
            return MeasuredResponse { measurement: None, is_batch: false, response };
        }
        let kind = match *request.method() {
            Method::GET | Method::HEAD => OperationKind::Get,
            Method::DELETE => OperationKind::Delete,
            _ => OperationKind::Put,
        };
        let is_batch = request.uri().path() == "/v1/batch";
        let protocol = if is_batch { Protocol::Batch } else { Protocol::Http };
        let mut measurement = self.outcomes.begin(protocol, kind).with_headers(request.headers());
        if is_batch || is_watch(&request) {
            measurement.cancel();
        }
        let response = self.route.call(request);
        MeasuredResponse { measurement: Some(measurement), is_batch, response }
    }
}

pub(crate) struct MeasuredResponse {
    measurement: Option<Measurement>,
    is_batch: bool,
    response: Responding,
}

impl Future for MeasuredResponse {
    type Output = Result<Response, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Ok(response) = ready!(self.response.as_mut().poll(cx));
        let status = response.status();
        // A batch that has run has counted its items.
        if let Some(measurement) = self.measurement.take()
            && !(self.is_batch && status.is_success())
            && !is_truncated(&response)
        {
            measurement
                .end(status.is_server_error() || response.extensions().get::<Shed>().is_some());
        }
        Poll::Ready(Ok(response))
    }
}
