//! Permissions on the client port. The table of routes has the minimum that each method needs. If a
//! need depends on a parameter or a header, the handler checks it through [`permit`](crate::api): a
//! needed scope belongs to an effect, not to a route.
//!
//! Invariants: nothing is looked up, waited for or counted in a pool of requests before the key is
//! known to be valid; a method that the table does not have is not served. A region without a valid
//! key is refused like any caller, but the ring in memory decides whether the reason is "forgotten".

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use http::Method;
use service_kit::auth::api_keys::{Admitted, ApiKeys, Principal, source_of};
use service_kit::auth::scope::Scope;
use service_kit::http::entrance::Check;
use service_kit::http::error::Problem;

use crate::api::regions::link::refusal_if_forgotten;
use crate::request::{path, query};
use crate::routes::{self, Need};
use crate::state::App;

/// The needs of each method of each route.
#[derive(Debug, Clone)]
pub struct Needs(Arc<HashMap<&'static str, Vec<(&'static str, Need)>>>);

impl Needs {
    /// The needs in the table of routes.
    pub fn of_all_routes() -> Self {
        let needs = routes::table().into_iter().map(|route| (route.pattern, route.methods));
        Self(Arc::new(needs.collect()))
    }

    /// The need of a request; `None` if there is no such route or method.
    pub fn of(&self, request: &Request) -> Option<Need> {
        let pattern = request.extensions().get::<MatchedPath>()?;
        let methods = self.0.get(pattern.as_str())?;
        let of = |name: &str| methods.iter().find(|(method, _)| *method == name);
        // axum answers HEAD on every route with GET.
        let head = (request.method() == Method::HEAD).then(|| of("GET")).flatten();
        of(request.method().as_str()).or(head).map(|(_, need)| *need)
    }
}

/// The guard of the client port.
#[derive(Debug, Clone)]
pub struct Guard {
    keys: ApiKeys,
    needs: Needs,
    app: App,
}

impl Guard {
    /// A guard of all routes.
    pub fn new(keys: ApiKeys, app: App) -> Self {
        Self { keys, needs: Needs::of_all_routes(), app }
    }

    /// The caller, if the request may be served; `None` if its route needs no key.
    fn principal(
        &self,
        request: &Request,
        need: Option<Need>,
    ) -> Result<Option<Arc<Principal>>, Problem> {
        if request.uri().query().is_some_and(query::has_credentials) {
            return Err(self.keys.in_query());
        }
        if need == Some(Need::Nothing) {
            return Ok(None);
        }
        let explain = |refusal| match need {
            Some(Need::Replicate) => {
                refusal_if_forgotten(&self.app, request.headers()).unwrap_or(refusal)
            }
            _ => refusal,
        };
        let principal =
            self.keys.authenticate(request.headers(), source_of(request)).map_err(explain)?;
        if matches!(need, Some(Need::InBucket(_) | Need::Items)) && !self.keys.knows_cluster() {
            // The ring, and with it a revocation of this key, could arrive before the handler looks.
            self.app.ring()?;
            return self.principal(request, need);
        }
        match need {
            Some(Need::InBucket(scope)) => {
                // The handler refuses a path that names no bucket. It reads the path in the same
                // way.
                if let Ok(bucket) = path::bucket_of(request.uri().path())
                    && !principal.permits(scope, bucket.as_str())
                {
                    return Err(self.keys.forbidden(&principal, scope));
                }
            }
            Some(Need::Admin) if !principal.is_admin() => {
                return Err(self.keys.forbidden(&principal, Scope::Admin));
            }
            Some(Need::Replicate) if !principal.may_replicate() => {
                return Err(self.keys.forbidden(&principal, Scope::Replicate));
            }
            // If there is no such route or method, the response says so to any caller with a key.
            Some(Need::Nothing | Need::Known | Need::Items | Need::Admin | Need::Replicate)
            | None => {}
        }
        Ok(Some(principal))
    }
}

/// The handlers find the [`Principal`] among the extensions.
impl Check for Guard {
    type Pass = Option<Admitted>;

    fn check(&self, mut request: Request) -> Result<(Request, Self::Pass), Problem> {
        let need = self.needs.of(&request);
        let Some(principal) = self.principal(&request, need)? else { return Ok((request, None)) };
        let in_flight = if need == Some(Need::Items) {
            // Each item takes a slot. With one more for the batch, a key with a single slot could
            // send none.
            self.keys.count_request(&principal)?;
            None
        } else {
            Some(self.keys.admit(&principal)?)
        };
        request.extensions_mut().insert(principal);
        Ok((request, in_flight))
    }
}
