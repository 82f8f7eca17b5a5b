//! The modes in which the client knows the ring, against nodes of the test: the node that is asked,
//! the headers that it receives, and the refresh of the ring.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use atoll_client::limits::{RING_POLL, TIMEOUT_MAX};
use atoll_client::{Client, Error, Mode, Update};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use dynamo_core::id::{ActorId, ClusterId, Incarnation, NodeId, PutId};
use dynamo_core::membership::member::{Addresses, MemberStatus};
use dynamo_core::membership::messages::ring::{NodeInfo, RingSnapshot};
use dynamo_core::params::{Durability, Quorum};
use dynamo_core::ring::{PartitionSet, Partitions, RingVersion};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::messages::coordinate::{
    Condition, ContentDto, Evidence, GetMessage, PutMessage, PutResponse, VersionsView,
};
use dynamo_core::versions::messages::replica::{
    RecentPuts, ReplicaOp, ReplicaResult, decode_request, encode_response,
};
use dynamo_core::versions::record::{Content, Record, Sibling, Value};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use tokio::net::TcpSocket;

use crate::server::{eventually, nobody};
use crate::traces::{Exported, traced, traceparent};

/// The answers of a node, and the requests that it received.
#[derive(Default)]
struct NodeState {
    ring: Option<RingSnapshot>,
    record: Record,
    refuses: bool,
    is_behind: bool,
    asked: Vec<(String, HeaderMap)>,
    put: Option<PutMessage>,
    told: Option<GetMessage>,
}

type SharedNode = Arc<Mutex<NodeState>>;

/// One host: router and storage node on one listener.
async fn host(id: NodeId, state: SharedNode) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(serve(listener, id, state));
    address
}

async fn serve(listener: std::net::TcpListener, id: NodeId, state: SharedNode) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let app = Router::new().fallback(answer).with_state((id, state));
    axum::serve(listener, app).await.unwrap();
}

async fn answer(
    State((id, state)): State<(NodeId, SharedNode)>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut state = state.lock().unwrap();
    if state.is_behind && headers.contains_key("x-atoll-require-serving") {
        let problem =
            r#"{"status":503,"code":"not_ready","outcome":"not_applied","retryable":true}"#;
        let headers =
            [("content-type", "application/problem+json"), ("x-atoll-not-serving", "behind")];
        return (StatusCode::SERVICE_UNAVAILABLE, headers, problem).into_response();
    }
    state.asked.push((uri.path().to_owned(), headers));
    let answer = match uri.path() {
        "/v1/ring" => (StatusCode::OK, Bytes::from(serde_json::to_vec(&state.ring).unwrap())),
        "/v1/coordinate/put" if state.refuses => {
            let problem =
                r#"{"status":421,"code":"not_owner","outcome":"not_applied","retryable":true}"#;
            let headers = [("content-type", "application/problem+json")];
            return (StatusCode::MISDIRECTED_REQUEST, headers, problem).into_response();
        }
        "/v1/coordinate/put" => {
            let (message, _) = decode_frame::<PutMessage>(body).unwrap();
            state.put = Some(message);
            let evidence = Evidence {
                acks: 2,
                asked: 2,
                primaries: 2,
                n: 3,
                hinted: 0,
                coordinator: id,
                durability: Durability::Fsync,
            };
            let versions = VersionsView {
                context: Some("NEW".to_owned()),
                sibling_count: 1,
                ..VersionsView::default()
            };
            let answer = PutResponse { versions, evidence, replayed: false };
            (StatusCode::OK, encode_frame(&answer, []).unwrap())
        }
        "/v1/coordinate/get" => {
            let (message, _) = decode_frame::<GetMessage>(body).unwrap();
            let is_refused = state.refuses && message.r == Some(Quorum::All);
            state.told = Some(message);
            let refusal = StatusCode::SERVICE_UNAVAILABLE;
            (if is_refused { refusal } else { StatusCode::OK }, Bytes::new())
        }
        "/v1/replica/batch" => {
            let (_, headers) = state.asked.last().unwrap();
            assert_eq!(headers["x-atoll-receiver"], id.to_string());
            let result = match decode_request(body).unwrap().remove(0) {
                ReplicaOp::Read { token, .. } if state.record.is_empty() => {
                    assert!(token);
                    ReplicaResult::Absent { holds: true }
                }
                ReplicaOp::Read { .. } => ReplicaResult::Record {
                    holds: true,
                    record: state.record.clone(),
                    token: Some(format!("token-{}", id.0)),
                    applied: None,
                    puts: RecentPuts::default(),
                },
                ReplicaOp::Merge { .. } => panic!("a client brings no records"),
            };
            (StatusCode::OK, encode_response([&result]).unwrap())
        }
        "/v1/kv/b/routed" => (StatusCode::NO_CONTENT, Bytes::new()),
        _ => (StatusCode::OK, Bytes::new()),
    };
    answer.into_response()
}

