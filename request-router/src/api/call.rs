//! The parts of a client request that all routes share: its head, its time of arrival, its body as
//! JSON, and its response.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::params::BucketProps;
use dynamo_core::time::Mono;
use http::request::Parts;
use http::{HeaderMap, Method};
use serde::de::DeserializeOwned;
use service_kit::auth::address_rate::CountedAddress;
use service_kit::auth::api_keys::Principal;
use service_kit::auth::scope::Scope;
use service_kit::http::body::{BodyLimits, BodyReader, HeldBody};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{parse_strict, require_json};
use service_kit::http::request_id::RequestId;
use service_kit::telemetry::trace::traceparent;
use service_kit::text::without_bom;

use crate::answer::refusal;
use crate::limits::ADMIN_BODY_BYTES_MAX;
use crate::operations::Origin;
use crate::refused::Refused;
use crate::request::headers::is_retry;
use crate::request::path;
use crate::request::query::Query;
use crate::state::App;

/// A request without its body.
pub(crate) struct Call<'a> {
    pub(crate) app: &'a App,
    head: Cow<'a, Head>,
}

/// The head of a request, and its caller. The items of a batch share that of the batch.
#[derive(Clone)]
pub(crate) struct Head {
    id: Option<RequestId>,
    /// The caller; `None` if this router asks for no API keys.
    principal: Option<Arc<Principal>>,
    parts: Parts,
    started: Mono,
}

impl<'a> Call<'a> {
    pub(crate) fn begin(app: &'a App, request: Request) -> (Self, Body) {
        let started = app.clock.mono();
        let (parts, body) = request.into_parts();
        let id = parts.extensions.get::<RequestId>().cloned();
        let principal = parts.extensions.get::<Arc<Principal>>().cloned();
        (Self { app, head: Cow::Owned(Head { id, principal, parts, started }) }, body)
    }

    /// One of several requests with the same head.
    pub(super) fn of(app: &'a App, head: &'a Head) -> Self {
        Self { app, head: Cow::Borrowed(head) }
    }

    /// The head, for requests that outlive this call.
    pub(super) fn into_head(self) -> Head {
        self.head.into_owned()
    }

    /// The response.
    pub(crate) fn conclude(
        self,
        result: Result<impl IntoResponse, impl Into<Refused>>,
    ) -> Response {
        match result {
            Ok(answer) => answer.into_response(),
            Err(refused) => {
                let problem = self.problem(refused.into());
                match self.id() {
                    Some(id) => problem.request_id(id.as_str()).into_response(),
                    None => problem.into_response(),
                }
            }
        }
    }

    /// The response to a request for objects; refusals are counted on the way out.
    pub(super) fn conclude_object(self, result: Result<Response, impl Into<Refused>>) -> Response {
        let result = result.map_err(Into::into).map_err(|refused: Refused| {
            self.app.metrics.refused(&refused.problem);
            // The entrance would do so too, but it would have to encode the problem again.
            Refused { problem: refused.problem.for_client(), ..refused }
        });
        self.conclude(result)
    }

