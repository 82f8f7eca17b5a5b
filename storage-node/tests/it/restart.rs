//! Restarts: data that is kept, changes of the epoch, and directories that are refused.

use dynamo_core::id::ClusterId;
use storage_node::node_file::{NodeFile, read_node_file, write_node_file};
use storage_node::store::RECORDS_FILE;
use test_support::wait::eventually;

use crate::client::{Ask, Client, w, with};
use crate::cluster::{Cluster, node};

fn file(cluster: &Cluster, id: usize) -> NodeFile {
    read_node_file(&cluster.data_dir(id)).unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn data_survives_and_each_start_begins_an_epoch() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(31);
    let put = client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    let before = file(&cluster, 1);
    assert!(!before.clean);
    cluster.stop(1).await.unwrap();
    assert!(file(&cluster, 1).clean);
    cluster.start_node(1).await.unwrap();
    cluster.settle().await;
    let resumed = file(&cluster, 1);
    assert_eq!((resumed.clean, resumed.store_id), (false, before.store_id));
    assert!(resumed.epoch > before.epoch);
    assert!(resumed.incarnation > before.incarnation);
    client.put(cluster.address(1), "k", "w", with(put.versions.context)).await.unwrap();
    cluster.kill(1).await;
    cluster.start_node(1).await.unwrap();
    cluster.settle().await;
    assert!(file(&cluster, 1).epoch > resumed.epoch);
    assert_eq!(client.get(cluster.address(1), "k", Ask::default()).await.unwrap().texts(), ["w"]);
    client.put(cluster.address(1), "k", "x", Ask::default()).await.unwrap();
    let read = client.get(cluster.address(2), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["w", "x"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_disk_is_a_new_store_that_claims_nothing() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(32);
    client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    let before = file(&cluster, 2);
    cluster.kill(2).await;
    std::fs::remove_file(cluster.data_dir(2).join(RECORDS_FILE)).unwrap();
    cluster.start_node(2).await.unwrap();
    cluster.ready(2).await;
    let after = file(&cluster, 2);
    assert_ne!(after.store_id, before.store_id);
    assert!(after.epoch > before.epoch);
    eventually("the new store is known", async || {
        cluster.agents.store_of(node(2)) == Some(after.store_id)
    })
    .await;
    // Node 2 has a ring that names its new store, and still claims nothing.
    cluster.agents.set_members(3);
    cluster.all_have_latest_ring().await;
    assert_eq!(cluster.metric(2, "atoll_partitions_held"), 0.0);
    assert_eq!((cluster.pending(1), cluster.pending(2)), (vec![], vec!["member"]));
    for id in 1..=3 {
        let read = client.get(cluster.address(id), "k", Ask::default()).await.unwrap();
        assert_eq!(read.texts(), ["v"], "never a false absence");
    }
    client.put(cluster.address(2), "k", "w", w(3)).await.unwrap();
    let read = client.get(cluster.address(1), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["v", "w"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_set_aside() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(33);
    client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    cluster.stop(2).await.unwrap();
    let path = cluster.data_dir(2).join(RECORDS_FILE);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[..4096].fill(0xaa);
    std::fs::write(&path, &bytes).unwrap();
    let before = file(&cluster, 2);
    cluster.start_node(2).await.unwrap();
    cluster.ready(2).await;
    let after = file(&cluster, 2);
    assert!(after.store_id != before.store_id && after.epoch > before.epoch);
    let aside = std::fs::read_dir(cluster.data_dir(2))
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().contains(".damaged-"))
        .count();
    assert_eq!(aside, 3, "the data file and its log");
    let read = client.get(cluster.address(2), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_copy_is_set_aside_only_by_an_operator() {
    let mut cluster = Cluster::start(1).await;
    cluster.stop(1).await.unwrap();
    let dir = cluster.data_dir(1);
    std::fs::write(dir.join(RECORDS_FILE), [0xaa; 4096]).unwrap();
    let before = file(&cluster, 1);
    let ordered = dir.clone();
    let operator = tokio::task::spawn_blocking(move || {
        // A node that does not wait takes no order.
        (0..4).any(|_| storage_node::last_copy::commands::order_set_aside(&ordered).unwrap())
    });
    cluster.start_node(1).await.unwrap();
    assert!(operator.await.unwrap());
    let after = file(&cluster, 1);
    assert!(after.node_id == before.node_id && after.store_id != before.store_id);
    assert_eq!(storage_node::last_copy::commands::delete_set_aside(&dir).unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_directories_are_refused_unmodified() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop(1).await.unwrap();
    let ours = file(&cluster, 1);
    let dir = cluster.data_dir(1);
    // The records of one node under the node file of another.
    let foreign = NodeFile { store_id: dynamo_core::id::StoreId(0xdead), ..ours };
    write_node_file(&dir, &foreign).unwrap();
    let refused = cluster.start_node(1).await.unwrap_err();
    assert!(refused.contains("names store"), "{refused}");
    assert_eq!(file(&cluster, 1), foreign);
    // Without a node file the records name their owner, and the agent names this host's node.
    std::fs::remove_file(dir.join("node.json")).unwrap();
    cluster.start_node(1).await.unwrap();
    let found = file(&cluster, 1);
    assert_eq!((found.node_id, found.store_id), (ours.node_id, ours.store_id));
    assert!(found.epoch > ours.epoch);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_serve_another_cluster() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop(1).await.unwrap();
    let before = file(&cluster, 1).cluster_id;
    assert!(before.is_some());
    std::fs::remove_file(cluster.data_dir(1).join("ring.json")).unwrap();
    cluster.agents.set_cluster(ClusterId(0xbad));
    cluster.start_node(1).await.unwrap();
    let ended = cluster.ended(1).await.unwrap_err();
    assert!(ended.to_string().contains("belongs to cluster"), "{ended}");
    assert_eq!(file(&cluster, 1).cluster_id, before);
}

/// Only node 1 restarts, and its agent is gone. The others keep their addresses in its cached ring.
async fn check_serves_without_agent(peers_have_newer_ring: bool) {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(34);
    client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    cluster.stop_with_cached_ring(1).await;
    if peers_have_newer_ring {
        cluster.agents.set_members(3);
        cluster.all_have_latest_ring().await;
    }
    cluster.start_without_agent(1).await;
    let read = client.get(cluster.address(1), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["v"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_node_serves_with_the_ring_it_remembers() {
    check_serves_without_agent(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_node_serves_with_the_ring_it_remembers_after_waiting_for_a_newer_one() {
    check_serves_without_agent(true).await;
}
