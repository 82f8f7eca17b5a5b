//! Status and control of the worker, for operators, the router and the console. [`routes`] has the
//! table of all routes.
//!
//! | module | routes |
//! |---|---|
//! | [`status`] | `GET /v1/ping`, `GET /v1/anti-entropy`, `POST …/pause`, `POST …/resume`, `GET /v1/regions` |
//! | [`repair`] | `POST /v1/anti-entropy/repair`, `PUT`, `GET …/repair/{id}` |
//! | [`transfers`] | `GET /v1/transfers`, `POST /v1/transfers/accept-loss` |
//!
//! `/v1/admin/log-level` is the same in every process ([`service_kit::http::log_level`]).

pub mod repair;
pub mod routes;
pub mod status;
pub mod transfers;

use std::sync::Arc;

use axum::Router;
use prometheus::Registry;
use service_kit::http::admission::AdmissionPool;
use service_kit::http::entrance::Entrance;
use service_kit::http::routes::{fallback_routes, of_pool};
use service_kit::metrics::{HttpMetrics, MetricsError};
use service_kit::peer::gate::PeerGate;

use self::routes::Pool;
use crate::limits::ADMIN_REQUESTS_MAX;
use crate::worker::Worker;

/// The routes.
///
/// Fails if metrics cannot be registered, which is a bug.
pub fn router(
    worker: Arc<Worker>,
    gate: &PeerGate,
    registry: &Registry,
) -> Result<Router, MetricsError> {
    let http = HttpMetrics::register(registry, "api", worker.clock.clone())?;
    // Operators use curl: a request without an identity passes, one with an identity is checked.
    let entrance = Entrance::new(http, gate.allowing_plain());
    let admin = AdmissionPool::register("admin", ADMIN_REQUESTS_MAX, registry)?;
    let operators = of_pool(routes::table(), Pool::Admin).route_layer(entrance.counted_in(admin));
    let never_shed = of_pool(routes::table(), Pool::Never).route_layer(entrance.clone());
    Ok(fallback_routes(entrance).merge(operators).merge(never_shed).with_state(worker))
}
