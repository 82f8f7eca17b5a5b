//! `/v1/admin/…`: everything that is stored, page by page, for backups, restores and verification.
//! Every call to a storage node is marked as background work, and waits there for a permit. So a
//! backup of a busy cluster takes longer, but does not slow down its clients.
//!
//! Not here: how pages are joined, where a record has to go, and when it has spread far enough
//! ([`dynamo_core::repair::survey`]).

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::class::Class;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{TRANSFER_PAGE_BYTES_MAX, TREE_LEAVES_MAX};
use dynamo_core::operators::messages::operations::{
    ListRequest, MergedDocument, RecordsRequest, RootDocument, RootRequest,
};
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::{Leaf, Prefix};
use dynamo_core::repair::messages::partition::{
    Page, PageRequest, decode_page, encode_page, page_path,
};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, ObjectDto, TREE_DIGESTS_PATH,
    TREE_KEYS_PATH, TreeMessageError,
};
use dynamo_core::repair::survey::page::{halve, join_pages};
use dynamo_core::repair::survey::restore::merge::is_outdated;
use dynamo_core::repair::survey::sources::Sources;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::versions::apply::delete_wins::would_undo;
use dynamo_core::versions::messages::version7::check_reader;
use dynamo_core::versions::record::Record;
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, FrameError};
use dynamo_core::wire::headers::{ACKS, ALL_REPLICAS};
use futures_util::{StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use http::{HeaderName, HeaderValue};
use service_kit::http::error::{ErrorCode, Problem};
use utoipa::IntoParams;

use super::backup::fetch;
use super::call::Call;
use super::{fresh_json, no_partition, resolve};
use crate::limits::MERGE_BODY_BYTES_MAX;
use crate::limits::{BULK_TIMEOUT, RESTORE_READS_MAX};
use crate::merge::merge_everywhere;
use crate::operations::{Get, Origin};
use crate::replicas::{Responses, too_few, unreadable};
use crate::state::App;

/// Headers of the reads for a backup or restore.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it only describes the API")]
pub(super) struct ReplicaHeaders {
    /// If true, the read fails unless all replicas respond.
    #[param(rename = "X-Atoll-All-Replicas")]
    all_replicas: Option<bool>,
}

/// All records of a partition
///
/// A page with all versions and clocks, merged from the holders of the partition. A record that one
/// holder lacks comes from the others.
#[utoipa::path(post, path = "/v1/admin/partitions/{partition}/records", tag = "admin",
    params(("partition" = u32, Path, description = "the partition"), ReplicaHeaders),
    request_body(content = Object, description = "{} or {\"after\":{\"bucket\":\"b\",\"key\":\"k\"}}"),
    responses((status = 200, description = "A frame; X-Atoll-Acks: holders that responded/were queried",
                  content_type = "application/vnd.atoll.frame"),
              (status = 422, description = "No such partition"),
              (status = 503, description = "Too few holders respond")))]
pub async fn records(
    State(app): State<App>,
    Path(partition): Path<String>,
    request: Request,
) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = page(&call, &partition, body).await;
    call.conclude(result)
}

async fn page(call: &Call<'_>, partition: &str, body: Body) -> Result<Response, Problem> {
    call.no_parameters()?;
    let (ring, partition) = (call.app.ring()?, partition_of(call, partition)?);
    let (request, _) = call.json::<RecordsRequest>(body).await?;
    let sources = Sources::of(&ring.view, partition).needing_all(needs_all(call));
    let mut holders = to_ask(call.app, &sources);
    holders.retain(|node| !request.partial || call.app.balance.state(*node) != PeerState::Down);
    let asked = sources.nodes().len();
    // Held until the response is ready, because the pages of all holders may be in memory at once.
    let _room = call.app.budget.reserve(asked.saturating_mul(TRANSFER_PAGE_BYTES_MAX))?;
    let (app, ring, path) = (call.app, &ring, &page_path(partition));
    let page_request = &PageRequest::from(&request);
    let Responses { of, problem } = Responses::gather(holders, |node| async move {
        let body = app.ask_bulk_json(ring, node, Kind::Backup, path, page_request).await?;
        decode_page(body).map_err(|error| unreadable(node, error))
    })
    .await;
    let (answered, pages): (Vec<NodeId>, Vec<Page>) = of.into_iter().unzip();
    let got = pages.len();
    let short = sources.shortfall(&answered).filter(|_| !request.partial);
    let joined = if short.is_some() { None } else { join_pages(pages) };
    let (has, needs) = short.unwrap_or((got, 1));
    let joined = joined.ok_or_else(|| too_few(has, needs, problem))?;
    let mut response = page_response(call, joined)?;
    if let Ok(acks) = HeaderValue::try_from(format!("{got}/{asked}")) {
        response.headers_mut().insert(HeaderName::from_static(ACKS), acks);
    }
    Ok(response)
}