    /// The request as its operations know it.
    pub(super) fn origin(&self) -> Origin<'_> {
        Origin {
            started: self.started(),
            id: self.id(),
            trace: traceparent(self.headers()),
            is_retry: is_retry(self.headers()),
            client_gone: None,
            api_key: self.principal().map(Principal::id),
            source: self.extension::<ConnectInfo<SocketAddr>>().map(|from| from.0.ip()),
        }
    }

    /// The object that the path names.
    pub(super) fn object(&self) -> Result<ObjectKey, Problem> {
        path::object(self.path())
    }

    /// The properties of the bucket of `object`, by the newest ring.
    pub(super) fn props(&self, object: &ObjectKey) -> Result<BucketProps, Problem> {
        Ok(self.app.ring()?.view.bucket(object.bucket()))
    }

    /// A refusal as this caller may see it.
    pub(super) fn problem(&self, refused: Refused) -> Problem {
        let admin = self.principal().is_some_and(Principal::is_admin);
        refusal::for_caller(refused, self.app.config.expose_replicas || admin)
    }

    /// The caller; `None` if this router asks for no API keys.
    pub(super) fn principal(&self) -> Option<&Principal> {
        self.head.principal.as_deref()
    }

    /// A value that a check before the handlers has added to the request.
    pub(super) fn extension<T: Send + Sync + 'static>(&self) -> Option<&T> {
        self.head.parts.extensions.get()
    }

    /// Refuses the request if the caller lacks `scope` in `bucket`. It is for effects that need
    /// more than their route.
    pub(super) fn permit(&self, scope: Scope, bucket: &Bucket) -> Result<(), Problem> {
        self.permit_if(scope, |who| who.permits(scope, bucket.as_str()))
    }

    /// Counts one more request toward the rate limits of the caller's address and API key.
    pub(super) fn count_item(&self) -> Result<(), Problem> {
        self.extension::<CountedAddress>().map_or(Ok(()), CountedAddress::count_request)?;
        let keyed = self.app.keys.as_ref().zip(self.principal());
        keyed.map_or(Ok(()), |(keys, who)| keys.count_request(who))
    }

    /// True if the caller may know of `bucket`.
    pub(super) fn sees(&self, bucket: &str) -> bool {
        self.app.keys.is_none() || self.principal().is_some_and(|who| who.sees(bucket))
    }

    /// Like [`Self::permit`], with the keys that are in force now. For a request that lasts.
    pub(super) fn permit_again(&self, scope: Scope, bucket: &Bucket) -> Result<(), Problem> {
        let Some(keys) = &self.app.keys else { return Ok(()) };
        keys.permit_again(self.headers(), scope, bucket.as_str())
    }

    /// Refuses the request if the caller is no administrator. It is for effects that need more than
    /// their route.
    pub(super) fn permit_admin(&self) -> Result<(), Problem> {
        self.permit_if(Scope::Admin, Principal::is_admin)
    }

    fn permit_if(
        &self,
        scope: Scope,
        permits: impl FnOnce(&Principal) -> bool,
    ) -> Result<(), Problem> {
        let Some(keys) = &self.app.keys else { return Ok(()) };
        match self.principal() {
            Some(who) if permits(who) => Ok(()),
            Some(who) => Err(keys.forbidden(who, scope)),
            // The guard rejects requests without a principal.
            None => Err(Problem::new(ErrorCode::Unauthorized, "a valid API key is required")),
        }
    }

    pub(crate) fn id(&self) -> Option<&RequestId> {
        self.head.id.as_ref()
    }

    pub(crate) fn method(&self) -> &Method {
        &self.head.parts.method
    }

    pub(crate) fn path(&self) -> &str {
        self.head.parts.uri.path()
    }

    pub(crate) fn query(&self) -> Option<&str> {
        self.head.parts.uri.query()
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        &self.head.parts.headers
    }

    /// Time at which the request arrived.
    pub(crate) fn started(&self) -> Mono {
        self.head.started
    }

    /// The rest of `timeout`, which began when the request arrived.
    pub(crate) fn left(&self, timeout: Duration) -> Duration {
        self.app.clock.remaining(self.head.started.plus(timeout))
    }

    /// Refuses any query string: the route has no parameters.
    pub(crate) fn no_parameters(&self) -> Result<(), Problem> {
        Query::parse(self.query(), &[]).map(drop)
    }

    /// The strictly parsed JSON body of an administrative request, and its bytes without a byte-order
    /// mark.
    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        body: Body,
    ) -> Result<(T, Bytes), Problem> {
        require_json(self.headers())?;
        let held = self.body(body, ADMIN_BODY_BYTES_MAX).await?;
        let parsed = parse_strict(held.bytes())?;
        let (bytes, _reservation) = held.into_parts();
        Ok((parsed, bytes.slice_ref(without_bom(&bytes))))
    }

    /// The whole body, which has at most `bytes_max` bytes.
    pub(crate) async fn body(&self, body: Body, bytes_max: usize) -> Result<HeldBody, Problem> {
        let reader = BodyReader::new(BodyLimits::up_to(bytes_max), self.app.budget.clone());
        reader.read(self.headers(), body).await
    }
}
