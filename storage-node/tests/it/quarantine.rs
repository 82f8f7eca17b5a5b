//! A file that is damaged under a running node. The process continues with an empty one, and no
//! reader is told that an existing key is absent.

use std::os::unix::fs::FileExt;

use dynamo_core::class::Class;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::repair::messages::tree::{KeysRequest, KeysResponse, TREE_KEYS_PATH};
use dynamo_core::versions::messages::replica::ReplicaResult;
use redb::ReadableTable;
use storage_node::config::StorageConfig;
use storage_node::node_file::read_node_file;
use storage_node::store::RECORDS_FILE;
use test_support::wait::eventually;

use crate::client::{Ask, Client, w};
use crate::cluster::{Cluster, node};

const KEYS: usize = 60;

/// A page cache smaller than the data, and a scrub that reads all data again and again.
fn eager(config: &mut StorageConfig) {
    config.store.cache_bytes = 1024 * 1024;
    config.background.scrub_interval_s = 1;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn node_with_a_damaged_file_continues_with_an_empty_one() {
    let cluster = Cluster::start_with(3, eager).await;
    let client = Client::new(91);
    let value = "x".repeat(100 * 1024);
    for id in 0..KEYS {
        client.put(cluster.address(1), &format!("k{id}"), &value, w(3)).await.unwrap();
    }
    // Mint a dot at node 2: an epoch without any has lost nothing and would not end.
    client.put(cluster.address(2), "minted", &value, w(3)).await.unwrap();
    let before = read_node_file(&cluster.data_dir(2)).unwrap().unwrap();
    let path = cluster.data_dir(2).join(RECORDS_FILE);
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    let length = usize::try_from(file.metadata().unwrap().len()).unwrap();
    file.write_all_at(&vec![0x5a; length - 8192], 8192).unwrap();
    eventually("the damaged file is replaced", async || {
        cluster.metric(2, "atoll_store_quarantines_total") > 0.0
    })
    .await;
    eventually("the new store is known", async || {
        cluster.agents.store_of(node(2)).is_some_and(|store| store != before.store_id)
    })
    .await;
    let after = read_node_file(&cluster.data_dir(2)).unwrap().unwrap();
    assert!(after.epoch > before.epoch);
    assert_eq!(after.incarnation, before.incarnation, "the process goes on");
    eventually("what it holds is noted", async || {
        cluster.metric(2, "atoll_partitions_held") == 0.0
    })
    .await;
    cluster.ready(2).await;
    for id in 0..KEYS {
        for at in 1..=3 {
            let read = client.get(cluster.address(at), &format!("k{id}"), Ask::default()).await;
            assert_eq!(read.unwrap().texts(), [value.as_str()], "never a false absence");
        }
    }
    // The node takes writes again, as replica and as coordinator.
    eventually("it takes writes", async || {
        client.put(cluster.address(2), "new", "v", w(3)).await.is_ok()
    })
    .await;
    // With a record, too, it says that it lacks the rest of the partition.
    for (at, is_complete) in [(1, true), (2, false)] {
        let read = client.read_replica(cluster.address(at), "new", None).await;
        assert!(matches!(read, ReplicaResult::Record { holds, .. } if holds == is_complete));
    }
    let aside = std::fs::read_dir(cluster.data_dir(2)).unwrap();
    let aside = aside.filter(|entry| {
        entry.as_ref().unwrap().file_name().to_string_lossy().contains(".damaged-")
    });
    assert_eq!(aside.count(), 3, "the data file and its log");
}

/// Regression: exchanges treated an unreadable record as a refusal of the replica, and never
/// repaired it. For background work the record is missing. For a quorum the replica has failed.
#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_record_is_missing_to_background_work_and_failed_to_a_quorum() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(92);
    client.put(cluster.address(1), "k", "value", w(3)).await.unwrap();
    cluster.stop(2).await.unwrap();
    let stored = ObjectKey::parse("b", "k").unwrap().storage_key();
    let records: redb::TableDefinition<'_, &[u8], &[u8]> = redb::TableDefinition::new("records");
    let file = redb::Database::open(cluster.data_dir(2).join(RECORDS_FILE)).unwrap();
    let change = file.begin_write().unwrap();
    {
        let mut table = change.open_table(records).unwrap();
        let mut record = table.get(stored.as_slice()).unwrap().unwrap().value().to_vec();
        *record.last_mut().unwrap() ^= 1;
        table.insert(stored.as_slice(), record.as_slice()).unwrap();
    }
    change.commit().unwrap();
    drop(file);
    // Without this replica, the record cannot be repaired.
    cluster.stop(3).await.unwrap();
    cluster.start_node(2).await.unwrap();
    cluster.ready(2).await;
    let at = cluster.address(2);
    let failed = client.read_replica(at, "k", None).await;
    assert!(matches!(failed, ReplicaResult::Refused { .. }), "{failed:?}");
    let missing = client.read_replica(at, "k", Some("exchange")).await;
    assert_eq!(missing, ReplicaResult::Absent { holds: false });
    let leaf = Leaf::of(ObjectKey::parse("b", "k").unwrap().position());
    let request = KeysRequest::new(Class::of(3), &[leaf], None);
    for (work, keys) in [("exchange", 0), ("transfer", 1), ("backup", 1), ("verify", 1)] {
        let page = client.post(at, TREE_KEYS_PATH, &request, Some(work)).await.unwrap();
        assert_eq!(
            serde_json::from_slice::<KeysResponse>(&page).unwrap().keys.len(),
            keys,
            "{work}"
        );
    }
    cluster.start_node(3).await.unwrap();
    eventually("the record is repaired", async || {
        matches!(
            client.read_replica(at, "k", None).await,
            ReplicaResult::Record { holds: true, .. }
        )
    })
    .await;
    let read = client.get(at, "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), ["value"]);
}
