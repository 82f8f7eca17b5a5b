//! The steps that every request passes before its handler, in this order: it is measured, the
//! service checks the caller, and the request is counted in its pool of requests in flight.
//!
//! One layer does all of this, because axum copies and boxes every layer for every request.
//!
//! Invariants: refused requests are measured as well. A request is counted in a pool only after its
//! check has passed. A request releases everything it holds with its response, and also if its
//! caller goes away.

use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use axum::extract::{MatchedPath, Request};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use dynamo_core::time::Mono;
use futures_util::FutureExt;
use http::{Method, StatusCode};
use hyper::body::Body as _;
use tower::{Layer, Service};

use super::admission::{AdmissionPool, Slot};
use super::error::{ErrorCode, Problem};
use super::problem::ResponseProblem;
use super::routes::{DirectRoute, Responding};
use crate::metrics::{HttpMetrics, RouteMetrics};
use crate::telemetry::trace::name_request;

/// Marks the response to a request that has waited for a change. Its duration says nothing about
/// the service, so it is not measured.
#[derive(Debug, Clone, Copy)]
pub struct LongPoll;

/// Marks a response that refuses a client with 429 `overloaded`.
#[derive(Debug, Clone, Copy)]
pub struct Shed;

/// Decides which requests are let in.
pub trait Check: Clone + Send + Sync + 'static {
    /// The value that is held until the response.
    type Pass: Send + 'static;

    /// Lets a request in. The check may add facts about the caller to the extensions, for the
    /// handler.
    fn check(&self, request: Request) -> Result<(Request, Self::Pass), Problem>;
}

/// An optional check.
impl<C: Check> Check for Option<C> {
    type Pass = Option<C::Pass>;

    fn check(&self, request: Request) -> Result<(Request, Self::Pass), Problem> {
        let Some(check) = self else { return Ok((request, None)) };
        check.check(request).map(|(request, pass)| (request, Some(pass)))
    }
}

/// Two checks, one after the other.
impl<A: Check, B: Check> Check for (A, B) {
    type Pass = (A::Pass, B::Pass);

    fn check(&self, request: Request) -> Result<(Request, Self::Pass), Problem> {
        let (request, first) = self.0.check(request)?;
        let (request, second) = self.1.check(request)?;
        Ok((request, (first, second)))
    }
}

/// The entrance of a service: a [`Layer`] for its routes.
#[derive(Debug, Clone)]
pub struct Entrance<C> {
    metrics: HttpMetrics,
    check: C,
    pool: Option<AdmissionPool>,
    is_for_clients: bool,
}

impl<C: Check> Entrance<C> {
    /// An entrance whose requests are in no pool: they are never shed.
    pub fn new(metrics: HttpMetrics, check: C) -> Self {
        Self { metrics, check, pool: None, is_for_clients: false }
    }

    /// The same entrance, for routes whose refusals follow [`Problem::for_client`].
    pub fn for_clients(&self) -> Self {
        Self { is_for_clients: true, ..self.clone() }
    }

    /// The same entrance, for requests that count in `pool`.
    pub fn counted_in(&self, pool: AdmissionPool) -> Self {
        Self { pool: Some(pool), ..self.clone() }
    }

    /// `POST` to `path`, behind this entrance.
    pub fn direct<H, T, S>(&self, path: &'static str, handler: H, state: S) -> DirectRoute
    where
        H: Handler<T, S>,
        S: Clone + Send + Sync + 'static,
    {
        let way = self.way();
        let call = move |request| {
            let route = |request| handler.clone().call(request, state.clone()).map(Ok);
            way.pass(Visit::begin(&way, Some(path), &request), request, route)
        };
        DirectRoute { path, call: Box::new(call) }
    }

    fn way(&self) -> Arc<Way<C>> {
        let metrics = [const { OnceLock::new() }; METHODS.len()];
        Arc::new(Way { entrance: self.clone(), metrics })
    }
}

/// One route behind an [`Entrance`].
#[derive(Debug, Clone)]
pub struct Entered<S, C> {
    route: S,
    way: Arc<Way<C>>,
}

/// State that the requests of one route share.
#[derive(Debug)]
struct Way<C> {
    entrance: Entrance<C>,
    /// The metrics of the route by method, looked up once.
    metrics: [OnceLock<RouteMetrics>; METHODS.len()],
}

/// Methods that have a label of their own. All others share the last.
const METHODS: [&str; 7] = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "other"];

impl<S, C: Check> Layer<S> for Entrance<C> {
    type Service = Entered<S, C>;

