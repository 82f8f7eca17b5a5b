//! Buckets and hosts are listed with their sizes, while hosts go, crash and join. A key sees only
//! its own buckets.

use serde_json::{Value, json};
use tests::harness::{Cluster, Service, eventually};

use super::commands::complaint;
use super::scene::{scene, secure_scene};

fn get(cluster: &Cluster, target: &str) -> Value {
    cluster.http.get(&format!("{}{target}", cluster.router(1))).json()
}

fn write(cluster: &Cluster, method: &str, name: &str, body: &[u8]) {
    let separator = if name.contains('?') { '&' } else { '?' };
    let url = cluster.object(1, &format!("{name}{separator}w=all"));
    let answer = cluster.http.call(method, &url, &[], body);
    assert_eq!(answer.status, 204, "{name}: {}", answer.text());
}

/// Waits until the list is complete and has these names, objects and bytes.
fn await_list(cluster: &Cluster, what: &str, expected: &Value, silent: &[&str]) {
    eventually(what, || {
        let answer = get(cluster, "/v1/buckets");
        let list = answer["list"].as_array().into_iter().flatten();
        let rows: Value = list.map(|b| json!([b["bucket"], b["objects"], b["bytes"]])).collect();
        let is_whole = answer["complete"] == true && answer["counting"] == json!([]);
        is_whole && rows == *expected && answer["silent"] == json!(silent)
    });
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn buckets_are_counted_while_hosts_go_crash_and_join() {
    let cluster = &scene(3);
    let url = format!("{}/v1/buckets/pairs", cluster.router(1));
    let set = cluster.http.put(&url, "", "\u{feff}{\"n\":2,\"ttl_s\":\"2h\"}\n\n".as_bytes());
    assert_eq!(set.json()["props"]["ttl_s"], 7200);
    for index in 0..10 {
        write(cluster, "PUT", &format!("photos/{index}"), b"12345");
        write(cluster, "PUT", &format!("pairs/{index}"), b"12");
    }
    // In a bucket of their own: during a move, bytes are exact only if all objects have one size.
    write(cluster, "PUT", "twins/0", b"12345");
    write(cluster, "PUT", "twins/0", b"sibling");
    write(cluster, "DELETE", "photos/1", b"");
    write(cluster, "PUT", "brief/k?ttl_s=1s", b"v");
    write(cluster, "POST", "emptied/k", "\u{feff}{\"increment\":1}\n\n".as_bytes());
    write(cluster, "DELETE", "emptied/k", b"");
    let expected = &json!([["pairs", 10, 20], ["photos", 9, 45], ["twins", 1, 12]]);
    await_list(cluster, "the buckets are counted", expected, &[]);

    let page = get(cluster, "/v1/kv/twins?details&limit=1");
    let first = &page["details"][0];
    assert_eq!(json!([first["key"], first["siblings"], first["bytes"]]), json!(["0", 2, 12]));
    assert!(first["last_modified"].is_string() && first["expires_at"].is_null(), "{page}");
    assert_eq!(first["stored_bytes"], 12, "{page}");
    let url = cluster.object(1, "pairs?details");
    let lines = cluster.http.call("GET", &url, &[("accept", "application/x-ndjson")], b"").text();
    assert_eq!(lines.lines().filter(|line| line.contains("expires_at")).count(), 10, "{lines}");
    eventually("the hosts have all copies", || {
        let hosts = get(cluster, "/v1/cluster/hosts");
        let hosts = hosts["nodes"].as_array().unwrap().iter();
        let objects: Option<u64> = hosts.map(|host| host["report"]["objects"].as_u64()).sum();
        // Third copies of the pairs may be there until the new N has taken effect.
        objects.is_some_and(|objects| (2 * 10 + 3 * 10..=3 * 20).contains(&objects))
    });

    cluster.kill(3, Service::Storage);
    await_list(cluster, "two hosts suffice", expected, &["host-3"]);
    cluster.revive(3, Service::Storage);
    await_list(cluster, "the crashed host has counted", expected, &[]);

    let data = cluster.data().display().to_string();
    cluster.atoll_ok(&["dev", "add-host", "--data", &data]);
    eventually("the candidate is staged", || {
        cluster.atoll(&["stage", "join", "host-4"]).status.success()
    });
    eventually("the plan is committed", || {
        let plan = get(cluster, "/v1/cluster/plan");
        plan["plan"].as_str().is_some_and(|plan| cluster.atoll(&["commit", plan]).status.success())
    });
    await_list(cluster, "the counts stay while partitions move", expected, &[]);
}

#[test]
fn a_key_sees_only_its_own_buckets() {
    let cluster = &secure_scene(1);
    let file = cluster.data().join("keys.json").display().to_string();
    let new = ["keys", "new", "app", "--scope", "read", "--bucket", "mine*", "--file", &file];
    let (app, admin) = (cluster.atoll_ok(&new), cluster.admin_key());
    let call = |key: &str, method: &str, target: &str, body: &str| {
        let (url, key) =
            (format!("{}{target}", cluster.router(1)), format!("Bearer {}", key.trim()));
        cluster.http.call(method, &url, &[("authorization", &key)], body.as_bytes())
    };
    for bucket in ["mine", "theirs"] {
        let set = call(&admin, "PUT", &format!("/v1/buckets/{bucket}-set"), r#"{"n":1}"#);
        let put = call(&admin, "PUT", &format!("/v1/kv/{bucket}-used/k"), "v");
        assert_eq!((set.status, put.status), (200, 204), "{}", put.text());
    }
    for (target, name) in [("/v1/buckets", "used"), ("/v1/buckets", "set"), ("/v1/ring", "set")] {
        eventually("each key sees its buckets", || {
            call(&admin, "GET", target, "").text().contains(&format!("theirs-{name}"))
                && call(&app, "GET", target, "").text().contains(&format!("mine-{name}"))
        });
        assert!(!call(&app, "GET", target, "").text().contains("theirs"), "{target}");
    }
}

#[test]
fn bucket_set_warns_of_expired_cursors_and_needs_a_majority_or_force() {
    let cluster = scene(3);
    let set = |options: &[&str]| {
        let (code, warnings) =
            complaint(&cluster, &[&["bucket", "set", "b"], options].concat(), "");
        assert_eq!(code, 0, "{warnings}");
        warnings
    };
    assert!(!set(&["--delete-wins", "--feed-s", "1h"]).contains("cursors"));
    assert!(set(&["--feed-s", "2h"]).contains("cursors"));
    eventually("host 1 has the change", || get(&cluster, "/v1/buckets/b")["feed_s"] == 7200);
    cluster.kill(2, Service::Membership);
    cluster.kill(3, Service::Membership);
    for change in [&["bucket", "set", "b", "--ttl-s", "1m"][..], &["bucket", "reset", "b"]] {
        let (code, said) = complaint(&cluster, change, "");
        assert!(code == 75 && said.contains("--force"), "{said}");
    }
    let url = format!("{}/v1/buckets/b", cluster.router(1));
    assert_eq!(cluster.http.put(&url, "", br#"{"ttl_s":60}"#).status, 503);
    let warnings = set(&["--ttl-s", "1m", "--force"]);
    assert!(warnings.contains("not a majority") && !warnings.contains("cursors"), "{warnings}");
    let bucket = get(&cluster, "/v1/buckets/b");
    let found = json!([bucket["props"]["ttl_s"], bucket["delete_wins"], bucket["feed_s"]]);
    assert_eq!(found, json!([60, true, 7200]));
    cluster.atoll_ok(&["bucket", "reset", "b", "--force"]);
    assert_eq!(get(&cluster, "/v1/buckets/b")["own"], false);
}
