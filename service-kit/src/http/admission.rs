//! Limits the concurrent requests of one kind. Beyond the limit a request is refused immediately
//! with 503 `overloaded`, before its body is read: waiting would only move the queue into memory.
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
        Ok(Self { permits: Arc::new(Semaphore::new(limit)), shed, limit, in_flight })
    }

    /// Takes a slot for one request.
    ///
    /// Fails with 503 `overloaded` if none is free.
    pub fn enter(&self) -> Result<Slot, Problem> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            self.shed.inc();
            let seconds = 1 + u32::try_from(OsEntropy.below(2)).unwrap_or(0);
            let detail = "too many requests of this kind are in flight";
            return Err(Problem::new(ErrorCode::Overloaded, detail).retry_after_s(seconds));
        };
        self.in_flight.inc();
        Ok(Slot { _permit: permit, in_flight: self.in_flight.clone() })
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
    match pool.enter() {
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