pub(super) fn needs_all(call: &Call<'_>) -> bool {
    call.headers().get(ALL_REPLICAS).is_some_and(|value| value == "true")
}

pub(super) fn to_ask(app: &App, sources: &Sources) -> Vec<NodeId> {
    sources.reachable(|node| app.balance.state(node) != PeerState::Down)
}

pub(super) fn page_response(call: &Call<'_>, page: Page) -> Result<Response, Problem> {
    if let Some(agent) = call.headers().get(USER_AGENT) {
        check_reader(agent.as_bytes(), page.records.iter().map(|(_, record)| record))
            .map_err(|older| Problem::new(ErrorCode::ProtocolVersion, older.to_string()))?;
    }
    let frame = encoded(page)?;
    let mut response = Response::new(Body::from(frame));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(FRAME_CONTENT_TYPE));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// The page as a frame. If it has too much metadata for one, only its first part.
fn encoded(mut page: Page) -> Result<Bytes, Problem> {
    loop {
        let error = match encode_page(&page) {
            Ok(frame) => return Ok(frame),
            Err(error) => error,
        };
        page = match halve(page) {
            Some(half) if matches!(error, FrameError::HeaderTooLong) => half,
            _ => {
                tracing::error!(%error, "a page could not be encoded");
                return Err(Problem::new(ErrorCode::Internal, "the page could not be encoded"));
            }
        };
    }
}

/// Merge records into all their replicas
///
/// Takes a page from …/records, of any partition and cluster. Every record is merged at the nodes
/// that are responsible for its key now. Merging a page twice changes nothing.
#[utoipa::path(post, path = "/v1/admin/merge", tag = "admin",
    request_body(content = Vec<u8>, content_type = "application/vnd.atoll.frame"),
    responses((status = 200, description = "How far each record has spread", body = Object),
              (status = 400, description = "The body is not a page of records"),
              (status = 413, description = "The page is too large")))]
pub async fn merge(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = put_back(&call, body).await.map(fresh_json);
    call.conclude(result)
}

async fn put_back(call: &Call<'_>, body: Body) -> Result<MergedDocument, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    if ring.view.ring().is_empty() {
        return Err(Problem::new(ErrorCode::NotReady, "the ring has no members yet"));
    }
    let held = call.body(body, MERGE_BODY_BYTES_MAX).await?;
    let page = decode_page(held.bytes().clone()).map_err(|error| {
        let detail = format!("the body is not a page of records: {error}");
        Problem::new(ErrorCode::BadFrame, detail)
    })?;
    let (count, mut records) = (page.records.len() as u64, Vec::new());
    let mut checked = stream::iter(page.records)
        .map(|(object, record)| {
            let record = record.for_version(ring.view.version_of(object.bucket()));
            (object, record)
        })
        .map(|entry| unless_outdated(call.app, entry))
        .buffered(RESTORE_READS_MAX);
    while let Some(entry) = checked.next().await {
        records.extend(entry?);
    }
    let merged = merge_everywhere(call.app, &ring, records).await;
    // An outdated record needs no merge anywhere.
    Ok(MergedDocument {
        records: count,
        everywhere: merged.everywhere + count - merged.records,
        ..merged
    })
}

/// `None` if the record would undo a newer write.
async fn unless_outdated(
    app: &App,
    (object, record): (ObjectKey, Record),
) -> Result<Option<(ObjectKey, Record)>, Problem> {
    if record.generation().is_first() {
        return Ok(Some((object, record)));
    }
    let origin = Origin::internal(app.clock.mono());
    let get = Get { values: false, ..Get::new(object, origin.started.plus(BULK_TIMEOUT)) };
    let is_harmless = match app.get(&get, origin).await {
        Ok(found) => {
            !found.versions.siblings.iter().any(|it| would_undo(&record, it.last_modified))
        }
        // The merge may be what replaces an unreadable record.
        Err(refused) if refused.has_failed_store() => false,
        Err(refused) => return Err(refused.problem),
    };
    if is_harmless {
        return Ok(Some((get.object, record)));
    }
    // Only the stored record tells its generation.
    let stored = fetch(app, std::slice::from_ref(&get.object), false).await?.records;
    let skips = stored.iter().any(|(_, stored)| is_outdated(&record, stored, app.clock.wall()));
    Ok((!skips).then_some((get.object, record)))
}

