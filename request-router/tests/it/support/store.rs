//! The records that a node keeps as a replica, served as storage nodes do: pages, keys with
//! digests, merges. The pages are small, so that tests see more than one.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use dynamo_core::id::{PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Tree, scan_order};
use dynamo_core::repair::messages::partition::{Page, PageRequest, encode_page};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TreeState,
};
use dynamo_core::requests::listing::message::{NAMES_PAGE_PATH, Name, NamesPage, NamesRequest};
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use dynamo_core::versions::messages::replica::{
    ReplicaOp, ReplicaResult, decode_request, encode_response,
};
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::{Content, Record};
use http::{HeaderMap, StatusCode};

use super::node::Node;

/// Records of one page.
const PAGE: usize = 3;

pub(super) fn routes() -> Router<Arc<Node>> {
    Router::new()
        .route("/v1/partitions/{partition}/page", post(page))
        .route("/v1/tree/keys", post(keys))
        .route("/v1/tree/digests", post(digests))
        .route("/v1/replica/batch", post(batch))
        .route(NAMES_PAGE_PATH, post(names))
}

impl Node {
    /// Keeps a record as its replica.
    pub(crate) fn keep(&self, object: &ObjectKey, record: &Record) {
        self.replicas.lock().unwrap().insert(object.clone(), record.clone());
    }

    /// Its replica of an object.
    pub(crate) fn kept(&self, object: &ObjectKey) -> Option<Record> {
        self.replicas.lock().unwrap().get(object).cloned()
    }

    /// The records that `is_wanted` selects, in scan order, after `after`.
    fn sorted(
        &self,
        after: Option<&ObjectKey>,
        is_wanted: impl Fn(&ObjectKey) -> bool,
    ) -> Vec<(ObjectKey, Record)> {
        let replicas = self.replicas.lock().unwrap();
        let later = |object: &ObjectKey| after.is_none_or(|a| scan_order(object, a).is_gt());
        let mut found: Vec<_> = replicas
            .iter()
            .filter(|(object, _)| later(object) && is_wanted(object))
            .map(|(object, record)| (object.clone(), record.clone()))
            .collect();
        found.sort_by(|(a, _), (b, _)| scan_order(a, b));
        found
    }
}

/// Names that a node looks at for one page.
const EXAMINED: usize = 100;

/// The names of what all nodes share, and of its own replicas.
async fn names(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    Json(request): Json<NamesRequest>,
) -> Response {
    if let Some(trouble) = node.misbehave(&headers).await {
        return trouble;
    }
    assert!(request.is_within_limits(), "{request:?}");
    let lives = |record: &Record| record.siblings().any(|s| s.content != Content::Tombstone);
    let mut all: BTreeMap<axum::body::Bytes, bool> = BTreeMap::new();
    for records in [&node.shared.records, &node.replicas] {
        let records = records.lock().unwrap();
        let of_bucket = records.iter().filter(|(object, _)| *object.bucket() == request.bucket);
        all.extend(of_bucket.map(|(object, record)| (object.key().clone(), lives(record))));
    }
    all.retain(|key, _| *key >= request.from && request.to.as_ref().is_none_or(|to| *key < to.0));
    let (mut names, mut living, count) = (Vec::new(), 0, all.len());
    for (key, is_living) in all {
        if living >= request.living || names.len() >= EXAMINED {
            break;
        }
        living += usize::from(is_living);
        names.push(Name { key, living: is_living });
    }
    let end = names.last().filter(|_| names.len() < count).map(|name| name.key.clone());
    let held = PartitionSet::full(Partitions::new(8).unwrap());
    let page = NamesPage { ring: RingVersion::default(), held, names, end, doubts_clock: false };
    page.encode().unwrap().into_response()
}

/// The refusal of a node in trouble, or of a request without the header for this kind of background
/// work.
async fn trouble(node: &Node, headers: &HeaderMap, kind: &str) -> Option<Response> {
    if headers.get("x-atoll-background").is_none_or(|value| value != kind) {
        return Some(StatusCode::IM_A_TEAPOT.into_response());
    }
    node.misbehave(headers).await
}

async fn page(
    State(node): State<Arc<Node>>,
    Path(partition): Path<u32>,
    headers: HeaderMap,
    Json(request): Json<PageRequest>,
) -> Response {
    if let Some(trouble) = trouble(&node, &headers, "backup").await {
        return trouble;
    }
    let partitions = Partitions::new(8).unwrap();
    let after = request.after().unwrap();
    let mut records = node.sorted(after.as_ref(), |object| {
        partitions.of(object.position()) == PartitionId(partition)
    });
    let more = records.len() > PAGE;
    records.truncate(PAGE);
    let next = if more { records.last().map(|(object, _)| object.clone()) } else { None };
    let (ring, store) = (RingVersion::default(), StoreId(node.id.0));
    encode_page(&Page { puts: [].into(), ring, store, records, unreadable: 1, next })
        .unwrap()
        .into_response()
}

async fn keys(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    Json(request): Json<KeysRequest>,
) -> Response {
    if let Some(trouble) = trouble(&node, &headers, "verify").await {
        return trouble;
    }
    let (leaves, after) = request.parse().unwrap();
    let found = node.sorted(after.as_ref(), |object| leaves.contains(&Leaf::of(object.position())));
    let entry = |(object, record): &(ObjectKey, Record)| KeyEntry {
        object: object.clone(),
        digest: RecordDigest::of(record),
        dead_since: None,
    };
    let entries: Vec<KeyEntry> = found.iter().take(PAGE).map(entry).collect();
    let next = if found.len() > PAGE { entries.last().map(|entry| &entry.object) } else { None };
    Json(KeysResponse::new(&entries, next)).into_response()
}

async fn digests(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    Json(request): Json<DigestsRequest>,
) -> Response {
    if let Some(trouble) = trouble(&node, &headers, "verify").await {
        return trouble;
    }
    let mut tree = Tree::new();
    for (object, record) in node.sorted(None, |_| true) {
        tree.change(request.n, &object, None, Some(RecordDigest::of(&record)));
    }
    let digest = |prefix| tree.digest(request.n, prefix);
    Json(DigestsResponse {
        ring: RingVersion::default(),
        store: StoreId(node.id.0),
        state: TreeState::Built,
        digests: request.prefixes().unwrap().into_iter().map(digest).collect(),
        classes: None,
    })
    .into_response()
}

async fn batch(State(node): State<Arc<Node>>, headers: HeaderMap, body: Bytes) -> Response {
    if let Some(trouble) = trouble(&node, &headers, "backup").await {
        return trouble;
    }
    assert!(headers.contains_key("x-atoll-sender"), "merges must say who sends them");
    let mut replicas = node.replicas.lock().unwrap();
    let mut merge = |op| match op {
        ReplicaOp::Merge { object, record, hint_for: None, .. } => {
            let merged = replicas.get(&object).map_or(record.clone(), |own| own.sync(&record));
            replicas.insert(object, merged);
            ReplicaResult::Merged
        }
        _ => ReplicaResult::Refused { code: "internal".to_owned() },
    };
    let results: Vec<_> = decode_request(body).unwrap().into_iter().map(&mut merge).collect();
    encode_response(&results).unwrap().into_response()
}
