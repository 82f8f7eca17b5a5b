//! The fake membership agents of a cluster, for the tests of worker, storage node and router. They
//! share one ring, and serve it with long polls.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, NodeId, PartitionId, StoreId};
use dynamo_core::membership::cluster_view::{
    Addresses, ClusterView, MemberStatus, NodeInfo, RingSnapshot,
};
use dynamo_core::membership::messages::membership::{
    LOCAL_STORAGE_PATH, NODE_PATH, NodeView, StorageReport,
};
use dynamo_core::membership::messages::ring::RING_PATH;
use dynamo_core::params::BucketProps;
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, Method, StatusCode, Uri};
use parking_lot::Mutex;
use service_kit::http::error::{ErrorCode, Problem};
use tokio::sync::watch;

pub const CLUSTER: ClusterId = ClusterId(0xc1);

/// A request to the agent, other than those for the ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asked {
    pub method: String,
    pub path: String,
    pub if_match: Option<String>,
    pub body: String,
}

#[derive(Debug, Clone)]
pub struct Agents {
    ring: Arc<watch::Sender<RingSnapshot>>,
    /// True for real storage nodes. The ring is served once all have reported a store. Its number
    /// also rises with new addresses and first holdings, so that a test sees when a node knows them.
    real_stores: bool,
    asked: Arc<Mutex<Vec<Asked>>>,
    refusal: Arc<Mutex<Option<ErrorCode>>>,
}

impl Agents {
    pub fn of(ring: RingSnapshot) -> Self {
        let ring = Arc::new(watch::Sender::new(ring));
        Self { ring, real_stores: false, asked: Arc::default(), refusal: Arc::default() }
    }

    /// Agents of the nodes 1 to `nodes`, whose stores are yet to report.
    pub fn founding(nodes: usize, partitions: u32) -> Self {
        let info = |id: u128| NodeInfo {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: None,
            weight: 1,
            addresses: Addresses::default(),
            status: MemberStatus::Member,
            incarnation: Incarnation(0),
            holds: None,
            store_id: None,
            founding_store: None,
            epoch: 0,
            buckets: None,
        };
        let mut ring = RingSnapshot {
            nodes: (1..=nodes as u128).map(info).collect(),
            cluster_version: ClusterVersion::LATEST,
            ..RingSnapshot::empty(
                CLUSTER,
                RingVersion { number: 1, hash: 7 },
                Partitions::new(partitions).unwrap(),
            )
        };
        assign(&mut ring, nodes);
        Self { real_stores: true, ..Self::of(ring) }
    }

    /// Agents of the nodes 1 to `nodes`. The first `owners` own the ring and hold all partitions.
    pub fn running(nodes: usize, owners: usize, partitions: u32) -> Self {
        let mut ring = Self::founding(nodes, partitions).snapshot();
        for (index, node) in ring.nodes.iter_mut().enumerate() {
            (node.incarnation, node.epoch) = (Incarnation(1), 1);
            node.holds = (index < owners).then(|| PartitionSet::full(ring.partitions));
        }
        assign(&mut ring, owners);
        Self::of(ring)
    }

    /// The routes of the agent of `node`: its identity, the ring, and reports of its store.
    pub fn routes(&self, node: NodeId) -> Router {
        Router::new()
            .route(NODE_PATH, get(move |agents| identity(agents, node)))
            .route(RING_PATH, get(poll))
            .route(LOCAL_STORAGE_PATH, post(move |agents, local| report(agents, node, local)))
            .with_state(self.clone())
    }

    /// Routes that serve the ring, and record all other requests.
    pub fn recording_routes(&self) -> Router {
        Router::new()
            .route(RING_PATH, get(poll))
            // It refuses pipes.
            .route("/v1/pipe", get(|| async { StatusCode::NOT_FOUND }))
            .fallback(other)
            .with_state(self.clone())
    }

    pub fn asked(&self) -> Vec<Asked> {
        self.asked.lock().clone()
    }

    /// From now on refuses the requests that it records.
    pub fn refuse(&self, code: ErrorCode) {
        *self.refusal.lock() = Some(code);
    }

    pub fn publish(&self, ring: &RingSnapshot) {
        self.ring.send_replace(ring.clone());
    }

    /// Sets the address of the storage node of `node`.
    pub fn set_address(&self, node: NodeId, address: SocketAddr) {
        self.ring.send_modify(|ring| {
            info(ring, node).addresses.storage = Some(address.to_string());
            ring.version.number += u64::from(self.real_stores);
        });
    }

    /// Makes the first `members` nodes the owners of the ring.
    pub fn set_members(&self, members: usize) {
        self.ring.send_modify(|ring| {
            assign(ring, members);
            ring.version.number += 1;
        });
    }

    /// Removes `node` from the ring for good.
    pub fn remove(&self, node: NodeId) {
        self.ring.send_modify(|ring| {
            info(ring, node).status = MemberStatus::Removed;
            assign(ring, usize::MAX);
            ring.version.number += 1;
        });
    }

