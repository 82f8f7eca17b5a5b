//! Change feeds and listings with values, through HTTP and the CLI, which uses the Rust client.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tests::harness::{Cluster, Service, eventually};

use super::scene::scene;

fn write(cluster: &Cluster, method: &str, target: &str, body: &str) {
    let response = cluster.http.call(method, &cluster.object(1, target), &[], body.as_bytes());
    assert_eq!(response.status, 204, "{}", response.text());
}

fn get(cluster: &Cluster, target: &str) -> Value {
    cluster.http.get(&format!("{}/v1/{target}", cluster.router(1))).json()
}

fn lines(text: &[u8]) -> Vec<Value> {
    serde_json::Deserializer::from_slice(text).into_iter().map(Result::unwrap).collect()
}

#[test]
fn a_consumer_follows_a_bucket_and_listings_have_values() {
    let cluster = &scene(3);
    listings_have_values_in_both_directions(cluster);
    write(cluster, "PUT", "carts/old", "before");
    assert_eq!(get(cluster, "feeds/carts?cursor=")["code"], "feed_disabled");
    cluster.atoll_ok(&["bucket", "set", "carts", "--feed-s", "1h"]);
    let (file, mut copy) = (cluster.data().join("cursor").display().to_string(), BTreeMap::new());
    let command = ["feed", "carts", "--once", "--cursor-file", &file];
    let mut follow = |expected: Value| {
        eventually(&format!("the copy is {expected}"), || {
            for change in lines(&cluster.atoll(&command).stdout) {
                let state =
                    change.get("value").or(change.get("expired")).unwrap_or(&change["status"]);
                copy.insert(change["key"].as_str().unwrap().to_owned(), state.clone());
            }
            json!(copy) == expected
        });
    };
    write(cluster, "PUT", "carts/a%20b", "one");
    write(cluster, "POST", "carts/crdt", r#"{"increment":2}"#);
    follow(json!({"old": "before", "a%20b": "one", "crdt": "2"}));

    cluster.kill(3, Service::Storage);
    cluster.atoll_ok(&["bucket", "set", "carts", "--ttl-s", "1d"]);
    write(cluster, "PUT", "carts/a%20b", "two");
    write(cluster, "DELETE", "carts/old", "");
    write(cluster, "PATCH", "carts/crdt?ttl_s=3", "");
    write(cluster, "PUT", "carts/brief?ttl_s=1", "x");
    follow(json!({"old": 404, "a%20b": 300, "crdt": true, "brief": true}));

    let cursor = std::fs::read_to_string(&file).unwrap();
    let code =
        |query: &str| get(cluster, &format!("feeds/{query}{}", cursor.trim()))["code"].clone();
    for query in ["carts?cursor=A", "carts?shard=1/2&cursor=", "orders?cursor="] {
        assert_eq!(code(query), "bad_parameter", "{query}");
    }
    cluster.kill(2, Service::Storage);
    assert_eq!(code("carts?cursor="), "quorum_unavailable");
    cluster.atoll_ok(&["bucket", "set", "carts", "--feed-s", "2h"]);
    eventually("the cursor expires", || cluster.atoll(&command).status.code() == Some(3));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), cursor);
}

fn listings_have_values_in_both_directions(cluster: &Cluster) {
    for key in ["a/1", "a/2", "a/3", "a/4", "b/1"] {
        write(cluster, "PUT", &format!("orders/{key}"), key);
    }
    write(cluster, "DELETE", "orders/a/3?w=all", "");
    let page = get(cluster, "kv/orders?prefix=a/&reverse&values&limit=2");
    assert_eq!(
        (&page["keys"], &page["values"][1]["value"]),
        (&json!(["a/4", "a/2"]), &json!("a/2"))
    );
    let next = format!("kv/orders?prefix=a/&cursor={}", page["cursor"].as_str().expect("a cursor"));
    assert_eq!(get(cluster, &format!("{next}&reverse"))["keys"], json!(["a/1"]));
    assert_eq!(get(cluster, &next)["code"], "bad_parameter");
    let range = ["list", "orders", "--reverse", "--start", "a/2", "--end", "b/1"];
    assert_eq!(cluster.atoll_ok(&range), "a/4\na/2\n");
    let url = cluster.object(1, "orders?values&limit=1");
    let streamed =
        cluster.http.call("GET", &url, &[("accept", "application/x-ndjson")], b"").text();
    let listed = cluster.atoll_ok(&["list", "orders", "--values"]) + r#"{"done":true}"#;
    for all in [streamed, listed] {
        let values: Value =
            lines(all.as_bytes()).iter().map(|line| line["value"].clone()).collect();
        assert_eq!(values, json!(["a/1", "a/2", "a/4", "b/1", null]));
    }

    // In JSON, each of these bytes takes six.
    (0..3).for_each(|key| write(cluster, "PUT", &format!("large/{key}"), &"\x01".repeat(70_000)));
    let page = get(cluster, "kv/large?values");
    assert_eq!(page["keys"], json!(["0", "1"]));
    let next = format!("kv/large?cursor={}", page["cursor"].as_str().expect("a cursor"));
    assert_eq!(get(cluster, &next)["keys"], json!(["2"]));
}
