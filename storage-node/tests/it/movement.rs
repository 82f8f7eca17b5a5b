//! Partitions that change their owner: wanted, copied page by page, held, released, dropped.

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::id::PartitionId;
use dynamo_core::params::Quorum;
use dynamo_core::repair::merkle::Prefix;
use dynamo_core::repair::messages::partition::{
    DropRequest, DropResponse, PARTITIONS_DROP_PATH, PARTITIONS_HOLD_PATH, PARTITIONS_PATH,
    PARTITIONS_RELEASE_PATH, PageRequest, PartitionInfo, PartitionsDocument, PartitionsRequest,
    decode_page, page_path,
};
use dynamo_core::repair::messages::tree::{DigestsRequest, DigestsResponse, TREE_DIGESTS_PATH};
use service_kit::http::error::ErrorCode;
use test_support::wait::eventually;

use crate::client::{Ask, Client, w};
use crate::cluster::{Cluster, node, number};

async fn partitions(client: &Client, cluster: &Cluster, id: usize) -> PartitionsDocument {
    let document: PartitionsDocument =
        client.json(cluster.address(id), PARTITIONS_PATH).await.unwrap();
    document.check().unwrap();
    document
}

/// Puts the key at its first owner, and waits for all owners.
async fn put(client: &Client, cluster: &Cluster, key: &str) {
    let owner = number(cluster.replicas(key).owners[0]);
    client
        .put(cluster.address(owner), key, "v", Ask { pw: Some(Quorum::All), ..w(3) })
        .await
        .unwrap();
}

