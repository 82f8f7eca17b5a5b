//! At the limit of connections, idle ones make room, and no others.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::routing::get;
use futures_util::stream::{self, StreamExt};
use service_kit::http::server::ServerLimits;
use service_kit::limits::IDLE_BEFORE_EVICTION;
use service_kit::time::ManualClock;
use test_support::wait::LIMIT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::{
    TestServer, assert_is_over_limit, metric, read_one, read_to_end, routes, serve_by_hand,
};

const HELLO: &str = "GET /hello HTTP/1.1\r\nHost: a\r\n\r\n";

/// More than the buffers of a socket hold.
const LARGE_BYTES: usize = 32 << 20;

fn server(connections_max: usize) -> (TestServer, ManualClock) {
    let endless = || stream::iter([Ok::<_, Infallible>(Bytes::from("a"))]).chain(stream::pending());
    let router = routes()
        .route("/watch", get(std::future::pending::<()>))
        .route("/stream", get(move || async move { Body::from_stream(endless()) }))
        .route("/large", get(|| async { vec![0u8; LARGE_BYTES] }));
    let limits =
        ServerLimits { connections_max, header_read_timeout: LIMIT, ..ServerLimits::client() };
    serve_by_hand(router, limits)
}

/// A new connection that has sent `requests`, and the response to the first.
async fn ask(server: &TestServer, requests: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(requests.as_bytes()).await.unwrap();
    let response = read_one(&mut stream).await;
    (stream, response)
}

async fn assert_works(stream: &mut TcpStream) {
    stream.write_all(HELLO.as_bytes()).await.unwrap();
    assert!(read_one(stream).await.ends_with("hello"));
}

#[tokio::test]
async fn the_connection_that_was_idle_longest_makes_room() {
    let (server, hand) = server(2);
    let (mut first, _) = ask(&server, HELLO).await;
    let (mut second, _) = ask(&server, HELLO).await;
    hand.advance(IDLE_BEFORE_EVICTION);
    assert_works(&mut first).await;
    hand.advance(IDLE_BEFORE_EVICTION);
    let (_third, response) = ask(&server, HELLO).await;
    assert!(response.ends_with("hello"), "{response}");
    assert_eq!(read_to_end(&mut second).await, "");
    assert_works(&mut first).await;
    assert_eq!(metric(&server.registry, "atoll_http_connections_over_cap_total"), "0");
    let (_, response) = ask(&server, HELLO).await;
    assert!(response.starts_with("HTTP/1.1 503"), "both were used just now: {response}");
}

#[tokio::test]
async fn a_head_that_has_begun_keeps_its_connection() {
    let (server, hand) = server(1);
    let (mut busy, _) = ask(&server, HELLO).await;
    let (start, rest) = HELLO.split_at(8);
    busy.write_all(start.as_bytes()).await.unwrap();
    // After the first refusal, the server has certainly seen the start.
    for _ in 0..2 {
        assert_is_over_limit(&ask(&server, HELLO).await.1);
        hand.advance(2 * IDLE_BEFORE_EVICTION);
    }
    busy.write_all(rest.as_bytes()).await.unwrap();
    assert!(read_one(&mut busy).await.ends_with("hello"));
}

#[tokio::test]
async fn a_request_in_progress_keeps_its_connection() {
    // Each follows a complete request, and says whether a part of its response comes.
    let unfinished = [
        ("PUT /v1/kv/k HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na", false),
        ("GET /watch HTTP/1.1\r\nHost: a\r\n\r\n", false),
        ("GET /stream HTTP/1.1\r\nHost: a\r\n\r\n", true),
        ("GET /large HTTP/1.1\r\nHost: a\r\n\r\n", true),
    ];
    for (request, is_responding) in unfinished {
        let (server, hand) = server(1);
        let (mut busy, _) = ask(&server, &format!("{HELLO}{request}")).await;
        if is_responding {
            busy.read_u8().await.unwrap();
        }
        hand.advance(2 * IDLE_BEFORE_EVICTION);
        assert_is_over_limit(&ask(&server, HELLO).await.1);
    }
}
