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
    let (_, said) = complaint(cluster, &["bucket", "set", "sloppy", "--delete-wins"], "");
    assert!(said.contains("run: atoll bucket set sloppy --pr 2 --pw 2"), "{said}");
    assert_eq!(safety(cluster, "sloppy"), json!([true, 3, 0, 0]));
    let (_, said) = complaint(cluster, &["upgrade", "status"], "");
    assert!(said.contains("run: atoll bucket set sloppy --pr 2 --pw 2"), "{said}");
    assert_eq!(said.matches("session bucket").count(), 1, "{said}");
    let (_, said) = complaint(cluster, &["bucket", "reset", "sloppy"], "");
    assert!(said.contains("no session bucket any more"), "{said}");
}

#[test]
fn an_import_undoes_no_logout_or_save_and_keeps_a_missing_expiry() {
    let cluster = &scene(1);
    for bucket in ["web", "copy"] {
        set_bucket(cluster, bucket, &["--delete-wins", "--ttl-s", "30m"]);
    }
    let url = |path: &str| cluster.object(1, path);
    for key in ["left", "saved", "kept?expiry=never"] {
        assert_eq!(cluster.http.put(&url(&format!("web/{key}")), "", b"old").status, 204);
    }
    for key in ["web/left-counter", "web/counter"] {
        assert_eq!(cluster.http.call("POST", &url(key), &[], br#"{"increment":1}"#).status, 204);
    }
    assert_eq!(cluster.http.call("PATCH", &url("web/counter?expiry=never"), &[], b"").status, 204);
    let file = cluster.data().join("web.ndjson").display().to_string();
    cluster.atoll_ok(&["export", "web", "--out", &file]);
    for key in ["web/left", "web/left-counter"] {
        assert_eq!(cluster.http.call("DELETE", &url(key), &[], b"").status, 204);
    }
    assert_eq!(cluster.http.put(&url("web/saved"), "", b"new").status, 204);

    let (code, said) = complaint(cluster, &["import", "web", &file], "");
    assert!(code == 0 && said.contains("skipped 5 keys"), "{said}");
    for key in ["web/left", "web/left-counter"] {
        assert_eq!(cluster.http.get(&url(key)).status, 404, "{key}");
    }
    assert_eq!(cluster.http.get(&url("web/saved")).text(), "new");

    cluster.atoll_ok(&["import", "copy", &file]);
    for (key, expires) in [("left", true), ("kept", false), ("counter", false)] {
        let read = cluster.http.get(&url(&format!("copy/{key}")));
        assert_eq!(read.status, 200, "{key}");
        assert_eq!(!read.header("x-atoll-expires-at").is_empty(), expires, "{key}");
    }
    cluster.atoll_ok(&["import", "web", &file, "--replace"]);
    assert_eq!(cluster.http.get(&url("web/left")).text(), "old");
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
    eventually("a host may stop", || cluster.atoll(&["safe-to-stop", "host-1"]).status.success());
}
