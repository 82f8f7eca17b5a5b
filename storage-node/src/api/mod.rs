//! The peer API: decode, call, encode. One file per resource. [`routes`] has the table of all
//! routes and their needs, [`caller`] identifies the caller.
//!
//! | module | routes |
//! |---|---|
//! | [`coordinate`] | `POST /v1/coordinate/get`, `POST /v1/coordinate/put` |
//! | [`operations`] | `POST /v1/coordinate/operations` |
//! | [`watch`] | `POST /v1/coordinate/watch` |
//! | [`names`] | `POST /v1/names/page` |
//! | [`feed`] | `POST /v1/feed/page` |
//! | [`usage`] | `POST /v1/usage`, `GET /v1/host` |
//! | [`replica`] | `POST /v1/replica/batch` |
//! | [`replica_json`] | `GET`, `PUT /v1/replica/kv/{bucket}/{key}`, for operators |
//! | [`hints`] | `GET /v1/hints`, `POST /v1/hints/sync-point`, `GET /v1/hints/sync-point/{id}` |
//! | [`tree`] | `POST /v1/tree/digests`, `POST /v1/tree/keys` |
//! | [`partitions`] | `GET /v1/partitions`, pages, hold, release and drop below it |
//! | [`reap`] | `POST /v1/reap/candidates`, `POST /v1/reap/check`, `POST /v1/reap`, `GET`, `POST /v1/reap/horizon` |
//! | [`settling`] | `POST /v1/settling` |
//! | [`links`] | `POST /v1/links` |
//! | [`backup`] | `POST /v1/admin/backup/report` |
//! | [`compaction`] | `GET`, `POST /v1/admin/compaction` |
//! | [`status`] | `GET /v1/ping`, `GET /v1/store`, `GET /v1/load`, `GET /v1/peers`, `POST /v1/peers/ping` |

pub mod backup;
pub mod caller;
pub mod compaction;
pub mod coordinate;
pub mod feed;
pub mod hints;
pub mod links;
pub mod names;
pub mod operations;
pub mod outbox;
pub mod partitions;
pub mod reap;
pub mod replica;
pub mod replica_json;
pub mod routes;
pub mod settling;
pub mod status;
pub mod tree;
pub mod usage;
pub mod watch;

use std::sync::Arc;

use dynamo_core::limits::{PEER_MESSAGE_BYTES_MAX, RECORD_MESSAGE_BYTES_MAX};
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::messages::operations::COORDINATE_OPERATIONS_PATH;
use dynamo_core::versions::messages::replica::REPLICA_BATCH_PATH;
use dynamo_core::wire::headers::RING_VERSION;
use http::HeaderMap;
use prometheus::Registry;
use service_kit::auth::api_keys::ApiKeys;
use service_kit::header_name;
use service_kit::http::admission::AdmissionPool;
use service_kit::http::body::{BodyLimits, BodyReader, ByteBudget};
use service_kit::http::entrance::Entrance;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::routes::{Routes, fallback_routes, of_pool};
use service_kit::metrics::{HttpMetrics, MetricsError};
use service_kit::peer::gate::{PeerContext, PeerGate};

use self::caller::Door;
use self::routes::Pool;
use crate::config::LimitSettings;
use crate::limits::{ADMIN_REQUESTS_MAX, BACKGROUND_REQUESTS_MAX, NAMES_REQUESTS_MAX, WATCHES_MAX};
use crate::node::Node;

/// State that the handlers share.
#[derive(Debug, Clone)]
pub struct Api {
    pub node: Arc<Node>,
    /// Reads bodies within their limits.
    pub bodies: BodyReader,
    /// The same for messages of other nodes that carry records.
    pub record_bodies: BodyReader,
    /// The operations that this node coordinates.
    pub coordinated: AdmissionPool,
}

/// The routes of the peer API.
pub fn router(
    node: Arc<Node>,
    gate: PeerGate,
    keys: Option<ApiKeys>,
    limits: &LimitSettings,
    registry: &Registry,
) -> Result<Routes, MetricsError> {
    let budget = ByteBudget::new(limits.body_bytes);
    let record_bodies =
        BodyReader::new(BodyLimits::up_to(RECORD_MESSAGE_BYTES_MAX), budget.clone());
    let bodies = BodyReader::new(BodyLimits::up_to(PEER_MESSAGE_BYTES_MAX), budget);
    let http = HttpMetrics::register(registry, "api", node.clock.clone())?;
    let pools = [
        (Pool::Replica, "replica", limits.replica_messages),
        (Pool::Names, "names", NAMES_REQUESTS_MAX),
        (Pool::Watches, "watches", WATCHES_MAX),
        (Pool::Admin, "admin", ADMIN_REQUESTS_MAX),
        (Pool::Background, "background", BACKGROUND_REQUESTS_MAX),
    ];
    // Clients that know the ring talk to their coordinator directly, and operators use curl. A
    // request without an identity passes, one with an identity is checked.
    let door = Door::new(gate.allowing_plain(), keys, &routes::table());
    let entrance = Entrance::new(http, door);
    let never_shed = of_pool(routes::table(), Pool::Never).route_layer(entrance.clone());
    let coordinated = AdmissionPool::register("coordinate", limits.coordinated, registry)?;
    let single = of_pool(routes::table(), Pool::Coordinate)
        .route_layer(entrance.counted_in(coordinated.clone()));
    let mut router = fallback_routes(entrance.clone()).merge(never_shed).merge(single);
    let api = Api { node, bodies, record_bodies, coordinated };
    let mut direct =
        vec![entrance.direct(COORDINATE_OPERATIONS_PATH, operations::operations, api.clone())];
    for (pool, name, limit) in pools {
        let pooled = entrance.counted_in(AdmissionPool::register(name, limit, registry)?);
        if pool == Pool::Replica {
            direct.push(pooled.direct(REPLICA_BATCH_PATH, replica::batch, api.clone()));
        }
        router = router.merge(of_pool(routes::table(), pool).route_layer(pooled));
    }
    Ok(Routes { router: router.with_state(api), direct })
}

/// The ring that a message was made with, if the header is present and readable.
fn senders_ring(headers: &HeaderMap) -> Option<RingVersion> {
    headers.get(header_name!(RING_VERSION))?.to_str().ok()?.parse().ok()
}

/// Runs large reads on a thread that may block.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::error!(%error, "a request handler panicked");
        Problem::new(ErrorCode::Internal, "the request ended abnormally")
    })
}

/// Refuses callers that are no nodes. Only nodes of the cluster may get records or order their
/// removal.
fn only_nodes(peer: &PeerContext) -> Result<(), Problem> {
    if peer.sender.is_some() {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::Forbidden, "only nodes of the cluster may do this"))
}
