//! A session bucket is safe without further options, and stays so.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use tests::harness::redis::Client;
use tests::harness::{Cluster, eventually};

use crate::commands::{complaint, set_bucket};
use crate::scene::scene;

/// The bucket's `delete_wins`, `n`, `pr` and `pw`.
fn safety(cluster: &Cluster, bucket: &str) -> Value {
    let found = cluster.http.get(&format!("{}/v1/buckets/{bucket}", cluster.router(1))).json();
    let props = &found["props"];
    json!([found["delete_wins"] == true, props["n"], props["pr"], props["pw"]])
}

fn change(cluster: &Cluster, method: &str, bucket: &str, body: &str) -> u16 {
    let url = format!("{}/v1/buckets/{bucket}", cluster.router(1));
    cluster.http.call(method, &url, &[], body.as_bytes()).status
}

#[test]
fn session_buckets_get_strict_quorums_and_keep_them() {
    let cluster = &scene(3);
    let strict = json!([true, 3, 2, 2]);
    set_bucket(cluster, "by-cli", &["--delete-wins", "--ttl-s", "30m"]);
    assert_eq!(change(cluster, "PUT", "by-put", r#"{"delete_wins":true}"#), 200);
    assert_eq!(Client::new(cluster, 1).sure("SET k v"), "+OK");
    for bucket in ["by-cli", "by-put", "redis-0"] {
        assert_eq!(safety(cluster, bucket), strict, "{bucket}");
    }
    for body in [r#"{"ttl_s":"1h"}"#, r#"{"reconciliation":"lww"}"#, r#"{"delete_wins":true}"#] {
        assert_eq!(change(cluster, "PUT", "by-put", body), 200);
        assert_eq!(safety(cluster, "by-put"), strict, "{body}");
    }
    assert_eq!(change(cluster, "PUT", "by-put", r#"{"delete_wins":false}"#), 200);
    assert_eq!(safety(cluster, "by-put"), json!([false, 3, 0, 0]));
    assert_eq!(change(cluster, "DELETE", "redis-0", ""), 204);
    assert_eq!(safety(cluster, "redis-0"), strict);

    let session = cluster.object(1, "by-cli/s");
    let context = cluster.http.put(&session, "", b"intruder").context();
    let (code, said) = complaint(cluster, &["bucket", "delete", "by-cli", "--yes"], "");
    assert!(code == 0 && said.contains("keeps its properties"), "{said}");
    assert_eq!(cluster.http.put(&session, &context, b"intruder").status, 409);
    assert_eq!(safety(cluster, "by-cli"), strict);

    set_bucket(cluster, "sloppy", &["--delete-wins", "--pr", "0", "--pw", "0"]);
    set_bucket(cluster, "sloppy", &["--delete-wins", "--ttl-s", "1h"]);
    assert_eq!(safety(cluster, "sloppy"), json!([true, 3, 0, 0]));
    let (_, said) = complaint(cluster, &["upgrade", "status"], "");
    assert!(said.contains("run: atoll bucket set sloppy --pr 2 --pw 2"), "{said}");
    assert_eq!(said.matches("session bucket").count(), 1, "{said}");
}

/// Logs in, reads, renews and logs out until `stop` is set. Returns the number of sessions.
fn use_sessions(cluster: &Cluster, stop: &AtomicBool) -> usize {
    let steps = [("PUT", 204), ("GET", 200), ("PATCH", 204), ("DELETE", 204), ("GET", 404)];
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        let url = cluster.object(1, &format!("sessions/{count}"));
        for (method, status) in steps {
            let body: &[u8] = if method == "PUT" { b"bob" } else { b"" };
            let answer = cluster.http.call(method, &url, &[], body);
            assert_eq!(answer.status, status, "{method} {url}: {}", answer.text());
        }
        count += 1;
    }
    count
}

fn grow(cluster: &Cluster) {
    for host in ["host-2", "host-3"] {
        cluster.atoll_ok(&["dev", "add-host", "--data", &cluster.data().display().to_string()]);
        eventually("the host is staged", || {
            cluster.atoll(&["stage", "join", host]).status.success()
        });
    }
    cluster.atoll_ok(&["commit", "--yes"]);
    assert_eq!(change(cluster, "PATCH", "sessions", r#"{"n":3}"#), 422, "it cannot wait");
    cluster.atoll_ok(&["bucket", "set", "sessions", "--n", "3"]);
}

#[test]
fn a_cluster_with_sessions_grows_from_one_host_to_three() {
    let cluster = &scene(1);
    set_bucket(cluster, "sessions", &["--delete-wins", "--ttl-s", "30m"]);
    assert_eq!(safety(cluster, "sessions"), json!([true, 1, 1, 1]));
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let users = scope.spawn(|| use_sessions(cluster, &stop));
        let grown = scope.spawn(|| grow(cluster)).join();
        stop.store(true, Ordering::Relaxed);
        assert!(users.join().unwrap() > 0 && grown.is_ok());
    });
    assert_eq!(safety(cluster, "sessions"), json!([true, 3, 2, 2]));
}
