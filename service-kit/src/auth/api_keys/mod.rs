//! The API keys in use. Every request is checked against them.
//!
//! Invariants: neither the response nor its time shows whether an id is known. Every refusal has
//! the same text, whatever was wrong. Valid keys are never refused because other requests failed.

mod cluster;
mod regions;

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use axum::extract::ConnectInfo;
use dynamo_core::time::WallMs;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::cluster::ClusterKeys;
pub use self::cluster::with_keys;
use super::api_key::{KeyDigest, KeyId, id_of};
use super::budget::{Budget, Rate};
use super::config::{AuthConfig, AuthMode};
use super::failures::{Failure, Failures};
use super::key_file::{KeyEntry, KeyFile};
use super::scope::{BucketPattern, Scope};
use crate::audit::{AuditLog, Event};
use crate::disk::reloaded::{ReloadMetrics, Reloaded};
use crate::http::error::{ErrorCode, Problem};
use crate::limits::EXPIRY_CHECK_INTERVAL;
use crate::metrics::ApiKeyMetrics;
use crate::run_error::RunError;
use crate::shutdown::Shutdown;
use crate::time::Clock;

/// The word for the file in metrics and logs.
const FILE: &str = "api_keys";

/// The only text of a refusal.
const REFUSAL: &str = "a valid API key is required: Authorization: Bearer atoll_<id>_<secret>";

/// An authenticated client and its permissions.
#[derive(Debug)]
pub struct Principal {
    id: KeyId,
    scopes: Vec<Scope>,
    buckets: Vec<BucketPattern>,
    rate: Option<Rate>,
    at_once: Option<Arc<Semaphore>>,
}

impl Principal {
    fn of(entry: &KeyEntry) -> Self {
        Self {
            id: entry.id.clone(),
            scopes: entry.scopes.clone(),
            buckets: entry.buckets.clone(),
            rate: entry.requests_per_s.map(|per_s| Rate { burst: per_s, per_s }),
            at_once: entry.requests_at_once.map(|n| Arc::new(Semaphore::new(n as usize))),
        }
    }

    /// The id of the key.
    pub fn id(&self) -> &KeyId {
        &self.id
    }

    /// The most requests that its rate admits at once; `None` if it has no rate.
    pub fn burst(&self) -> Option<u32> {
        self.rate.map(|rate| rate.burst)
    }

    /// True if the key permits this kind of effect in `bucket`.
    pub fn permits(&self, scope: Scope, bucket: &str) -> bool {
        self.scopes.contains(&scope) && self.buckets.iter().any(|b| b.matches(bucket))
    }

    /// The scopes that are in effect for `bucket`, including the cluster-wide ones.
    pub fn scopes_in(&self, bucket: &str) -> Vec<Scope> {
        let applies = |scope: &Scope| scope.is_cluster_wide() || self.permits(*scope, bucket);
        self.scopes.iter().copied().filter(applies).collect()
    }

    /// True if the key may know of `bucket`: it is one of its own, or the key is an administrator's.
    pub fn sees(&self, bucket: &str) -> bool {
        self.is_admin() || self.buckets.iter().any(|pattern| pattern.matches(bucket))
    }

    /// True if the key is that of another region.
    pub fn may_replicate(&self) -> bool {
        self.scopes.contains(&Scope::Replicate)
    }

    /// True if the key may change and inspect the cluster.
    pub fn is_admin(&self) -> bool {
        self.scopes.contains(&Scope::Admin)
    }
}

/// Reason for refusing credentials. For metrics and the log, never for the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// No credentials were given.
    Missing,
    /// The text is no key.
    Malformed,
    /// No key has this id.
    Unknown,
    /// The id is known, but the secret is wrong.
    Wrong,
    /// The key has expired.
    Expired,
    /// The key was revoked.
    Revoked,
}

