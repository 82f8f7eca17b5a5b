//! `/v1/admin/backup/…`: what an incremental backup reads, joined from the replicas, and its report
//! for the metrics. The reads are background work, like those of [`super::bulk`].

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::id::{PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{PEER_MESSAGE_BYTES_MAX, REPLICA_BATCH_MAX, TRANSFER_PAGE_BYTES_MAX};
use dynamo_core::operators::messages::backup::{
    BACKUP_REPORT_PATH, BACKUP_ROLLBACK_PREFIX, BackupReport, FetchRequest, LeafKeys,
    LeafKeysRequest, LeafSums, SumsRequest,
};
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::{Leaf, Prefix};
use dynamo_core::repair::messages::partition::Page;
use dynamo_core::repair::messages::reap::{Horizon, HorizonResponse, REAP_HORIZON_PATH};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, ObjectDto, TREE_DIGESTS_PATH,
    TREE_KEYS_PATH, TreeState,
};
use dynamo_core::repair::survey::changes::{agreed_sum, join_keys};
use dynamo_core::repair::survey::sources::Sources;
use dynamo_core::versions::apply::shed::shed_horizon;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult, encode_request};
use http::Method;
use serde_json::{Value, json};
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{parse_strict, require_json};

use super::bulk::{ReplicaHeaders, needs_all, object, page_response, to_ask};
use super::call::Call;
use super::fresh_json;
use crate::fan_out::{HostRequest, reports};
use crate::limits::FETCH_BODY_BYTES_MAX;
use crate::replicas::{Responses, too_few, unreadable};
use crate::request::path;
use crate::state::App;

fn unprocessable(why: impl ToString) -> Problem {
    Problem::new(ErrorCode::Unprocessable, why.to_string())
}

/// Leaf sums of the Merkle trees
///
/// One for each leaf of a range of partitions, over all buckets; null where replicas differ.
#[utoipa::path(post, operation_id = "backup_sums", path = "/v1/admin/backup/sums", tag = "admin",
    params(ReplicaHeaders),
    request_body(content = Object, description = "{\"first\":0,\"last\":15}"),
    responses((status = 200, description = "The sums; none while a tree is rebuilt", body = Object),
              (status = 422, description = "No such partitions"),
              (status = 503, description = "Too few replicas respond")))]
pub async fn sums(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = leaf_sums(&call, body).await.map(fresh_json);
    call.conclude(result)
}

async fn leaf_sums(call: &Call<'_>, body: Body) -> Result<LeafSums, Problem> {
    call.no_parameters()?;
    let (SumsRequest { first, last }, _) = call.json(body).await?;
    let (app, ring) = (call.app, &call.app.ring()?);
    let view = &ring.view;
    if first > last || !view.partitions().contains(last) {
        return Err(unprocessable("first and last must be partitions, in this order"));
    }
    let partitions: Vec<_> = (first.0..=last.0).map(PartitionId).collect();
    let leaves = |at: &PartitionId| Prefix::of_partition(view.partitions(), *at).leaves();
    let prefixes: &Vec<Prefix> =
        &partitions.iter().flat_map(leaves).map(|leaf| Leaf(leaf).into()).collect();
    let mut classes = Vec::new();
    for class in view.classes() {
        let sources: Vec<_> = partitions
            .iter()
            .map(|at| Sources::of_class(view, *at, *class).needing_all(needs_all(call)))
            .collect();
        let nodes: Vec<_> = sources.iter().flat_map(|sources| to_ask(app, sources)).collect();
        let question = &DigestsRequest::new(*class, prefixes);
        let trees = Responses::gather(nodes, |node| async move {
            let tree: DigestsResponse =
                app.ask_bulk_for(ring, node, Kind::Backup, TREE_DIGESTS_PATH, question).await?;
            tree.check(prefixes.len()).map_err(|error| unreadable(node, error))?;
            Ok(tree)
        })
        .await;
        sources.iter().try_for_each(|sources| trees.require(sources))?;
        let usable = (TreeState::Built, Some(view.classes_hash()));
        if trees.of.values().any(|tree| (tree.state, tree.classes) != usable) {
            return Ok(LeafSums::default());
        }
        classes.push((sources.iter().map(Sources::nodes).collect::<Vec<_>>(), trees.of));
    }
    let width = prefixes.len() / partitions.len();
    let sum = |leaf: usize| {
        agreed_sum(classes.iter().map(|(nodes, trees)| {
            nodes[leaf / width].iter().filter_map(move |node| Some(trees.get(node)?.digests[leaf]))
        }))
    };
    Ok(LeafSums {
        classes: Some(view.classes_hash()),
        sums: (0..prefixes.len()).map(sum).collect(),
    })
}

