//! Operations on their way to coordinators: many in one message.

use std::sync::atomic::Ordering;

use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::versions::crdt::CRDT_CONTENT_TYPE;
use dynamo_core::versions::record::{Content, Record};

use crate::support::{Cluster, Mode, SLOW_KEY, request, snapshot};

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

/// Publishes the ring after `edit`, and waits until the router has it.
fn publish(cluster: &Cluster, number: u64, edit: impl FnOnce(&mut RingSnapshot)) {
    let members: Vec<_> = cluster.nodes.iter().map(|node| (node.id, node.address)).collect();
    let mut ring = snapshot(number, &members);
    edit(&mut ring);
    cluster.agent.publish(&ring);
    while !cluster.get("/v1/ring").text().contains(&format!("\"{number}-")) {
        std::thread::yield_now();
    }
}

#[test]
fn operations_that_arrive_together_share_messages() {
    let cluster = Cluster::start(3);
    assert_eq!(batch(&cluster, "put", &keys(500), 60_000), [204; 500]);
    assert_eq!(batch(&cluster, "get", &keys(500), 60_000), [200; 500]);
    assert!(messages(&cluster) < cluster.coordinated(), "{} messages", messages(&cluster));
}

#[test]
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

#[test]
fn hosts_that_are_too_old_coordinate_nothing() {
    let cluster = Cluster::start(3);
    cluster.nodes[0].set(Mode::EarlierRelease);
    assert_eq!(batch(&cluster, "put", &keys(3), 60_000), [204; 3]);
    assert_eq!(cluster.shared.applied.load(Ordering::Relaxed), 3);
    cluster.set_all(&Mode::EarlierRelease);
    let put = cluster.put("/v1/kv/b/k?timeout_ms=60000", &[], b"v");
    assert_eq!((put.status, put.json()["outcome"].as_str()), (503, Some("not_applied")));
    assert!(put.text().contains("older than build 0ca4924"), "{}", put.text());
}

/// Regression: a coordinator that could not read a map returned its stored bytes, and the client got
/// them with 200.
#[test]
fn undecoded_bytes_of_an_outdated_coordinator_are_refused() {
    let cluster = Cluster::start(1);
    assert_eq!(cluster.put("/v1/kv/b/map", &[], b"opaque").status, 204);
    for record in cluster.shared.records.lock().unwrap().values_mut() {
        let mut sibling = record.siblings().next().unwrap().clone();
        let Content::Value(value) = &mut sibling.content else { panic!("a value was put") };
        value.content_type = Some(CRDT_CONTENT_TYPE.to_owned());
        *record = Record::new(record.clock().clone(), [sibling]);
    }
    assert_eq!(cluster.put("/v1/kv/b/plain", &[], b"v").status, 204);
    publish(&cluster, 2, |ring| ring.nodes[0].reads_states = false);
    let get = |path| request(cluster.router, "GET", path, &[], b"").status;
    assert_eq!((get("/v1/kv/b/map"), get("/v1/kv/b/plain")), (501, 200));
}

#[test]
fn a_host_that_is_too_old_blocks_changes_and_one_that_is_starting_does_not() {
    let cluster = Cluster::start(3);
    let change = || request(cluster.router, "POST", "/v1/kv/b/k", &[], br#"{"increment":1}"#);
    publish(&cluster, 2, |ring| (ring.nodes[0].reads_states, ring.nodes[0].holds) = (false, None));
    assert_eq!(change().json()["detail"], "only real nodes edit");
    publish(&cluster, 3, |ring| ring.nodes[0].reads_states = false);
    let refused = change();
    assert_eq!((refused.status, refused.json()["outcome"].as_str()), (501, Some("not_applied")));
    assert!(refused.text().contains("host-1 runs a release older"), "{}", refused.text());
}
