//! A server on a free port and raw connections to it.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::routing::{any, get};
use dynamo_core::time::WallMs;
use prometheus::Registry;
use service_kit::http::body::{BodyLimits, BodyReader, ByteBudget};
use service_kit::http::entrance::{Check, Entrance};
use service_kit::http::error::Problem;
use service_kit::http::fallback::with_fallbacks;
use service_kit::http::server::{
    BoundListener, DrainReport, HttpServer, ServerLimits, ServerMetrics,
};
use service_kit::metrics::HttpMetrics;
use service_kit::shutdown::Shutdown;
use service_kit::time::{Clock, ManualClock};
use test_support::wait::LIMIT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;

/// Largest body in bytes that the test routes accept.
pub(crate) const BODY_MAX: usize = 1024 * 1024;

pub(crate) struct TestServer {
    pub(crate) address: SocketAddr,
    pub(crate) registry: Registry,
    pub(crate) shutdown: Shutdown,
    pub(crate) task: JoinHandle<DrainReport>,
}

pub(crate) fn serve(router: Router, limits: ServerLimits) -> TestServer {
    serve_with(router, limits, LIMIT, Clock::system())
}

/// A server whose limits on time count only what the test lets pass.
pub(crate) fn serve_by_hand(router: Router, limits: ServerLimits) -> (TestServer, ManualClock) {
    let (clock, hand) = Clock::manual(WallMs(0));
    (serve_with(router, limits, LIMIT, clock), hand)
}

pub(crate) fn serve_with(
    router: Router,
    limits: ServerLimits,
    drain: Duration,
    clock: Clock,
) -> TestServer {
    let registry = Registry::new();
    let metrics = ServerMetrics::register(&registry, "api").unwrap();
    let listener = BoundListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = listener.local_addr();
    let shutdown = Shutdown::new();
    let server = HttpServer::new(limits, metrics, clock);
    let task = tokio::spawn(server.serve(listener, router, shutdown.clone(), drain));
    TestServer { address, registry, shutdown, task }
}

/// An address without a listener. Its port stays bound, so that no other test's server gets it.
pub(crate) fn dead_address() -> String {
    let socket = Box::leak(Box::new(TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket.local_addr().unwrap().to_string()
}

/// The entrance of a service, with `check`.
pub(crate) fn entrance<C: Check>(check: C) -> Entrance<C> {
    let metrics = HttpMetrics::register(&Registry::new(), "api", Clock::system()).unwrap();
    Entrance::new(metrics, check)
}

/// `GET /hello`, and `/v1/kv/{*key}`, which answers with the number of bytes of its body.
pub(crate) fn routes() -> Router {
    routes_with(LIMIT)
}

/// The same routes, where a body must arrive at the minimum rate after `rate_grace`.
pub(crate) fn routes_with(rate_grace: Duration) -> Router {
    let mut limits = BodyLimits::up_to(BODY_MAX);
    limits.rate_grace = rate_grace;
    let reader = BodyReader::new(limits, ByteBudget::default());
    let router = Router::new()
        .route("/hello", get(|| async { "hello" }))
        .route("/panic", get(|| async { panicking() }))
        .route("/v1/kv/{*key}", any(count));
    with_fallbacks(router).with_state(reader)
}

fn panicking() -> &'static str {
    panic!("expected by a test")
}

async fn count(State(reader): State<BodyReader>, request: Request) -> Result<String, Problem> {
    let (parts, body) = request.into_parts();
    let held = reader.read(&parts.headers, body).await?;
    Ok(format!("{} bytes", held.bytes().len()))
}

/// Writes `bytes` and reads until the server closes the connection.
pub(crate) async fn exchange(address: SocketAddr, bytes: &[u8], half_close: bool) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The server may close the connection before it has read everything.
    if stream.write_all(bytes).await.is_ok() && half_close {
        stream.shutdown().await.ok();
    }
    read_to_end(&mut stream).await
}

/// Reads until the connection ends, even by a reset.
pub(crate) async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    let mut buf = vec![0u8; 64 * 1024];
    let reading = async {
        while let Ok(received @ 1..) = stream.read(&mut buf).await {
            answer.extend_from_slice(&buf[..received]);
        }
    };
    let shown = tokio::time::timeout(LIMIT, reading).await;
    let text = String::from_utf8_lossy(&answer).into_owned();
    assert!(shown.is_ok(), "the connection stays open after: {text}");
    text
}

/// Reads one answer of known length from a connection that stays open.
pub(crate) async fn read_one(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    let reading = async {
        let mut byte = [0u8; 1];
        loop {
            if stream.read(&mut byte).await.unwrap_or(0) == 0 {
                return;
            }
            answer.push(byte[0]);
            let text = String::from_utf8_lossy(&answer);
            if let Some((head, body)) = text.split_once("\r\n\r\n") {
                let length = head
                    .lines()
                    .find_map(|line| line.strip_prefix("content-length: "))
                    .map_or(0, |digits| digits.trim().parse().unwrap());
                if body.len() >= length {
                    return;
                }
            }
        }
    };
    tokio::time::timeout(LIMIT, reading).await.expect("an answer in time");
    String::from_utf8(answer).unwrap()
}

/// A request that is larger than the buffers of a socket.
pub(crate) fn large_put() -> Vec<u8> {
    let length = 16 * 1024 * 1024;
    let head = format!("PUT /v1/kv/k HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n");
    [head.into_bytes(), vec![0; length]].concat()
}

/// Checks the response of a listener that takes only one connection.
pub(crate) fn assert_is_over_limit(response: &str) {
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
    for part in ["application/problem+json", r#""outcome":"not_applied""#, "of 1 connections"] {
        assert!(response.contains(part), "{response}");
    }
}

/// The value of a metric line that starts with `name`.
pub(crate) fn metric(registry: &Registry, name: &str) -> String {
    let text = service_kit::metrics::encode(registry).unwrap();
    let line = text.lines().find(|line| line.starts_with(name));
    line.and_then(|line| line.rsplit(' ').next()).unwrap_or("absent").to_owned()
}
