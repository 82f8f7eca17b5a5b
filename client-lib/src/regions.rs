//! The region of a call on objects: the first, or the fallback while the first is gone. Calls on the
//! cluster and on the properties of buckets never leave the first.
//!
//! Only unreachable endpoints count. A refusal may concern one key, or a quorum that the caller has asked for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use reqwest::header::HeaderValue;

use crate::cluster::Health;
use crate::error::{Error, Outcome};
use crate::limits::{FALLBACK_HEALTH_TIMEOUT, FALLBACK_PAUSE, FALLBACK_RETURN_POLL};
use crate::transport::call::{Caller, Route};
use crate::transport::endpoints::Endpoints;
use crate::transport::exchange::{Answer, Kind, Request};

/// The routers of both regions.
#[derive(Debug)]
pub(crate) struct Regions {
    pub(crate) first: Arc<Caller>,
    fallback: Option<Arc<Caller>>,
    /// True from the loss of the first region until it serves again.
    has_left: AtomicBool,
}

/// One try of a call at one region, with attempts of its own.
pub(crate) struct Round<'a> {
    routers: &'a Caller,
    timeout: Duration,
    /// The endpoints of the region, if it is the first and has a fallback.
    leavable: Option<&'a Endpoints>,
    /// True if there was an earlier round.
    is_repeated: bool,
    /// True if an earlier round may have applied the write.
    in_doubt: bool,
    /// True if it is the first round, and at the first region.
    pub(crate) is_first: bool,
}

impl Round<'_> {
    /// Sends `request` to any router of the region.
    pub(crate) async fn routed(&self, mut request: Request) -> Result<Answer, Error> {
        if self.is_repeated && request.kind == Kind::NamedWrite {
            let repeated = dynamo_core::wire::headers::REPEATED;
            request.headers.insert(repeated, HeaderValue::from_static("true"));
        }
        let route = Route { may_hedge_alone: true, region: self.leavable, ..self.routers.any() };
        let answer = self.routers.call(&request, route, self.timeout).await?;
        Ok(Answer { in_doubt: answer.in_doubt || self.in_doubt, ..answer })
    }
}

impl Regions {
    pub(crate) fn new(first: Arc<Caller>, fallback: Option<Arc<Caller>>) -> Self {
        Self { first, fallback, has_left: AtomicBool::new(false) }
    }

    /// The routers of the fallback, if it is in use. A first region that only answers is better than
    /// a fallback that is gone.
    pub(crate) fn away(&self) -> Option<&Caller> {
        let fallback = self.fallback.as_deref()?;
        if self.first.endpoints.are_gone() {
            self.has_left.store(true, Ordering::Relaxed);
            return Some(fallback);
        }
        (self.has_left.load(Ordering::Relaxed) && !fallback.endpoints.are_gone())
            .then_some(fallback)
    }

    /// Returns to the first region whenever all its partitions have a quorum again. Its routers may
    /// answer long before.
    pub(crate) async fn keep_returning(self: Arc<Self>) {
        let request = Request::new(Method::GET, "/v1/cluster/health", Kind::Read);
        while self.fallback.is_some() {
            tokio::time::sleep(FALLBACK_RETURN_POLL).await;
            if !self.has_left.load(Ordering::Relaxed) || self.first.endpoints.are_gone() {
                continue;
            }
            let router = Route::over(self.first.endpoints.next_order().into_iter().take(1));
            let asked = self.first.call(&request, router, FALLBACK_HEALTH_TIMEOUT).await;
            let serves = asked.is_ok_and(|answer| match serde_json::from_slice(&answer.body) {
                Ok(Health { partitions, partitions_quorum_ok, .. }) => {
                    partitions_quorum_ok == partitions
                }
                Err(_) => !answer.status.is_server_error(),
            });
            if serves {
                self.has_left.store(false, Ordering::Relaxed);
            }
        }
    }

    /// True if a call that has failed at the first region should go on until that answers or is gone.
    fn may_leave_after(&self, error: &Error) -> bool {
        let is_silence = match error {
            Error::Unreachable { .. } | Error::Timeout { .. } | Error::NoRing(_) => true,
            _ => matches!(error.code(), Some("http_502" | "http_503" | "http_504")),
        };
        is_silence && self.fallback.is_some()
    }

    /// Makes a call. Without a fallback it has one round.
    pub(crate) async fn call<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        timeout: Duration,
        make: impl Fn(Round<'a>) -> F,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + timeout;
        let (mut timeout, mut is_repeated, mut in_doubt) = (timeout, false, false);
        loop {
            let away = self.away();
            let routers = away.unwrap_or(&self.first);
            let may_leave = away.is_none() && self.fallback.is_some();
            let leavable = may_leave.then_some(&*self.first.endpoints);
            let is_first = away.is_none() && !is_repeated;
            let round = Round { routers, timeout, leavable, is_repeated, in_doubt, is_first };
            let error = match make(round).await {
                Ok(done) => return Ok(done),
                Err(error) => error.or_unknown(in_doubt),
            };
            let is_late = Instant::now() + 2 * FALLBACK_PAUSE >= deadline;
            if away.is_some() || is_late || !self.may_leave_after(&error) {
                return Err(error);
            }
            if self.away().is_none() {
                tokio::time::sleep(FALLBACK_PAUSE).await;
            }
            (is_repeated, in_doubt) = (true, error.outcome() == Outcome::Unknown);
            timeout = deadline.saturating_duration_since(Instant::now());
        }
    }
}