/// Three hosts that share a small ring.
struct Cluster {
    hosts: Vec<SharedNode>,
    addresses: Vec<String>,
}

impl Cluster {
    async fn start() -> Self {
        Self::of(3).await
    }

    /// Further hosts hold everything too, but own nothing.
    async fn of(hosts: u128) -> Self {
        let mut cluster = Self { hosts: Vec::new(), addresses: Vec::new() };
        for id in 1..=hosts {
            let state = SharedNode::default();
            cluster.addresses.push(host(NodeId(id), Arc::clone(&state)).await);
            cluster.hosts.push(state);
        }
        let partitions = Partitions::new(8).unwrap();
        let nodes = (1u128..).zip(&cluster.addresses).map(|(id, address)| NodeInfo {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: None,
            weight: 100,
            addresses: Addresses {
                router: Some(address.clone()),
                storage: Some(address.clone()),
                ..Addresses::default()
            },
            status: MemberStatus::Member,
            incarnation: Incarnation(1),
            holds: Some(PartitionSet::full(partitions)),
            store_id: None,
            founding_store: None,
            epoch: 1,
            buckets: None,
        });
        let ring = RingSnapshot {
            nodes: nodes.collect(),
            owners: (0..8).map(|partition| Some(partition % 3)).collect(),
            ..RingSnapshot::empty(ClusterId(9), RingVersion { number: 1, hash: 1 }, partitions)
        };
        for host in &cluster.hosts {
            host.lock().unwrap().ring = Some(ring.clone());
        }
        cluster
    }

    fn client(&self, mode: Mode) -> Client {
        let endpoints = self.addresses.iter().cloned();
        Client::builder().endpoints(endpoints).mode(mode).timeout(TIMEOUT_MAX).build().unwrap()
    }

    fn asked(&self, path: &str) -> usize {
        let of = |host: &SharedNode| {
            host.lock().unwrap().asked.iter().filter(|(asked, _)| asked == path).count()
        };
        self.hosts.iter().map(of).sum()
    }
}