impl Denial {
    /// The reason's name in metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Malformed => "malformed",
            Self::Unknown => "unknown",
            Self::Wrong => "wrong",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

/// Every reason that a refusal is counted under.
const REASONS: [&str; 10] = [
    Denial::Missing.as_str(),
    Denial::Malformed.as_str(),
    Denial::Unknown.as_str(),
    Denial::Wrong.as_str(),
    Denial::Expired.as_str(),
    Denial::Revoked.as_str(),
    "limited",
    "forbidden",
    "query",
    "source_limited",
];

/// One set of keys, as read from the file.
pub struct KeySet {
    keys: HashMap<KeyId, (Arc<Principal>, KeyEntry)>,
    /// Digest that is compared for an unknown id, so that it takes as long as a known one.
    nobody: KeyDigest,
}

impl KeySet {
    fn read(path: &Path) -> Result<Self, String> {
        KeyFile::read_all(path).map(|file| Self::new(file.keys))
    }

    /// A set with the keys in `entries`.
    pub fn new(entries: Vec<KeyEntry>) -> Self {
        let keys = entries
            .into_iter()
            .map(|entry| (entry.id.clone(), (Arc::new(Principal::of(&entry)), entry)));
        Self { keys: keys.collect(), nobody: KeyDigest::of("nobody") }
    }

    /// Finds the key that `text` is, and its permissions.
    fn verify(
        &self,
        text: &str,
        presented: &KeyDigest,
        now: WallMs,
    ) -> Result<&Arc<Principal>, Denial> {
        let id = id_of(text).ok_or(Denial::Malformed)?;
        let Some((principal, entry)) = self.keys.get(&id) else {
            // The result is not used: the comparison only takes the same time as for a known id.
            let _ = std::hint::black_box(presented.matches(&self.nobody));
            return Err(Denial::Unknown);
        };
        let mut found = None;
        for version in &entry.versions {
            if presented.matches(&version.sha256) {
                found = Some(version);
            }
        }
        match found {
            None => Err(Denial::Wrong),
            Some(version) if version.is_active(now) => Ok(principal),
            Some(version) if version.revoked_at.is_some() => Err(Denial::Revoked),
            Some(_) => Err(Denial::Expired),
        }
    }

    fn len(&self) -> usize {
        self.keys.len()
    }
}

/// The keys in use. Clones share them.
#[derive(Clone)]
pub struct ApiKeys(Arc<KeyState>);

struct KeyState {
    file: Arc<Reloaded<KeySet>>,
    /// `None` until the first ring.
    cluster: ArcSwapOption<ClusterKeys>,
    link_keys: Mutex<Vec<KeyDigest>>,
    clock: Clock,
    failures: Mutex<Failures>,
    /// The current budgets of keys with a rate limit. They outlive a reload of the file.
    /// Versions of a key share one if they have the same rate.
    rates: Mutex<HashMap<(KeyId, u32), Budget>>,
    metrics: ApiKeyMetrics,
    audit: AuditLog,
}

/// A slot among the concurrent requests of a key, released when dropped.
#[derive(Debug)]
pub struct Admitted(
    #[expect(dead_code, reason = "held for its drop")] Option<OwnedSemaphorePermit>,
);

impl ApiKeys {
    /// Reads the keys for the first time.
    ///
    /// Fails if the file is unusable, or metrics are registered already.
    pub fn load(
        path: &Path,
        clock: Clock,
        registry: &Registry,
        metrics: ReloadMetrics,
        audit: AuditLog,
    ) -> Result<Self, RunError> {
        let file = Reloaded::load(FILE, path, KeySet::read, metrics)
            .map_err(|reason| crate::config::Invalid::new("auth.keys_file", reason))?;
        if file.current().len() == 0 {
            tracing::warn!(
                "the key file is empty; create a first admin key with `atoll keys new --file`"
            );
        }
        let metrics = ApiKeyMetrics::register(registry)?;
        // Create all labels at the start, so that alerts see the first refusal as an increase.
        for reason in REASONS {
            metrics.refused.with_label_values(&[reason]);
        }
        Ok(Self(Arc::new(KeyState {
            file: Arc::new(file),
            cluster: ArcSwapOption::empty(),
            link_keys: Mutex::default(),
            clock,
            failures: Mutex::default(),
            rates: Mutex::default(),
            metrics,
            audit,
        })))
    }

