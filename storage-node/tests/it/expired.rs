//! Every node sheds its expired values by itself, after it has asked others for their clocks.

use dynamo_core::params::BucketProps;
use test_support::wait::eventually;

use crate::client::{Client, r, w};
use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn expired_values_give_up_their_bytes() {
    let cluster = Cluster::start(3).await;
    let (client, text) = (Client::new(45), "x".repeat(10_000));
    client.put(cluster.address(1), "lasting", &text, w(3)).await.unwrap();
    cluster.set_bucket(BucketProps { ttl_s: 1, ..BucketProps::default() }).await;
    let shed = |id| cluster.metric(id, "atoll_store_expired_bytes_total");
    client.put(cluster.address(1), "brief", &text, w(3)).await.unwrap();
    eventually("every node has shed it", async || (1..=3).all(|id| shed(id) > 9_900.0)).await;
    let read = client.get(cluster.address(2), "brief", r(3)).await.unwrap();
    assert!(read.answer.versions.deleted);
    let read = client.get(cluster.address(2), "lasting", r(3)).await.unwrap();
    assert_eq!(read.texts(), [text]);
}