/// Keys of a partition at one node
///
/// Computed from the records themselves. Their checksums are verified on the way. An unreadable
/// record has the digest 0.
#[utoipa::path(post, path = "/v1/admin/partitions/{partition}/keys", tag = "admin",
    params(("partition" = u32, Path, description = "the partition")),
    request_body(content = Object,
        description = "{\"node\":\"host-1\",\"n\":3,\"first\":0,\"last\":255}"),
    responses((status = 200, description = "A page of keys with digests", body = Object),
              (status = 404, description = "No such node"),
              (status = 422, description = "The leaves do not belong to the partition"),
              (status = 503, description = "The node does not respond or is overloaded")))]
pub async fn keys(
    State(app): State<App>,
    Path(partition): Path<String>,
    request: Request,
) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = list(&call, &partition, body).await.map(fresh_json);
    call.conclude(result)
}

async fn list(call: &Call<'_>, partition: &str, body: Body) -> Result<KeysResponse, Problem> {
    call.no_parameters()?;
    let (ring, partition) = (call.app.ring()?, partition_of(call, partition)?);
    let (request, _) = call.json::<ListRequest>(body).await?;
    let node = resolve(&ring.view, &request.node)?;
    let unprocessable = |why: &str| Problem::new(ErrorCode::Unprocessable, why);
    let own = Prefix::of_partition(ring.view.partitions(), partition).leaves();
    let inside = own.contains(&request.first) && own.contains(&request.last);
    if !inside || request.first > request.last {
        return Err(unprocessable(
            "first and last must be leaves of the partition, and first must not be after last",
        ));
    }
    let leaves: Vec<Leaf> = (request.first..=request.last).map(Leaf).collect();
    if leaves.len() > TREE_LEAVES_MAX {
        return Err(unprocessable("too many leaves for one page"));
    }
    let after = request.after.as_ref().map(object).transpose()?;
    let question = KeysRequest::new(class(request.n)?, &leaves, after.as_ref());
    question.parse().map_err(|error| unprocessable(&error.to_string()))?;
    let answer: KeysResponse =
        call.app.ask_bulk_for(&ring, node, Kind::Verify, TREE_KEYS_PATH, &question).await?;
    answer.clone().parse().map_err(|error| unreadable(node, error))?;
    Ok(answer)
}

/// The digest of a partition at one node
///
/// The root of its Merkle tree. It allows a quick comparison of replicas.
#[utoipa::path(post, path = "/v1/admin/partitions/{partition}/digest", tag = "admin",
    params(("partition" = u32, Path, description = "the partition")),
    request_body(content = Object, description = "{\"node\":\"host-1\",\"n\":3}"),
    responses((status = 200, description = "The digest, or that the tree is being built", body = Object),
              (status = 404, description = "No such node"),
              (status = 503, description = "The node does not respond or is overloaded")))]
pub async fn digest(
    State(app): State<App>,
    Path(partition): Path<String>,
    request: Request,
) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = root(&call, &partition, body).await.map(fresh_json);
    call.conclude(result)
}

async fn root(call: &Call<'_>, partition: &str, body: Body) -> Result<RootDocument, Problem> {
    call.no_parameters()?;
    let (ring, partition) = (call.app.ring()?, partition_of(call, partition)?);
    let (request, _) = call.json::<RootRequest>(body).await?;
    let node = resolve(&ring.view, &request.node)?;
    let prefix = Prefix::of_partition(ring.view.partitions(), partition);
    let question = DigestsRequest::new(class(request.n)?, &[prefix]);
    question
        .prefixes()
        .map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))?;
    let answer: DigestsResponse =
        call.app.ask_bulk_for(&ring, node, Kind::Verify, TREE_DIGESTS_PATH, &question).await?;
    answer.check(1).map_err(|error| unreadable(node, error))?;
    let digest = answer.digests.first().copied();
    Ok(RootDocument { node, state: answer.state, digest })
}

/// The partition that a path names.
fn partition_of(call: &Call<'_>, text: &str) -> Result<PartitionId, Problem> {
    let ring = call.app.ring()?;
    let partitions = ring.view.partitions();
    let number = crate::request::query::digits(text).and_then(|number| u32::try_from(number).ok());
    let partition = number.map(PartitionId).filter(|partition| partitions.contains(*partition));
    partition.ok_or_else(|| no_partition(text, partitions))
}

pub(super) fn object(dto: &ObjectDto) -> Result<ObjectKey, Problem> {
    ObjectKey::try_from(dto)
        .map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))
}

/// The class with a number that a client sent.
fn class(number: u8) -> Result<Class, Problem> {
    let none =
        || Problem::new(ErrorCode::Unprocessable, TreeMessageError::Class(number).to_string());
    Class::from_number(number).ok_or_else(none)
}
