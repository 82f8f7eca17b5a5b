//! A simulated storage node that keeps its records in memory. It answers a worker like the real
//! one, counts the requests, and can be made to fail.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use dynamo_core::class::Class;
use dynamo_core::id::{Incarnation, NodeId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::regions::recovery::RecoveryUpdate;
use dynamo_core::regions::sync::StoreReport;
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Prefix, Tree};
use dynamo_core::repair::messages::partition::{
    DropResponse, Page, PageRequest, PartitionInfo, PartitionsDocument, PartitionsRequest,
    encode_page,
};
use dynamo_core::repair::messages::reap::{
    CandidateKind, CandidatesRequest, CandidatesResponse, ReapAction, ReapCheckRequest,
    ReapCheckResponse, ReapPresence, ReapRequest, ReapResponse, ReapResult,
};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TreeState,
};
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::repair::reap::spread::Observation;
use dynamo_core::repair::settling::Scope;
use dynamo_core::repair::settling::messages::{HostReport, SETTLING_PATH, StoreFacts};
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::{
    PutsByKey, RecentPuts, ReplicaOp, ReplicaResult, decode_request, encode_response,
};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Problem};
use test_support::agent::Agents;

use crate::scene::partitions;

/// N of every bucket of these tests.
pub(crate) const CLASS: Class = Class::of(3);

/// Records of one page of a transfer: few, so that there are many pages.
const PAGE_RECORDS: usize = 5;

/// The content of a store, and its switches.
#[derive(Debug)]
pub(crate) struct Content {
    pub(crate) id: StoreId,
    pub(crate) records: BTreeMap<Vec<u8>, (ObjectKey, Record)>,
    /// The superseded puts that the store remembers.
    pub(crate) puts: PutsByKey,
    pub(crate) held: BTreeMap<PartitionId, u8>,
    pub(crate) leftover: BTreeMap<PartitionId, bool>,
    pub(crate) hints: Vec<ObjectKey>,
    /// Number of requests, by kind of work and path.
    pub(crate) asked: BTreeMap<(String, String), usize>,
    /// Number of requests to refuse as overloaded before the next one is served.
    pub(crate) overloaded: usize,
    /// True if all requests are refused.
    pub(crate) broken: bool,
    /// Number of pages that are still served. After that, requests for pages fail.
    pub(crate) pages_left: usize,
    /// True once a page was requested that is not the first of its partition.
    pub(crate) is_continued: bool,
}

/// A storage node.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub(crate) node: NodeId,
    agents: Agents,
    content: Arc<Mutex<Content>>,
}

impl Store {
    /// A store of `node`. It holds all partitions if `held`, else none.
    pub(crate) fn new(agents: &Agents, node: NodeId, held: bool) -> Self {
        let all = partitions().iter().filter(|_| held).map(|partition| (partition, 1));
        let content = Content {
            id: StoreId(node.0),
            records: BTreeMap::new(),
            puts: PutsByKey::new(),
            held: all.collect(),
            leftover: BTreeMap::new(),
            hints: Vec::new(),
            asked: BTreeMap::new(),
            overloaded: 0,
            broken: false,
            pages_left: usize::MAX,
            is_continued: false,
        };
        Self { node, agents: agents.clone(), content: Arc::new(Mutex::new(content)) }
    }