    /// The keys that the settings name; `None` if clients need no key.
    pub fn of_config(
        config: &AuthConfig,
        clock: Clock,
        registry: &Registry,
        metrics: ReloadMetrics,
        audit: AuditLog,
    ) -> Result<Option<Self>, RunError> {
        match (config.mode, &config.keys_file) {
            (Some(AuthMode::Keys), Some(file)) => {
                Self::load(file, clock, registry, metrics, audit).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Reloads the file when it changes, until the process stops.
    pub async fn follow(self, shutdown: Shutdown) {
        let changed = || {
            let action = "the API key file has changed".to_owned();
            self.0.audit.note(Event { action, outcome: "in use".into(), ..Event::default() });
            self.show_expiries();
        };
        let expiries = async {
            loop {
                self.show_expiries();
                tokio::time::sleep(EXPIRY_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = Arc::clone(&self.0.file).follow(shutdown, changed) => {}
            () = expiries => {}
        }
    }

    /// Authenticates a client by the `Authorization` header.
    ///
    /// # Errors
    /// 401, or 429 for a source that has failed too often.
    pub fn authenticate(
        &self,
        headers: &HeaderMap,
        source: IpAddr,
    ) -> Result<Arc<Principal>, Problem> {
        let key = bearer(headers);
        self.verify(key).map_err(|denial| self.denied(denial, key.unwrap_or_default(), source))
    }

    /// Authenticates a client that gives its key as a password.
    pub fn authenticate_password(&self, password: &str, source: IpAddr) -> Result<(), Problem> {
        self.verify(Ok(password)).map(drop).map_err(|denial| self.denied(denial, password, source))
    }

    /// The permissions of a password that was accepted earlier, by the keys that are in force now.
    ///
    /// Fails with 401 if the key is no longer valid.
    pub fn principal_now(&self, password: &str) -> Result<Arc<Principal>, Problem> {
        self.verify_again(Ok(password))
    }

    /// Checks a request that was admitted earlier against the keys that are in force now. A refusal
    /// does not count against the source: it presented a valid key.
    ///
    /// Fails with 401 if the key is no longer valid; 403 if it does not have `scope` in `bucket`.
    pub fn permit_again(
        &self,
        headers: &HeaderMap,
        scope: Scope,
        bucket: &str,
    ) -> Result<(), Problem> {
        let principal = self.verify_again(bearer(headers))?;
        if principal.permits(scope, bucket) {
            Ok(())
        } else {
            Err(self.forbidden(&principal, scope))
        }
    }

    fn verify(&self, key: Result<&str, Denial>) -> Result<Arc<Principal>, Denial> {
        let (key, now) = (key?, self.0.clock.wall());
        let presented = KeyDigest::of(key);
        let of_cluster = self.0.cluster.load().as_ref().and_then(|it| it.verify(&presented, now));
        of_cluster.unwrap_or_else(|| {
            let of_file = self.0.file.current().verify(key, &presented, now).map(Arc::clone);
            of_file.or_else(|denial| self.verify_link_key(&presented).ok_or(denial))
        })
    }

    fn verify_again(&self, key: Result<&str, Denial>) -> Result<Arc<Principal>, Problem> {
        self.verify(key).map_err(|denial| {
            self.count(denial.as_str());
            Problem::new(ErrorCode::Unauthorized, REFUSAL)
        })
    }

    /// Counts a request towards the limits of its key.
    ///
    /// Fails with 429 if the key is over one of them.
    pub fn admit(&self, principal: &Principal) -> Result<Admitted, Problem> {
        self.count_request(principal)?;
        self.slot(principal).ok_or_else(|| self.no_slot())
    }

    /// Counts a request towards the rate of its key, but not towards those in flight.
    ///
    /// Fails with 429 if the key has sent too many.
    pub fn count_request(&self, principal: &Principal) -> Result<(), Problem> {
        let Some(rate) = principal.rate else { return Ok(()) };
        let now = self.0.clock.mono();
        let mut rates = self.0.rates.lock();
        let budget = rates
            .entry((principal.id.clone(), rate.per_s))
            .or_insert_with(|| Budget::full(rate, now));
        if budget.take(rate, now) {
            return Ok(());
        }
        Err(self.limited(budget.wait_s(rate), "too many requests per second with this API key"))
    }

    /// A slot among the concurrent requests of the key; `None` if all are taken.
    pub fn slot(&self, principal: &Principal) -> Option<Admitted> {
        let Some(at_once) = &principal.at_once else { return Some(Admitted(None)) };
        Arc::clone(at_once).try_acquire_owned().ok().map(|permit| Admitted(Some(permit)))
    }

    /// The refusal of a request for which the key has no slot.
    pub fn no_slot(&self) -> Problem {
        self.limited(1, "too many requests with this API key are in flight")
    }

    fn limited(&self, wait_s: u32, detail: &str) -> Problem {
        self.count("limited");
        Problem::new(ErrorCode::TooManyRequests, detail).retry_after_s(wait_s)
    }

    /// The refusal of an action that `principal` may not do. It does not reveal what exists.
    pub fn forbidden(&self, principal: &Principal, scope: Scope) -> Problem {
        self.count("forbidden");
        tracing::debug!(key = %principal.id, %scope, "a request was not permitted");
        let reason = if principal.scopes.contains(&scope) {
            let patterns: Vec<_> = principal.buckets.iter().map(BucketPattern::as_str).collect();
            format!("it is limited to the buckets '{}'", patterns.join("', '"))
        } else {
            "it lacks this scope".to_owned()
        };
        let detail = format!("the API key does not permit '{scope}' here: {reason}");
        Problem::new(ErrorCode::Forbidden, detail)
    }

    /// The refusal of credentials in a URL, because logs and histories keep URLs.
    pub fn in_query(&self) -> Problem {
        self.count("query");
        let detail = "send credentials in the Authorization header, not in the URL; replace \
                      these, as logs may have them";
        Problem::new(ErrorCode::BadRequest, detail)
    }

    fn denied(&self, denial: Denial, key: &str, source: IpAddr) -> Problem {
        if matches!(denial, Denial::Unknown | Denial::Wrong) && !self.knows_cluster() {
            // The key may be valid, so this is no failure of its source. Clients try another host
            // only after this code.
            let detail = "this host has not loaded the cluster's API keys yet, and its key file \
                          lacks this one; try again, or use another host";
            return Problem::new(ErrorCode::NotReady, detail).retry_after_s(1);
        }
        self.count(denial.as_str());
        let failure = self.0.failures.lock().count(source, self.0.clock.mono());
        match failure {
            Failure::First => {
                // Otherwise the id is only a claim.
                let was_valid = matches!(denial, Denial::Expired | Denial::Revoked);
                let id = id_of(key).filter(|_| was_valid).map(|id| id.to_string());
                tracing::warn!(%source, reason = denial.as_str(), key = id, "credentials were refused");
                self.0.audit.note(Event {
                    principal: id.unwrap_or_default(),
                    source: source.to_string(),
                    action: "present credentials".to_owned(),
                    outcome: denial.as_str().to_owned(),
                    ..Event::default()
                });
            }
            Failure::Counted => {}
            Failure::TooMany(wait_s) => {
                self.count("source_limited");
                let detail = "too many requests without valid credentials";
                return Problem::new(ErrorCode::TooManyRequests, detail).retry_after_s(wait_s);
            }
        }
        Problem::new(ErrorCode::Unauthorized, REFUSAL)
    }

    fn count(&self, reason: &str) {
        self.0.metrics.refused.with_label_values(&[reason]).inc();
    }
}

impl std::fmt::Debug for ApiKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiKeys")
            .field("keys", &self.0.file.current().len())
            .finish_non_exhaustive()
    }
}

/// The address that a request comes from; unspecified if it is not known.
pub fn source_of<B>(request: &http::Request<B>) -> IpAddr {
    let from = request.extensions().get::<ConnectInfo<SocketAddr>>();
    from.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |from| from.0.ip())
}

/// The token of `Authorization: Bearer …`; the scheme in any case (RFC 9110).
fn bearer(headers: &HeaderMap) -> Result<&str, Denial> {
    let value = headers.get(AUTHORIZATION).ok_or(Denial::Missing)?;
    let text = value.to_str().map_err(|_| Denial::Malformed)?;
    let (scheme, token) = text.split_once(' ').ok_or(Denial::Malformed)?;
    if scheme.eq_ignore_ascii_case("bearer") { Ok(token.trim()) } else { Err(Denial::Malformed) }
}

#[cfg(test)]
mod tests;
