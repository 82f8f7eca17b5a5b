//! Operations on their way to coordinators: many in one message, or singly for earlier releases.

use std::sync::atomic::Ordering;

use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::versions::clock::record::{Content, Record};
use dynamo_core::versions::state::STATE_CONTENT_TYPE;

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
fn hosts_of_earlier_releases_get_single_requests() {
    let cluster = Cluster::start(3);
    // They have gone back, and the ring does not say so yet.
    cluster.set_all(&Mode::EarlierRelease);
    assert_eq!(batch(&cluster, "put", &keys(50), 60_000), [204; 50]);
    assert_eq!(cluster.shared.applied.load(Ordering::Relaxed), 50);
    let change = request(cluster.router, "POST", "/v1/kv/b/k", &[], br#"{"increment":1}"#);
    assert_eq!((change.status, change.json()["outcome"].as_str()), (501, Some("not_applied")));
    cluster.set_all(&Mode::Work);
    publish(&cluster, 2, |ring| ring.nodes.iter_mut().for_each(|node| node.reads_states = false));
    assert_eq!(batch(&cluster, "get", &keys(50), 60_000), [200; 50]);
    assert_eq!(messages(&cluster), 0);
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
        value.content_type = Some(STATE_CONTENT_TYPE.to_owned());
        *record = Record::new(record.clock().clone(), [sibling]);
    }
    assert_eq!(cluster.put("/v1/kv/b/plain", &[], b"v").status, 204);
    publish(&cluster, 2, |ring| ring.nodes[0].reads_states = false);
    let get = |path| request(cluster.router, "GET", path, &[], b"").status;
    assert_eq!((get("/v1/kv/b/map"), get("/v1/kv/b/plain")), (501, 200));
}

#[test]
fn a_change_waits_for_a_host_that_is_starting() {
    let cluster = Cluster::start(3);
    publish(&cluster, 2, |ring| (ring.nodes[0].reads_states, ring.nodes[0].holds) = (false, None));
    let change = |timeout_ms: u32| {
        let path = format!("/v1/kv/b/k?timeout_ms={timeout_ms}");
        request(cluster.router, "POST", &path, &[], br#"{"increment":1}"#).json()
    };
    assert_eq!(change(100)["detail"], "host-1 is starting");
    std::thread::scope(|threads| {
        let waiting = threads.spawn(|| change(60_000));
        std::thread::sleep(std::time::Duration::from_millis(300));
        publish(&cluster, 3, |_| {});
        assert_eq!(waiting.join().unwrap()["detail"], "only real nodes edit");
    });
}
