//! A storage node of the tests, with real messages and real records, but no replication. It can
//! behave like a node in trouble.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::serve::ListenerExt;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::PROBE_TIMEOUT_MS;
use dynamo_core::limits::{LOAD_WINDOWS_S, PEER_SIGHT_WINDOW_S};
use dynamo_core::operators::messages::load::{LOAD_PATH, LoadDocument, LoadWindow};
use dynamo_core::operators::messages::peers::{PEERS_PATH, PeerSight, PeersDocument};
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::Durability;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::{PutRefusal, coordinate_put};
use dynamo_core::versions::client_view::{put_view, read_view};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::ContextError;
use dynamo_core::versions::conditions::check_condition;
use dynamo_core::versions::idempotency::cache::PutsOf;
use dynamo_core::versions::messages::coordinate::{
    ContentDto, Evidence, GetMessage, GetResponse, PutMessage, PutResponse, ReplicaView,
};
use dynamo_core::versions::record::expiry::expiry_of_put;
use dynamo_core::versions::record::{Content, Record, Value};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use http::{HeaderMap, HeaderName, HeaderValue};
use service_kit::http::error::{ErrorCode, Outcome, Problem, ReplicaResult};
use service_kit::time::Clock;

use super::worker::WorkerState;
use super::{SharedRecords, store, worker};

/// The behaviour of a node.
#[derive(Debug, Clone)]
pub(crate) enum Mode {
    /// It does its work.
    Work,
    /// It takes connections and requests and never answers, as a stopped process does.
    Frozen,
    /// It answers pings, but waits for its replicas for ever.
    Waits,
    /// It waits as long as it is in this mode, and then does its work.
    Holds,
    Refuse(ErrorCode, Outcome),
    RefusePings(ErrorCode),
    /// It is no replica under the ring of this version.
    NotOwner(String),
    /// It answers with something that is no frame.
    Garbage,
    /// It does its work and loses the answer.
    LoseResponse,
    /// It does its work once another node has refused.
    AfterRefusal,
    /// It is dead, and a proxy answers in its place.
    DeadBehindProxy,
    /// It lists keys, and refuses all operations.
    ListsOnly(ErrorCode),
    /// It breaks the connection of one message without a word, and then refuses as overloaded.
    HangUpThenRefuse,
}

pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) address: SocketAddr,
    mode: Mutex<Mode>,
    actor: Mutex<Actor>,
    pub(super) shared: Arc<SharedRecords>,
    seen: AtomicUsize,
    /// Messages of many operations that arrived here.
    pub(crate) messages: AtomicUsize,
    pings: AtomicUsize,
    pub(crate) heartbeats: AtomicUsize,
    heads: Mutex<Vec<HeaderMap>>,
    /// Number of operations that it reports.
    load: AtomicU64,
    /// Measurements of its peers that it reports.
    sights: Mutex<Vec<PeerSight>>,
    /// The records that it keeps as a replica, for the requests of a backup or verification.
    pub(super) replicas: Mutex<HashMap<ObjectKey, Record>>,
    pub(super) worker: Mutex<WorkerState>,
}

