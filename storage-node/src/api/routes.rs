//! The routes of the peer API and their required permissions. The axum router and its access checks
//! are built from this table, and a test compares it with the permission matrix.

use dynamo_core::operators::messages::backup::BACKUP_REPORT_PATH;
use dynamo_core::operators::messages::compaction::COMPACTION_PATH;
use dynamo_core::operators::messages::hosts::HOST_PATH;
use dynamo_core::operators::messages::load::LOAD_PATH;
use dynamo_core::operators::messages::log_level::LOG_LEVEL_PATH;
use dynamo_core::operators::messages::peers::{PEERS_PATH, PEERS_PING_PATH};
use dynamo_core::operators::messages::upgrade::VERSION_PATH;
use dynamo_core::operators::messages::usage::USAGE_PATH;
use dynamo_core::regions::linking::LINKS_PATH;
use dynamo_core::regions::messages::OUTBOX_PATH;
use dynamo_core::regions::sync::RECOVERY_PATH;
use dynamo_core::repair::messages::partition::{
    PARTITION_PAGE_PATH, PARTITIONS_DROP_PATH, PARTITIONS_HOLD_PATH, PARTITIONS_PATH,
    PARTITIONS_RELEASE_PATH,
};
use dynamo_core::repair::messages::reap::{
    REAP_CANDIDATES_PATH, REAP_CHECK_PATH, REAP_HORIZON_PATH, REAP_PATH,
};
use dynamo_core::repair::messages::tree::{TREE_DIGESTS_PATH, TREE_KEYS_PATH};
use dynamo_core::repair::settling::messages::SETTLING_PATH;
use dynamo_core::requests::feed::message::FEED_PAGE_PATH;
use dynamo_core::requests::listing::message::NAMES_PAGE_PATH;
use dynamo_core::versions::messages::coordinate::{COORDINATE_GET_PATH, COORDINATE_PUT_PATH};
use dynamo_core::versions::messages::operations::COORDINATE_OPERATIONS_PATH;
use dynamo_core::versions::messages::replica::REPLICA_BATCH_PATH;
use dynamo_core::versions::messages::watch::COORDINATE_WATCH_PATH;

use service_kit::http::{log_level, routes};

use super::{
    Api, backup, compaction, coordinate, feed, hints, links, names, operations, outbox, partitions,
    reap, replica, replica_json, settling, status, tree, usage, watch,
};
use crate::peers::probe::PING_PATH;

/// The proof that a method of a route needs, if the node checks callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The proof of a host of the cluster: its signature, its certificate, or both.
    Host,
    /// The proof of a host, or any valid API key. The response reveals no stored data.
    Known,
    /// The proof of a host, or an API key with the scopes for the message. The handler checks the
    /// scopes, because the bucket is in the message.
    Permitted,
}

/// The pool of requests in flight that a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Client requests to coordinate.
    Coordinate,
    /// Messages of other coordinators.
    Replica,
    /// Pages of listings and feeds, and counts of buckets.
    Names,
    /// Gets that wait for a change.
    Watches,
    /// Requests of operators.
    Admin,
    /// Exchanges, transfers and reaping.
    Background,
    /// No pool: probes are never shed, because a busy node must not look like a dead one. A message
    /// of operations takes a slot of [`Self::Coordinate`] for each of them.
    Never,
}

pub type Route = routes::Route<Api, Need, Pool>;

/// All routes.
pub fn table() -> Vec<Route> {
    use Need::{Host, Known, Permitted};
    use Pool::{Admin, Background, Coordinate, Names, Never, Replica, Watches};
    let route = Route::new;
    vec![
        route(COORDINATE_GET_PATH, Coordinate).post(Permitted, coordinate::get),
        route(COORDINATE_PUT_PATH, Coordinate).post(Permitted, coordinate::put),
        route(COORDINATE_OPERATIONS_PATH, Never).post(Host, operations::operations),
        route(COORDINATE_WATCH_PATH, Watches).post(Permitted, watch::watch),
        route(NAMES_PAGE_PATH, Names).post(Host, names::page),
        route(FEED_PAGE_PATH, Names).post(Host, feed::page),
        route(REPLICA_BATCH_PATH, Replica).post(Permitted, replica::batch),
        route("/v1/replica/kv/{bucket}/{*key}", Admin)
            .get(Host, replica_json::read)
            .put(Host, replica_json::write),
        route("/v1/hints", Admin).get(Host, hints::totals),
        route("/v1/hints/sync-point", Admin).post(Host, hints::set_sync_point),
        route("/v1/hints/sync-point/{id}", Admin).get(Host, hints::sync_point),
        route("/v1/store", Admin).get(Host, status::store),
        route(USAGE_PATH, Names).post(Host, usage::usage),
        route(HOST_PATH, Admin).get(Host, usage::host),
        route(VERSION_PATH, Admin).get(Host, status::version),
        route(LOAD_PATH, Admin).get(Host, status::load),
        route(PEERS_PATH, Admin).get(Host, status::peers),
        route(PEERS_PING_PATH, Admin).post(Host, status::ping_peers),
        route(LOG_LEVEL_PATH, Admin).get(Host, log_level::read).put(Host, log_level::change),
        route(COMPACTION_PATH, Admin).get(Host, compaction::status).post(Host, compaction::start),
        route(BACKUP_REPORT_PATH, Admin).post(Host, backup::report),
        route(TREE_DIGESTS_PATH, Background).post(Host, tree::digests),
        route(TREE_KEYS_PATH, Background).post(Host, tree::keys),
        route(PARTITIONS_PATH, Background).get(Host, partitions::list),
        route(PARTITION_PAGE_PATH, Background).post(Host, partitions::page),
        route(PARTITIONS_HOLD_PATH, Background).post(Host, partitions::hold),
        route(PARTITIONS_RELEASE_PATH, Background).post(Host, partitions::release),
        route(PARTITIONS_DROP_PATH, Background).post(Host, partitions::drop_page),
        route(REAP_CANDIDATES_PATH, Background).post(Host, reap::candidates),
        route(REAP_CHECK_PATH, Background).post(Host, reap::check),
        route(REAP_PATH, Background).post(Host, reap::reap),
        route(REAP_HORIZON_PATH, Admin).get(Host, reap::horizon).post(Host, reap::take_horizon),
        route(OUTBOX_PATH, Replica).post(Host, outbox::page),
        route(RECOVERY_PATH, Replica).post(Host, outbox::recovery),
        route(SETTLING_PATH, Admin).post(Host, settling::exchange),
        route(LINKS_PATH, Admin).post(Host, links::vault),
        route(PING_PATH, Never).get(Known, status::ping),
    ]
}
