//! The status over HTTP: a check for load balancers that poll, and a header for those that do not.

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderName, HeaderValue};
use service_kit::http::entrance::{Check, Shed};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::readiness::Readiness;

use super::heartbeat::SERVING_PROBE_PATH;
use super::{Reason, region};
use crate::state::App;

/// With the value `true`, a router that cannot serve refuses the request at once. With `region` it
/// also does so while its region is behind or forgotten. For `caught-up`, see [`require_caught_up`].
pub(super) const REQUIRE_SERVING: HeaderName = HeaderName::from_static("x-atoll-require-serving");

/// The reason of such a refusal.
pub(super) const NOT_SERVING: HeaderName = HeaderName::from_static("x-atoll-not-serving");

/// The routes for the health port.
pub(crate) fn routes(app: &App, readiness: &Readiness) -> Router {
    let route = |allows_last_resort| {
        let (app, readiness) = (app.clone(), readiness.clone());
        get(move || std::future::ready(check(&app, &readiness, allows_last_resort)))
    };
    let (own, ready) = (app.clone(), readiness.clone());
    let of_region = move || std::future::ready(require(&own, true).and(check(&own, &ready, false)));
    Router::new()
        .route("/servingz", route(false))
        .route("/servingz/region", get(of_region))
        .route("/servingz/or-last-resort", route(true))
}

fn check(
    app: &App,
    readiness: &Readiness,
    allows_last_resort: bool,
) -> Result<&'static str, Problem> {
    let status = app.serving.borrow().clone();
    if let Some(outage) = status.outage
        && (!allows_last_resort || status.is_replaced || outage.reason == Reason::Starting)
    {
        return Err(unavailable(outage.to_string()));
    }
    match readiness.pending().first() {
        Some((name, reason)) => Err(unavailable(format!("{name}: {reason}"))),
        None => Ok("ok\n"),
    }
}

fn unavailable(detail: String) -> Problem {
    Problem::new(ErrorCode::NotReady, detail).outcome(Outcome::NotApplied)
}

fn require(app: &App, of_region: bool) -> Result<(), Problem> {
    if let Some(outage) = &app.serving.borrow().outage {
        let reason = HeaderValue::from_static(outage.reason.as_str());
        return Err(unavailable(outage.to_string()).header(NOT_SERVING, reason));
    }
    if of_region && region::is_forgotten(app) {
        let detail = "forgotten: another region has forgotten this one; see `atoll region list`";
        let reason = HeaderValue::from_static("forgotten");
        return Err(unavailable(detail.to_owned()).header(NOT_SERVING, reason));
    }
    if of_region && region::is_behind(app) { Err(behind()) } else { Ok(()) }
}

/// A client with a fallback must fail over within the timeout of one call, so it cannot wait until
/// silent storage nodes count as lost.
fn require_confirmed(app: &App) -> Result<(), Problem> {
    require(app, true)?;
    if app.serving.borrow().is_confirmed {
        return Ok(());
    }
    let reason = Reason::NoQuorum.as_str();
    let detail = format!("{reason}: too few storage nodes have responded recently");
    Err(unavailable(detail).header(NOT_SERVING, HeaderValue::from_static(reason)))
}

fn behind() -> Problem {
    let detail = "catching_up: this region may lack writes of other regions".to_owned();
    unavailable(detail).header(NOT_SERVING, HeaderValue::from_static("catching_up"))
}

/// Refuses the health check of a client that wants to return from another region, while its writes
/// there may not have arrived.
pub(crate) async fn require_caught_up(app: &App, headers: &HeaderMap) -> Result<(), Problem> {
    let is_required = headers.get(REQUIRE_SERVING).is_some_and(|value| value == "caught-up");
    if is_required && !region::has_all_writes(app).await { Err(behind()) } else { Ok(()) }
}

/// Enforces [`REQUIRE_SERVING`].
#[derive(Debug, Clone)]
pub(crate) struct RequireServing(pub(crate) App);

impl Check for RequireServing {
    type Pass = ();

    fn check(&self, request: Request) -> Result<(Request, ()), Problem> {
        match request.headers().get(REQUIRE_SERVING).map(HeaderValue::as_bytes) {
            Some(b"true")
                if request.uri().path() == SERVING_PROBE_PATH && self.0.shutdown.is_requested() =>
            {
                let reason = HeaderValue::from_static("stopping");
                return Err(unavailable("stopping".to_owned()).header(NOT_SERVING, reason));
            }
            Some(b"true") => require(&self.0, false)?,
            Some(b"region" | b"caught-up") => require_confirmed(&self.0)?,
            _ => {}
        }
        Ok((request, ()))
    }
}

/// Ends a keep-alive connection that would do better at another router. A TCP load balancer, such
/// as a Kubernetes Service, only moves new connections.
pub(crate) fn release_client(app: &App, mut response: Response) -> Response {
    let status = app.serving.borrow();
    let is_unable = status.outage.as_ref().is_some_and(|outage| outage.reason != Reason::Starting)
        && (status.is_replaced || response.status().is_server_error());
    let is_shed =
        response.status().is_client_error() && response.extensions().get::<Shed>().is_some();
    if is_unable || (is_shed && app.releases.lock().spend(app.clock.mono())) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
