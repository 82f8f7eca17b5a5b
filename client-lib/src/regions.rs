//! Region failover. Object requests go to a region that is serving, otherwise to one that responds,
//! otherwise to both. Cluster and bucket property requests always use the first region.
//!
//! An ordinary 503 does not trigger failover. It may concern one key, or a quorum that the caller
//! has asked for.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use http::header::HeaderValue;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;

use crate::error::{Error, Outcome};
use crate::limits::{
    DIRECT_LEASE, FALLBACK_HEALTH_TIMEOUT, FALLBACK_PAUSE, FALLBACK_RETURN_POLL, OUTAGE_PAUSE,
};
use crate::transport::call::{Caller, Route};
use crate::transport::endpoints::Role;
use crate::transport::exchange::{Answer, Kind, Request};
use crate::transport::probe::{probe, probe_suspects};

/// The routers of both regions.
#[derive(Debug)]
pub(crate) struct Regions {
    pub(crate) first: Arc<Caller>,
    fallback: Option<Arc<Caller>>,
    /// `None` from a call in the fallback until the first region has caught up.
    caught_up_at: Mutex<Option<Instant>>,
}

/// Where calls go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// Requests require serving.
    Serving(Role),
    /// Neither region serves, so the routers of this one do what they can.
    Responding(Role),
    /// Neither region responds, or the client has only one.
    All,
}

impl Target {
    pub(crate) fn region(self) -> Option<Role> {
        match self {
            Self::Serving(role) | Self::Responding(role) => Some(role),
            Self::All => None,
        }
    }
}

/// One try of a call at one region, with attempts of its own.
#[derive(Clone, Copy)]
pub(crate) struct Round<'a> {
    regions: &'a Regions,
    target: Target,
    role: Role,
    timeout: Duration,
    /// True if there was an earlier round.
    is_retry: bool,
    /// True if an earlier round may have applied the write.
    in_doubt: bool,
    /// True if the round bypasses the routers.
    pub(crate) is_direct: bool,
}

impl Round<'_> {
    /// Sends `request` to any router of the region.
    pub(crate) async fn routed(&self, mut request: Request) -> Result<Answer, Error> {
        if self.in_doubt && request.kind == Kind::NamedWrite {
            let repeated = dynamo_core::wire::headers::REPEATED;
            request.headers.insert(repeated, HeaderValue::from_static("true"));
        }
        if matches!(self.target, Target::Serving(_)) {
            request.require_serving("region");
        }
        let (routers, began) = (self.regions.routers(self.role), Instant::now());
        let may_fail_over = self.target != Target::All;
        let prefers_serving = self.regions.fallback.is_none() && routers.endpoints.checks_serving;
        let route =
            Route { may_hedge_alone: true, may_fail_over, prefers_serving, ..routers.any() };
        let result = routers.call_until(&request, route, self.timeout, self.abandoned()).await;
        if self.role == Role::Fallback
            && (result.is_ok() || routers.endpoints.have_served_within(began.elapsed()))
        {
            self.regions.caught_up_at.lock().take_if(|at| *at <= began);
        }
        result.map(|answer| Answer { in_doubt: answer.in_doubt || self.in_doubt, ..answer })
    }

    fn may_be_direct(&self) -> bool {
        !self.is_retry
            && self.role == Role::First
            && (self.target != Target::Serving(Role::First)
                || self.regions.first.endpoints.have_served_within(DIRECT_LEASE))
    }

    /// Makes a call to storage nodes. It has `outcome` if it is abandoned.
    pub(crate) async fn direct<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
        outcome: Outcome,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            result = call => result,
            () = self.abandoned() => Err(Error::Timeout { timeout: self.timeout, outcome }),
        }
    }

    /// Ends when calls go elsewhere, unless the region of this round serves.
    async fn abandoned(&self) {
        let regions = self.regions;
        let Some(fallback) = &regions.fallback else { return std::future::pending().await };
        loop {
            let first_changed = regions.first.endpoints.changed.notified();
            let fallback_changed = fallback.endpoints.changed.notified();
            if regions.target() != self.target && !regions.routers(self.role).endpoints.serve() {
                return;
            }
            tokio::select! {
                () = first_changed => {}
                () = fallback_changed => {}
            }
        }
    }

    /// True if another round follows this one, which has ended in `error`.
    fn is_retried(&self, error: &Error) -> bool {
        let is_silence = match error {
            Error::Unreachable { .. } | Error::Timeout { .. } | Error::NoRing(_) => true,
            _ => matches!(error.code(), Some("http_502" | "http_503" | "http_504")),
        };
        // The outcome of the error also covers other attempts, so the problem decides.
        let is_refusal = error.retryable()
            && error.problem().is_some_and(|problem| {
                problem.status == 503
                    && [problem.outcome, error.outcome()].contains(&Outcome::NotApplied)
            });
        if self.regions.fallback.is_none() || !(is_silence || is_refusal) {
            return false;
        }
        self.regions.target() != self.target
            || match self.target {
                Target::Serving(role) => {
                    is_silence
                        || (self.is_direct && error.may_be_outage())
                        || self.regions.routers(role).endpoints.are_failing()
                }
                Target::Responding(_) => is_silence,
                Target::All => self.role == Role::First,
            }
    }
}

