//! Tests the limits on connections, their lifetime, and the orderly end of a server.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::routing::get;
use service_kit::http::server::{DrainReport, ServerLimits};
use service_kit::limits::LAST_REQUEST_GRACE;
use service_kit::time::Clock;
use test_support::wait::{self, LIMIT};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use crate::harness::{
    assert_is_over_limit, large_put, metric, read_one, read_to_end, routes, serve, serve_by_hand,
    serve_with,
};

const HELLO: &[u8] = b"GET /hello HTTP/1.1\r\nHost: a\r\n\r\n";

#[tokio::test]
async fn connections_beyond_the_cap_are_refused_and_freed() {
    let mut limits = ServerLimits::client();
    limits.connections_max = 1;
    let (server, _hand) = serve_by_hand(routes(), limits);
    let mut first = TcpStream::connect(server.address).await.unwrap();
    first.write_all(HELLO).await.unwrap();
    read_one(&mut first).await;
    // Like many libraries, this client sends its whole body before it reads.
    let mut second = TcpStream::connect(server.address).await.unwrap();
    second.write_all(&large_put()).await.unwrap();
    assert_is_over_limit(&read_to_end(&mut second).await);
    drop(first);
    // The slot is free once the server has noticed the end of the first connection.
    let again = async {
        loop {
            let mut third = TcpStream::connect(server.address).await.unwrap();
            if third.write_all(HELLO).await.is_ok() && read_one(&mut third).await.ends_with("hello")
            {
                return;
            }
        }
    };
    tokio::time::timeout(LIMIT, again).await.unwrap();
}

#[tokio::test]
async fn a_connection_ends_after_its_last_request_or_its_lifetime() {
    let mut limits = ServerLimits::client();
    limits.requests_per_connection_max = 2;
    let server = serve(routes(), limits);
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(HELLO).await.unwrap();
    assert!(!read_one(&mut stream).await.contains("connection: close"));
    stream.write_all(HELLO).await.unwrap();
    assert!(read_to_end(&mut stream).await.contains("connection: close"));

    let mut limits = ServerLimits::client();
    limits.header_read_timeout = Duration::from_millis(10);
    limits.connection_lifetime = Some(Duration::from_millis(100));
    let (server, hand) = serve_by_hand(routes(), limits);
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(HELLO).await.unwrap();
    assert!(!read_one(&mut stream).await.contains("connection: close"));
    hand.advance(Duration::from_secs(1));
    // The connection ends with an answer and not in between, because a request may be on its way.
    let deadline = wait::Deadline::start();
    loop {
        deadline.check();
        stream.write_all(HELLO).await.unwrap();
        let answer = read_one(&mut stream).await;
        assert!(answer.ends_with("hello"), "{answer}");
        if answer.contains("connection: close") {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Otherwise clients that keep their connections could send on one that is just being closed.
#[tokio::test]
async fn a_stop_answers_the_next_request_of_a_connection() {
    let deadline = wait::Deadline::start();
    let answer = loop {
        deadline.check();
        let began = Instant::now();
        let server = serve(routes(), ServerLimits::client());
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(HELLO).await.unwrap();
        assert!(!read_one(&mut stream).await.contains("connection: close"));
        server.shutdown.request();
        tokio::time::sleep(Duration::from_millis(20)).await;
        stream.write_all(HELLO).await.ok();
        let answer = read_to_end(&mut stream).await;
        // The grace is no setting. If the machine stalled for that long, the request was too late.
        if began.elapsed() < LAST_REQUEST_GRACE {
            break answer;
        }
    };
    assert!(answer.contains("connection: close") && answer.ends_with("hello"), "{answer}");
}

/// A route that answers only if a permit is available, and the permits.
fn gated() -> (Router, Arc<Semaphore>, Arc<Semaphore>) {
    let (entered, gate) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let (inside, wait) = (Arc::clone(&entered), Arc::clone(&gate));
    let router = Router::new().route(
        "/hello",
        get(move || async move {
            inside.add_permits(1);
            wait.acquire().await.map(|_| "hello").unwrap_or("closed")
        }),
    );
    (router, entered, gate)
}

#[tokio::test]
async fn a_drain_lets_requests_in_flight_finish() {
    let (router, entered, gate) = gated();
    let server = serve(router, ServerLimits::client());
    let mut idle = TcpStream::connect(server.address).await.unwrap();
    let mut busy = TcpStream::connect(server.address).await.unwrap();
    busy.write_all(HELLO).await.unwrap();
    drop(entered.acquire().await.unwrap());
    server.shutdown.request();
    assert_eq!(read_to_end(&mut idle).await, "", "idle connections end at once");
    gate.add_permits(1);
    let answer = read_to_end(&mut busy).await;
    assert!(answer.ends_with("hello") && answer.contains("connection: close"), "{answer}");
    assert_eq!(server.task.await.unwrap(), DrainReport { aborted: 0 });
    assert!(TcpStream::connect(server.address).await.is_err(), "nobody listens any more");
    assert_eq!(metric(&server.registry, "atoll_http_connections{"), "0");
}

#[tokio::test]
async fn a_drain_has_a_time_limit() {
    let (router, entered, _gate) = gated();
    let server =
        serve_with(router, ServerLimits::client(), Duration::from_millis(50), Clock::system());
    let mut busy = TcpStream::connect(server.address).await.unwrap();
    busy.write_all(HELLO).await.unwrap();
    drop(entered.acquire().await.unwrap());
    server.shutdown.request();
    let report = tokio::time::timeout(LIMIT, server.task).await.unwrap().unwrap();
    assert_eq!(report, DrainReport { aborted: 1 });
    assert_eq!(read_to_end(&mut busy).await, "");
}
