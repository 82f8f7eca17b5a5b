//! Clients that do not read the answer to their batch.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::{get, lines, put, send, statuses};
use crate::bad_input::http::message;
use crate::support::Cluster;

const VALUES: usize = 40;
const VALUE_BYTES: usize = 512 * 1024;
const TARGET: &str = "/v1/batch?timeout_ms=60000";

#[test]
#[ignore = "slow: `just test-full`"]
fn stalled_readers_take_nothing_that_others_need() {
    let cluster = Cluster::start_with(3, |config| config.limits.body_bytes = 8 * VALUE_BYTES);
    let value = "v".repeat(VALUE_BYTES);
    for index in 0..VALUES {
        let path = format!("/v1/kv/b/{index}?timeout_ms=60000");
        assert_eq!(cluster.put(&path, &[], value.as_bytes()).status, 204);
    }
    let gets: Vec<Value> = (0..VALUES).map(|index| get(&index.to_string())).collect();
    let stall = |reader: usize| {
        let writes = [0, 1].map(|index| put(&format!("by {reader}/{index}"), &value));
        let body: String = gets.iter().chain(&writes).map(|line| format!("{line}\n")).collect();
        let mut stream = TcpStream::connect(cluster.router).unwrap();
        let head = [("connection", "close")];
        stream.write_all(&message("POST", TARGET, &head, body.as_bytes())).unwrap();
        let mut start = [0; 12];
        stream.read_exact(&mut start).unwrap();
        assert_eq!(&start, b"HTTP/1.1 200", "reader {reader}");
        stream
    };
    let readers: Vec<TcpStream> = (0..4).map(stall).collect();
    assert_eq!(cluster.metric("atoll_router_body_bytes_in_flight") as u64, 0);
    assert_eq!(cluster.put("/v1/kv/b/other?timeout_ms=60000", &[], value.as_bytes()).status, 204);
    assert_eq!(statuses(&lines(&send(&cluster, TARGET, &[], &gets[..8]))), [200; 8]);
    let mut answer = String::new();
    (&readers[0]).read_to_string(&mut answer).unwrap();
    assert_eq!(answer.matches("{\"status\":200,").count(), VALUES);
    assert!(answer.rfind("{\"status\":200,") < answer.find("{\"status\":204,"), "in order");
}
