//! A new store learns of earlier removals before it holds a partition, so that it can detect a snapshot.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::id::PartitionId;
use dynamo_core::repair::messages::partition::{PARTITIONS_HOLD_PATH, PartitionsRequest};
use dynamo_core::repair::messages::reap::{
    HorizonResponse, REAP_HORIZON_PATH, REAP_PATH, ReapRequest, ReapResponse,
};
use dynamo_core::time::WallMs;
use test_support::wait::eventually;

use crate::client::Client;
use crate::cluster::{Cluster, node};

const TOLD: WallMs = WallMs(1_700_000_000_000);

/// Only node 1 knows of a removal. Node 2 runs alone, with a new store.
async fn cluster_with_a_new_store(client: &Client) -> Cluster {
    let mut cluster = Cluster::start(3).await;
    let request = ReapRequest::new(cluster.agents.view().version(), []).announcing(Some(TOLD));
    let _: ReapResponse = client.ask(cluster.address(1), REAP_PATH, &request).await.unwrap();
    for id in 1..=3 {
        cluster.stop(id).await.unwrap();
    }
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start_node(2).await.unwrap();
    cluster.all_have_latest_ring().await;
    cluster
}

async fn spread_by(client: &Client, cluster: &Cluster, id: usize) -> Option<WallMs> {
    let response = client.json::<HorizonResponse>(cluster.address(id), REAP_HORIZON_PATH).await;
    response.unwrap().spread_by
}

/// Tells node 2 to hold a partition, as its worker does after a copy.
async fn hold(cluster: &Cluster) {
    let worker = Client::worker(node(2));
    // The ring changes when it lists the new store.
    eventually("it holds the partition", async || {
        let ring = cluster.agents.view().version();
        let partitions = vec![PartitionId(0)];
        let request = PartitionsRequest { ring, partitions, buckets: ByBucket::all(true) };
        worker.post(cluster.address(2), PARTITIONS_HOLD_PATH, &request, None).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_store_inherits_before_it_holds_a_partition() {
    let client = Client::new(41);
    let mut cluster = cluster_with_a_new_store(&client).await;
    cluster.start_node(1).await.unwrap();
    cluster.ready(1).await;
    hold(&cluster).await;
    assert_eq!(spread_by(&client, &cluster, 2).await, Some(TOLD));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_store_holds_a_lost_partition_alone_and_inherits_later() {
    let client = Client::new(42);
    let mut cluster = cluster_with_a_new_store(&client).await;
    hold(&cluster).await;
    let response = client.json::<HorizonResponse>(cluster.address(2), REAP_HORIZON_PATH).await;
    assert!(response.is_ok_and(|it| it.is_uninformed && !it.is_empty), "it is no witness");
    cluster.start_node(1).await.unwrap();
    eventually("it inherits", async || spread_by(&client, &cluster, 2).await == Some(TOLD)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_from_before_the_finalization_needs_no_response_from_a_dead_host() {
    let client = Client::new(43);
    let mut cluster = Cluster::start(3).await;
    cluster.stop(3).await.unwrap();
    assert_eq!(spread_by(&client, &cluster, 1).await, Some(WallMs(0)));
}