/// Keys of some leaves
///
/// A page of the keys that any replica has, each with its digest; null where replicas differ. An
/// unreadable record has the digest 0.
#[utoipa::path(post, operation_id = "backup_keys", path = "/v1/admin/backup/keys", tag = "admin",
    params(ReplicaHeaders),
    request_body(content = Object, description = "{\"partition\":0,\"leaves\":[3,17]}"),
    responses((status = 200, description = "A page of keys", body = Object),
              (status = 422, description = "The leaves do not belong to the partition"),
              (status = 503, description = "Too few replicas respond")))]
pub async fn keys(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = leaf_keys(&call, body).await.map(fresh_json);
    call.conclude(result)
}

async fn leaf_keys(call: &Call<'_>, body: Body) -> Result<LeafKeys, Problem> {
    call.no_parameters()?;
    let (LeafKeysRequest { partition, leaves, after }, _) = call.json(body).await?;
    let (app, ring) = (call.app, &call.app.ring()?);
    let partitions = ring.view.partitions();
    let own = Prefix::of_partition(partitions, partition).leaves();
    if !partitions.contains(partition) || !leaves.iter().all(|leaf| own.contains(leaf)) {
        return Err(unprocessable("the leaves must belong to the partition"));
    }
    let mut pages = Vec::new();
    for class in ring.view.classes() {
        let question = &KeysRequest { n: *class, leaves: leaves.clone(), after: after.clone() };
        question.parse().map_err(unprocessable)?;
        let sources = Sources::of_class(&ring.view, partition, *class).needing_all(needs_all(call));
        let nodes = to_ask(app, &sources);
        let listed = Responses::gather(nodes, |node| async move {
            let page: KeysResponse =
                app.ask_bulk_for(ring, node, Kind::Backup, TREE_KEYS_PATH, question).await?;
            page.parse().map_err(|error| unreadable(node, error))
        })
        .await;
        listed.require(&sources)?;
        pages.extend(listed.of.into_values());
    }
    let (keys, next) = join_keys(pages);
    let keys = keys.iter().map(|(object, digest)| (object.into(), *digest)).collect();
    Ok(LeafKeys { keys, next: next.as_ref().map(ObjectDto::from) })
}

/// Records of some objects
///
/// With all versions and clocks, merged from their replicas. Absent objects are left out. If the
/// page has `next`, the objects after that one were not read.
#[utoipa::path(post, operation_id = "backup_records", path = "/v1/admin/backup/records", tag = "admin",
    params(ReplicaHeaders),
    request_body(content = Object, description = "{\"objects\":[{\"bucket\":\"b\",\"key\":\"k\"}]}"),
    responses((status = 200, description = "A frame", content_type = "application/vnd.atoll.frame"),
              (status = 422, description = "More than 128 objects, or an invalid name"),
              (status = 503, description = "Too few replicas respond")))]
pub async fn records(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        require_json(call.headers())?;
        let request: FetchRequest =
            parse_strict(call.body(body, FETCH_BODY_BYTES_MAX).await?.bytes())?;
        if request.objects.len() > REPLICA_BATCH_MAX {
            return Err(unprocessable(format!("at most {REPLICA_BATCH_MAX} objects")));
        }
        let objects: Vec<_> = request.objects.iter().map(object).collect::<Result<_, _>>()?;
        let _room = app.budget.reserve(PEER_MESSAGE_BYTES_MAX)?;
        page_response(&call, fetch(&app, &objects, needs_all(&call)).await?)
    };
    let result = result.await;
    call.conclude(result)
}