/// Waits until node `id` uses the newest ring.
async fn follows(client: &Client, cluster: &Cluster, id: usize) -> PartitionsDocument {
    let latest = cluster.agents.view().version();
    eventually("it follows", async || partitions(client, cluster, id).await.ring == latest).await;
    partitions(client, cluster, id).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_partition_moves_from_a_node_that_left_to_the_one_that_owns_it_now() {
    let cluster = Cluster::start(4).await;
    let client = Client::new(81);
    for id in 0..60 {
        put(&client, &cluster, &format!("k{id}")).await;
    }
    cluster.agents.remove(node(4));
    let ring = cluster.agents.view().version();
    let (mut gained, mut documents) = (Vec::new(), Vec::new());
    for id in 1..=4 {
        let document = follows(&client, &cluster, id).await;
        let lacks = |info: &&PartitionInfo| info.wanted && info.held_from.is_none();
        let missing = document.partitions.iter().filter(lacks);
        gained.extend(missing.map(|info| (id, info.partition)));
        documents.push((id, document));
    }
    assert!(!gained.is_empty(), "somebody owns what node 4 had");
    let left = follows(&client, &cluster, 4).await;
    let is_left = |info: &PartitionInfo| !info.wanted && info.held_from.is_some();
    assert!(left.partitions.iter().all(is_left), "{left:?}");

    // The new owner copies the partition from a former owner and holds it.
    let mut copied = 0;
    for (id, partition) in &gained {
        let worker = Client::worker(node(*id));
        let request = PageRequest::new(Some(node(*id)), None);
        let has = |document: &PartitionsDocument| {
            document.get(*partition).is_some_and(|info| info.held_from.is_some())
        };
        let source = documents.iter().find(|(_, document)| has(document)).unwrap().0;
        let from = cluster.address(source);
        let page = worker.post(from, &page_path(*partition), &request, Some("transfer")).await;
        let page = decode_page(page.unwrap()).unwrap();
        assert_eq!((page.next.is_none(), page.unreadable), (page.records.is_empty(), 0));
        copied += page.records.len();
        let other = PageRequest::new(Some(node(4)), None);
        let none = worker.post(from, &page_path(*partition), &other, None).await.unwrap();
        assert!(decode_page(none).unwrap().records.is_empty(), "node 4 is to have nothing");
        let request =
            PartitionsRequest { ring, partitions: vec![*partition], buckets: ByBucket::all(true) };
        let stranger = client.post(cluster.address(*id), PARTITIONS_HOLD_PATH, &request, None);
        assert_eq!(stranger.await.unwrap_err().code(), ErrorCode::Forbidden);
        let held: PartitionsDocument =
            worker.ask(cluster.address(*id), PARTITIONS_HOLD_PATH, &request).await.unwrap();
        assert!(held.get(*partition).unwrap().held_from.is_some());
        let refused = worker.post(cluster.address(*id), PARTITIONS_RELEASE_PATH, &request, None);
        assert_eq!(refused.await.unwrap_err().code(), ErrorCode::Conflict, "it is needed");
    }
    assert!(copied > 0);
    let given: f64 = (1..=4).map(|id| cluster.metric(id, "atoll_page_records_total")).sum();
    assert!((given - copied as f64).abs() < 0.5);
    let advertised = |(id, partition): &(usize, PartitionId)| {
        cluster.agents.view().replication().get(None).holds(node(*id), *partition)
    };
    eventually("all are advertised", async || gained.iter().all(advertised)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn released_partitions_are_dropped_completely_also_after_a_restart() {
    let mut cluster = Cluster::start(4).await;
    let client = Client::new(82);
    let worker = Client::worker(node(4));
    for id in 0..200 {
        put(&client, &cluster, &format!("k{id}")).await;
    }
    let before = partitions(&client, &cluster, 4).await;
    let nothing = DropRequest {
        ring: before.ring,
        partition: before.partitions[0].partition,
        buckets: ByBucket::all(true),
    };
    let to = cluster.address(4);
    let refused = worker.post(to, PARTITIONS_DROP_PATH, &nothing, None).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::Conflict, "nothing is left over");
    cluster.agents.remove(node(4));
    let document = follows(&client, &cluster, 4).await;
    let ring = cluster.agents.view().ring().clone();
    let all: Vec<PartitionId> = document.partitions.iter().map(|info| info.partition).collect();
    let request = PartitionsRequest {
        ring: document.ring,
        partitions: all.clone(),
        buckets: ByBucket::all(true),
    };
    let old = PartitionsRequest { ring: before.ring, ..request.clone() };
    let refused = worker.post(to, PARTITIONS_RELEASE_PATH, &old, None).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::Conflict, "another ring");
    let refused = worker.post(to, PARTITIONS_HOLD_PATH, &request, None).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::Conflict, "not wanted");
    let released: PartitionsDocument =
        worker.ask(to, PARTITIONS_RELEASE_PATH, &request).await.unwrap();
    let is_left = |document: &PartitionsDocument| {
        document.partitions.iter().all(|info| info.leftover && info.held_from.is_none())
    };
    assert!(is_left(&released) && released.partitions.len() == all.len());
    // The node is no replica any more, so it leaves their writes to the owners that it reaches.
    let key = (0..).map(|id| format!("new{id}")).find(|key| {
        let object = dynamo_core::key::ObjectKey::parse("b", key).unwrap();
        all.contains(&ring.partition_of(object.position()))
    });
    let ask = Ask { ring: Some(before.ring), ..w(1) };
    let refused = client.put(to, &key.unwrap(), "v", ask).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NotOwner);
    cluster.kill(4).await;
    cluster.start_node(4).await.unwrap();
    cluster.ready(4).await;
    let after = follows(&client, &cluster, 4).await;
    assert!(is_left(&after) && after.partitions.len() == all.len(), "noted durably");
    let to = cluster.address(4);
    let mut dropped = 0;
    for partition in all {
        let request = DropRequest { ring: after.ring, partition, buckets: ByBucket::all(true) };
        loop {
            let answer: DropResponse =
                worker.ask(to, PARTITIONS_DROP_PATH, &request).await.unwrap();
            dropped += answer.dropped;
            if answer.done {
                break;
            }
        }
    }
    assert!(dropped > 0);
    assert!(partitions(&client, &cluster, 4).await.partitions.is_empty());
    let store: storage_node::api::status::StoreDocument =
        client.json(to, "/v1/store").await.unwrap();
    assert_eq!((store.records, store.partitions_held), (Some(0), 0));
    let request = DigestsRequest::new(Class::of(3), &[Prefix::ALL]);
    let digests: DigestsResponse = client.ask(to, TREE_DIGESTS_PATH, &request).await.unwrap();
    assert!(digests.digests[0].is_empty(), "records and sums go together");
    assert!((cluster.metric(4, "atoll_records_dropped_total") - dropped as f64).abs() < 0.5);
}
