//! Limits the concurrent requests of one kind. Beyond the limit a request is refused immediately
//! as `overloaded`, before its body is read: waiting would only move the queue into memory.
//!
//! Each kind of work has its own pool, so that a flood of one cannot starve another. Health and
//! metrics have no pool: they are never shed.
//!
//! Not here: the assignment of requests to pools ([`super::entrance`]).

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use dynamo_core::entropy::Entropy;
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::{ErrorCode, Problem};
use crate::metrics::{AdmissionMetrics, MetricsError};
use crate::rng::OsEntropy;

/// A named pool of requests in flight. Clones share it.
#[derive(Debug, Clone)]
pub struct AdmissionPool {
    permits: Arc<Semaphore>,
    shed: IntCounter,
    limit: usize,
    in_flight: IntGauge,
    is_exempt: fn(&Request) -> bool,
}

impl AdmissionPool {
    /// A pool of `limit` requests, its metrics labelled `pool="name"`.
    ///
    /// Fails if the registry already has a pool of this name.
    pub fn register(
        name: &'static str,
        limit: usize,
        registry: &Registry,
    ) -> Result<Self, MetricsError> {
        let AdmissionMetrics { shed, in_flight, limit: size } =
            AdmissionMetrics::register(registry, name)?;
        size.set(i64::try_from(limit).unwrap_or(i64::MAX));
        let (permits, is_exempt) = (Arc::new(Semaphore::new(limit)), |_: &Request| false);
        Ok(Self { permits, shed, limit, in_flight, is_exempt })
    }

    /// The same pool, in which some requests take no slot because they have another limit.
    pub fn except(&self, is_exempt: fn(&Request) -> bool) -> Self {
        Self { is_exempt, ..self.clone() }
    }

    /// Takes a slot for `request`, if it needs one.
    pub(super) fn admit(&self, request: &Request) -> Result<Option<Slot>, Problem> {
        (!(self.is_exempt)(request)).then(|| self.enter()).transpose()
    }

    /// Takes a slot for one request.
    ///
    /// Fails with `overloaded` if none is free.
    pub fn enter(&self) -> Result<Slot, Problem> {
        self.take_free().ok_or_else(|| self.refuse("too many requests of this kind are in flight"))
    }

    /// Takes a slot if one is free.
    pub fn take_free(&self) -> Option<Slot> {
        Arc::clone(&self.permits).try_acquire_owned().ok().map(|permit| self.slot(permit))
    }

    /// Waits for a slot. The caller must bound the number of those that wait.
    pub async fn wait(&self) -> Slot {
        self.slot(Arc::clone(&self.permits).acquire_owned().await.expect("it is never closed"))
    }

    /// Counts a request as shed, and returns its refusal.
    pub fn refuse(&self, detail: &str) -> Problem {
        self.shed.inc();
        let seconds = 1 + u32::try_from(OsEntropy.below(2)).unwrap_or(0);
        Problem::new(ErrorCode::Overloaded, detail).retry_after_s(seconds)
    }

    fn slot(&self, permit: OwnedSemaphorePermit) -> Slot {
        self.in_flight.inc();
        Slot { _permit: permit, in_flight: self.in_flight.clone() }
    }

    /// Number of running requests.
    pub fn in_flight(&self) -> usize {
        self.limit - self.permits.available_permits()
    }
}

/// The axum middleware for a pool that takes its slots behind other layers. Otherwise the entrance
/// takes them.
pub async fn hold_slot(
    State(pool): State<AdmissionPool>,
    request: Request,
    next: Next,
) -> Response {
    match pool.admit(&request) {
        Ok(_slot) => next.run(request).await,
        Err(problem) => problem.into_response(),
    }
}

/// The right to run one request, given back when dropped.
#[derive(Debug)]
pub struct Slot {
    _permit: OwnedSemaphorePermit,
    in_flight: IntGauge,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.in_flight.dec();
    }
}