    pub fn set_bucket(&self, bucket: &str, props: BucketProps) {
        self.ring.send_modify(|ring| {
            ring.buckets.insert(bucket.to_owned(), props);
        });
    }

    /// Moves the agents to another cluster.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.ring.send_modify(|ring| ring.cluster = cluster);
    }

    /// Makes `node` advertise a partition, or stop advertising it. `None` stands for all.
    pub fn advertise(&self, node: NodeId, partition: Option<PartitionId>, holds: bool) {
        self.ring.send_modify(|ring| {
            let all = ring.partitions;
            let set = info(ring, node).holds.get_or_insert_with(|| PartitionSet::empty(all));
            for one in all.iter().filter(|p| partition.is_none_or(|one| one == *p)) {
                if holds {
                    set.insert(one)
                } else {
                    set.remove(one)
                };
            }
        });
    }

    pub fn snapshot(&self) -> RingSnapshot {
        self.ring.borrow().clone()
    }

    pub fn view(&self) -> ClusterView {
        ClusterView::from_snapshot(self.snapshot()).unwrap()
    }

    /// The store that `node` reported last.
    pub fn store_of(&self, node: NodeId) -> Option<StoreId> {
        info(&mut self.snapshot(), node).store_id
    }

    /// True if every node advertises partitions.
    pub fn all_hold(&self) -> bool {
        self.ring.borrow().nodes.iter().all(|node| node.holds.is_some())
    }
}

/// Serves `routes` on a free port.
pub async fn serve(routes: Router) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, routes).await.unwrap() });
    address
}

fn info(ring: &mut RingSnapshot, node: NodeId) -> &mut NodeInfo {
    ring.nodes.iter_mut().find(|info| info.id == node).unwrap()
}

/// Gives the partitions in turn to the members among the first `nodes`.
fn assign(ring: &mut RingSnapshot, nodes: usize) {
    let first = (0..).zip(&ring.nodes).take(nodes);
    let members = first.filter(|(_, node)| node.status == MemberStatus::Member);
    ring.owners = members.map(|(index, _)| Some(index)).cycle().take(ring.owners.len()).collect();
}

async fn identity(State(agents): State<Agents>, node: NodeId) -> Json<NodeView> {
    Json(NodeView {
        join_obstacle: None,
        lacks_history: false,
        node,
        name: format!("n{}", node.0),
        incarnation: Incarnation(1),
        cluster: None,
        status: MemberStatus::Member,
        fenced: false,
        version: agents.ring.borrow().version,
    })
}

async fn report(
    State(agents): State<Agents>,
    node: NodeId,
    Json(local): Json<StorageReport>,
) -> StatusCode {
    assert_eq!(local.node, node);
    if info(&mut agents.snapshot(), node).incarnation > local.incarnation {
        return StatusCode::CONFLICT;
    }
    agents.ring.send_modify(|ring| {
        let info = info(ring, node);
        let first_holdings = info.holds.is_none() && local.holds.is_some();
        info.incarnation = local.incarnation;
        info.holds = local.holds;
        info.store_id = Some(local.store_id);
        info.founding_store.get_or_insert(local.store_id);
        info.epoch = local.epoch;
        ring.version.number += u64::from(first_holdings);
    });
    StatusCode::OK
}

async fn poll(
    State(agents): State<Agents>,
    Query(query): Query<BTreeMap<String, String>>,
    headers: HeaderMap,
) -> Response {
    let wait_ms: u64 = query.get("wait_ms").map_or(0, |text| text.parse().unwrap());
    let until = tokio::time::Instant::now() + Duration::from_millis(wait_ms);
    let mut changes = agents.ring.subscribe();
    loop {
        let ring = changes.borrow_and_update().clone();
        let founded =
            !agents.real_stores || ring.nodes.iter().all(|node| node.founding_store.is_some());
        let body = serde_json::to_string(&ring).unwrap();
        let tag = ring.etag(body.as_bytes());
        if founded && headers.get(IF_NONE_MATCH).is_none_or(|known| *known != tag) {
            return ([(ETAG, tag)], body).into_response();
        }
        if tokio::time::timeout_at(until, changes.changed()).await.is_err() {
            let status =
                if founded { StatusCode::NOT_MODIFIED } else { StatusCode::SERVICE_UNAVAILABLE };
            return status.into_response();
        }
    }
}

async fn other(
    State(agents): State<Agents>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    agents.asked.lock().push(Asked {
        method: method.to_string(),
        path: uri.to_string(),
        if_match: headers.get(IF_MATCH).map(|value| value.to_str().unwrap().to_owned()),
        body: String::from_utf8(body.to_vec()).unwrap(),
    });
    if let Some(code) = *agents.refusal.lock() {
        return Problem::new(code, "the agent says no").into_response();
    }
    let mut answer = Response::new(Body::from("{\"ok\":true}"));
    answer.headers_mut().insert("content-type", "application/json".parse().unwrap());
    answer.headers_mut().insert("etag", "\"plan-1\"".parse().unwrap());
    answer.headers_mut().insert("x-internal", "secret".parse().unwrap());
    answer
}
