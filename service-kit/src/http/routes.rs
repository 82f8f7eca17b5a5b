//! The table of all routes of a process, with the permission that each requires. The axum router
//! and the checks before it are built from this table, and tests compare it with the matrix of
//! permissions.
//!
//! Invariant: a handler can be added only together with its required permission, so that none is
//! served unprotected. Only a route that refuses every method needs none ([`Route::nothing`]).
//!
//! Not here: the meaning of a permission, and the code that checks it.

use std::convert::Infallible;
use std::pin::Pin;

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, any};
use futures_util::future::Either;
use http::Method;
use tower::Service;

use super::entrance::{Check, Entrance};
use super::fallback::{unknown_method, unknown_path};

/// The requirement of every route of a process that serves only hosts of the cluster: a host's
/// signature, its certificate, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Host;

/// One route of a process with the state `S`. `P` is its pool of requests in flight, and `N` the
/// type of the permissions that its methods require.
#[derive(Debug)]
pub struct Route<S, N, P> {
    /// The pattern in axum's syntax.
    pub pattern: &'static str,
    /// The methods, each with its required permission.
    pub methods: Vec<(&'static str, N)>,
    /// The pool it belongs to.
    pub pool: P,
    handlers: MethodRouter<S>,
}

impl<S, N, P> Route<S, N, P>
where
    S: Clone + Send + Sync + 'static,
{
    /// A route without methods.
    pub fn new(pattern: &'static str, pool: P) -> Self {
        Self { pattern, methods: Vec::new(), pool, handlers: MethodRouter::new() }
    }

    /// Adds `GET`.
    pub fn get<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("GET", need, MethodFilter::GET, handler)
    }

    /// Adds `HEAD`, if it is more than `GET` without its body.
    pub fn head<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("HEAD", need, MethodFilter::HEAD, handler)
    }

    /// Adds `PUT`.
    pub fn put<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("PUT", need, MethodFilter::PUT, handler)
    }

    /// Adds `POST`.
    pub fn post<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("POST", need, MethodFilter::POST, handler)
    }

    /// Adds `PATCH`.
    pub fn patch<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("PATCH", need, MethodFilter::PATCH, handler)
    }

    /// Adds `DELETE`.
    pub fn delete<H: Handler<T, S>, T: 'static>(self, need: N, handler: H) -> Self {
        self.with("DELETE", need, MethodFilter::DELETE, handler)
    }

    /// Refuses every method with one handler. For a pattern without a resource that needs a more
    /// specific refusal than an unknown path.
    pub fn nothing<H: Handler<T, S>, T: 'static>(self, refusal: H) -> Self {
        Self { methods: Vec::new(), handlers: any(refusal), ..self }
    }

    fn with<H: Handler<T, S>, T: 'static>(
        mut self,
        method: &'static str,
        need: N,
        filter: MethodFilter,
        handler: H,
    ) -> Self {
        self.methods.push((method, need));
        self.handlers = self.handlers.on(filter, handler);
        self
    }
}

/// Builds the axum router of one pool. It refuses methods that a route does not have.
pub fn of_pool<S, N, P>(table: Vec<Route<S, N, P>>, pool: P) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
    P: Copy + PartialEq,
{
    let routes = table
        .into_iter()
        .filter(|route| route.pool == pool)
        .fold(Router::new(), |router, route| router.route(route.pattern, route.handlers));
    routes.method_not_allowed_fallback(unknown_method)
}

/// Builds the router that answers on every other path, behind `entrance`.
pub fn fallback_routes<S, C>(entrance: Entrance<C>) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
    C: Check,
{
    Router::new().fallback(unknown_path).layer(entrance)
}

pub type Responding = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

/// A route of the table that is called without axum's search and layers, see [`Entrance::direct`].
pub struct DirectRoute {
    pub(super) path: &'static str,
    pub(super) call: Box<dyn Fn(Request) -> Responding + Send + Sync>,
}

/// What a listener serves.
pub struct Routes {
    pub router: Router,
    /// Its few routes that carry most messages between processes.
    pub direct: Vec<DirectRoute>,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router, direct: Vec::new() }
    }
}

impl Routes {
    pub(super) fn call(
        &self,
        request: Request,
    ) -> impl Future<Output = Result<Response, Infallible>> + Unpin + use<> {
        let is_meant = |route: &&DirectRoute| {
            request.method() == Method::POST && request.uri().path() == route.path
        };
        match self.direct.iter().find(is_meant) {
            Some(route) => Either::Left((route.call)(request)),
            // The router is always ready.
            None => Either::Right(self.router.clone().call(request)),
        }
    }
}