fn record(writes: &[(u128, &'static str)]) -> Record {
    record_until(None, writes)
}

fn record_until(expires_at: Option<WallMs>, writes: &[(u128, &'static str)]) -> Record {
    let siblings = writes.iter().map(|(node, value)| Sibling {
        dot: Dot { actor: ActorId { node: NodeId(*node), epoch: 1 }, counter: 1 },
        put_id: PutId(*node),
        stamp: Hlc::at(WallMs(1_000)),
        content: Content::Value(Value {
            bytes: Bytes::from(*value),
            expires_at,
            ..Value::default()
        }),
        generation: Default::default(),
        provenance: None,
    });
    Record::new(Dvv::new(), siblings)
}

#[tokio::test]
async fn puts_go_to_a_coordinator_and_name_their_sender() {
    let cluster = Cluster::start().await;
    let client = cluster.client(Mode::PartitionAware);
    let done = client.bucket("b").put("k", "v").w(2u8).await.unwrap();
    assert_eq!(done.context.unwrap().as_str(), "NEW");
    assert_eq!(done.siblings, Some(1));
    assert_eq!(cluster.asked("/v1/coordinate/put"), 1);
    assert_eq!(cluster.asked("/v1/kv/b/k"), 0);
    let host = cluster.hosts.iter().find(|host| host.lock().unwrap().put.is_some()).unwrap();
    let host = host.lock().unwrap();
    let message = host.put.as_ref().unwrap();
    assert_eq!((message.bucket.as_str(), &message.key[..]), ("b", &b"k"[..]));
    assert_eq!(Some(message.put_id), done.put_id);
    let (_, headers) = host.asked.iter().find(|(path, _)| path == "/v1/coordinate/put").unwrap();
    for name in ["x-atoll-sender", "x-atoll-deadline-ms", "x-atoll-ring"] {
        assert!(headers.contains_key(name), "{name}");
    }
}

#[tokio::test]
async fn refusal_by_a_former_owner_refreshes_the_ring_at_once() {
    let cluster = Cluster::start().await;
    for host in &cluster.hosts[..2] {
        host.lock().unwrap().refuses = true;
    }
    let began = Instant::now();
    let client = cluster.client(Mode::PartitionAware);
    for _ in 0..8 {
        client.bucket("b").put("k", "v").await.unwrap();
    }
    assert!(cluster.hosts[2].lock().unwrap().put.is_some());
    eventually("the ring is fetched again", async || cluster.asked("/v1/ring") > 1).await;
    assert!(began.elapsed() < RING_POLL, "that was the regular poll");
}

#[tokio::test]
async fn former_owners_take_the_writes_that_all_new_owners_refuse() {
    let cluster = Cluster::of(6).await;
    for (index, host) in cluster.hosts.iter().enumerate() {
        let mut host = host.lock().unwrap();
        host.refuses = index < 3;
        let nodes = &mut host.ring.as_mut().unwrap().nodes;
        for new in &mut nodes[..3] {
            new.holds = Some(PartitionSet::empty(Partitions::new(8).unwrap()));
        }
    }
    let client = cluster.client(Mode::PartitionAware);
    client.bucket("b").put("k", "v").await.unwrap();
}

/// The client was given one endpoint, and the host of this endpoint is gone for good.
#[tokio::test]
async fn new_ring_is_learned_from_routers_that_were_not_configured() {
    let cluster = Cluster::start().await;
    // The connections end with this runtime, as those of a host do.
    let machine = tokio::runtime::Runtime::new().unwrap();
    // A second socket keeps the port from the servers of other tests afterwards.
    let [door, kept] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
    door.set_reuseport(true).unwrap();
    kept.set_reuseport(true).unwrap();
    kept.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let endpoint = kept.local_addr().unwrap();
    door.bind(endpoint).unwrap();
    let door = door.listen(128).unwrap().into_std().unwrap();
    machine.spawn(serve(door, NodeId(1), Arc::clone(&cluster.hosts[0])));
    let builder = Client::builder().endpoints([endpoint.to_string()]);
    let client = builder.mode(Mode::PartitionAware).timeout(TIMEOUT_MAX).build().unwrap();
    client.bucket("b").put("k", "v").await.unwrap();
    machine.shutdown_background();

    let looks = cluster.asked("/v1/ring");
    for host in &cluster.hosts {
        host.lock().unwrap().refuses = true;
    }
    assert!(client.bucket("b").put("k", "v").await.is_err(), "nobody is an owner any more");
    eventually("the ring is fetched again", async || cluster.asked("/v1/ring") > looks).await;
}

#[tokio::test]
async fn a_client_driven_get_merges_the_replicas_and_joins_their_contexts() {
    let cluster = Cluster::start().await;
    cluster.hosts[0].lock().unwrap().record = record(&[(1, "left")]);
    cluster.hosts[1].lock().unwrap().record = record(&[(2, "right")]);
    cluster.hosts[2].lock().unwrap().record = record(&[(1, "left"), (2, "right")]);
    let client = cluster.client(Mode::ClientDriven);
    let read = client.bucket("b").get("k").r(3u8).await.unwrap();
    let mut values: Vec<_> = read.versions.iter().map(|version| version.value.clone()).collect();
    values.sort();
    assert_eq!(values, ["left", "right"]);
    let context = read.context.unwrap();
    let mut tokens: Vec<_> = context.as_str().split('.').collect();
    tokens.sort_unstable();
    assert_eq!(tokens, ["token-1", "token-2", "token-3"]);
    assert_eq!((read.evidence.acks, read.evidence.n), (Some(3), Some(3)));
    // After the answer, one of the stale replicas is asked to compare all of them.
    let told = |host: &SharedNode| host.lock().unwrap().told.clone();
    let of_stale = || cluster.hosts[..2].iter().find_map(told);
    eventually("a replica is told to repair", async || of_stale().is_some()).await;
    let message = of_stale().unwrap();
    assert_eq!((message.bucket.as_str(), &message.key[..]), ("b", &b"k"[..]));
    assert!(!message.values, "only the repair is wanted");
    assert_eq!(message.r, Some(Quorum::All), "any other get may ask fewer replicas");
    assert!(!message.explain, "the keys of applications may not have it");
    // No further request comes: the read has ended, and its repair with it.
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(cluster.asked("/v1/coordinate/get"), 1);
    assert!(told(&cluster.hosts[2]).is_none(), "it was not stale");
}

/// A get of all replicas is refused while one is away.
#[tokio::test]
async fn a_refused_repair_is_asked_for_again_without_the_missing_replica() {
    let cluster = Cluster::start().await;
    cluster.hosts[0].lock().unwrap().refuses = true;
    for fresh in &cluster.hosts[1..] {
        fresh.lock().unwrap().record = record(&[(1, "value")]);
    }
    let client = cluster.client(Mode::ClientDriven);
    client.bucket("b").get("k").r(3u8).await.unwrap();
    eventually("it asks again", async || cluster.asked("/v1/coordinate/get") == 2).await;
    let told = cluster.hosts[0].lock().unwrap().told.clone();
    assert_eq!(told.expect("the stale replica is asked").r, None);
}

#[tokio::test]
async fn update_sends_the_expiry_of_the_versions_it_read() {
    let cluster = Cluster::start().await;
    let in_2096 = Some(WallMs(4_000_000_000_000));
    for host in &cluster.hosts {
        host.lock().unwrap().record = record_until(in_2096, &[(1, "session")]);
    }
    let client = cluster.client(Mode::ClientDriven);
    client.bucket("b").update("k", |_| Ok(Update::put("merged"))).await.unwrap();
    let put = cluster.hosts.iter().find_map(|host| host.lock().unwrap().put.take()).unwrap();
    let ContentDto::Value { expires_at, kept_expires_at, .. } = put.content else {
        panic!("{put:?}")
    };
    assert_eq!((expires_at, kept_expires_at), (in_2096, None), "it cannot be from the bucket");
}

#[tokio::test]
async fn a_write_after_an_absent_read_keeps_its_condition() {
    let cluster = Cluster::start().await;
    let bucket = cluster.client(Mode::ClientDriven).bucket("b");
    let read = bucket.get("k").await.unwrap();
    let refused = bucket.delete("k").based_on(&read).await;
    assert!(matches!(refused, Err(Error::Parameter { .. })), "{refused:?}");
    assert_eq!(cluster.asked("/v1/coordinate/put"), 0);
    bucket.put("k", "v").if_unchanged(&read).await.unwrap();
    let put = cluster.hosts.iter().find_map(|host| host.lock().unwrap().put.take()).unwrap();
    assert_eq!(put.condition, Some(Condition::Absent));
}

#[tokio::test]
async fn a_client_driven_get_confirms_absence_and_refuses_without_a_quorum() {
    let cluster = Cluster::start().await;
    let client = cluster.client(Mode::ClientDriven);
    let read = client.bucket("b").get("k").await.unwrap();
    assert!(read.versions.is_empty() && !read.deleted && read.context.is_none());

    // From now on, two nodes of the snapshot have addresses without a listener.
    let mut ring = cluster.hosts[0].lock().unwrap().ring.clone().unwrap();
    for node in &mut ring.nodes[1..] {
        node.addresses.storage = Some(nobody().await.replace("http://", ""));
    }
    for host in &cluster.hosts {
        host.lock().unwrap().ring = Some(ring.clone());
    }
    let client = cluster.client(Mode::ClientDriven);
    let error = client.bucket("b").get("k").await.unwrap_err();
    assert!(matches!(error, Error::Refused { .. }), "{error:?}");
    assert_eq!(error.problem().unwrap().status, 503);
    let one = client.bucket("b").get("k").r(1u8).notfound_ok(true).await.unwrap();
    assert!(one.versions.is_empty());
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn a_region_that_is_behind_is_left_although_its_nodes_respond() {
    for mode in [Mode::PartitionAware, Mode::ClientDriven] {
        let (first, fallback) = (Cluster::start().await, Cluster::start().await);
        let builder =
            Client::builder().endpoints(&first.addresses).fallback_endpoints(&fallback.addresses);
        let builder = builder.mode(mode).timeout(TIMEOUT_MAX);
        let client = builder.clone().build().unwrap();
        let put_until = async |is_done: &dyn Fn() -> bool| {
            let put = async || {
                client.bucket("b").put("routed", "v").await.unwrap();
                is_done()
            };
            eventually(&format!("{mode:?} takes the expected way"), put).await;
        };
        put_until(&|| first.hosts.iter().any(|host| host.lock().unwrap().put.is_some())).await;
        first.hosts.iter().for_each(|host| host.lock().unwrap().is_behind = true);
        put_until(&|| client.is_on_fallback()).await;

        let fresh = builder.build().unwrap();
        fresh.bucket("b").put("routed", "v").await.unwrap();
        assert!(fresh.is_on_fallback());
    }
}

#[tokio::test]
async fn requests_to_storage_nodes_name_the_span_of_their_call() {
    let (exported, _guard) = Exported::start("info");
    let cluster = Cluster::start().await;
    let bucket = traced(&cluster.addresses).mode(Mode::ClientDriven).build().unwrap().bucket("b");
    bucket.put("k", "v").await.unwrap();
    bucket.get("k").await.unwrap();
    let [put, get] = <[_; 2]>::try_from(exported.take()).unwrap();
    for host in &cluster.hosts {
        for (path, headers) in &host.lock().unwrap().asked {
            let expected = match path.as_str() {
                "/v1/coordinate/put" => Some(traceparent(&put)),
                "/v1/replica/batch" => Some(traceparent(&get)),
                _ => None,
            };
            let found = headers.get("traceparent").map(|value| value.to_str().unwrap());
            assert_eq!(found, expected.as_deref(), "{path}");
        }
    }
    assert!(cluster.asked("/v1/coordinate/put") > 0 && cluster.asked("/v1/replica/batch") > 0);
}