    fn layer(&self, route: S) -> Entered<S, C> {
        Entered { route, way: self.way() }
    }
}

impl<S, C> Service<Request> for Entered<S, C>
where
    S: Service<Request, Response = Response, Error = Infallible>,
    S::Future: Send + 'static,
    C: Check,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.route.poll_ready(cx)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let path = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
        let visit = Visit::begin(&self.way, path, &request);
        self.way.pass(visit, request, |request| self.route.call(request))
    }
}

/// The values that a request holds until its response.
type Held<C> = (<C as Check>::Pass, Option<Slot>);

impl<C: Check> Way<C> {
    fn pass<F>(
        &self,
        visit: Visit<C>,
        request: Request,
        route: impl FnOnce(Request) -> F,
    ) -> Responding
    where
        F: Future<Output = Result<Response, Infallible>> + Send + 'static,
    {
        match self.admit(request) {
            Ok((request, held)) => {
                let answer = route(request);
                Box::pin(async move {
                    let response = answer.await?;
                    drop(held);
                    Ok(visit.end(response))
                })
            }
            Err(problem) => Box::pin(ready(Ok(visit.end(problem.into_response())))),
        }
    }

    fn admit(&self, request: Request) -> Result<(Request, Held<C>), Problem> {
        let (request, pass) = self.entrance.check.check(request)?;
        let slot = self.entrance.pool.as_ref().map(|pool| pool.admit(&request)).transpose()?;
        Ok((request, (pass, slot.flatten())))
    }
}

/// One request from its head to the head of its response. Dropped early if its caller goes away.
struct Visit<C> {
    way: Arc<Way<C>>,
    method: usize,
    started: Mono,
}

impl<C: Check> Visit<C> {
    fn begin(way: &Arc<Way<C>>, path: Option<&str>, request: &Request) -> Self {
        if let Some(path) = path {
            name_request(request.method().as_str(), path);
        }
        let method = method_index(request.method());
        let metrics = &way.entrance.metrics;
        metrics.begins();
        let visit = Self { way: Arc::clone(way), method, started: metrics.clock().mono() };
        let of_route = way.metrics.get(method).map(|slot| {
            slot.get_or_init(|| {
                let route = path.unwrap_or("unmatched");
                metrics.of_route(route, METHODS.get(method).copied().unwrap_or("other"))
            })
        });
        if let Some(of_route) = of_route {
            of_route.asked(request.body().size_hint().exact());
        }
        visit
    }

    fn end(self, mut response: Response) -> Response {
        let is_shed = self.way.entrance.is_for_clients && shed(&mut response);
        let has_waited = response.extensions().get::<LongPoll>().is_some();
        let took = self.way.entrance.metrics.clock().mono().since(self.started);
        let took = (!has_waited).then_some(took);
        if let Some(of_route) = self.way.metrics.get(self.method).and_then(OnceLock::get) {
            of_route.answered(response.status(), took, response.body().size_hint().exact());
            if is_shed {
                of_route.overloaded.inc();
            }
        }
        response
    }
}

/// True if the client left while it was sending its body, so nobody reads `response`.
pub fn is_truncated(response: &Response) -> bool {
    ResponseProblem::of(response).is_some_and(|problem| problem.code() == ErrorCode::TruncatedBody)
}

/// Gives a refusal for overload its status for clients. True if that is 429.
pub fn shed(response: &mut Response) -> bool {
    if ResponseProblem::of(response).is_none_or(|problem| problem.code() != ErrorCode::Overloaded) {
        return false;
    }
    if response.status() != StatusCode::TOO_MANY_REQUESTS {
        ResponseProblem::change(response, Problem::for_client);
    }
    let is_shed = response.status() == StatusCode::TOO_MANY_REQUESTS;
    if is_shed {
        response.extensions_mut().insert(Shed);
    }
    is_shed
}

impl<C> Drop for Visit<C> {
    fn drop(&mut self) {
        self.way.entrance.metrics.ends();
    }
}

