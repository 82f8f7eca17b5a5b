//! GETs that wait for a change. The storage nodes here decide themselves when they answer.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use dynamo_core::id::NodeId;
use dynamo_core::params::Durability;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::{Evidence, SiblingView, VersionsView};
use dynamo_core::versions::messages::watch::{COORDINATE_WATCH_PATH, WatchMessage, WatchResponse};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use service_kit::http::error::{ErrorCode, Problem};
use test_support::wait;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::support::{Cluster, Reply, dead_address, request, snapshot};

/// The behaviour of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    Wait,
    /// It has something new.
    News,
    /// The key was deleted.
    Deletion,
    /// The time is over without a change.
    Nothing,
    Refuse(ErrorCode),
    /// It answers nothing any more, as if its host was cut off.
    Frozen,
}

/// A node that can be watched.
struct Node {
    id: NodeId,
    address: SocketAddr,
    act: watch::Sender<Act>,
    /// Watches that wait here.
    waiting: AtomicUsize,
    seen: AtomicUsize,
}

/// Takes a watch off the count when it ends, also if its caller goes away.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Node {
    async fn start(id: u128) -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = Arc::new(Self {
            id: NodeId(id),
            address: listener.local_addr().unwrap(),
            act: watch::Sender::new(Act::Wait),
            waiting: AtomicUsize::new(0),
            seen: AtomicUsize::new(0),
        });
        let routes = Router::new()
            .route(COORDINATE_WATCH_PATH, post(coordinate_watch))
            .route("/v1/ping", get(ping))
            .with_state(Arc::clone(&node));
        tokio::spawn(async move { axum::serve(listener, routes).await.unwrap() });
        node
    }

    fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

async fn ping(State(node): State<Arc<Node>>) -> &'static str {
    if *node.act.borrow() == Act::Frozen {
        std::future::pending::<()>().await;
    }
    "{}"
}

async fn coordinate_watch(State(node): State<Arc<Node>>, body: Bytes) -> Response {
    let (message, _) = decode_frame::<WatchMessage>(body).unwrap();
    assert_eq!(message.get.key, "k");
    node.seen.fetch_add(1, Ordering::Relaxed);
    node.waiting.fetch_add(1, Ordering::Relaxed);
    let _waiting = Waiting(&node.waiting);
    let act = *node.act.subscribe().wait_for(|act| *act != Act::Wait).await.unwrap();
    let mut versions = VersionsView::default();
    let mut values = Vec::new();
    match act {
        Act::Refuse(code) => return Problem::new(code, "no").into_response(),
        Act::Deletion => {
            versions = VersionsView { context: Some("Dg".into()), deleted: true, ..versions };
        }
        Act::News => {
            let sibling = SiblingView {
                etag: "ab".into(),
                last_modified: WallMs(1),
                len: 3,
                content_type: Some("text/plain".into()),
                meta: Vec::new(),
                expires_at: None,
                is_expiry_requested: false,
                kind: None,
                stored_len: None,
            };
            versions = VersionsView {
                context: Some("Ag".into()),
                etag: Some("ab".into()),
                values: true,
                siblings: vec![sibling],
                sibling_count: 1,
                ..VersionsView::default()
            };
            values.push(Bytes::from_static(b"new"));
        }
        Act::Frozen => std::future::pending().await,
        Act::Wait | Act::Nothing => {}
    }
    let evidence = Evidence {
        acks: 2,
        asked: 2,
        primaries: 2,
        n: 3,
        hinted: 0,
        coordinator: node.id,
        durability: Durability::Fsync,
    };
    let news = act != Act::Nothing;
    encode_frame(&WatchResponse { news, versions, evidence }, &values).unwrap().into_response()
}

/// A router whose storage nodes can be watched.
struct Scene {
    cluster: Cluster,
    nodes: Vec<Arc<Node>>,
    runtime: Option<Runtime>,
}

impl Scene {
    fn start() -> Self {
        Self::start_with(|_| {})
    }

    fn start_with(edit: impl FnOnce(&mut request_router::config::RouterConfig)) -> Self {
        let cluster = Cluster::start_with(1, edit);
        let runtime = Runtime::new().unwrap();
        let nodes: Vec<_> = (11..=13).map(|id| runtime.block_on(Node::start(id))).collect();
        let scene = Self { cluster, nodes, runtime: Some(runtime) };
        scene.publish(2, &[]);
        scene
    }

