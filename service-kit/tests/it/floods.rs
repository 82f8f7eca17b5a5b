//! Floods of connections that cost the server something and the client nothing. The configured
//! limits bound the resources, whatever the number of attempts. The tests assert counts and memory,
//! never time. They need a process of their own, as the full tier gives each test, so that its
//! memory is that of the flood.

use std::sync::Arc;
use std::time::Duration;

use service_kit::http::server::ServerLimits;
use test_support::wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::{TestServer, exchange, metric, read_one, read_to_end, routes, serve};

const HELLO: &[u8] = b"GET /hello HTTP/1.1\r\nHost: a\r\n\r\n";

/// Connections of the flooded server. Small enough for the usual limit of open files, because each
/// connection takes two here.
const CONNECTIONS: usize = 256;

/// Number of large heads sent at once: together they have three times the allowed memory.
const BOMBS_AT_ONCE: usize = 250;

/// Memory that the senders in this process and the allocator may need besides.
const SLACK_BYTES: usize = 24 * 1024 * 1024;

/// Resident memory of this process, which contains the server and its clients.
fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    let kib: usize = line.trim().trim_end_matches(" kB").parse().unwrap();
    kib * 1024
}

fn server() -> TestServer {
    let mut limits = ServerLimits::client();
    limits.connections_max = CONNECTIONS;
    // The floods count open connections, so none may be closed for its age, however busy the
    // machine is.
    limits.header_read_timeout = Duration::from_secs(3600);
    serve(routes(), limits)
}

/// Memory that the server may use for this number of connections: a buffer in each direction.
fn allowed_bytes(connections: usize) -> usize {
    connections * 2 * ServerLimits::client().head_bytes_max + SLACK_BYTES
}

/// Opens `attempts` connections that each send `bytes`, and keeps those that stay open. The others
/// get a 503.
async fn flood(server: &TestServer, attempts: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let mut held = Vec::new();
    for _ in 0..attempts {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        if held.len() < CONNECTIONS {
            stream.write_all(bytes).await.unwrap();
            held.push(stream);
            continue;
        }
        stream.write_all(HELLO).await.unwrap();
        let mut answer = [0u8; 12];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 503");
    }
    held
}

/// Idle connections, and heads that stop just below their limit. Only the allowed number is kept,
/// the others are refused at once, and the kept ones still work.
async fn idle_and_half_open_connections_are_bounded() {
    let half = format!("GET /hello HTTP/1.1\r\nHost: a\r\nX: {}", "x".repeat(15 * 1024));
    for (attempts, bytes) in [(10_000, &b""[..]), (2000, half.as_bytes())] {
        let server = server();
        let before = resident_bytes();
        let mut held = flood(&server, attempts, bytes).await;
        assert_eq!(metric(&server.registry, "atoll_http_connections{"), CONNECTIONS.to_string());
        assert_eq!(
            metric(&server.registry, "atoll_http_connections_over_cap_total"),
            (attempts - CONNECTIONS).to_string()
        );
        let grown = resident_bytes().saturating_sub(before);
        assert!(
            grown <= allowed_bytes(CONNECTIONS),
            "{grown} bytes more for {CONNECTIONS} connections"
        );
        let last = held.last_mut().unwrap();
        let rest = if bytes.is_empty() { HELLO } else { b"\r\n\r\n" };
        last.write_all(rest).await.unwrap();
        assert!(read_one(last).await.ends_with("hello"));
    }
}

/// A thousand heads of 380 kB that never end, almost as many at once as there are connections. Each
/// is refused at the limit, and none is kept.
async fn unfinished_large_heads_are_refused_within_bounded_memory() {
    let server = server();
    let bomb = format!("GET /hello HTTP/1.1\r\nHost: a\r\nX: {}", "x".repeat(380 * 1024));
    let bomb = Arc::new(bomb);
    let before = resident_bytes();
    let mut peak = before;
    let mut answered = 0;
    for _ in 0..4 {
        let senders: Vec<_> = (0..BOMBS_AT_ONCE)
            .map(|_| {
                let (bomb, address) = (Arc::clone(&bomb), server.address);
                tokio::spawn(async move { exchange(address, bomb.as_bytes(), true).await })
            })
            .collect();
        for sender in senders {
            let answer = sender.await.unwrap();
            assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431 "), "{answer}");
            answered += usize::from(!answer.is_empty());
        }
        peak = peak.max(resident_bytes());
        // The senders may get their answer before the server frees the slots that the next ones
        // need.
        let open = || metric(&server.registry, "atoll_http_connections{");
        wait::eventually("all slots are free", async || open() == "0").await;
    }
    assert!(answered > 0, "refusals arrive although the sender is still sending");
    let grown = peak - before;
    assert!(grown <= allowed_bytes(BOMBS_AT_ONCE), "{grown} bytes more at the peak");
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(HELLO).await.unwrap();
    assert!(read_one(&mut stream).await.ends_with("hello"));
    server.shutdown.request();
    assert_eq!(read_to_end(&mut stream).await, "");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn floods_stay_within_the_limits() {
    idle_and_half_open_connections_are_bounded().await;
    unfinished_large_heads_are_refused_within_bounded_memory().await;
}
