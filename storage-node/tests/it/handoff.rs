//! Hints are delivered and removed when their target is back.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::operators::messages::hosts::HintsDocument;
use http::{HeaderMap, Method};
use service_kit::http::error::ErrorCode;
use storage_node::api::hints::SyncPointDocument;
use test_support::wait::{Deadline, eventually};

use crate::client::{Client, w};
use crate::cluster::{Cluster, node, number};

/// The hints at node `id` for node `dead`. A replica that is late may cause others.
async fn hints_for(client: &Client, cluster: &Cluster, id: usize, dead: usize) -> u64 {
    client.hints(cluster.address(id), |target| target == node(dead)).await
}

async fn until_drained(client: &Client, cluster: &Cluster, id: usize) {
    eventually("no hint is left", async || client.hints(cluster.address(id), |_| true).await == 0)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_drain_and_sync_points_say_when() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(21);
    let dead = 4;
    client.kill_known(&mut cluster, dead).await;
    let mut keys = Vec::new();
    for number_of_key in 0..60 {
        let key = format!("k{number_of_key}");
        let owners = cluster.replicas(&key).owners;
        let at = owners.iter().map(|n| number(*n)).find(|n| *n != dead).unwrap();
        client.put(cluster.address(at), &key, "v", w(3)).await.unwrap();
        if owners.contains(&node(dead)) {
            keys.push(key);
        }
    }
    let mut held = 0;
    for id in 1..=3 {
        held += hints_for(&client, &cluster, id, dead).await;
    }
    assert_eq!(held, keys.len() as u64, "one hint per replica that is missing");
    let id = "0123456789abcdef0123456789abcdef";
    let body = || Bytes::from(format!("{{\"id\":\"{id}\"}}"));
    let json = || {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", "application/json".parse().unwrap());
        headers
    };
    let path = "/v1/hints/sync-point";
    for holder in 1..=3 {
        let to = cluster.address(holder);
        let set =
            client.call(to, Method::POST, path, json(), body(), TIMEOUT_MS_MAX).await.unwrap();
        let set: SyncPointDocument = serde_json::from_slice(&set.body).unwrap();
        assert_eq!(set.done, set.hints == 0);
    }
    cluster.start_node(dead).await.unwrap();
    for key in &keys {
        client.until_replica(cluster.address(dead), key, &["v"]).await;
    }
    for holder in 1..=3 {
        let (to, path) = (cluster.address(holder), format!("{path}/{id}"));
        eventually("the sync point is reached", async || {
            client.json::<SyncPointDocument>(to, &path).await.unwrap().done
        })
        .await;
        assert_eq!(hints_for(&client, &cluster, holder, dead).await, 0);
        until_drained(&client, &cluster, holder).await;
        let delivered = cluster.metric(holder, "atoll_hints_delivered_total");
        let stored = cluster.metric(holder, "atoll_hints_stored_total");
        assert!(delivered <= stored);
    }
    let unknown = format!("{path}/{}", "f".repeat(32));
    let missing = client.json::<SyncPointDocument>(cluster.address(1), &unknown).await;
    assert_eq!(missing.unwrap_err().code(), ErrorCode::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_survive_a_restart_of_their_holder() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(22);
    let key = cluster.key_of(1);
    let replicas = cluster.replicas(&key);
    let (dead, holder) = (number(replicas.owners[2]), number(replicas.fallbacks[0]));
    client.kill_known(&mut cluster, dead).await;
    client.put(cluster.address(1), &key, "v", w(3)).await.unwrap();
    assert_eq!(hints_for(&client, &cluster, holder, dead).await, 1);
    cluster.kill(holder).await;
    cluster.start_node(holder).await.unwrap();
    assert_eq!(hints_for(&client, &cluster, holder, dead).await, 1);
    cluster.start_node(dead).await.unwrap();
    client.until_replica(cluster.address(dead), &key, &["v"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_for_a_removed_node_go_to_the_present_owners() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(23);
    let key = cluster.key_of(1);
    let replicas = cluster.replicas(&key);
    let dead = number(replicas.owners[1]);
    client.kill_known(&mut cluster, dead).await;
    client.put(cluster.address(1), &key, "v", w(3)).await.unwrap();
    cluster.agents.remove(node(dead));
    let owners = cluster.replicas(&key).owners;
    assert_eq!(owners.len(), 3);
    for owner in owners {
        client.until_replica(cluster.address(number(owner)), &key, &["v"]).await;
    }
    for id in (1..=4).filter(|id| *id != dead) {
        until_drained(&client, &cluster, id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_stopping_node_hands_its_hints_over_first() {
    let mut cluster = Cluster::start_with(4, |config| config.hints.handover_s = 60).await;
    let client = Client::new(24);
    let key = cluster.key_of(1);
    let replicas = cluster.replicas(&key);
    let (dead, holder) = (number(replicas.owners[2]), number(replicas.fallbacks[0]));
    let at = cluster.address(number(replicas.owners[0]));
    client.kill_known(&mut cluster, dead).await;
    // Enough data for several batches, so that the stop comes after the first of them.
    let value = "v".repeat(500_000);
    let sets = |key: &str| {
        let replicas = cluster.replicas(key);
        (replicas.owners, replicas.fallbacks[0])
    };
    let keys = (0..).map(|n| format!("key-{n}")).filter(|other| sets(other) == sets(&key)).take(16);
    let keys: Vec<String> = keys.collect();
    for key in &keys {
        client.put(at, key, &value, w(3)).await.unwrap();
    }
    assert_eq!(hints_for(&client, &cluster, holder, dead).await, keys.len() as u64);
    cluster.start_node(dead).await.unwrap();
    let deadline = Deadline::start();
    while cluster.metric(holder, "atoll_hints_delivered_total") == 0.0 {
        deadline.check();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.stop(holder).await.unwrap();
    for key in &keys {
        client.until_replica(cluster.address(dead), key, &[&value]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hint_for_a_removed_node_is_kept_only_for_the_owner_that_is_down() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(25);
    let key = cluster.key_of(1);
    let replicas = cluster.replicas(&key);
    let (removed, down) = (replicas.owners[1], replicas.owners[2]);
    client.kill_known(&mut cluster, number(removed)).await;
    client.put(cluster.address(1), &key, "v", w(3)).await.unwrap();
    cluster.kill(number(down)).await;
    cluster.agents.remove(removed);
    let holder = cluster.address(number(replicas.fallbacks[0]));
    eventually("the only hint is for the owner that is down", async || {
        let hints: HintsDocument = client.json(holder, "/v1/hints").await.unwrap();
        hints.targets.iter().map(|target| target.node).eq([down])
    })
    .await;
}
