//! Objects with all nodes up.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::params::{BucketProps, Durability, Reconciliation};
use dynamo_core::ring::RingVersion;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::{Minted, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::messages::coordinate::{COORDINATE_GET_PATH, Condition};
use dynamo_core::versions::messages::replica::ReplicaResult;
use dynamo_core::versions::record::{Content, Record, Value};
use http::{HeaderMap, Method};
use service_kit::http::error::ErrorCode;
use service_kit::time::Clock;
use storage_node::api::replica_json::ReplicaDocument;
use storage_node::api::status::{PingDocument, StoreDocument};
use test_support::wait::eventually;

use crate::client::{Ask, Client, r, w, with};
use crate::cluster::{Cluster, node, number};

#[tokio::test(flavor = "multi_thread")]
async fn what_was_put_is_read_at_every_coordinator() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(1);
    let put = client.put(cluster.address(1), "k", "v", Ask::default()).await.unwrap();
    assert_eq!((put.evidence.asked, put.evidence.n, put.evidence.coordinator), (2, 3, node(1)));
    assert!(put.evidence.acks >= 2 && !put.replayed);
    for id in 1..=3 {
        let read = client.get(cluster.address(id), "k", Ask::default()).await.unwrap();
        assert_eq!(read.texts(), ["v"]);
        let sibling = &read.answer.versions.siblings[0];
        assert_eq!(sibling.content_type.as_deref(), Some("text/plain"));
        assert_eq!(sibling.meta, [("of".to_owned(), "test".to_owned())]);
        client.until_replica(cluster.address(id), "k", &["v"]).await;
    }
    let absent = client.get(cluster.address(2), "nothing", Ask::default()).await.unwrap();
    assert_eq!(absent.answer.versions.context, None);
    assert!(!absent.answer.versions.deleted);
    assert_eq!(absent.answer.evidence.acks, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn siblings_contexts_and_deletes() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(2);
    let at = |id| cluster.address(id);
    client.put(at(1), "k", "a", Ask::default()).await.unwrap();
    client.put(at(2), "k", "b", Ask::default()).await.unwrap();
    let read = client.get(at(3), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["a", "b"], "two blind writes are siblings");
    let merged = client.put(at(2), "k", "a+b", with(read.context())).await.unwrap();
    assert_eq!(client.get(at(1), "k", Ask::default()).await.unwrap().texts(), ["a+b"]);
    // The context of a put covers what the client saw and its own write.
    let next = client.put(at(3), "k", "c", with(merged.versions.context)).await.unwrap();
    assert_eq!(client.get(at(2), "k", Ask::default()).await.unwrap().texts(), ["c"]);
    // A delete with an older context spares a write that the client had not seen.
    client.put(at(1), "k", "unseen", Ask::default()).await.unwrap();
    client.delete(at(2), "k", with(next.versions.context)).await.unwrap();
    assert_eq!(client.get(at(3), "k", Ask::default()).await.unwrap().texts(), ["unseen"]);
    // A delete without context removes all versions that the coordinator sees.
    for id in [1, 2] {
        client.delete(at(id), "k", Ask::default()).await.unwrap();
        let gone = client.get(at(3), "k", Ask::default()).await.unwrap();
        assert!(gone.answer.versions.deleted && gone.values.is_empty());
        assert!(gone.answer.versions.context.is_some());
    }
    let foreign = client.put(at(1), "other", "x", with(read.context())).await.unwrap_err();
    assert_eq!(foreign.code(), ErrorCode::BadContext, "contexts are bound to their key");
}

/// With one node, neither a hint nor a repair can make up for a loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_merge_keeps_the_siblings_of_both_sides() {
    let cluster = Cluster::start(1).await;
    let client = Client::new(11);
    let (at, ring) = (cluster.address(1), cluster.agents.view().version());
    client.put(at, "k", "own", w(1)).await.unwrap();
    client.merge_record(at, "k", put_of_a_stranger(PutId(1)).delta, None, ring).await;
    assert_eq!(client.replica(at, "k").await, ["own", "v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_get_needs_as_many_replicas_as_r_says() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(12);
    let at = cluster.address(1);
    client.put(at, "k", "v", w(3)).await.unwrap();
    for running in [3, 2, 1] {
        let read = client.get(at, "k", r(running)).await.unwrap();
        assert_eq!((read.answer.evidence.asked, read.answer.evidence.acks), (running, running));
        if running > 1 {
            cluster.kill(running.into()).await;
            let refused = client.get(at, "k", r(running)).await.unwrap_err();
            assert_eq!(refused.code(), ErrorCode::QuorumUnavailable);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_put_keeps_its_first_dot() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(3);
    let retry = Ask { put_id: Some(PutId(77)), ..Ask::default() };
    let first = client.put(cluster.address(1), "k", "v", retry.clone()).await.unwrap();
    let again = client.put(cluster.address(1), "k", "v", retry.clone()).await.unwrap();
    assert!(!first.replayed && again.replayed);
    // The same after the sibling was superseded.
    let next = with(first.versions.context);
    client.put(cluster.address(1), "k", "w", next).await.unwrap();
    let late = client.put(cluster.address(1), "k", "v", retry.clone()).await.unwrap();
    assert!(late.replayed);
    let read = client.get(cluster.address(2), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["w"]);
    let other = client.put(cluster.address(1), "k", "other", retry.clone()).await.unwrap_err();
    assert_eq!(other.code(), ErrorCode::IdempotencyMismatch);
    // A retry at another coordinator does not make a second version.
    client.put(cluster.address(1), "two", "v", retry.clone()).await.unwrap();
    client.put(cluster.address(2), "two", "v", retry).await.unwrap();
    let read = client.get(cluster.address(3), "two", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["v"]);
}

/// The put of "v" with this id by a coordinator outside of the cluster.
fn put_of_a_stranger(put_id: PutId) -> Minted {
    let content = Content::Value(Value {
        bytes: Bytes::from_static(b"v"),
        content_type: Some("text/plain".to_owned()),
        meta: vec![("of".to_owned(), "test".to_owned())],
        expires_at: None,
    });
    let reconciliation = Reconciliation::Siblings;
    let command = PutCommand { reconciliation, ..PutCommand::new(put_id, content) };
    let mut stranger = Actor::restarted(node(9), 0);
    let now = Clock::system().wall();
    coordinate_put(&Record::default(), &command, &mut stranger, now).unwrap()
}

/// Regression: the first attempt reached one coordinator, which could not answer in time. Another
/// coordinator minted a second dot for the same put. That version came back after the first had
/// been superseded.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_put_finds_the_version_of_its_first_attempt() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(5);
    let put_id = PutId(78);
    let first = put_of_a_stranger(put_id);
    let ping: PingDocument = client.json(cluster.address(1), "/v1/ping").await.unwrap();
    for key in ["silent", "said"] {
        let (record, ring) = (first.delta.clone(), ping.ring.unwrap());
        let merged = client.merge_record(cluster.address(1), key, record, None, ring).await;
        assert_eq!(merged, ReplicaResult::Merged);
    }
    let silent = Ask { put_id: Some(put_id), ..Ask::default() };
    let said = Ask { repeated: true, ..silent.clone() };
    assert!(!client.put(cluster.address(2), "silent", "v", silent).await.unwrap().replayed);
    assert!(client.put(cluster.address(2), "said", "v", said).await.unwrap().replayed);
    assert!(cluster.metric(2, "atoll_puts_repeated_total") > 0.0);
}

/// Regression: an attempt arrived late, after another coordinator had superseded the put. It made a
/// version that appeared beside the newer one.
#[tokio::test(flavor = "multi_thread")]
async fn late_put_does_not_bring_back_a_superseded_version() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(6);
    let put_id = PutId(79);
    let first = put_of_a_stranger(put_id);
    let ping: PingDocument = client.json(cluster.address(1), "/v1/ping").await.unwrap();
    let late = || Ask { put_id: Some(put_id), ..Ask::default() };
    let attempts = [
        ("repeated", Ask { repeated: true, ..late() }),
        ("slow", Ask { sent_ago: Some(Duration::from_secs(2)), ..late() }),
        // This one may mint a second version, because nothing tells the coordinator to ask the
        // others. They know that the put was superseded.
        ("unaware", late()),
    ];
    for (key, ask) in attempts {
        let (record, ring) = (first.delta.clone(), ping.ring.unwrap());
        let merged = client.merge_record(cluster.address(1), key, record, None, ring).await;
        assert_eq!(merged, ReplicaResult::Merged);
        let seen = client.get(cluster.address(1), key, Ask::default()).await.unwrap();
        assert_eq!(seen.texts(), ["v"], "{key}");
        client.put(cluster.address(1), key, "w", with(seen.context())).await.unwrap();
        let asks = ask.repeated || ask.sent_ago.is_some();
        let again = client.put(cluster.address(2), key, "v", ask).await.unwrap();
        assert!(again.replayed || !asks, "{key}");
        // Read repair removes the second version.
        let read = client.get(cluster.address(1), key, r(3)).await.unwrap();
        assert_eq!(read.texts(), ["w"], "{key}");
        for number in 1..=3 {
            client.until_replica(cluster.address(number), key, &["w"]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_are_checked_against_a_read_quorum() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(4);
    let on = |condition| Ask { condition: Some(condition), ..Ask::default() };
    let (one, two) = (cluster.address(1), cluster.address(2));
    let refused = client.put(one, "k", "v", on(Condition::Exists)).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::PreconditionFailed);
    client.put(one, "k", "v", on(Condition::Absent)).await.unwrap();
    let refused = client.put(two, "k", "w", on(Condition::Absent)).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::PreconditionFailed);
    let read = client.get(two, "k", Ask::default()).await.unwrap();
    let tag = read.answer.versions.etag.clone().unwrap();
    let matches = Condition::Matches(vec![tag]);
    let ask = Ask { condition: Some(matches.clone()), ..with(read.context()) };
    client.put(two, "k", "w", ask).await.unwrap();
    let refused = client.put(two, "k", "x", on(matches)).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::PreconditionFailed);
    assert_eq!(client.get(one, "k", Ask::default()).await.unwrap().texts(), ["w"]);
}

/// Regression: a conditional put had been applied and then superseded. When its client tried it
/// again, it was refused with 412, as if it had never been applied.
#[tokio::test(flavor = "multi_thread")]
async fn a_retry_of_a_conditional_put_is_answered_as_the_first_attempt_was() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(44);
    let one = cluster.address(1);
    client.put(one, "k", "u", w(3)).await.unwrap();
    let read = client.get(one, "k", Ask::default()).await.unwrap();
    let condition = Some(Condition::Matches(vec![read.answer.versions.etag.clone().unwrap()]));
    let put_id = Some(PutId(80));
    let again = || Ask { condition: condition.clone(), put_id, ..with(read.context()) };
    let first = client.put(one, "k", "v", Ask { w: w(3).w, ..again() }).await.unwrap();
    assert!(!first.replayed);
    let seen = Ask { w: w(3).w, ..with(first.versions.context) };
    client.put(one, "k", "w", seen).await.unwrap();
    // At the same coordinator, and at the nodes that received the put as replicas.
    for id in 1..=3 {
        let retried = client.put(cluster.address(id), "k", "v", again()).await.unwrap();
        assert!(retried.replayed, "{id}");
        let other = client.put(cluster.address(id), "k", "x", again()).await.unwrap_err();
        assert_eq!(other.code(), ErrorCode::IdempotencyMismatch, "{id}");
        let another = Ask { put_id: None, ..again() };
        let refused = client.put(cluster.address(id), "k", "v", another).await.unwrap_err();
        assert_eq!(refused.code(), ErrorCode::PreconditionFailed, "{id}");
        let found = client.get(cluster.address(id), "k", r(3)).await.unwrap();
        assert_eq!(found.texts(), ["w"], "{id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_the_memory_and_the_window_of_idempotency_keys() {
    let cluster = Cluster::start(3).await;
    assert_eq!(cluster.metric(2, "atoll_idempotency_window_seconds"), 600.0);
    assert_eq!(cluster.metric(2, "atoll_idempotency_bytes"), 0.0);
    Client::new(5).put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    eventually("a replica counts the put", async || {
        cluster.metric(2, "atoll_idempotency_bytes") > 0.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_siblings_are_refused_with_the_context_that_resolves_them() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(5);
    let at = cluster.address(1);
    for number in 0..100 {
        client.put(at, "k", &number.to_string(), Ask::default()).await.unwrap();
    }
    let refused = client.put(at, "k", "one more", Ask::default()).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::TooManySiblings);
    assert!(cluster.metric(1, "atoll_siblings_warned_total") >= 1.0);
    let read = client.get(at, "k", Ask::default()).await.unwrap();
    assert_eq!(read.values.len(), 100);
    client.put(at, "k", "all", with(read.context())).await.unwrap();
    assert_eq!(client.get(at, "k", Ask::default()).await.unwrap().texts(), ["all"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn return_body_explain_and_buckets() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(6);
    let at = cluster.address(1);
    client.put(at, "k", "a", Ask::default()).await.unwrap();
    let ask = Ask { return_body: true, ..w(3) };
    let put = client.put(at, "k", "b", ask).await.unwrap();
    assert_eq!(put.versions.siblings.len(), 2);
    let ask = Ask { explain: true, ..Ask::default() };
    let read = client.get(at, "k", ask).await.unwrap();
    assert_eq!(read.answer.replicas.len(), 3);
    assert!(read.answer.replicas.iter().all(|r| r.result == "record" && r.holds));

    let props = BucketProps { reconciliation: Reconciliation::Lww, ..BucketProps::default() };
    cluster.set_bucket(props).await;
    client.put(at, "lww", "first", Ask::default()).await.unwrap();
    client.put(at, "lww", "second", Ask::default()).await.unwrap();
    assert_eq!(client.get(at, "lww", Ask::default()).await.unwrap().texts(), ["second"]);
    let ask = Ask { durability: Some(Durability::Buffered), ..Ask::default() };
    let put = client.put(at, "soft", "v", ask).await.unwrap();
    assert_eq!(put.evidence.durability, Durability::Buffered);
    assert_eq!(client.get(at, "soft", Ask::default()).await.unwrap().texts(), ["v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_outside_the_list_does_not_coordinate() {
    let cluster = Cluster::start(5).await;
    let client = Client::new(7);
    let key = cluster.key_of(1);
    let outsider = number(cluster.replicas(&key).fallbacks[0]);
    let refused =
        client.put(cluster.address(outsider), &key, "v", Ask::default()).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NotOwner);
    // The sender chose this fallback under the same ring, because it sees the primaries down. So
    // the fallback coordinates.
    let ask = Ask { ring: Some(cluster.agents.view().version()), ..Ask::default() };
    client.put(cluster.address(outsider), &key, "v", ask).await.unwrap();
    // The quorum of the put had a fallback, so that of a get need not overlap it.
    for owner in cluster.replicas(&key).owners {
        client.until_replica(cluster.address(number(owner)), &key, &["v"]).await;
    }
    let read = client.get(cluster.address(outsider), &key, Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["v"], "a get may be coordinated anywhere");
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_read_and_write_a_replica_as_json() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(8);
    let put = client.put(cluster.address(1), "a/b c", "v", w(3)).await.unwrap();
    assert!(put.evidence.acks >= 2);
    client.until_replica(cluster.address(2), "a/b%20c", &["v"]).await;
    let path = "/v1/replica/kv/b/a/b%20c";
    let document: ReplicaDocument = client.json(cluster.address(2), path).await.unwrap();
    assert_eq!(document.values_base64, ["dg=="]);
    assert!(document.holds);
    let mut headers = HeaderMap::new();
    headers.insert("content-type", "application/json".parse().unwrap());
    let body = Bytes::from(serde_json::to_vec(&document).unwrap());
    let other = "/v1/replica/kv/b/copy";
    client
        .call(cluster.address(3), Method::PUT, other, headers, body, TIMEOUT_MS_MAX)
        .await
        .unwrap();
    assert_eq!(client.replica(cluster.address(3), "copy").await, ["v"]);
    let missing = client.json::<ReplicaDocument>(cluster.address(3), "/v1/replica/kv/b/none").await;
    assert_eq!(missing.unwrap_err().code(), ErrorCode::NotFound);
    let ping: PingDocument = client.json(cluster.address(3), "/v1/ping").await.unwrap();
    assert_eq!((ping.node, ping.store.as_str()), (node(3), "healthy"));
    let store: StoreDocument = client.json(cluster.address(3), "/v1/store").await.unwrap();
    assert_eq!(store.records, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_messages_are_refused() {
    let cluster = Cluster::start(1).await;
    let client = Client::new(9);
    let bodies: [&'static [u8]; 3] = [b"", b"ATF1\xff\xff\xff\xff", b"ATF1\0\0\0\x02{}"];
    for body in bodies {
        let body = Bytes::from_static(body);
        let headers = HeaderMap::new();
        let refused = client
            .call(
                cluster.address(1),
                Method::POST,
                COORDINATE_GET_PATH,
                headers,
                body,
                TIMEOUT_MS_MAX,
            )
            .await
            .unwrap_err();
        assert_eq!(refused.code(), ErrorCode::BadFrame);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_repairs_stale_replicas() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(10);
    client.put(cluster.address(1), "source", "v", w(3)).await.unwrap();
    let path = "/v1/replica/kv/b/";
    let document: ReplicaDocument =
        client.json(cluster.address(1), &format!("{path}source")).await.unwrap();
    // Only one replica gets the record.
    let body = Bytes::from(serde_json::to_vec(&document).unwrap());
    let mut headers = HeaderMap::new();
    headers.insert("content-type", "application/json".parse().unwrap());
    let to = cluster.address(3);
    client
        .call(to, Method::PUT, &format!("{path}stale"), headers, body, TIMEOUT_MS_MAX)
        .await
        .unwrap();
    let read = client.get(cluster.address(1), "stale", r(3)).await.unwrap();
    assert_eq!(read.texts(), ["v"]);
    for id in 1..=3 {
        client.until_replica(cluster.address(id), "stale", &["v"]).await;
    }
    let repairs = || cluster.metric(1, "atoll_read_repairs_total");
    eventually("the repairs are counted", async || repairs() >= 2.0).await;
    assert_eq!(repairs(), 2.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_hold_for_clients_that_come_directly() {
    let cluster = Cluster::start_with(3, |config| config.limits.value_bytes = 1_000).await;
    let client = Client::new(41);
    let at = cluster.address(1);
    let large = client.put(at, "k", &"x".repeat(1_001), Ask::default()).await.unwrap_err();
    assert_eq!(large.code(), ErrorCode::PayloadTooLarge);
    client.put(at, "k", &"x".repeat(1_000), Ask::default()).await.unwrap();
    let more_than_n = client.put(at, "k", "v", w(4)).await.unwrap_err();
    assert_eq!(more_than_n.code(), ErrorCode::BadParameter);
    // Records carry dots, so only nodes may send them.
    let stranger = client.replica_write_without_identity(at, "k").await;
    assert_eq!(stranger, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_may_let_its_values_expire() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(42);
    cluster.set_bucket(BucketProps { ttl_s: 1, ..BucketProps::default() }).await;
    client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    eventually("it expires", async || {
        client.get(cluster.address(2), "k", r(3)).await.unwrap().answer.versions.deleted
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn value_keeps_the_expiry_that_its_writer_has_read_unless_the_bucket_renews_it() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(44);
    let at = cluster.address(1);
    let in_2096 = Some(WallMs(4_000_000_000_000));
    let keeping = || Ask { kept_expires_at: in_2096, ..w(3) };
    let expiry = async |key: &str| {
        client.get(at, key, r(3)).await.unwrap().answer.versions.siblings[0].expires_at
    };
    client.put(at, "kept", "v", keeping()).await.unwrap();
    assert_eq!(expiry("kept").await, in_2096);

    cluster.set_bucket(BucketProps { ttl_s: 3600, ..BucketProps::default() }).await;
    client.put(at, "renewed", "v", keeping()).await.unwrap();
    assert!(expiry("renewed").await < in_2096);
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_refuses_merges_for_keys_of_other_nodes() {
    let cluster = Cluster::start(5).await;
    let client = Client::new(43);
    let key = cluster.key_of(1);
    let outsider = cluster.address(number(cluster.replicas(&key).fallbacks[1]));
    let current = cluster.agents.view().version();
    let older = RingVersion { number: 0, ..current };
    let refused = |code: ErrorCode| ReplicaResult::Refused { code: code.as_str().to_owned() };
    let result = client.merge(outsider, &key, None, older).await;
    assert_eq!(result, refused(ErrorCode::NotOwner), "an old ring, and not ours");
    let result = client.merge(outsider, &key, None, current).await;
    assert_eq!(result, refused(ErrorCode::NotOwner), "our ring, and not ours");
    let newer = RingVersion { number: current.number + 1, ..current };
    let result = client.merge(outsider, &key, None, newer).await;
    assert_eq!(result, ReplicaResult::Merged, "the sender may know better");
    assert_eq!(client.merge(cluster.address(1), &key, None, older).await, ReplicaResult::Merged);
    let nobody = Some(node(99));
    let result = client.merge(outsider, &key, nobody, current).await;
    assert_eq!(result, refused(ErrorCode::Gone), "a hint for a node that is not there");
}
