//! What operators ask of a secured cluster: who deleted, what is busy, what is large, who is down.

use std::process::Command;

use serde_json::{Value, json};
use tests::harness::{Cluster, Service, eventually};

use crate::large::store_siblings;
use crate::scene::secure_scene;
use crate::security::{everywhere, keys, metric};

/// The exit code of a command, and all its output.
fn run(cluster: &Cluster, key: &str, line: &str) -> (i32, String) {
    let line = format!("--api-key {key} {line}");
    let done = cluster.atoll(&line.split_whitespace().collect::<Vec<_>>());
    (done.status.code().unwrap(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

fn admin(cluster: &Cluster, line: &str) -> String {
    let mut result = (1, String::new());
    eventually(line, || {
        result = run(cluster, &cluster.admin_key(), line);
        result.0 != 75
    });
    assert_eq!(result.0, 0, "{line}: {}", result.1);
    result.1
}

fn document(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&admin(cluster, &format!("--json {line}"))).unwrap()
}

fn send(cluster: &Cluster, host: u16, method: &str, path: &str, body: &str) -> u16 {
    let key = format!("Bearer {}", cluster.admin_key());
    let headers = [("authorization", &*key), ("content-type", "application/json")];
    cluster.http.call(method, &(cluster.router(host) + path), &headers, body.as_bytes()).status
}

pub(crate) fn top(cluster: &Cluster, options: &[&str]) -> Value {
    document(cluster, &format!("top {}", options.join(" ")))
}

pub(crate) fn await_audit(cluster: &Cluster, key: &str, bucket: &str, outcome: &str) {
    let entry = format!(
        r#""{key}","source":"127.0.0.1","action":"bulk delete in {bucket}","outcome":"{outcome}""#
    );
    let log = cluster.data().join("host-1/audit.log");
    eventually(&entry, || std::fs::read_to_string(&log).unwrap().contains(&entry));
}

#[test]
fn a_secured_cluster_can_be_operated() {
    let cluster = &secure_scene(3);
    top_sums_all_routers(cluster);
    a_key_gets_no_more_than_was_asked_for(cluster);
    cluster_wide_keys_are_not_shown_as_limited(cluster);
    large_objects_are_reported(cluster);
    sighup_begins_a_new_audit_log(cluster);
    bulk_deletes_are_checked_and_recorded(cluster);
    workers_are_paused(cluster);

    cluster.dev("stop", 3, &[]);
    eventually("only host 3 is marked", || {
        let status = admin(cluster, "status");
        status.contains("host-3  member,down") && status.matches(",down").count() == 1
    });
    assert!(admin(cluster, "status --json").contains(r#""reachable": false"#));
    assert!(admin(cluster, "top").contains("not included: host-3: no response"));
    let (code, said) = run(cluster, &cluster.admin_key(), "anti-entropy pause");
    assert!(code == 75 && said.ends_with("host-3\n"), "{said}");
    cluster.dev("stop", 1, &["--service", "router"]);
    await_audit(cluster, "cleanup", "carts", "deletes sent: 1");
}

fn top_sums_all_routers(cluster: &Cluster) {
    eventually("the key that leads at no router leads the sum", || {
        for host in 1..=3 {
            for _ in 0..3 {
                send(cluster, host, "GET", &format!("/v1/kv/t/only-{host}"), "");
            }
            send(cluster, host, "PUT", "/v1/kv/t/all", "1");
            send(cluster, host, "POST", "/v1/batch", r#"{"op":"get","bucket":"t","key":"all"}"#);
        }
        let top = top(cluster, &["--limit", "1"]);
        let names = ["keys", "buckets", "api_keys"].map(|list| &top[list][0]["name"]);
        json!(names) == json!(["t/all", "t", "dev"])
            && top["keys"][0]["reads_per_s"].as_f64() > Some(0.0)
            && top["routers"].as_array().unwrap().len() == 3
    });
    assert_eq!(top(cluster, &["--bucket", "other"])["keys"], json!([]));
    let endpoints = [2, 3, 2].map(|host| cluster.router(host)).join(",");
    let direct = top(cluster, &["--direct", "--endpoint", &endpoints]);
    assert_eq!(direct["routers"].as_array().unwrap().len(), 2);
    for query in ["limit=0", "limit=101", "bucket=A", "x=1"] {
        assert_eq!(send(cluster, 1, "GET", &format!("/v1/admin/top?{query}"), ""), 400);
    }
}

fn a_key_gets_no_more_than_was_asked_for(cluster: &Cluster) {
    admin(cluster, "keys new brief --scope read --expires 7d");
    for (line, reason) in [
        ("keys new brief", "--expires never"),
        ("keys new team --scope read,admin --bucket carts", "reach all buckets"),
    ] {
        let (code, said) = run(cluster, &cluster.admin_key(), line);
        assert!(code == 2 && said.contains(reason), "{said}");
    }
    assert_eq!(send(cluster, 2, "POST", "/v1/api-keys/brief", r#"{"expires_at_ms":null}"#), 422);
    admin(cluster, "keys new brief --expires never");
}

/// Earlier releases made such keys.
fn cluster_wide_keys_are_not_shown_as_limited(cluster: &Cluster) {
    let path = cluster.data().join("other.json");
    let file = format!("--file {}", path.display());
    let cases = [("a", "admin", "*"), ("b", "replicate,read", "*(read:x)"), ("c", "read", "x")];
    for (id, scopes, shown) in cases {
        admin(cluster, &format!("keys new {id} --scope {scopes} {file}"));
        let limited = std::fs::read_to_string(&path).unwrap().replace(r#""*""#, r#""x""#);
        std::fs::write(&path, limited).unwrap();
        let said = admin(cluster, &format!("keys new {id} {file}"));
        assert_eq!(said.contains("--bucket does not limit"), shown != "x", "{said}");
        let list = admin(cluster, &format!("keys list {file}"));
        assert_eq!(list.lines().last().unwrap().split_whitespace().nth(4), Some(shown));
    }
    let list = document(cluster, &format!("keys list {file}"));
    assert_eq!(list["keys"][1]["cluster_wide_scopes"], json!(["replicate"]));
}

fn large_objects_are_reported(cluster: &Cluster) {
    let warned = || {
        ["value_bytes", "sibling_bytes", "entries"].map(|limit| {
            let line = format!("atoll_writes_near_limit_total{{limit=\"{limit}\"}}");
            (1..=3).any(|host| metric(cluster, host, 11, &line) > 0.0)
        })
    };
    let write = |method, key: &str, body: String| {
        assert_eq!(send(cluster, 1, method, &format!("/v1/kv/big/{key}?w=all"), &body), 204);
    };
    let members: Vec<String> = (1..8000).map(|member| member.to_string()).collect();
    write("POST", "set", json!({ "add": members }).to_string());
    // Not by puts: one that the router hedges may be stored twice, and both copies count.
    store_siblings(cluster, "big/siblings", 7, 800_000);
    write("PUT", "siblings", "8".repeat(800_000));
    assert_eq!(warned(), [false; 3]);
    write("POST", "set", json!({ "add": ["last"] }).to_string());
    assert_eq!(warned(), [false, false, true]);
    write("PUT", "siblings", "9".repeat(800_000));
    assert_eq!(warned(), [false, true, true]);
    write("PUT", "value", "1".repeat(900_000));
    assert_eq!(warned(), [true; 3]);
    assert!((1..=3).any(|k| cluster.log_of(k, Service::Storage).contains("near a size limit")));
}

fn sighup_begins_a_new_audit_log(cluster: &Cluster) {
    let log = cluster.data().join("host-1/audit.log");
    std::fs::rename(&log, log.with_extension("old")).unwrap();
    let list = document(cluster, &format!("dev list --data {}", cluster.data().display()));
    let mut processes = list["processes"].as_array().unwrap().iter();
    let router = processes.find(|one| one["host"] == 1 && one["service"] == "router").unwrap();
    Command::new("sh").arg("-c").arg(format!("kill -HUP {}", router["pid"])).status().unwrap();
    eventually("a new file exists", || log.exists());
}

fn bulk_deletes_are_checked_and_recorded(cluster: &Cluster) {
    let lister = keys(cluster, &["new", "lister", "--scope", "list,admin"]);
    let cleanup = keys(cluster, &["new", "cleanup", "--scope", "list,delete", "--bucket", "carts"]);
    admin(cluster, "bucket set carts --ttl-s 1d");
    admin(cluster, "put carts alice 1");
    everywhere(cluster, &cleanup, true);
    for (key, scope) in [(&cleanup, "'admin'"), (&lister, "'delete'")] {
        for option in ["--yes", "--dry-run"] {
            let (code, said) = run(cluster, key, &format!("bucket delete carts {option}"));
            assert!(
                code == 1 && said.contains("nothing was deleted") && said.contains(scope),
                "{said}"
            );
        }
    }
    assert_eq!(admin(cluster, "list carts"), "alice\n");
    assert_eq!(run(cluster, &cleanup, "delete carts --all --yes").0, 0);
    await_audit(cluster, "cleanup", "carts", "began: POST /v1/batch");
}

fn workers_are_paused(cluster: &Cluster) {
    assert_eq!(send(cluster, 1, "POST", "/v1/anti-entropy/pause", r#"{"node":"host-2"}"#), 400);
    assert_eq!(run(cluster, &cluster.admin_key(), "anti-entropy pause --node typo").0, 3);
    for (line, paused) in [("pause --node host-2", 1), ("pause", 3), ("resume", 0)] {
        admin(cluster, &format!("anti-entropy {line}"));
        eventually(line, || document(cluster, "anti-entropy")["paused"] == paused);
    }
}
