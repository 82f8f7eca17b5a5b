//! The table of all routes of the client port, with the permission that each needs. The axum router
//! and its guard are built from it. Tests compare it with the API description and the matrix of
//! permissions.

use dynamo_core::membership::messages::membership::FINALIZE_PATH;
use dynamo_core::operators::messages::api_keys::API_KEYS_PATH;
use dynamo_core::operators::messages::backup::{
    BACKUP_HORIZON_PATH, BACKUP_KEYS_PATH, BACKUP_RECORDS_PATH, BACKUP_REPORT_PATH,
    BACKUP_SUMS_PATH,
};
use dynamo_core::operators::messages::compaction::COMPACTION_PATH;
use dynamo_core::operators::messages::log_level::LOG_LEVEL_PATH;
use dynamo_core::operators::messages::operations::{
    PARTITION_DIGEST_PATH, PARTITION_KEYS_PATH, PARTITION_RECORDS_PATH,
};
use dynamo_core::operators::messages::top::TOP_PATH;
use dynamo_core::operators::messages::upgrade::UPGRADE_PATH;
use dynamo_core::regions::linking::{
    DEFAULT_REGIONS_PATH, LINK_BUCKETS_PATH, LINK_CONFIG_PATH, LINK_PROFILE_PATH, PROFILE_PATH,
};
use dynamo_core::regions::messages::{
    LINK_CHECK_PATH, LINK_DIGESTS_PATH, LINK_HELLO_PATH, LINK_KEYS_PATH, LINK_REAP_PATH,
    LINK_RECORDS_PATH, REGIONS_PATH,
};
use dynamo_core::regions::sync::{LINK_RESTORED_PATH, LINK_SYNC_PATH};
use dynamo_core::repair::messages::worker::{PAUSE_PATH, RESUME_PATH};
use service_kit::auth::scope::Scope;
use service_kit::http::routes;

use crate::api::backup;
use crate::api::regions::{link, setup};
use crate::api::{
    anti_entropy, api_keys, batch, buckets, bulk, cluster, compaction, feed, health, hints, hosts,
    kv, load, log_level, regions, ring, top, transfers, upgrade, usage,
};
use crate::redis::switch::{HANDOVER_PATH, take_over};
use crate::request::path::{BUCKET_ROUTE, OBJECT_ROUTE};
use crate::state::App;
use crate::{console, openapi};

/// The pool of requests in flight that a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Requests for objects.
    Objects,
    /// Requests of other regions.
    Regions,
    /// Requests of operators.
    Admin,
    /// Long polls.
    Polls,
}

/// The minimum that a method of a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// No key: the route neither shows nor changes data.
    Nothing,
    /// Any valid key: the responses show no stored data, and no buckets of others.
    Known,
    /// Any valid key. The body has many requests, and the handler checks and counts each of them.
    Items,
    /// This scope in the bucket that the path names.
    InBucket(Scope),
    /// The scope of administrators.
    Admin,
    /// The scope of other regions.
    Replicate,
}

/// One route of the client port.
pub type Route = routes::Route<App, Need, Pool>;

/// All routes.
pub fn table() -> Vec<Route> {
    of_cluster().into_iter().chain(of_regions()).chain(of_backups()).chain(of_operators()).collect()
}

fn of_backups() -> Vec<Route> {
    let route = |path| Route::new(path, Pool::Admin);
    vec![
        route(BACKUP_SUMS_PATH).post(Need::Admin, backup::sums),
        route(BACKUP_KEYS_PATH).post(Need::Admin, backup::keys),
        route(BACKUP_RECORDS_PATH).post(Need::Admin, backup::records),
        route(BACKUP_HORIZON_PATH).get(Need::Admin, backup::horizon),
        route(BACKUP_REPORT_PATH).post(Need::Admin, backup::report),
        route("/v1/admin/backup/rollback/{bucket}").post(Need::Admin, backup::rollback),
    ]
}

fn of_operators() -> Vec<Route> {
    let route = |pattern| Route::new(pattern, Pool::Admin);
    vec![
        route(TOP_PATH).get(Need::Admin, top::top),
        route(API_KEYS_PATH).get(Need::Admin, api_keys::list),
        route("/v1/api-keys/{id}")
            .post(Need::Admin, api_keys::create)
            .delete(Need::Admin, api_keys::revoke),
        route(PAUSE_PATH).post(Need::Admin, anti_entropy::pause),
        route(RESUME_PATH).post(Need::Admin, anti_entropy::resume),
        route("/v1/permissions").get(Need::Known, buckets::permissions),
    ]
}

