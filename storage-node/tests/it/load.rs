//! Reports of a node on its load and its peers.

use std::ops::RangeInclusive;

use dynamo_core::operators::messages::load::{LOAD_PATH, LoadDocument};
use dynamo_core::operators::messages::peers::{PEERS_PATH, PeerMark, PeersDocument};
use test_support::wait::{Deadline, eventually};

use crate::client::{Client, r, w};
use crate::cluster::{Cluster, node};

#[tokio::test(flavor = "multi_thread")]
async fn requests_count_at_their_coordinator_and_at_the_other_replicas() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(31);
    let load =
        async |id| -> LoadDocument { client.json(cluster.address(id), LOAD_PATH).await.unwrap() };
    let sees = async |id, coordinated, replica: RangeInclusive<u64>| {
        eventually(&format!("node {id} shows its load"), async || {
            let windows = load(id).await.windows;
            windows.iter().all(|w| w.coordinated == coordinated && replica.contains(&w.replica))
        })
        .await;
    };
    // Counting begins when the counters are first read.
    for id in 1..=3 {
        eventually("counting has begun", async || load(id).await.windows[0].seconds > 0).await;
    }
    for _ in 0..3 {
        client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    }
    client.get(cluster.address(1), "k", r(3)).await.unwrap();
    sees(1, 4, 0..=0).await;
    // A replica that was late for a put gets it once more, as a hint.
    sees(2, 0, 4..=7).await;
    sees(3, 0, 4..=7).await;
    // Prometheus gets the same numbers, at most one second later. The metric is the sum of both
    // windows.
    for id in 1..=3 {
        eventually("the metric shows it", async || {
            cluster.metric(id, "atoll_load_operations") >= 8.0
        })
        .await;
        assert_eq!(cluster.metric(id, "atoll_load_weight"), 1.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_reports_the_response_times_of_its_peers() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(32);
    // Writes until both peers satisfy `enough`.
    let write_until = async |cluster: &Cluster, enough: fn(PeerMark, u64, Option<u64>) -> bool| {
        let deadline = Deadline::start();
        for turn in 0_u64.. {
            // A refusal tells the node as much about its peers as an acknowledgement.
            drop(client.put(cluster.address(1), &format!("k{turn}"), "v", w(1)).await);
            let seen: PeersDocument = client.json(cluster.address(1), PEERS_PATH).await.unwrap();
            assert_eq!((seen.node, seen.store.as_str(), seen.peers.len()), (node(1), "healthy", 2));
            if seen.peers.iter().all(|peer| enough(peer.state, peer.messages, peer.p99_us)) {
                return;
            }
            deadline.check();
        }
    };
    write_until(&cluster, |state, messages, p99| {
        state == PeerMark::Up && messages > 0 && p99.is_some()
    })
    .await;
    cluster.stop(2).await.unwrap();
    cluster.stop(3).await.unwrap();
    write_until(&cluster, |state, _, _| state == PeerMark::Down).await;
}