impl Node {
    pub(crate) async fn start(id: NodeId, shared: Arc<SharedRecords>) -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = Arc::new(Self {
            id,
            address: listener.local_addr().unwrap(),
            mode: Mutex::new(Mode::Work),
            actor: Mutex::new(Actor::restarted(id, 0)),
            shared,
            seen: AtomicUsize::new(0),
            messages: AtomicUsize::new(0),
            pings: AtomicUsize::new(0),
            heartbeats: AtomicUsize::new(0),
            heads: Mutex::default(),
            load: AtomicU64::new(0),
            sights: Mutex::default(),
            replicas: Mutex::default(),
            worker: Mutex::default(),
        });
        let routes = Router::new()
            .route("/v1/coordinate/operations", post(super::operations::operations))
            .route("/v1/ping", get(ping))
            .route("/v1/hints", get(hints))
            .route(LOAD_PATH, get(load))
            .route(PEERS_PATH, get(peers))
            .route("/v1/hints/sync-point", post(set_sync_point))
            .route("/v1/hints/sync-point/{id}", get(sync_point))
            .merge(store::routes())
            .merge(worker::routes())
            .fallback(|| async { Problem::new(ErrorCode::UnknownRoute, "no such route") })
            .layer(axum::extract::DefaultBodyLimit::disable())
            .layer(axum::middleware::map_response_with_state(Arc::clone(&node), proxy))
            .with_state(Arc::clone(&node));
        let listener = listener.tap_io(|stream| stream.set_nodelay(true).unwrap());
        tokio::spawn(async move { axum::serve(listener, routes).await.unwrap() });
        node
    }

    pub(crate) fn set(&self, mode: Mode) {
        *self.mode.lock().unwrap() = mode;
    }

    pub(super) fn mode(&self) -> Mode {
        self.mode.lock().unwrap().clone()
    }

    /// Requests to coordinate that arrived here.
    pub(crate) fn seen(&self) -> usize {
        self.seen.load(Ordering::Relaxed)
    }

    pub(crate) fn pings(&self) -> usize {
        self.pings.load(Ordering::Relaxed)
    }

    /// Makes it report this number of operations in each window.
    pub(crate) fn load(&self, operations: u64) {
        self.load.store(operations, Ordering::Relaxed);
    }

    /// Makes it report these measurements of its peers.
    pub(crate) fn sees(&self, sights: Vec<PeerSight>) {
        *self.sights.lock().unwrap() = sights;
    }

    /// The headers of the last request to coordinate.
    pub(crate) fn last_head(&self) -> Option<HeaderMap> {
        self.heads.lock().unwrap().last().cloned()
    }

    fn evidence(&self) -> Evidence {
        Evidence {
            acks: 2,
            asked: 2,
            primaries: 2,
            n: 3,
            hinted: 0,
            coordinator: self.id,
            durability: Durability::Fsync,
        }
    }

    /// The answer that its mode gives before any work; `None` to go on.
    pub(super) async fn misbehave(&self, headers: &HeaderMap) -> Option<Response> {
        self.seen.fetch_add(1, Ordering::Relaxed);
        self.heads.lock().unwrap().push(headers.clone());
        let mode = self.mode.lock().unwrap().clone();
        match mode {
            Mode::Work
            | Mode::RefusePings(_)
            | Mode::LoseResponse
            | Mode::ListsOnly(_)
            | Mode::HangUpThenRefuse => None,
            Mode::DeadBehindProxy => Some(().into_response()),
            Mode::Frozen | Mode::Waits => {
                tokio::time::sleep(Duration::from_secs(3600)).await;
                None
            }
            Mode::Holds => {
                while matches!(self.mode(), Mode::Holds) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                None
            }
            Mode::AfterRefusal => {
                while self.shared.refused.load(Ordering::Relaxed) == 0 {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                // The refusal arrives first.
                tokio::time::sleep(Duration::from_millis(100)).await;
                None
            }
            Mode::Refuse(code, outcome) => {
                self.shared.refused.fetch_add(1, Ordering::Relaxed);
                let replicas =
                    vec![ReplicaResult { node: self.id.to_string(), result: "timeout".into() }];
                let problem = Problem::new(code, format!("said by {}", self.address));
                let problem = problem.outcome(outcome).counts(2, 1).replicas(replicas);
                Some(problem.request_id("of-the-peer").into_response())
            }
            Mode::NotOwner(version) => {
                let name = HeaderName::from_static("x-atoll-ring");
                let problem = Problem::new(ErrorCode::NotOwner, "not a replica");
                let value = HeaderValue::try_from(version).unwrap();
                Some(problem.header(name, value).into_response())
            }
            Mode::Garbage => Some("this is no frame".into_response()),
        }
    }
}

async fn proxy(State(node): State<Arc<Node>>, answer: Response) -> Response {
    match node.mode() {
        Mode::DeadBehindProxy => {
            (http::StatusCode::SERVICE_UNAVAILABLE, "no upstream").into_response()
        }
        _ => answer,
    }
}

fn answer(frame: Bytes) -> Response {
    ([("connection", "keep-alive"), ("x-secret-hop", "1")], frame).into_response()
}

async fn ping(State(node): State<Arc<Node>>, headers: HeaderMap) -> Response {
    // Heartbeats have a longer timeout than the probes of the failure detector.
    let timeout_ms: u64 = headers["x-atoll-deadline-ms"].to_str().unwrap().parse().unwrap();
    let count = if timeout_ms > PROBE_TIMEOUT_MS { &node.heartbeats } else { &node.pings };
    count.fetch_add(1, Ordering::Relaxed);
    if matches!(*node.mode.lock().unwrap(), Mode::Frozen) {
        std::future::pending::<()>().await;
    }
    if let Mode::RefusePings(code) = node.mode() {
        return Problem::new(code, "upgrade the sender").into_response();
    }
    "{}".into_response()
}

async fn load(State(node): State<Arc<Node>>) -> axum::Json<LoadDocument> {
    if matches!(*node.mode.lock().unwrap(), Mode::Frozen) {
        std::future::pending::<()>().await;
    }
    let replica = node.load.load(Ordering::Relaxed);
    let window = |window_s| LoadWindow { window_s, seconds: window_s, coordinated: 0, replica };
    axum::Json(LoadDocument { node: node.id, windows: LOAD_WINDOWS_S.map(window).to_vec() })
}

async fn peers(State(node): State<Arc<Node>>) -> axum::Json<PeersDocument> {
    if matches!(*node.mode.lock().unwrap(), Mode::Frozen) {
        std::future::pending::<()>().await;
    }
    let peers = node.sights.lock().unwrap().clone();
    let store = StoreStatus::Healthy;
    axum::Json(PeersDocument { node: node.id, window_s: PEER_SIGHT_WINDOW_S, store, peers })
}

async fn hints(State(node): State<Arc<Node>>) -> Response {
    if matches!(*node.mode.lock().unwrap(), Mode::Frozen) {
        std::future::pending::<()>().await;
    }
    r#"{"hints":3,"bytes":300,"targets":[]}"#.into_response()
}

