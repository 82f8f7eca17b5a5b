//! Every node sheds its expired values by itself, after it has asked others for their clocks.

use dynamo_core::params::BucketProps;

use crate::client::{Client, r, w};
use crate::cluster::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn expired_values_give_up_their_bytes() {
    let cluster = Cluster::start(3).await;
    let (client, text) = (Client::new(45), "x".repeat(10_000));
    client.put(cluster.address(1), "lasting", &text, w(3)).await.unwrap();
    cluster.agents.set_bucket("b", BucketProps { ttl_s: 1, ..BucketProps::default() });
    let shed = |id| cluster.metric(id, "atoll_store_expired_bytes_total");
    // A put expires once its coordinator knows the properties.
    for number in 0.. {
        let key = format!("brief-{number}");
        client.put(cluster.address(1), &key, &text, w(3)).await.unwrap();
        let versions = client.get(cluster.address(1), &key, r(3)).await.unwrap().answer.versions;
        if versions.deleted || versions.siblings[0].expires_at.is_some() {
            until("every node has shed it", || (1..=3).all(|id| shed(id) > 9_900.0)).await;
            let read = client.get(cluster.address(2), &key, r(3)).await.unwrap();
            assert!(read.answer.versions.deleted);
            break;
        }
        assert!(number < 10_000, "the properties never arrive");
    }
    let read = client.get(cluster.address(2), "lasting", r(3)).await.unwrap();
    assert_eq!(read.texts(), [text]);
}
