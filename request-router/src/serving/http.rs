//! The status over HTTP: a check for load balancers that poll, and a header for those that do not.

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use http::header::CONNECTION;
use http::{HeaderName, HeaderValue};
use service_kit::http::entrance::Check;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::readiness::Readiness;

use super::Reason;
use crate::state::App;

/// With the value `true`, a router that cannot serve refuses the request at once.
pub(super) const REQUIRE_SERVING: HeaderName = HeaderName::from_static("x-atoll-require-serving");

/// The routes for the health port.
pub(crate) fn routes(app: &App, readiness: &Readiness) -> Router {
    let route = |allows_last_resort| {
        let (app, readiness) = (app.clone(), readiness.clone());
        get(move || std::future::ready(check(&app, &readiness, allows_last_resort)))
    };
    Router::new().route("/servingz", route(false)).route("/servingz/or-last-resort", route(true))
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

/// Enforces [`REQUIRE_SERVING`].
#[derive(Debug, Clone)]
pub(crate) struct RequireServing(pub(crate) App);

impl Check for RequireServing {
    type Pass = ();

    fn check(&self, request: Request) -> Result<(Request, ()), Problem> {
        if let Some(outage) = &self.0.serving.borrow().outage
            && request.headers().get(REQUIRE_SERVING).is_some_and(|value| value == "true")
        {
            return Err(unavailable(outage.to_string()));
        }
        Ok((request, ()))
    }
}

/// Ends a keep-alive connection that would do better at another router. A TCP load balancer, such
/// as a Kubernetes Service, only moves new connections.
pub(crate) fn release_client(app: &App, mut response: Response) -> Response {
    let status = app.serving.borrow();
    if status.outage.as_ref().is_some_and(|outage| outage.reason != Reason::Starting)
        && (status.is_replaced || response.status().is_server_error())
    {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
