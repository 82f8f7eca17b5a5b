//! The ids of replaced puts survive a crash and a move.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::FORWARDED_IDS_MAX;
use dynamo_core::repair::messages::partition::{
    DropRequest, DropResponse, PARTITIONS_DROP_PATH, PARTITIONS_RELEASE_PATH, PartitionsDocument,
    PartitionsRequest,
};
use dynamo_core::versions::record::Record;
use test_support::wait::eventually;

use crate::client::Client;
use crate::cluster::{Cluster, node, number};
use crate::late::{KEY, put, store};

/// Removes a node from the ring, and has it drop the partition of the key.
async fn give_up_key(cluster: &Cluster, at: usize) {
    cluster.agents.remove(node(at));
    cluster.all_have_latest_ring().await;
    let view = cluster.agents.view();
    let ring = view.version();
    let partition = view.ring().partition_of(ObjectKey::parse("b", KEY).unwrap().position());
    let worker = Client::worker(node(at));
    let to = cluster.address(at);
    let release =
        PartitionsRequest { ring, partitions: vec![partition], buckets: ByBucket::all(true) };
    let _: PartitionsDocument = worker.ask(to, PARTITIONS_RELEASE_PATH, &release).await.unwrap();
    let drop = DropRequest { ring, partition, buckets: ByBucket::all(true) };
    eventually("the partition is dropped", async || {
        let response: Result<DropResponse, _> = worker.ask(to, PARTITIONS_DROP_PATH, &drop).await;
        response.is_ok_and(|response| response.done)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_witness_of_a_put_keeps_its_id_and_hands_it_over() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(55);
    let witness = number(cluster.replicas(KEY).owners[0]);
    let mut last = put(8, PutId(90), "first", &Record::default());
    store(&cluster, &client, witness, &last).await;
    for id in 0..FORWARDED_IDS_MAX + 2 {
        last = put(8, PutId(100 + id as u128), "later", &last.record);
        store(&cluster, &client, witness, &last).await;
    }
    cluster.kill(witness).await;
    cluster.start_node(witness).await.unwrap();
    cluster.ready(witness).await;

    let late = put(9, PutId(90), "first", &Record::default());
    let owners = cluster.replicas(KEY).owners.clone();
    for owner in owners.into_iter().map(number).filter(|owner| *owner != witness) {
        store(&cluster, &client, owner, &last).await;
        store(&cluster, &client, owner, &late).await;
        assert_eq!(client.replica(cluster.address(owner), KEY).await, ["first", "later"]);
    }
    give_up_key(&cluster, witness).await;
    let heir = number(cluster.replicas(KEY).owners[0]);
    assert_eq!(client.replica(cluster.address(heir), KEY).await, ["later"]);
}
