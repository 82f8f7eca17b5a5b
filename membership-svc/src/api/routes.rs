//! The table of all routes of the agent. The axum router is built from it, and a test compares the
//! matrix of permissions with it.

use dynamo_core::membership::api_keys::KEY_FACTS_PATH;
use dynamo_core::membership::messages::gossip::GOSSIP_PATH;
use dynamo_core::membership::messages::membership::{
    BUCKETS_PATH, CALLBACK_PATH, CLUSTER_PATH, COMMIT_PATH, FINALIZE_PATH, LOCAL_STORAGE_PATH,
    NODE_PATH, PLAN_PATH, RESERVATION_PATH, STAGE_PATH,
};
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::operators::messages::log_level::LOG_LEVEL_PATH;
use dynamo_core::operators::messages::upgrade::VERSION_PATH;
use dynamo_core::regions::linking::{DEFAULT_REGIONS_PATH, LINKS_BUCKETS_PATH, LINKS_PATH};
use service_kit::http::routes::Host;
use service_kit::http::{log_level, routes};

use super::{ApiState, api_keys, buckets, cluster, gossip, node, regions, ring, upgrade};

/// The pool of requests in flight that a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Messages of other agents. The message names its sender.
    Gossip,
    /// Long polls of the ring.
    Ring,
    /// Requests of administrators.
    Admin,
    /// No pool: requests and reports of the other processes of this host.
    Local,
}

pub type Route = routes::Route<ApiState, Host, Pool>;

/// All routes.
pub fn table() -> Vec<Route> {
    use Pool::{Admin, Gossip, Local, Ring};
    let route = Route::new;
    vec![
        route(GOSSIP_PATH, Gossip).post(Host, gossip::receive),
        route(RING_PATH, Ring).get(Host, ring::snapshot),
        route(CLUSTER_PATH, Admin).get(Host, cluster::document),
        route(STAGE_PATH, Admin).post(Host, cluster::stage).delete(Host, cluster::drop_staged),
        route(PLAN_PATH, Admin).get(Host, cluster::plan),
        route(COMMIT_PATH, Admin).post(Host, cluster::commit),
        route(RESERVATION_PATH, Admin).post(Host, cluster::reserve),
        route(CALLBACK_PATH, Admin).post(Host, node::call_back),
        route(FINALIZE_PATH, Admin).post(Host, upgrade::finalize),
        route(VERSION_PATH, Admin).get(Host, upgrade::version),
        route(LOG_LEVEL_PATH, Admin).get(Host, log_level::read).put(Host, log_level::change),
        route(KEY_FACTS_PATH, Admin).post(Host, api_keys::add),
        route(BUCKETS_PATH, Admin).get(Host, buckets::list),
        route("/v1/buckets/{bucket}", Admin)
            .get(Host, buckets::get)
            .put(Host, buckets::put)
            .patch(Host, buckets::patch)
            .delete(Host, buckets::delete),
        route("/v1/buckets/{bucket}/regions", Admin).put(Host, buckets::put_regions),
        route("/v1/regions/{name}", Admin).put(Host, regions::link).delete(Host, regions::forget),
        route(DEFAULT_REGIONS_PATH, Admin).put(Host, regions::set_default),
        route(LINKS_PATH, Local).post(Host, regions::registers),
        route(LINKS_BUCKETS_PATH, Admin).get(Host, regions::offer).post(Host, regions::adopt),
        route(NODE_PATH, Local).get(Host, node::view),
        route(LOCAL_STORAGE_PATH, Local).post(Host, node::storage),
    ]
}