    /// Starts the server.
    pub(crate) async fn start(&self) -> SocketAddr {
        let routes = Router::new().fallback(serve).with_state(self.clone());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, routes).await.unwrap() });
        address
    }

    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap()
    }

    /// Stores a record as a replica does.
    pub(crate) fn merge(&self, object: &ObjectKey, record: &Record) {
        let mut content = self.content();
        let entry = content.records.entry(object.storage_key());
        let (_, own) = entry.or_insert_with(|| (object.clone(), Record::default()));
        *own = own.sync(record);
    }

    /// Number of requests of this kind of work whose path ends with `path`.
    pub(crate) fn asked(&self, kind: &str, path: &str) -> usize {
        let content = self.content();
        let meant = |(of, name): &(String, String)| of == kind && name.ends_with(path);
        content.asked.iter().filter(|(name, _)| meant(name)).map(|(_, count)| count).sum()
    }

    fn tree(content: &Content) -> Tree {
        let mut tree = Tree::new();
        for (object, record) in content.records.values() {
            tree.change(CLASS, object, None, Some(RecordDigest::of(record)));
        }
        tree
    }

    fn digests(&self, request: &DigestsRequest) -> DigestsResponse {
        let content = self.content();
        let tree = Self::tree(&content);
        let prefixes = request.prefixes().unwrap();
        DigestsResponse {
            ring: self.agents.snapshot().version,
            store: content.id,
            state: TreeState::Built,
            digests: prefixes.into_iter().map(|prefix| tree.digest(request.n, prefix)).collect(),
            classes: None,
        }
    }

    fn keys(&self, request: &KeysRequest) -> KeysResponse {
        let (leaves, after) = request.parse().unwrap();
        self.keys_of(&leaves, after)
    }

    fn keys_of(&self, leaves: &[Leaf], after: Option<ObjectKey>) -> KeysResponse {
        let after = after.map(|object| object.storage_key()).unwrap_or_default();
        let content = self.content();
        let here = content.records.iter().filter(|(key, (object, _))| {
            **key > after && leaves.contains(&Leaf::of(object.position()))
        });
        let now = WallMs(u64::MAX);
        let entries: Vec<KeyEntry> = here
            .map(|(_, (object, record))| KeyEntry {
                object: object.clone(),
                digest: RecordDigest::of(record),
                dead_since: dead_since(record, now),
            })
            .collect();
        KeysResponse::new(&entries, None)
    }

    /// All keys of the partition: the worker must not rely on the index. A feed retains seven more
    /// in the first partition.
    fn candidates(&self, request: &CandidatesRequest) -> CandidatesResponse {
        let leaves: Vec<_> =
            Prefix::of_partition(partitions(), request.partition).leaves().map(Leaf).collect();
        let is_first = request.partition.0 == 0 && request.kind != CandidateKind::LongClock;
        CandidatesResponse {
            found: self.keys_of(&leaves, None),
            cursor: None,
            retained: is_first.then_some(7),
        }
    }

    fn batch(&self, message: Bytes) -> Bytes {
        let mut results = Vec::new();
        for op in decode_request(message).unwrap() {
            results.push(match op {
                ReplicaOp::Merge { object, record, puts, .. } => {
                    self.content().puts.insert(object.clone(), RecentPuts(puts));
                    self.merge(&object, &record);
                    ReplicaResult::Merged
                }
                ReplicaOp::Read { object, unless, .. } => {
                    let content = self.content();
                    match content.records.get(&object.storage_key()) {
                        None => ReplicaResult::Absent { holds: true },
                        Some((_, own)) if unless == Some(RecordDigest::of(own)) => {
                            ReplicaResult::Same { holds: true }
                        }
                        Some((_, own)) => ReplicaResult::Record {
                            holds: true,
                            record: own.clone(),
                            token: None,
                            applied: None,
                            puts: content.puts.get(&object).cloned().unwrap_or_default(),
                        },
                    }
                }
            });
        }
        encode_response(&results).unwrap()
    }

    fn partitions(&self) -> PartitionsDocument {
        let view = self.agents.view();
        let content = self.content();
        let info = |partition| PartitionInfo {
            partition,
            wanted: view.wants(self.node, partition),
            held_from: content.held.get(&partition).copied(),
            leftover: content.leftover.contains_key(&partition),
            records: None,
        };
        PartitionsDocument {
            ring: view.version(),
            store: content.id,
            epoch: 1,
            tree: TreeState::Built,
            partitions: partitions().iter().map(info).collect(),
            buckets: None,
        }
    }

    fn page(&self, partition: PartitionId, request: &PageRequest) -> Option<Bytes> {
        let after = request.after().unwrap().map(|object| object.storage_key());
        let mut content = self.content();
        content.is_continued |= after.is_some();
        content.pages_left = content.pages_left.checked_sub(1)?;
        let here = content.records.iter().filter(|(key, (object, _))| {
            partitions().of(object.position()) == partition
                && after.as_ref().is_none_or(|after| *key > after)
        });
        let records: Vec<(ObjectKey, Record)> =
            here.map(|(_, found)| found.clone()).take(PAGE_RECORDS).collect();
        let full = records.len() == PAGE_RECORDS;
        let next = records.last().filter(|_| full).map(|(object, _)| object.clone());
        let ring = self.agents.snapshot().version;
        let page = Page { ring, store: content.id, records, puts: [].into(), unreadable: 0, next };
        Some(encode_page(&page).unwrap())
    }

    fn hold(&self, request: &PartitionsRequest) {
        let view = self.agents.view();
        for partition in &request.partitions {
            let from = view.needs_from(self.node, *partition).expect("only what is wanted");
            self.content().held.insert(*partition, from);
            self.agents.advertise(self.node, Some(*partition), true);
        }
    }

    fn release(&self, request: &PartitionsRequest) {
        for partition in &request.partitions {
            self.content().held.remove(partition);
            self.content().leftover.insert(*partition, true);
            self.agents.advertise(self.node, Some(*partition), false);
        }
    }

    fn reap_check(&self, request: &ReapCheckRequest) -> ReapCheckResponse {
        let content = self.content();
        let presence = |object: ObjectKey| ReapPresence {
            digest: content
                .records
                .get(&object.storage_key())
                .map(|(_, record)| RecordDigest::of(record)),
            hint: content.hints.contains(&object),
            ..ReapPresence::default()
        };
        ReapCheckResponse {
            actors: Vec::new(),
            ring: self.agents.snapshot().version,
            store: content.id,
            epoch: 1,
            presence: request.objects().unwrap().into_iter().map(presence).collect(),
        }
    }

    fn reap(&self, request: ReapRequest) -> ReapResponse {
        let mut content = self.content();
        let mut results = Vec::new();
        for item in request.items().unwrap() {
            let key = item.object.storage_key();
            let found = content.records.get(&key).map(|(_, record)| RecordDigest::of(record));
            results.push(match found {
                None => ReapResult::Absent,
                Some(digest) if digest != item.digest => ReapResult::Changed,
                Some(_) => {
                    assert_eq!(item.action, ReapAction::Remove);
                    content.records.remove(&key);
                    ReapResult::Done
                }
            });
        }
        ReapResponse { results }
    }

    /// Takes no part in sweeps, so that only the test decides what is repaired.
    fn host_report(&self) -> HostReport {
        let store = self.content().id;
        let facts =
            StoreFacts { store, incarnation: Incarnation(1), is_steady: true, now: WallMs(0) };
        HostReport { facts, layout: 0, settled: Default::default(), outcomes: Vec::new() }
    }

    /// Counts the request, and returns a refusal if the switches demand one.
    fn refusal(&self, kind: &str, path: &str) -> Option<Problem> {
        let mut content = self.content();
        *content.asked.entry((kind.to_owned(), path.to_owned())).or_default() += 1;
        if content.broken {
            return Some(Problem::new(ErrorCode::StoreUnavailable, "broken"));
        }
        let left = content.overloaded.checked_sub(1)?;
        content.overloaded = left;
        Some(Problem::new(ErrorCode::Overloaded, "no slice").retry_after_s(0))
    }
}