async fn set_sync_point(State(node): State<Arc<Node>>, body: Bytes) -> Response {
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
    let id = body["id"].as_str().unwrap().to_owned();
    node.shared.sync_points.lock().unwrap().push(id.clone());
    format!(r#"{{"id":"{id}","hints":3,"done":false}}"#).into_response()
}

async fn sync_point(State(node): State<Arc<Node>>, Path(id): Path<String>) -> Response {
    if node.shared.sync_points.lock().unwrap().contains(&id) {
        return format!(r#"{{"id":"{id}","hints":0,"done":true}}"#).into_response();
    }
    Problem::new(ErrorCode::NotFound, "no such point").into_response()
}

pub(super) async fn coordinate_get(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Some(answer) = node.misbehave(&headers).await {
        return answer;
    }
    let (message, parts) = decode_frame::<GetMessage>(body).unwrap();
    parts.finish().unwrap();
    node.shared.gets.lock().unwrap().push(message.clone());
    let object = ObjectKey::new(message.bucket.parse().unwrap(), message.key).unwrap();
    let record = node.shared.records.lock().unwrap().get(&object).cloned().unwrap_or_default();
    let token = |context: &_| node.shared.keys.encode(&object, context);
    let now = Clock::system().wall();
    let (versions, values) = read_view(&record, now, message.values, Some(node.id), token).unwrap();
    let replicas = if message.explain {
        vec![ReplicaView {
            node: node.id,
            fallback_for: None,
            result: "record".into(),
            holds: true,
            digest: None,
            siblings: Vec::new(),
        }]
    } else {
        Vec::new()
    };
    answer(
        encode_frame(&GetResponse { versions, evidence: node.evidence(), replicas }, &values)
            .unwrap(),
    )
}

pub(super) async fn coordinate(
    State(node): State<Arc<Node>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Some(answer) = node.misbehave(&headers).await {
        return answer;
    }
    let result = put(&node, body, Clock::system().wall());
    if matches!(*node.mode.lock().unwrap(), Mode::LoseResponse) {
        // The connection breaks before the answer is whole.
        return ([("content-length", "10")], axum::body::Body::new(Broken)).into_response();
    }
    match result {
        Ok(frame) => answer(frame),
        Err(problem) => problem.into_response(),
    }
}

/// A body that breaks off.
struct Broken;

impl http_body::Body for Broken {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, std::io::Error>>> {
        Poll::Ready(Some(Err(std::io::ErrorKind::ConnectionReset.into())))
    }
}

fn put(node: &Node, body: Bytes, now: WallMs) -> Result<Bytes, Problem> {
    let (message, mut parts) = decode_frame::<PutMessage>(body).unwrap();
    let object = ObjectKey::new(message.bucket.parse().unwrap(), message.key).unwrap();
    let content = match message.content {
        ContentDto::Tombstone => Content::Tombstone,
        ContentDto::Value { len, content_type, meta, expires_at, kept_expires_at } => {
            Content::Value(Value {
                bytes: parts.take(len).unwrap(),
                content_type,
                meta,
                expires_at: expiry_of_put(expires_at, 0, kept_expires_at, now),
            })
        }
    };
    parts.finish().unwrap();
    let context =
        message.context.map(|token| node.shared.keys.decode(&object, &token)).transpose().map_err(
            |error| {
                let code = match error {
                    ContextError::Version(_) => ErrorCode::ContextVersion,
                    _ => ErrorCode::BadContext,
                };
                Problem::new(code, error.to_string())
            },
        )?;
    let mut records = node.shared.records.lock().unwrap();
    let empty = Record::default();
    let local = records.get(&object).unwrap_or(&empty);
    if let Some(condition) = &message.condition {
        check_condition(condition, local, message.put_id, PutsOf::default(), now)
            .map_err(|error| Problem::new(ErrorCode::PreconditionFailed, error.to_string()))?;
    }
    let command =
        PutCommand { context: context.clone(), ..PutCommand::new(message.put_id, content) };
    let mut actor = node.actor.lock().unwrap();
    let token = |context: &_| node.shared.keys.encode(&object, context);
    let minted =
        coordinate_put(local, &command, &mut actor, now).map_err(|refusal| match refusal {
            PutRefusal::TooManySiblings { record } => {
                let (versions, _) = read_view(&record, now, false, None, token).unwrap();
                let context = HeaderValue::try_from(versions.context.unwrap()).unwrap();
                Problem::new(ErrorCode::TooManySiblings, "too many")
                    .header(HeaderName::from_static("x-atoll-context"), context)
            }
            PutRefusal::IdempotencyMismatch => {
                Problem::new(ErrorCode::IdempotencyMismatch, "another value")
            }
            other => Problem::new(ErrorCode::Internal, other.to_string()),
        })?;
    if !minted.replayed {
        node.shared.applied.fetch_add(1, Ordering::Relaxed);
    }
    let (versions, values) =
        put_view(&minted, context.as_ref(), now, message.return_body, node.id, token).unwrap();
    records.insert(object.clone(), minted.record);
    let answer = PutResponse { versions, evidence: node.evidence(), replayed: minted.replayed };
    Ok(encode_frame(&answer, &values).unwrap())
}
