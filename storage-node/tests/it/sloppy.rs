//! Sloppy quorums: nodes that are gone, and nodes that never answer.

use std::time::Duration;

use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use service_kit::http::error::{ErrorCode, Outcome};
use test_support::wait::eventually;

use crate::client::{Ask, Client, r, w};
use crate::cluster::{Cluster, node, number};

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_stands_in_for_a_dead_primary() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(11);
    let key = cluster.key_of(1);
    let dead = number(cluster.replicas(&key).owners[2]);
    client.kill_known(&mut cluster, dead).await;
    let put = client.put(cluster.address(1), &key, "v", w(3)).await.unwrap();
    assert_eq!((put.evidence.acks, put.evidence.primaries, put.evidence.hinted), (3, 2, 1));
    let read = client.get(cluster.address(1), &key, r(3)).await.unwrap();
    assert_eq!(read.texts(), ["v"], "the hint answers reads");
    let strict = Ask { pw: Some(Quorum::Count(3)), ..w(3) };
    let refused = client.put(cluster.address(1), &key, "w", strict).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::QuorumUnavailable);
    // The dead node comes back and gets the writes that it missed.
    cluster.start_node(dead).await.unwrap();
    client.until_replica(cluster.address(dead), &key, &["v"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_is_enough_for_w_1_and_any_and_not_for_2() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(12);
    client.put(cluster.address(1), "k", "before", w(3)).await.unwrap();
    client.kill_known(&mut cluster, 2).await;
    client.kill_known(&mut cluster, 3).await;
    let at = cluster.address(1);
    let any = Ask { w: Some(WriteQuorum::Any), ..Ask::default() };
    client.put(at, "any", "v", any).await.unwrap();
    client.put(at, "one", "v", w(1)).await.unwrap();
    let half_the_deadline = Duration::from_millis(TIMEOUT_MS_MAX / 2);
    let refusal = tokio::time::timeout(half_the_deadline, client.put(at, "two", "v", w(2)));
    let refused = refusal.await.expect("refused at once, not at the deadline").unwrap_err();
    assert_eq!(refused.code(), ErrorCode::QuorumUnavailable);
    assert_eq!(refused.known_outcome(), Outcome::NotApplied);
    assert_eq!(client.replica(at, "two").await, Vec::<String>::new());
    assert_eq!(client.get(at, "one", r(1)).await.unwrap().texts(), ["v"]);
    // A delete reads the versions that it can reach, and works with one node too.
    client.delete(at, "one", w(1)).await.unwrap();
    assert!(client.get(at, "one", r(1)).await.unwrap().answer.versions.deleted);
    // One node without the key cannot prove that the key is absent.
    let unknown = client.get(at, "never", Ask::default()).await.unwrap_err();
    assert_eq!(unknown.status().as_u16(), 503);
    // No fallback was left, so the coordinator kept hints by reference for both nodes. It delivers
    // them now.
    cluster.start_node(2).await.unwrap();
    cluster.start_node(3).await.unwrap();
    for id in [2, 3] {
        client.until_replica(cluster.address(id), "any", &["v"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_coordinates_when_all_primaries_are_gone() {
    let mut cluster = Cluster::start(5).await;
    let client = Client::new(13);
    let key = cluster.key_of(2);
    let replicas = cluster.replicas(&key);
    let owners: Vec<usize> = replicas.owners.iter().map(|n| number(*n)).collect();
    for id in &owners {
        cluster.kill(*id).await;
    }
    let ring = Some(cluster.agents.view().version());
    let fallback = number(replicas.fallbacks[0]);
    let ask = Ask { ring, ..w(1) };
    client.put(cluster.address(fallback), &key, "v", ask).await.unwrap();
    for id in &owners {
        cluster.start_node(*id).await.unwrap();
    }
    for id in &owners {
        client.until_replica(cluster.address(*id), &key, &["v"]).await;
    }
    // The fallback is no owner of the key, so it does not keep the record.
    client.until_replica(cluster.address(fallback), &key, &[]).await;
    eventually("the drop is counted", async || {
        cluster.metric(fallback, "atoll_records_dropped_total") >= 1.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_never_answers_is_replaced_within_the_request() {
    let mut cluster = Cluster::start(5).await;
    let client = Client::new(14);
    let key = cluster.key_of(1);
    let replicas = cluster.replicas(&key);
    let zombie = number(replicas.owners[1]);
    let silent = cluster.silence(zombie).await;
    let silence = tokio::spawn(async move {
        let mut held = Vec::new();
        loop {
            held.push(silent.accept().await.unwrap());
        }
    });
    for round in 0..20 {
        let key = format!("{key}-{round}");
        let at = cluster.replicas(&key).owners.iter().map(|n| number(*n)).find(|n| *n != zombie);
        let at = cluster.address(at.unwrap());
        client.put(at, &key, "v", w(3)).await.unwrap();
        assert_eq!(client.get(at, &key, r(3)).await.unwrap().texts(), ["v"]);
    }
    silence.abort();
}

/// Regression: a host can get the address of another one, and names lead to the former host for a
/// while. A replica that got the messages of two nodes was counted as both.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_the_address_of_another_counts_once() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(18);
    cluster.mistake(3, 2).await;
    let at = cluster.address(1);
    assert_eq!(client.put(at, "k", "v", w(2)).await.unwrap().evidence.acks, 2);
    let refused = client.put(at, "all", "v", w(3)).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::QuorumUnavailable, "{refused}");
    let refused = client.get(at, "k", r(3)).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::QuorumUnavailable, "{refused}");
    assert!(cluster.metric(2, "atoll_peer_refused_total") >= 1.0);
    // The node is back at an address of its own, and gets the writes that it missed.
    cluster.start_node(3).await.unwrap();
    client.until_replica(cluster.address(3), "k", &["v"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_deadline_the_outcome_is_unknown_and_the_rest_is_owed() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(16);
    let silent = cluster.silence(3).await;
    let ask = Ask { timeout_ms: Some(400), ..w(3) };
    let at = cluster.address(1);
    // On a stalled machine the deadline can pass before the coordinator has written anything.
    let (mut key, mut refused) = (String::new(), None);
    eventually("a put is written before its deadline", async || {
        key.push('k');
        refused = Some(client.put(at, &key, "v", ask.clone()).await.unwrap_err());
        client.replica(at, &key).await == ["v"]
    })
    .await;
    let refused = refused.unwrap();
    assert_eq!(refused.known_outcome(), Outcome::Unknown, "{refused}");
    client.until_replica(cluster.address(2), &key, &["v"]).await;
    drop(silent);
    cluster.start_node(3).await.unwrap();
    client.until_replica(cluster.address(3), &key, &["v"]).await;
}

/// Regression: a put ended with the request. If the caller left early, no hints were kept.
#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_gives_up_leaves_the_rest_owed() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(17);
    let silent = cluster.silence(3).await;
    tokio::select! {
        put = client.put(cluster.address(1), "k", "v", w(3)) => panic!("{put:?}"),
        () = client.until_replica(cluster.address(2), "k", &["v"]) => {}
    }
    // Time for the coordinator to notice that its caller has left, which no metric shows.
    tokio::time::sleep(Duration::from_millis(200)).await;
    drop(silent);
    eventually("a hint for the silent node", async || {
        client.hints(cluster.address(1), |target| target == node(3)).await > 0
    })
    .await;
    cluster.start_node(3).await.unwrap();
    client.until_replica(cluster.address(3), "k", &["v"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_writes_have_one_durable_copy() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(15);
    let ask = Ask { durability: Some(Durability::Buffered), ..w(2) };
    let put = client.put(cluster.address(1), "k", "v", ask).await.unwrap();
    assert_eq!(put.evidence.durability, Durability::Buffered);
    for id in 1..=3 {
        client.until_replica(cluster.address(id), "k", &["v"]).await;
    }
    for id in 1..=3 {
        cluster.stop(id).await.unwrap();
    }
    for id in 1..=3 {
        cluster.start_node(id).await.unwrap();
    }
    cluster.settle().await;
    assert_eq!(client.get(cluster.address(2), "k", Ask::default()).await.unwrap().texts(), ["v"]);
}