    /// Publishes a ring in which nobody listens at the addresses of the nodes `dead`.
    fn publish(&self, number: u64, dead: &[usize]) {
        let members = self.nodes.iter().enumerate().map(|(index, node)| {
            let address = if dead.contains(&index) { dead_address() } else { node.address };
            (node.id, address)
        });
        self.cluster.agent.publish(&snapshot(number, &members.collect::<Vec<_>>()));
        let version = format!("\"{number}-");
        wait::until(|| self.cluster.get("/v1/ring").text().contains(&version));
    }

    fn act(&self, act: Act) {
        for node in &self.nodes {
            node.act.send_replace(act);
        }
    }

    fn waiting(&self) -> usize {
        self.nodes.iter().map(|node| node.waiting()).sum()
    }

    /// Sends a request on a thread of its own, and waits until a node waits for a change.
    fn begin(&self, query: &str, headers: &'static [(&str, &str)]) -> JoinHandle<Reply> {
        let (router, before) = (self.cluster.router, self.waiting());
        let path = format!("/v1/kv/b/k?{query}");
        let asking = std::thread::spawn(move || request(router, "GET", &path, headers, b""));
        wait::until(|| self.waiting() > before);
        asking
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

#[test]
fn the_answer_is_that_of_a_get() {
    let scene = Scene::start();
    let asking = scene.begin("watch", &[("x-atoll-context", "AQ")]);
    scene.act(Act::News);
    let news = asking.join().unwrap();
    assert_eq!((news.status, news.text()), (200, "new"));
    assert_eq!(news.header("x-atoll-context"), Some("Ag"));
    assert_eq!(news.header("etag"), Some("\"ab\""));
    assert_eq!(news.header("cache-control"), Some("no-store"));
    let head = scene.cluster.ask("HEAD", "/v1/kv/b/k?watch&context=AQ", &[]);
    assert_eq!((head.status, head.header("content-length")), (200, Some("3")));
    assert_eq!(
        scene.cluster.ask("GET", "/v1/kv/b/k?watch", &[("accept", "image/png")]).status,
        406
    );

    scene.act(Act::Deletion);
    let gone = scene.cluster.get("/v1/kv/b/k?watch&context=AQ");
    assert_eq!((gone.status, gone.header("x-atoll-deleted")), (404, Some("true")));
    assert_eq!(gone.header("x-atoll-context"), Some("Dg"));

    scene.act(Act::Nothing);
    let same = scene.cluster.get("/v1/kv/b/k?watch&context=AQ");
    assert_eq!((same.status, same.header("x-atoll-context")), (304, Some("AQ")));
}

#[test]
fn the_wait_counts_for_no_latency() {
    let scene = Scene::start();
    let asking = scene.begin("watch", &[]);
    scene.act(Act::News);
    assert_eq!(asking.join().unwrap().status, 200);
    let route = "listener=\"api\",method=\"GET\",route=\"/v1/kv/{bucket}/{*key}\"";
    let metric = |name: &str| scene.cluster.metric(name);
    assert_eq!(metric(&format!("atoll_http_request_seconds_count{{{route}}}")), 0.0);
    assert_eq!(metric(&format!("atoll_http_requests_total{{{route},status=\"2xx\"}}")), 1.0);
    assert_eq!(metric("atoll_router_coordination_seconds_count"), 0.0);
    assert_eq!(metric("atoll_router_hedges_total"), 0.0);
}

#[test]
fn a_cancelled_watch_is_not_an_abandoned_request() {
    let scene = Scene::start();
    let mut client = std::net::TcpStream::connect(scene.cluster.router).unwrap();
    client.write_all(b"GET /v1/kv/b/k?watch HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    wait::until(|| scene.waiting() > 0);
    drop(client);
    let metric = |name| scene.cluster.metric(name);
    wait::until(|| metric(r#"atoll_http_requests_in_flight{listener="api"}"#) == 0.0);
    let name = r#"atoll_client_requests_total{operation="get",protocol="http",result="abandoned"}"#;
    assert_eq!(metric(name), 0.0);
    assert_eq!(metric(r#"atoll_client_request_seconds_count{operation="get"}"#), 0.0);
}

/// A node that stops says so. A node that was killed loses the connection.
#[test]
fn the_next_node_goes_on_if_one_fails() {
    let scene = Scene::start();
    let asking = scene.begin("watch", &[]);
    for code in [ErrorCode::NotReady, ErrorCode::NotOwner] {
        let at = scene.nodes.iter().position(|node| node.waiting() == 1).unwrap();
        scene.nodes[at].act.send_replace(Act::Refuse(code));
        wait::until(|| {
            scene.nodes.iter().enumerate().any(|(i, node)| i != at && node.waiting() == 1)
        });
    }
    let at = scene.nodes.iter().position(|node| node.waiting() == 1).unwrap();
    scene.nodes[at].act.send_replace(Act::News);
    assert_eq!(asking.join().unwrap().status, 200);

    scene.publish(3, &[0, 1]);
    scene.act(Act::News);
    assert_eq!(scene.cluster.get("/v1/kv/b/k?watch").status, 200);
}

/// No connection breaks if a host loses its network. Pings notice it.
#[test]
#[ignore = "slow: `just test-full`"]
fn a_watch_leaves_a_node_that_fell_silent() {
    let scene = Scene::start();
    let asking = scene.begin("watch", &[]);
    let at = scene.nodes.iter().position(|node| node.waiting() == 1).unwrap();
    scene.nodes[at].act.send_replace(Act::Frozen);
    let others = || scene.nodes.iter().enumerate().filter(|(index, _)| *index != at);
    wait::until(|| others().any(|(_, node)| node.waiting() == 1));
    for (_, node) in others() {
        node.act.send_replace(Act::News);
    }
    assert_eq!(asking.join().unwrap().status, 200);
}

#[test]
fn watches_have_a_limit_of_their_own() {
    let scene =
        Scene::start_with(|config| (config.limits.requests, config.limits.long_polls) = (1, 2));
    let asking = [scene.begin("watch", &[]), scene.begin("watch", &[])];
    let refused = scene.cluster.get("/v1/kv/b/k?watch");
    assert_eq!((refused.status, &refused.json()["code"]), (429, &"overloaded".into()));
    assert!(refused.header("retry-after").is_some());
    // The nodes here know no plain gets. But the request gets that far.
    assert_ne!(scene.cluster.get("/v1/kv/b/k").json()["code"], "overloaded");
    scene.act(Act::Nothing);
    asking.into_iter().for_each(|asking| assert_eq!(asking.join().unwrap().status, 304));
    assert_eq!(scene.cluster.get("/v1/kv/b/k?watch").status, 304);
}

/// More than a router's other calls to one node may have connections.
#[test]
fn many_watches_of_one_node_hold_up_nobody() {
    let scene = Scene::start();
    scene.publish(3, &[0, 1]);
    let asking: Vec<_> = (0..300).map(|_| scene.begin("watch", &[])).collect();
    assert_eq!(scene.nodes[2].waiting(), 300);
    scene.act(Act::News);
    asking.into_iter().for_each(|asking| assert_eq!(asking.join().unwrap().status, 200));
}

#[test]
fn a_stopping_router_answers_at_once() {
    let scene = Scene::start();
    let asking = scene.begin("watch&context=AQ", &[]);
    scene.cluster.stop();
    let answer = asking.join().unwrap();
    assert_eq!((answer.status, answer.header("connection")), (304, Some("close")));
    wait::until(|| scene.waiting() == 0);
}

#[test]
fn senseless_combinations_are_refused_at_once() {
    type Headers = &'static [(&'static str, &'static str)];
    let scene = Scene::start();
    let cases: [(&str, Headers, &str); 7] = [
        ("explain", &[], "bad_parameter"),
        ("sibling=ab", &[], "bad_parameter"),
        ("context=AQ", &[("x-atoll-context", "AQ")], "bad_parameter"),
        ("context=%21", &[], "bad_context"),
        ("timeout_ms=60001", &[], "bad_parameter"),
        ("r=1", &[("if-match", "\"ab\"")], "bad_header"),
        ("r=1", &[("if-none-match", "*")], "bad_header"),
    ];
    for (query, headers, code) in cases {
        let refused = scene.cluster.ask("GET", &format!("/v1/kv/b/k?watch&{query}"), headers);
        assert_eq!((refused.status, &refused.json()["code"]), (400, &code.into()), "{query}");
    }
    assert!(scene.nodes.iter().all(|node| node.seen.load(Ordering::Relaxed) == 0));
}
