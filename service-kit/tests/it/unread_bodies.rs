//! Responses that are ready before the body of their request has arrived.

use axum::routing::put;
use service_kit::http::server::ServerLimits;
use service_kit::limits::IGNORED_BODY_BYTES_MAX;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::harness::{TestServer, read_one, read_to_end, routes, serve};

const HELLO: &[u8] = b"GET /hello HTTP/1.1\r\nHost: a\r\n\r\n";

fn server() -> TestServer {
    serve(routes().route("/ignores", put(|| async { "done" })), ServerLimits::client())
}

/// Sends a whole request before it reads, as many libraries do. Returns the response, after which
/// the connection must work unless the response says otherwise.
async fn check(server: &TestServer, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(request).await.unwrap();
    let response = read_one(&mut stream).await;
    if response.contains("connection: close") {
        assert_eq!(read_to_end(&mut stream).await, "");
    } else {
        stream.write_all(HELLO).await.unwrap();
        assert!(read_one(&mut stream).await.ends_with("hello"), "after {response}");
    }
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn an_early_response_arrives_whatever_the_size_of_the_body() {
    let server = server();
    let targets = [
        ("/nowhere", "", "404"),
        ("/%zz", "", "400"),
        ("/ignores", "", "200"),
        ("/nowhere", "Connection: close\r\n", "404"),
        ("/v1/kv/k", "Origin: https://other.example\r\n", "403"),
    ];
    for (target, headers, status) in targets {
        for size in [1, 20_000, IGNORED_BODY_BYTES_MAX, 900_000, 16 << 20] {
            let body = "x".repeat(size);
            let whole = format!("Content-Length: {size}\r\n\r\n{body}");
            let chunked =
                format!("Transfer-Encoding: chunked\r\n\r\n{size:x}\r\n{body}\r\n0\r\n\r\n");
            for rest in [whole, chunked] {
                let request = format!("PUT {target} HTTP/1.1\r\nHost: a\r\n{headers}{rest}");
                let response = check(&server, request.as_bytes()).await;
                assert_eq!(response.get(9..12), Some(status), "{target}, {size} bytes: {response}");
            }
        }
    }
}

#[tokio::test]
async fn a_small_refused_body_keeps_the_connection() {
    let request = b"PUT /nowhere HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc";
    let response = check(&server(), request).await;
    assert!(response.starts_with("HTTP/1.1 404") && !response.contains("connection: close"));
}

#[tokio::test]
async fn a_refusal_neither_needs_nor_asks_for_the_body() {
    let server = server();
    for headers in ["", "Expect: 100-continue\r\n"] {
        let head =
            format!("PUT /nowhere HTTP/1.1\r\nHost: a\r\n{headers}Content-Length: 3\r\n\r\n");
        let response = check(&server, head.as_bytes()).await;
        assert!(response.starts_with("HTTP/1.1 404") && response.contains("connection: close"));
    }
}