/// The report of a store that knows all records to have spread long ago.
fn report_with_spread() -> StoreReport {
    let at = WallMs(1_000_000);
    let observed = vec![Observation { scope: Scope::Local, settled: at, at }];
    let mut report = StoreReport::default();
    report.recovery.update(&RecoveryUpdate { observed, ..RecoveryUpdate::default() });
    report
}

async fn serve(State(store): State<Store>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    if path == "/v1/ping" {
        return "here".into_response();
    }
    if path == "/v1/recovery" {
        return json(&report_with_spread());
    }
    if path == SETTLING_PATH {
        return json(&store.host_report());
    }
    let kind = request.headers().get("x-atoll-background").expect("background says so");
    if let Some(refusal) = store.refusal(kind.to_str().unwrap(), &path) {
        return refusal.into_response();
    }
    let body = axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap();
    if let Some(rest) = path.strip_prefix("/v1/partitions/")
        && let Some(number) = rest.strip_suffix("/page")
    {
        let partition = PartitionId(number.parse().unwrap());
        return match store.page(partition, &read(&body)) {
            Some(page) => page.into_response(),
            None => Problem::new(ErrorCode::StoreUnavailable, "no more pages").into_response(),
        };
    }
    match path.as_str() {
        "/v1/tree/digests" => json(&store.digests(&read(&body))),
        "/v1/tree/keys" => json(&store.keys(&read(&body))),
        "/v1/replica/batch" => store.batch(body).into_response(),
        "/v1/partitions" => json(&store.partitions()),
        "/v1/partitions/hold" => {
            store.hold(&read(&body));
            json(&())
        }
        "/v1/partitions/release" => {
            store.release(&read(&body));
            json(&())
        }
        "/v1/partitions/drop" => json(&DropResponse { done: true, dropped: 0, spared: false }),
        "/v1/reap/candidates" => json(&store.candidates(&read(&body))),
        "/v1/reap/check" => json(&store.reap_check(&read(&body))),
        "/v1/reap" => json(&store.reap(read(&body))),
        _ => Problem::new(ErrorCode::NotFound, path).into_response(),
    }
}

fn read<T: DeserializeOwned>(body: &[u8]) -> T {
    serde_json::from_slice(body).unwrap()
}

fn json(answer: &impl Serialize) -> Response {
    serde_json::to_vec(answer).unwrap().into_response()
}
