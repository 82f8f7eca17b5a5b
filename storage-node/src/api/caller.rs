//! Identifies the caller of a request. A process of the cluster is known by the signature of its
//! message and the certificate of its connection, a client by its API key.
//!
//! The route table lists the permissions that each route requires. If they depend on the message,
//! the handler checks them through [`Caller::permit`].
//!
//! Invariants: a client is never treated as a node, whatever its headers say, so it cannot inject
//! or remove records, acquire background permits, or fence a node. An API key is validated before
//! its request causes any lookup or counts against a pool.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use service_kit::auth::api_key::KeyId;
use service_kit::auth::api_keys::{Admitted, ApiKeys, Principal, source_of};
use service_kit::auth::scope::Scope;
use service_kit::http::entrance::Check;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::gate::{PeerContext, PeerGate};

use super::routes::{Need, Route};

/// The sender of a request. Every request has one as an extension.
#[derive(Debug, Clone)]
pub struct Caller {
    peer: PeerContext,
    client: Option<(ApiKeys, Arc<Principal>)>,
}

impl Caller {
    /// The message's statements about its sender. For a client they say that it is no node.
    pub fn peer(&self) -> &PeerContext {
        &self.peer
    }

    /// True for a client. It may do what its key permits.
    pub fn is_client(&self) -> bool {
        self.client.is_some()
    }

    /// The id of a client's API key.
    pub fn api_key(&self) -> Option<&KeyId> {
        self.client.as_ref().map(|(_, who)| who.id())
    }

    /// Checks that the caller has `scope` for `bucket`.
    ///
    /// Returns 403 if a client's key does not have the scope.
    pub fn permit(&self, scope: Scope, bucket: &str) -> Result<(), Problem> {
        self.permit_if(scope, |who| who.permits(scope, bucket))
    }

    /// Like [`Self::permit`], with the keys that are in force now. For a request that lasts.
    ///
    /// Returns 401 or 403 if a client's key has lost the permission.
    pub fn permit_again(
        &self,
        headers: &http::HeaderMap,
        scope: Scope,
        bucket: &str,
    ) -> Result<(), Problem> {
        self.client.as_ref().map_or(Ok(()), |(keys, _)| keys.permit_again(headers, scope, bucket))
    }

    /// Checks that the caller may see hosts.
    ///
    /// Returns 403 if a client's key does not have the scope.
    pub fn permit_admin(&self) -> Result<(), Problem> {
        self.permit_if(Scope::Admin, Principal::is_admin)
    }

    /// A refusal as the caller may see it. Only administrators see the responses of single
    /// replicas.
    pub fn shown(&self, problem: Problem) -> Problem {
        match &self.client {
            Some((_, who)) if !who.is_admin() => problem.replicas(Vec::new()),
            _ => problem,
        }
    }

    fn permit_if(
        &self,
        scope: Scope,
        permits: impl FnOnce(&Principal) -> bool,
    ) -> Result<(), Problem> {
        match &self.client {
            Some((keys, who)) if !permits(who) => Err(keys.forbidden(who, scope)),
            _ => Ok(()),
        }
    }
}

/// The entrance of the API: admits hosts and clients.
#[derive(Debug, Clone)]
pub struct Door {
    gate: PeerGate,
    keys: Option<ApiKeys>,
    needs: Arc<HashMap<(&'static str, &'static str), Need>>,
}

impl Door {
    /// Creates the entrance to `routes`. Clients are admitted only if there are `keys`.
    pub fn new(gate: PeerGate, keys: Option<ApiKeys>, routes: &[Route]) -> Self {
        let needs = routes.iter().flat_map(|route| {
            let pattern = route.pattern;
            route.methods.iter().map(move |(method, need)| ((pattern, *method), *need))
        });
        Self { gate, keys, needs: Arc::new(needs.collect()) }
    }

    /// The keys to check a request with. `None` if only hosts may send it.
    fn keys_for(&self, request: &Request) -> Option<&ApiKeys> {
        let keys = self.keys.as_ref()?;
        if self.gate.is_claimed(request) {
            return None;
        }
        // The path of a direct route is its pattern.
        let pattern = request.extensions().get::<MatchedPath>();
        let pattern = pattern.map_or(request.uri().path(), MatchedPath::as_str);
        match self.needs.get(&(pattern, request.method().as_str()))? {
            Need::Host => None,
            Need::Known | Need::Permitted => Some(keys),
        }
    }

    fn admit(&self, keys: &ApiKeys, request: &Request) -> Result<(Caller, Admitted), Problem> {
        let principal = keys.authenticate(request.headers(), source_of(request))?;
        let admitted = keys.admit(&principal)?;
        let peer = self.gate.check_client(request.headers())?;
        Ok((Caller { peer, client: Some((keys.clone(), principal)) }, admitted))
    }
}

/// Handlers find the [`Caller`] among the extensions.
impl Check for Door {
    type Pass = Option<Admitted>;

    fn check(&self, mut request: Request) -> Result<(Request, Self::Pass), Problem> {
        let Some(keys) = self.keys_for(&request) else {
            return self.gate.check(request).map(|(request, ())| (request, None));
        };
        let (caller, in_flight) = self.admit(keys, &request)?;
        request.extensions_mut().insert(caller.peer);
        request.extensions_mut().insert(caller);
        Ok((request, Some(in_flight)))
    }
}

/// Extracts the caller that client or host authentication identified.
impl<S: Sync> axum::extract::FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut http::request::Parts,
        _state: &S,
    ) -> Result<Self, Problem> {
        if let Some(caller) = parts.extensions.get::<Self>() {
            return Ok(caller.clone());
        }
        let peer = parts.extensions.get::<PeerContext>().copied();
        peer.map(|peer| Self { peer, client: None }).ok_or_else(|| {
            tracing::error!("a route has no authorization check");
            Problem::new(ErrorCode::Internal, "the caller is not identified")
        })
    }
}