fn of_regions() -> Vec<Route> {
    use Need::{Admin as Operator, Known, Replicate};
    use Pool::{Admin, Regions};
    let route = Route::new;
    vec![
        route(REGIONS_PATH, Admin).get(Known, regions::list),
        route("/v1/regions/{name}", Admin)
            .post(Operator, setup::step)
            .delete(Operator, regions::forget),
        route(PROFILE_PATH, Admin).get(Operator, setup::profile),
        route(DEFAULT_REGIONS_PATH, Admin).put(Operator, setup::bucket_defaults),
        route(LINK_PROFILE_PATH, Regions).post(Replicate, setup::link_profile),
        route(LINK_CONFIG_PATH, Regions).post(Replicate, setup::config),
        route(LINK_BUCKETS_PATH, Regions).post(Replicate, setup::buckets),
        route("/v1/buckets/{bucket}/regions", Admin).put(Operator, regions::of_bucket),
        route(LINK_HELLO_PATH, Regions).post(Replicate, link::hello),
        route(LINK_DIGESTS_PATH, Regions).post(Replicate, link::digests),
        route(LINK_KEYS_PATH, Regions).post(Replicate, link::keys),
        route(LINK_RECORDS_PATH, Regions).post(Replicate, link::records),
        route(LINK_CHECK_PATH, Regions).post(Replicate, link::check),
        route(LINK_REAP_PATH, Regions).post(Replicate, link::reap),
        route(LINK_RESTORED_PATH, Regions).post(Replicate, link::restored),
        route(LINK_SYNC_PATH, Regions).post(Replicate, link::sync),
        route("/v1/regions/{name}/sync", Admin)
            .get(Known, regions::sync::progress)
            .post(Operator, regions::sync::start),
    ]
}

fn of_cluster() -> Vec<Route> {
    use Need::{Admin as Operator, InBucket, Items, Known, Nothing};
    use Pool::{Admin, Objects, Polls};
    let route = Route::new;
    vec![
        route(OBJECT_ROUTE, Objects)
            .get(InBucket(Scope::Read), kv::get)
            .head(InBucket(Scope::Read), kv::head)
            .put(InBucket(Scope::Write), kv::put)
            .post(InBucket(Scope::Write), kv::change)
            .patch(InBucket(Scope::Write), kv::touch)
            .delete(InBucket(Scope::Delete), kv::delete),
        // Not documented, because this path names no object.
        route("/v1/kv/{bucket}/", Objects).nothing(kv::empty_key),
        route(BUCKET_ROUTE, Objects)
            .get(InBucket(Scope::List), kv::list::list)
            .post(InBucket(Scope::Write), kv::post),
        route("/v1/feeds/{bucket}", Objects).get(InBucket(Scope::List), feed::poll),
        route("/v1/batch", Objects).post(Items, batch::batch),
        route("/v1/buckets", Admin).get(Known, usage::buckets),
        route("/v1/buckets/{bucket}", Admin)
            .get(Known, buckets::get)
            .put(Operator, buckets::put)
            .patch(Operator, buckets::patch)
            .delete(Operator, buckets::delete),
        route("/v1/cluster", Admin).get(Known, cluster::cluster),
        route("/v1/cluster/health", Admin).get(Known, health::health),
        route("/v1/cluster/hosts", Admin).get(Known, hosts::hosts),
        route("/v1/cluster/load", Admin).get(Known, load::load),
        route("/v1/cluster/peers", Admin).get(Known, load::peers),
        route("/v1/cluster/safe-to-stop", Admin).get(Known, health::safe_to_stop),
        route("/v1/cluster/stage", Admin)
            .post(Operator, cluster::stage)
            .delete(Operator, cluster::unstage),
        route("/v1/cluster/plan", Admin).get(Operator, cluster::plan),
        route("/v1/cluster/commit", Admin).post(Operator, cluster::commit),
        route(UPGRADE_PATH, Admin).get(Known, upgrade::status),
        route(FINALIZE_PATH, Admin).post(Operator, upgrade::finalize),
        route("/v1/ring", Polls).get(Known, ring::ring),
        route("/v1/ring/preference", Admin).get(Known, ring::preference),
        route("/v1/hints", Admin).get(Operator, hints::hints),
        route("/v1/hints/sync-point", Admin).post(Operator, hints::set_sync_point),
        route("/v1/hints/sync-point/{id}", Admin).get(Operator, hints::sync_point),
        route("/v1/transfers", Admin).get(Operator, transfers::transfers),
        route("/v1/transfers/accept-loss", Admin).post(Operator, transfers::accept_loss),
        route("/v1/anti-entropy", Admin).get(Operator, anti_entropy::anti_entropy),
        route("/v1/anti-entropy/repair", Admin).post(Operator, anti_entropy::repair),
        route("/v1/anti-entropy/repair/{id}", Admin).get(Operator, anti_entropy::repair_status),
        route(PARTITION_RECORDS_PATH, Admin).post(Operator, bulk::records),
        route(PARTITION_KEYS_PATH, Admin).post(Operator, bulk::keys),
        route(PARTITION_DIGEST_PATH, Admin).post(Operator, bulk::digest),
        route("/v1/admin/merge", Admin).post(Operator, bulk::merge),
        route(COMPACTION_PATH, Admin)
            .get(Operator, compaction::status)
            .post(Operator, compaction::start),
        route(LOG_LEVEL_PATH, Admin)
            .get(Operator, log_level::read)
            .put(Operator, log_level::change),
        route("/v1/stats", Admin).get(Known, load::stats),
        route("/openapi.json", Admin).get(Known, openapi::document),
        route(HANDOVER_PATH, Admin).post(Nothing, take_over),
        route("/", Admin).get(Nothing, console::root),
        route("/console", Admin).get(Nothing, console::redirect_to_console),
        route("/console/", Admin).get(Nothing, console::index),
        route("/console/{file}", Admin).get(Nothing, console::by_name),
    ]
}