pub(super) async fn fetch(
    app: &App,
    objects: &[ObjectKey],
    needs_all: bool,
) -> Result<Page, Problem> {
    let ring = &app.ring()?;
    let sources: Vec<_> = objects
        .iter()
        .map(|it| Sources::of_object(&ring.view, it).needing_all(needs_all))
        .collect();
    let asked: &Vec<_> = &sources.iter().map(|sources| to_ask(app, sources)).collect();
    let nodes: Vec<_> = asked.iter().flatten().copied().collect();
    let mut found = Responses::gather(nodes, |node| async move {
        let places: Vec<_> = (0..objects.len()).filter(|at| asked[*at].contains(&node)).collect();
        let read = |object| ReplicaOp::Read { object, unless: None, token: false, put: None };
        let reads: Vec<_> = places.iter().map(|at| read(objects[*at].clone())).collect();
        let batch = encode_request(&reads).map_err(unprocessable)?;
        let results = app.replica_batch(ring, node, Some(Kind::Backup), batch, reads.len()).await?;
        Ok(places.into_iter().zip(results).collect::<BTreeMap<_, _>>())
    })
    .await;
    let (ring, store) = (ring.view.version(), StoreId(ring.view.cluster().0));
    let mut page =
        Page { ring, store, records: Vec::new(), puts: [].into(), unreadable: 0, next: None };
    let did_not_fit = ReplicaResult::Refused { code: ErrorCode::PayloadTooLarge.as_str().into() };
    let mut bytes = 0;
    for (at, (object, sources)) in objects.iter().zip(&sources).enumerate() {
        let results: Vec<_> =
            found.of.iter_mut().filter_map(|(node, all)| Some((*node, all.remove(&at)?))).collect();
        let is_cut = results.iter().any(|(_, result)| *result == did_not_fit);
        if at > 0 && (is_cut || bytes >= TRANSFER_PAGE_BYTES_MAX) {
            page.next = Some(objects[at - 1].clone());
            break;
        }
        let (record, unreadable) = sources
            .join_reads(results)
            .map_err(|(has, needs)| too_few(has, needs, found.problem.take()))?;
        page.unreadable += unreadable;
        bytes += record.as_ref().map_or(0, |record| record.payload_bytes());
        page.records.extend(record.map(|record| (object.clone(), record)));
    }
    Ok(page)
}

/// How far tombstones have been removed
///
/// `removed_until_ms` is the latest deletion or expiry time among the removed records. Merging an
/// earlier backup can bring them back. `complete` is false if a storage node could not tell. A backup
/// omits the bytes of the values that have expired by `expired_until_ms`.
#[utoipa::path(get, operation_id = "backup_horizon", path = "/v1/admin/backup/horizon", tag = "admin",
    responses((status = 200, description = "`removed_until_ms`, `complete` and `expired_until_ms`", body = Object)))]
pub async fn horizon(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        let question = HostRequest::storage(Method::GET, REAP_HORIZON_PATH);
        let nodes = reports::<HorizonResponse>(app.ask_all(&app.ring()?, question).await);
        let clocks: Vec<_> = nodes.iter().filter_map(|node| node.report?.clock).collect();
        Ok::<_, Problem>(fresh_json(Horizon {
            expired_until: shed_horizon(app.clock.wall(), &clocks, nodes.len()),
            removed_until: nodes.iter().filter_map(|node| node.report?.horizon).max(),
            complete: nodes.iter().all(|node| node.report.is_some_and(|it| !it.is_damaged)),
        }))
    };
    let result = result.await;
    call.conclude(result)
}

/// Announce a rollback
///
/// A rollback consists of merges, which name no bucket. This request changes nothing, but appears in the
/// audit log.
#[utoipa::path(post, operation_id = "announce_rollback", path = "/v1/admin/backup/rollback/{bucket}", tag = "admin",
    params(("bucket" = String, Path, description = "The bucket that will be overwritten")),
    responses((status = 200, description = "The bucket", body = Object)))]
pub async fn rollback(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let bucket =
        call.no_parameters().and_then(|()| path::bucket(call.path(), BACKUP_ROLLBACK_PREFIX));
    call.conclude(bucket.map(|bucket| fresh_json(json!({ "bucket": bucket.as_str() }))))
}

/// Report a backup
///
/// Every storage node stores the report, and exports it as `atoll_backup_*`.
#[utoipa::path(post, operation_id = "report_backup", path = "/v1/admin/backup/report", tag = "admin",
    request_body(content = Object, description = "{\"succeeded\":true,\"max_age_s\":93600}"),
    responses((status = 200, description = "The state of each node", body = Object),
              (status = 503, description = "No node has stored it")))]
pub async fn report(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        let (_, body) = call.json::<BackupReport>(body).await?;
        let question = HostRequest::storage(Method::POST, BACKUP_REPORT_PATH).with_body(body);
        let nodes = reports::<Value>(app.ask_all(&app.ring()?, question).await);
        if nodes.iter().all(|node| node.report.is_none()) {
            return Err(Problem::new(ErrorCode::NotReady, "no storage node stored the report"));
        }
        Ok(fresh_json(json!({ "nodes": nodes })))
    };
    let result = result.await;
    call.conclude(result)
}