fn method_index(method: &Method) -> usize {
    METHODS.iter().position(|name| *name == method.as_str()).unwrap_or(METHODS.len() - 1)
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::routing::get;
    use prometheus::Registry;
    use test_support::wait;
    use tokio::sync::Notify;
    use tower::ServiceExt;

    use super::*;
    use crate::http::routes::Routes;
    use crate::metrics::encode;
    use crate::time::Clock;

    /// Refuses every request that names a sender.
    #[derive(Debug, Clone)]
    struct Anonymous;

    impl Check for Anonymous {
        type Pass = ();

        fn check(&self, request: Request) -> Result<(Request, ()), Problem> {
            if request.headers().contains_key("from") {
                return Err(Problem::new(ErrorCode::Forbidden, "no names"));
            }
            Ok((request, ()))
        }
    }

    fn entrance<C: Check>(registry: &Registry, check: C) -> Entrance<C> {
        let metrics = HttpMetrics::register(registry, "api", Clock::system()).unwrap();
        Entrance::new(metrics, check)
    }

    async fn ask(router: &Router, path: &str, from: Option<&str>) -> Response {
        let mut request = Request::builder().uri(path);
        if let Some(from) = from {
            request = request.header("from", from);
        }
        router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    fn assert_lines(registry: &Registry, wanted: &[&str]) {
        let text = encode(registry).unwrap();
        for line in wanted {
            assert!(text.contains(line), "{line} missing in\n{text}");
        }
    }

    #[tokio::test]
    async fn a_direct_route_is_checked_and_measured_and_leaves_the_rest_to_the_router() {
        let registry = Registry::new();
        let direct = entrance(&registry, Anonymous).direct("/v1/a", || async { "four" }, ());
        let routes = Routes { router: Router::new(), direct: vec![direct] };
        for (request, status) in [
            (Request::post("/v1/a?b"), 200),
            (Request::post("/v1/a").header("from", "me"), 403),
            (Request::post("/v1/a/"), 404),
            (Request::get("/v1/a"), 404),
        ] {
            let response = routes.call(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(response.status(), status);
        }
        let line = |status| format!(r#"method="POST",route="/v1/a",status="{status}"}} 1"#);
        assert_lines(&registry, &[&line("2xx"), &line("4xx")]);
    }

    #[tokio::test]
    async fn requests_are_measured_by_declared_route_also_when_refused() {
        let registry = Registry::new();
        let router: Router = Router::new()
            .route("/v1/{key}", get(|| async { "four" }))
            .fallback(|| async { StatusCode::NOT_FOUND })
            .layer(entrance(&registry, (None::<Anonymous>, Some(Anonymous))))
            .with_state(());
        for (path, from, status) in [
            ("/v1/a", None, 200),
            ("/v1/b", None, 200),
            ("/v1/b", Some("me"), 403),
            ("/", None, 404),
        ] {
            assert_eq!(ask(&router, path, from).await.status(), status, "{path} {from:?}");
        }
        assert_lines(
            &registry,
            &[
                r#"atoll_http_requests_total{listener="api",method="GET",route="/v1/{key}",status="2xx"} 2"#,
                r#"atoll_http_requests_total{listener="api",method="GET",route="/v1/{key}",status="4xx"} 1"#,
                r#"atoll_http_requests_total{listener="api",method="GET",route="unmatched",status="4xx"} 1"#,
                r#"atoll_http_requests_in_flight{listener="api"} 0"#,
            ],
        );
    }

    #[tokio::test]
    async fn routes_share_one_pool_and_refused_requests_are_not_counted() {
        let registry = Registry::new();
        let pool = AdmissionPool::register("client", 1, &registry).unwrap();
        let gate = Arc::new(Notify::new());
        let held = Arc::clone(&gate);
        let router: Router = Router::new()
            .route("/slow", get(move || async move { held.notified().await }))
            .route("/fast", get(|| async {}))
            .layer(entrance(&registry, Anonymous).counted_in(pool.clone()));
        let slow = tokio::spawn({
            let router = router.clone();
            async move { ask(&router, "/slow", None).await }
        });
        wait::eventually("the slow request is counted", async || pool.in_flight() > 0).await;
        assert_eq!(ask(&router, "/fast", Some("me")).await.status(), 403, "the check comes first");
        let refused = ask(&router, "/fast", None).await;
        assert_eq!(refused.status(), 503);
        assert!(refused.headers().contains_key("retry-after"));
        gate.notify_one();
        assert_eq!(slow.await.unwrap().status(), 200);
        assert_eq!(ask(&router, "/fast", None).await.status(), 200);
        // A request that is given up releases its slot.
        let gone =
            tokio::time::timeout(std::time::Duration::ZERO, ask(&router, "/slow", None)).await;
        assert!(gone.is_err());
        assert_eq!(pool.in_flight(), 0);
        assert_lines(
            &registry,
            &[
                r#"atoll_admission_shed_total{pool="client"} 1"#,
                r#"atoll_admission_in_flight{pool="client"} 0"#,
                r#"atoll_http_requests_in_flight{listener="api"} 0"#,
            ],
        );
    }
}
