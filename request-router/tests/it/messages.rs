//! Operations on their way to coordinators: many in one message.

use std::sync::atomic::Ordering;

use crate::support::{Cluster, Mode, SLOW_KEY, request};

/// The statuses of a batch with one operation on each key.
fn batch(cluster: &Cluster, op: &str, keys: &[String], timeout_ms: u32) -> Vec<u64> {
    let value = if op == "put" { r#","value":"v""# } else { "" };
    let line = |key| format!("{{\"op\":\"{op}\",\"bucket\":\"b\",\"key\":\"{key}\"{value}}}\n");
    let body = keys.iter().map(line).collect::<Vec<_>>().concat();
    let path = format!("/v1/batch?timeout_ms={timeout_ms}");
    let answer = request(cluster.router, "POST", &path, &[], body.as_bytes());
    let status = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["status"].as_u64();
    answer.text().lines().map(|line| status(line).unwrap()).collect()
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|key| key.to_string()).collect()
}

fn messages(cluster: &Cluster) -> usize {
    cluster.nodes.iter().map(|node| node.messages.load(Ordering::Relaxed)).sum()
}

#[test]
fn operations_that_arrive_together_share_messages() {
    let cluster = Cluster::start(3);
    assert_eq!(batch(&cluster, "put", &keys(500), 60_000), [204; 500]);
    assert_eq!(batch(&cluster, "get", &keys(500), 60_000), [200; 500]);
    assert!(messages(&cluster) < cluster.coordinated(), "{} messages", messages(&cluster));
}

#[test]
#[ignore = "slow: `just test-full`"]
fn an_operation_without_an_answer_holds_up_no_other() {
    let cluster = Cluster::start(1);
    let keys = [vec![SLOW_KEY.to_owned()], keys(20)].concat();
    let path = |key: &String| format!("/v1/kv/b/{key}");
    keys[1..].iter().for_each(|key| assert_eq!(cluster.put(&path(key), &[], b"v").status, 204));
    assert_eq!(batch(&cluster, "get", &keys, 6_000), [&[504][..], &[200; 20]].concat());
}

/// The router cannot know what became of the first copy of the message.
#[test]
fn the_refusal_of_a_resent_write_leaves_its_outcome_unknown() {
    let cluster = Cluster::start(1);
    let put = || cluster.put("/v1/kv/b/k?timeout_ms=60000", &[], b"v");
    // A message is sent again only if it has met a connection of an earlier one.
    let is_resent = |_| {
        cluster.set_all(&Mode::Work);
        assert_eq!(put().status, 204);
        cluster.set_all(&Mode::HangUpThenRefuse);
        let refusal = put().json();
        assert_eq!(refusal["outcome"], "unknown", "{refusal}");
        refusal["code"] == "overloaded"
    };
    assert!((0..100).any(is_resent));
    assert_eq!(put().json()["outcome"], "not_applied", "the same refusal of a first copy");
}
