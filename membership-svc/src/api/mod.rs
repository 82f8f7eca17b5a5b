//! Routes of the agent. Handlers decode, let [`crate::agent::Agent`] and the core decide, and
//! encode. [`routes`] has the table of all routes.
//!
//! | module | routes |
//! |---|---|
//! | [`ring`] | `GET /v1/ring` |
//! | [`cluster`] | `GET /v1/cluster`, `…/plan`, `POST …/stage`, `…/commit`, `…/reservation`, `DELETE …/stage` |
//! | [`buckets`] | `/v1/buckets` |
//! | [`api_keys`] | `POST /v1/key-facts` |
//! | [`regions`] | `/v1/regions` |
//! | [`upgrade`] | `GET /v1/version`, `POST /v1/cluster/upgrade/finalize` |
//! | [`node`] | `GET /v1/node`, `POST /v1/local/storage`, `POST /v1/cluster/callback` |
//! | [`gossip`] | `POST /v1/gossip` |
//!
//! `/v1/admin/log-level` is the same in every process ([`service_kit::http::log_level`]).

pub mod api_keys;
pub mod buckets;
pub mod cluster;
pub mod gossip;
pub mod node;
pub mod regions;
pub mod ring;
pub mod routes;
pub mod upgrade;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use dynamo_core::limits::PEER_MESSAGE_BYTES_MAX;
use dynamo_core::membership::reservation::Reservation;
use dynamo_core::regions::linking::KeyStates;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::http::admission::AdmissionPool;
use service_kit::http::body::{BodyLimits, BodyReader, ByteBudget};
use service_kit::http::entrance::Entrance;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::routes::{fallback_routes, of_pool};
use service_kit::launch::{RunError, ServiceContext};
use service_kit::metrics::HttpMetrics;
use service_kit::peer::PeerClient;
use service_kit::peer::gate::{PeerGate, SignatureOnly};

use self::routes::Pool;
use crate::agent::{Agent, ChangeError};
use crate::config::Config;

/// Ring polls that may wait at once, from the processes of this host and client libraries.
const RING_POLLS_MAX: usize = 2048;

/// Administrative requests at once. Each may plan a whole ring.
const ADMIN_REQUESTS_MAX: usize = 16;

/// Gossip requests at once. A healthy node has one or two.
const GOSSIP_REQUESTS_MAX: usize = 64;

/// State that the handlers share.
#[derive(Clone)]
pub struct ApiState {
    agent: Arc<Agent>,
    client: PeerClient,
    bodies: BodyReader,
    stopping: service_kit::shutdown::Shutdown,
    /// The address that the agent listens on.
    own_ip: Option<IpAddr>,
    started: Mono,
    older_routers: upgrade::OlderRouters,
    /// The API keys of this host's router, as it last reported them.
    api_keys: Arc<Mutex<KeyStates>>,
    /// The removal that this agent has reserved, for itself or another.
    reservation: Arc<Mutex<Reservation>>,
    /// Held during a commit: two at once would share their reservation.
    committing: Arc<tokio::sync::Mutex<()>>,
    /// True if `join.replace` is in effect.
    replaces_itself: bool,
}

/// All routes.
///
/// # Errors
/// A metric is registered already, a mistake in the program.
pub fn router(
    agent: Arc<Agent>,
    client: PeerClient,
    gate: &PeerGate,
    context: &ServiceContext<Config>,
) -> Result<Router, RunError> {
    let bodies = BodyReader::new(
        BodyLimits::up_to(PEER_MESSAGE_BYTES_MAX),
        ByteBudget::new(4 * PEER_MESSAGE_BYTES_MAX),
    );
    let own_ip = context.config.listen.parse().ok().map(|at: SocketAddr| at.ip().to_canonical());
    let (stopping, older_routers) = (context.shutdown.clone(), upgrade::OlderRouters::default());
    let state = ApiState {
        agent,
        client,
        bodies,
        stopping,
        own_ip,
        started: context.clock.mono(),
        older_routers,
        api_keys: Arc::default(),
        reservation: Arc::default(),
        committing: Arc::default(),
        replaces_itself: context.config.join.auto && context.config.join.replace,
    };
    let admission = |name, limit| AdmissionPool::register(name, limit, &context.registry);
    let http = HttpMetrics::register(&context.registry, "api", context.clock.clone())?;
    // Gossip messages carry their own identity, under a checksum. The core checks it.
    let gossip = Entrance::new(http.clone(), SignatureOnly(gate.clone()))
        .counted_in(admission("gossip", GOSSIP_REQUESTS_MAX)?);
    let gated = Entrance::new(http, gate.allowing_plain());
    let ring = gated.counted_in(admission("ring", RING_POLLS_MAX)?);
    let admin = gated.counted_in(admission("admin", ADMIN_REQUESTS_MAX)?);
    let routes = |pool| of_pool(routes::table(), pool);
    let router = fallback_routes(gated.clone())
        .merge(routes(Pool::Gossip).route_layer(gossip))
        .merge(routes(Pool::Ring).route_layer(ring))
        .merge(routes(Pool::Admin).route_layer(admin))
        .merge(routes(Pool::Local).route_layer(gated));
    Ok(router.with_state(state))
}

/// The response for a refused change. `refused` explains refusals of the core.
fn problem<E>(error: ChangeError<E>, refused: impl FnOnce(E) -> Problem) -> Problem {
    match error {
        ChangeError::Refused(error) => refused(error),
        ChangeError::Fenced => Problem::new(
            ErrorCode::StaleIncarnation,
            "a newer process of this node is running; use another node",
        ),
        ChangeError::Store(error) => {
            tracing::error!(%error, "a change could not be saved");
            if error.is_in_doubt() {
                let detail =
                    "the disk failed while the change was saved, so it may still take effect";
                return Problem::new(ErrorCode::StoreUnavailable, detail).outcome(Outcome::Unknown);
            }
            Problem::new(ErrorCode::StoreUnavailable, "the change could not be saved")
        }
    }
}

/// Refuses query parameters: most routes know none.
fn no_query(query: Option<&str>) -> Result<(), Problem> {
    match query.filter(|query| !query.is_empty()) {
        None => Ok(()),
        Some(query) => {
            let name = query.split(['=', '&']).next().unwrap_or_default();
            let shown = service_kit::http::error::escape_echo(name.as_bytes());
            Err(Problem::new(
                ErrorCode::UnknownParameter,
                format!("this route has no parameter '{shown}'"),
            ))
        }
    }
}
