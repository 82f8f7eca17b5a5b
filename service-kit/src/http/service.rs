//! The steps around every request of a connection, before and after the router: strict checks,
//! hosts and origins, request id, unused bodies, panics, and final headers of the response.
//!
//! It is one function instead of a stack of layers: each layer would box a future per request.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::{FutureExt, lazy};
use http::header::{CONNECTION, CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use hyper::body::{Body as _, Incoming};
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;
use tracing::Span;

use super::activity::Activity;
use super::body::discard;
use super::connection::ResponseBody;
use super::error::{ErrorCode, Problem, is_behind_retrying_proxy};
use super::hosts::ServedHosts;
use super::origins::Origins;
use super::problem::ResponseProblem;
use super::request_id::{RequestId, X_REQUEST_ID};
use super::routes::Routes;
use super::server::ServerMetrics;
use super::{strict, unread};
use crate::pipe::{self, PIPE_PATH};
use crate::telemetry::trace;
use crate::tls::PeerCertificate;

/// The way of every request of one connection, whether it came over HTTP or through a pipe.
pub(super) struct Way {
    pub(super) routes: Arc<Routes>,
    pub(super) metrics: ServerMetrics,
    pub(super) client: SocketAddr,
    pub(super) peer: Option<PeerCertificate>,
}

/// State that the requests of one connection share.
pub(super) struct ConnectionContext {
    pub(super) way: Arc<Way>,
    pub(super) activity: Arc<Activity>,
    pub(super) requests: AtomicU64,
    pub(super) requests_max: u64,
    pub(super) origins: Origins,
    pub(super) hosts: ServedHosts,
    /// The pipe that the connection becomes; `None` if this listener has none.
    pub(super) pipe: Option<Mutex<Option<OnUpgrade>>>,
}

impl ConnectionContext {
    /// Handles one request. It cannot fail: every error becomes a response.
    pub(super) async fn handle(
        &self,
        mut request: Request<Incoming>,
    ) -> http::Response<ResponseBody> {
        self.activity.request_begins();
        let opened = self.pipe.as_ref().filter(|_| opens_pipe(&request)).map(|pipe| {
            let upgrade = hyper::upgrade::on(&mut request);
            *pipe.lock() = Some(upgrade);
        });
        let (mut parts, incoming) = request.into_parts();
        let (body, unread) = unread::lend(&parts.headers, incoming);
        let id = RequestId::accept_or_mint(&parts.headers);
        let listed = self.origins.listed(&parts.headers);
        let is_in_doubt = !parts.method.is_safe() && is_behind_retrying_proxy(&parts.headers);
        let mut response = match self.prepare(&mut parts, body).await {
            Ok(_) if opened.is_some() => {
                let mut agreed = StatusCode::SWITCHING_PROTOCOLS.into_response();
                pipe::announce(agreed.headers_mut());
                self.activity.request_answered(false);
                return agreed.map(|body| ResponseBody::new(body, Arc::clone(&self.activity)));
            }
            Ok(body) => match self.origins.admit(&parts) {
                Ok(None) => self.way.route(parts, body, &id).await,
                Ok(Some(preflight)) => preflight,
                Err(problem) => self.way.refusal(problem),
            },
            Err(problem) => self.way.refusal(problem),
        };
        finish(&mut response, &id, is_in_doubt);
        self.origins.share(listed, response.headers_mut());
        let requests = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        if requests >= self.requests_max || self.activity.is_ending() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(unread) = unread
            && !unread.finish(response.headers_mut()).await
        {
            self.activity.body_left_unread();
        }
        let refused_and_closed = response.headers().contains_key(CONNECTION)
            && (response.status().is_client_error() || response.status().is_server_error());
        self.activity.request_answered(refused_and_closed);
        response.map(|body| ResponseBody::new(body, Arc::clone(&self.activity)))
    }

    async fn prepare(&self, parts: &mut Parts, body: Body) -> Result<Body, Problem> {
        strict::check(parts)?;
        self.hosts.admit(&parts.headers)?;
        if !body.is_end_stream() && !takes_body(&parts.method) {
            // Boxed because it is rare: inline it would enlarge every request's future.
            Box::pin(discard(&parts.headers, body)).await?;
            parts.headers.remove(CONTENT_LENGTH);
            parts.headers.remove(TRANSFER_ENCODING);
            return Ok(Body::empty());
        }
        Ok(body)
    }
}

/// True for a request that opens a pipe.
fn opens_pipe(request: &Request<Incoming>) -> bool {
    request.uri().path() == PIPE_PATH && pipe::is_announced(request.headers())
}

impl Way {
    fn refusal(&self, problem: Problem) -> Response {
        self.metrics.refused.with_label_values(&[problem.code().as_str()]).inc();
        problem.into_response()
    }

    /// Passes a request to its route. No `async fn`: that would keep a second copy of the request.
    fn route(
        &self,
        mut parts: Parts,
        body: Body,
        id: &RequestId,
    ) -> impl Future<Output = Response> {
        let span = trace::request_span(&parts.method, parts.uri.path(), &mut parts.headers);
        parts.extensions.insert(id.clone());
        parts.extensions.insert(ConnectInfo(self.client));
        if let Some(peer) = &self.peer {
            parts.extensions.insert(peer.clone());
        }
        let request = Request::from_parts(parts, body);
        // Called in the first poll, so that the entrance too runs in the span, and its panic is caught.
        let mut answer = lazy(move |_| self.routes.call(request)).flatten();
        poll_fn(move |cx| {
            let _entered = span.as_ref().map(Span::enter);
            let response = match catch_unwind(AssertUnwindSafe(|| Pin::new(&mut answer).poll(cx))) {
                Ok(Poll::Pending) => return Poll::Pending,
                Ok(Poll::Ready(Ok(response))) => response,
                Err(_) => self.panicked(id),
            };
            if let Some(span) = &span {
                trace::end_request(span, response.status(), id.as_str());
            }
            Poll::Ready(response)
        })
    }

    fn panicked(&self, id: &RequestId) -> Response {
        self.metrics.panics.inc();
        tracing::error!(request_id = %id, "a handler panicked");
        Problem::new(ErrorCode::Internal, "the server failed unexpectedly").close().into_response()
    }
}

impl pipe::Answer for Way {
    async fn answer(&self, request: Request<Bytes>) -> Response {
        let (mut parts, body) = request.into_parts();
        let id = RequestId::accept_or_mint(&parts.headers);
        let body = if takes_body(&parts.method) { Body::from(body) } else { Body::empty() };
        let mut response = match strict::check(&mut parts) {
            Ok(()) => self.route(parts, body, &id).await,
            Err(problem) => self.refusal(problem),
        };
        // Peers have no use for the id of a success.
        if !response.status().is_success() {
            finish(&mut response, &id, false);
        }
        response
    }

    fn refuse(&self) -> Response {
        let detail = "too many requests of one process are in flight";
        self.refusal(Problem::new(ErrorCode::Overloaded, detail))
    }
}

fn takes_body(method: &Method) -> bool {
    !matches!(*method, Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS)
}

/// Adds the request id to the response, also inside a problem. `is_in_doubt` if an earlier attempt
/// may have applied the write.
fn finish(response: &mut Response, id: &RequestId, is_in_doubt: bool) {
    if ResponseProblem::of(response).is_some_and(|problem| problem.known_request_id().is_none()) {
        ResponseProblem::change(response, |problem| problem.request_id(id.as_str()));
    }
    if is_in_doubt {
        ResponseProblem::change(response, Problem::behind_retrying_proxy);
    }
    if response.status() == StatusCode::NO_CONTENT {
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    response.headers_mut().insert(X_REQUEST_ID, id.to_header());
}
