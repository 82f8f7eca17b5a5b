//! The measure of what clients get.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use service_kit::http::error::{ErrorCode, Outcome};
use test_support::wait;

use crate::support::{Cluster, Mode};

/// The gets that were ok, failed and abandoned.
fn gets(cluster: &Cluster, protocol: &str) -> [u64; 3] {
    ["ok", "failed", "abandoned"].map(|result| {
        let labels = format!(r#"operation="get",protocol="{protocol}",result="{result}""#);
        cluster.metric(&format!("atoll_client_requests_total{{{labels}}}")) as u64
    })
}

fn timed_gets(cluster: &Cluster) -> u64 {
    cluster.metric(r#"atoll_client_request_seconds_count{operation="get"}"#) as u64
}

fn send(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn batch_of(items: usize) -> String {
    let line = |key| format!(r#"{{"op":"get","bucket":"b","key":"{key}"}}"#);
    let body = (0..items).map(line).collect::<Vec<_>>().join("\n");
    let head = "POST /v1/batch?timeout_ms=60000 HTTP/1.1\r\nhost: localhost";
    format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn overload_is_a_failure_and_a_missing_key_is_not() {
    let cluster = Cluster::start(3);
    assert_eq!(cluster.get("/v1/kv/b/k").status, 404);
    cluster.set_all(&Mode::Refuse(ErrorCode::Overloaded, Outcome::NotApplied));
    assert_eq!(cluster.get("/v1/kv/b/k").status, 429);
    assert_eq!(gets(&cluster, "http"), [1, 1, 0]);
    let _open = send(cluster.router, &batch_of(5));
    wait::until(|| gets(&cluster, "batch") == [0, 5, 0]);
    wait::until(|| {
        cluster.get("/v1/kv/b/k");
        cluster.get("/v1/admin/top?local=true").json()["requests"]["failed_per_s"].as_f64()
            > Some(0.0)
    });
}

#[test]
fn abandoned_requests_are_counted_but_hedges_are_not() {
    let cluster = Cluster::start(3);
    cluster.set_all(&Mode::Waits);
    let get = |header| {
        format!("GET /v1/kv/b/k?timeout_ms=60000 HTTP/1.1\r\nhost: localhost\r\n{header}\r\n")
    };
    let requests =
        [get("x-atoll-repeated: true\r\n"), get("x-atoll-hedge: true\r\n"), batch_of(300)];
    let open = requests.map(|request| send(cluster.router, &request));
    let in_flight = || cluster.metric(r#"atoll_http_requests_in_flight{listener="api"}"#) as u64;
    wait::until(|| in_flight() == 3 && cluster.metric("atoll_router_forwards_total") > 3.0);
    drop(open);
    wait::until(|| in_flight() == 0 && gets(&cluster, "batch") == [0, 0, 300]);
    wait::until(|| (gets(&cluster, "http"), timed_gets(&cluster)) == ([0, 0, 1], 301));
}

#[cfg(target_os = "linux")]
#[test]
fn a_redis_command_is_abandoned_if_its_client_leaves() {
    // No other test binds this address, so the port stays free.
    let address = std::net::TcpListener::bind("127.0.0.96:0").unwrap().local_addr().unwrap();
    let cluster = Cluster::start_with(3, |config| {
        (config.redis.listen, config.redis.timeout_ms) = (Some(address.to_string()), 60_000);
    });
    let _open = send(address, "PING\r\nGET k\r\n");
    wait::until(|| gets(&cluster, "redis") == [1, 0, 0]);
    cluster.set_all(&Mode::Waits);
    let impatient = send(address, "GET k\r\n");
    wait::until(|| cluster.metric("atoll_router_forwards_total") > 1.0);
    std::thread::sleep(request_router::limits::REDIS_ABANDON_WAIT_MIN);
    drop(impatient);
    wait::until(|| (gets(&cluster, "redis"), timed_gets(&cluster)) == ([1, 0, 1], 2));
}

#[test]
fn an_interrupted_upload_is_abandoned() {
    let cluster = Cluster::start(3);
    let put =
        "PUT /v1/kv/b/k?timeout_ms=60000 HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\r\nv";
    let open = send(cluster.router, put);
    wait::until(|| cluster.metric(r#"atoll_http_requests_in_flight{listener="api"}"#) > 0.0);
    drop(open);
    let name = r#"atoll_client_requests_total{operation="put",protocol="http",result="abandoned"}"#;
    wait::until(|| cluster.metric(name) > 0.0);
}