impl Regions {
    pub(crate) fn new(first: Arc<Caller>, fallback: Option<Arc<Caller>>) -> Self {
        Self { first, fallback, caught_up_at: Mutex::new(Some(Instant::now())) }
    }

    fn routers(&self, role: Role) -> &Arc<Caller> {
        self.fallback.as_ref().filter(|_| role == Role::Fallback).unwrap_or(&self.first)
    }

    fn is_first_behind(&self) -> bool {
        self.caught_up_at.lock().is_none()
    }

    pub(crate) fn target(&self) -> Target {
        let Some(fallback) = &self.fallback else { return Target::All };
        let (first, fallback) = (&self.first.endpoints, &fallback.endpoints);
        match (first.serve(), fallback.serve()) {
            (true, true) if self.is_first_behind() => Target::Serving(Role::Fallback),
            (true, _) => Target::Serving(Role::First),
            (false, true) => Target::Serving(Role::Fallback),
            _ if first.respond() => Target::Responding(Role::First),
            _ if fallback.respond() => Target::Responding(Role::Fallback),
            _ => Target::All,
        }
    }

    /// Starts the probes of both regions, and the failback.
    pub(crate) fn spawn_tasks(self: &Arc<Self>, is_direct: bool, tasks: &mut JoinSet<()>) {
        tasks.spawn(probe_suspects(Arc::clone(&self.first)));
        if let Some(fallback) = &self.fallback {
            tasks.spawn(probe_suspects(Arc::clone(fallback)));
            tasks.spawn(Arc::clone(self).keep_returning());
            tasks.spawn(Arc::clone(self).keep_pinging(is_direct));
        }
    }

    /// Fails back to the first region whenever it has caught up.
    async fn keep_returning(self: Arc<Self>) {
        loop {
            tokio::time::sleep(FALLBACK_RETURN_POLL).await;
            if self.is_first_behind() && self.first.endpoints.serve() && self.has_caught_up().await
            {
                *self.caught_up_at.lock() = Some(Instant::now());
            }
        }
    }

    async fn has_caught_up(&self) -> bool {
        let Some(first) = health(&self.first, "caught-up").await else { return false };
        match first.status.as_deref() {
            Some("unavailable") => false,
            // A rebuilt cluster has no link yet, so it does not know what it lacks.
            Some(_) if first.regions.is_empty() => {
                let fallback = health(self.routers(Role::Fallback), "region").await;
                fallback.is_some_and(|fallback| fallback.regions.is_empty())
            }
            _ => true,
        }
    }

    /// Pings the routers that calls do not reach: those of the first region in a direct mode, and
    /// those of the fallback while calls may hang in the first.
    async fn keep_pinging(self: Arc<Self>, is_direct: bool) {
        let mut pings = JoinSet::new();
        loop {
            let routers = match self.target() {
                Target::Serving(Role::First) if is_direct => Some(&self.first),
                Target::All => self.fallback.as_ref(),
                _ => None,
            };
            if let Some(routers) = routers
                && let Some(base) = routers.endpoints.next_order().into_iter().next()
            {
                if !routers.endpoints.have_served_within(OUTAGE_PAUSE * 3 / 2) {
                    routers.endpoints.probe_all(Instant::now());
                }
                pings.spawn(probe(Arc::clone(routers), base));
            }
            tokio::time::sleep(OUTAGE_PAUSE).await;
            while pings.try_join_next().is_some() {}
        }
    }

    /// Makes a call. Without a fallback it has one round. `is_direct` is true if `make` bypasses the
    /// routers when it may.
    pub(crate) async fn call<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        timeout: Duration,
        is_direct: bool,
        make: impl Fn(Round<'a>) -> F,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + timeout;
        let (mut timeout, mut last, mut in_doubt) = (timeout, None, false);
        loop {
            let target = self.target();
            let next = if last == Some(Target::All) { Role::Fallback } else { Role::First };
            let (role, is_retry) = (target.region().unwrap_or(next), last.is_some());
            let mut round =
                Round { regions: self, target, role, timeout, is_retry, in_doubt, is_direct };
            round.is_direct = is_direct && round.may_be_direct();
            let error = match make(round).await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            if Instant::now() + 2 * FALLBACK_PAUSE >= deadline || !round.is_retried(&error) {
                return Err(error.or_unknown(in_doubt));
            }
            if self.target() == target {
                tokio::time::sleep(FALLBACK_PAUSE).await;
            }
            in_doubt |= error.outcome() == Outcome::Unknown;
            (timeout, last) = (deadline.saturating_duration_since(Instant::now()), Some(target));
        }
    }
}

/// The part of the health document that determines failback.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Health {
    status: Option<String>,
    regions: Vec<IgnoredAny>,
}

/// The document is empty if a proxy hides the route, which must not prevent failback.
async fn health(routers: &Caller, level: &'static str) -> Option<Health> {
    let mut request = Request::new(Method::GET, "/v1/cluster/health", Kind::Read);
    request.require_serving(level);
    let base = routers.endpoints.next_order().into_iter().next()?;
    let answer =
        routers.http.exchange_within(&base, &request, FALLBACK_HEALTH_TIMEOUT).await?.ok()?;
    match answer.status.as_u16() {
        200 => serde_json::from_slice(&answer.body).ok(),
        403 | 404 => Some(Health::default()),
        _ => None,
    }
}
