//! Stores that come back after two days: one from a snapshot, and one that was only away.

use std::path::Path;

use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{AGE_ANSWER_LIFETIME, TIMEOUT_MS_MAX};
use dynamo_core::operators::messages::peers::PeerMark;
use dynamo_core::repair::messages::reap::{
    HorizonResponse, REAP_CHECK_PATH, REAP_HORIZON_PATH, REAP_PATH, ReapAction, ReapCheckRequest,
    ReapCheckResponse, ReapItem, ReapRequest, ReapResponse, ReapResult,
};
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::{
    REPLICA_BATCH_PATH, ReplicaOp, ReplicaResult, decode_response, encode_request,
};
use dynamo_core::wire::headers::READ_FOR;
use http::{HeaderMap, Method};
use redb::{ReadableTable, TableDefinition};
use service_kit::http::error::ErrorCode;
use service_kit::peer::ProcessRole;
use service_kit::time::Clock;
use storage_node::node_file::read_node_file;
use storage_node::store::RECORDS_FILE;
use test_support::wait::eventually;

use crate::client::{Ask, Client, r, w, with};
use crate::cluster::{Cluster, node};

const DAY_MS: u64 = 86_400_000;

/// Makes a time in a stopped store earlier.
fn age(data_dir: &Path, key: &[u8], days: i64) {
    let database = redb::Database::open(data_dir.join(RECORDS_FILE)).unwrap();
    let transaction = database.begin_write().unwrap();
    let mut meta = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new("meta")).unwrap();
    let row = meta.get(key).unwrap().expect("the store has the time").value().to_vec();
    let words: Vec<&str> = str::from_utf8(&row).unwrap().split(' ').collect();
    let time = words[2].parse::<i64>().unwrap() - days * DAY_MS.cast_signed();
    let text = format!("1 {} {time}", words[1]);
    let row = format!("{text} {:08x}", crc32c::crc32c(text.as_bytes()));
    meta.insert(key, row.as_bytes()).unwrap();
    drop(meta);
    transaction.commit().unwrap();
}

fn copy_files(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Waits for the age check of the node, before which it takes no part in reaping.
async fn check(client: &Client, cluster: &Cluster, id: usize) -> ReapCheckResponse {
    let request = ReapCheckRequest::new([&ObjectKey::parse("b", "k").unwrap()]);
    let mut answer = None;
    eventually("the age is checked", async || {
        answer = client.ask(cluster.address(id), REAP_CHECK_PATH, &request).await.ok();
        answer.is_some()
    })
    .await;
    answer.unwrap()
}

/// Three nodes with a value. Node 3 is stopped, and its store was last used two days ago.
async fn cluster_with_an_old_store(client: &Client) -> Cluster {
    let mut cluster = Cluster::start(3).await;
    client.put(cluster.address(1), "k", "v", w(3)).await.unwrap();
    check(client, &cluster, 3).await;
    cluster.stop(3).await.unwrap();
    age(&cluster.data_dir(3), b"in_use", 2);
    cluster
}

/// Runs node 3 while the value is deleted and its tombstone removed, and then puts its files back.
async fn delete_and_go_back(client: &Client, cluster: &mut Cluster) {
    let snapshot = tempfile::tempdir().unwrap();
    copy_files(&cluster.data_dir(3), snapshot.path());
    cluster.start_node(3).await.unwrap();
    cluster.settle().await;
    check(client, cluster, 3).await;
    let context = client.get(cluster.address(3), "k", r(3)).await.unwrap().context();
    client.delete(cluster.address(3), "k", Ask { w: w(3).w, ..with(context) }).await.unwrap();
    for id in 1..=3 {
        let answer = check(client, cluster, id).await;
        let (object, digest) =
            (ObjectKey::parse("b", "k").unwrap(), answer.presence[0].digest.unwrap());
        let request = ReapRequest::new(
            answer.ring,
            &[ReapItem { object, digest, action: ReapAction::Remove }],
        );
        let answer: ReapResponse =
            client.ask(cluster.address(id), REAP_PATH, &request).await.unwrap();
        assert_eq!(answer.results, [ReapResult::Done]);
    }
    cluster.stop(3).await.unwrap();
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    std::fs::create_dir(cluster.data_dir(3)).unwrap();
    copy_files(snapshot.path(), &cluster.data_dir(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_was_only_away_keeps_its_data() {
    let client = Client::new(31);
    let mut cluster = cluster_with_an_old_store(&client).await;
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    assert!(is_complete(&client, &cluster, 3).await);
    assert_eq!(client.replica(cluster.address(3), "k").await, ["v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_from_before_a_removed_delete_is_set_aside_before_it_serves() {
    let client = Client::new(32);
    let mut cluster = cluster_with_an_old_store(&client).await;
    delete_and_go_back(&client, &mut cluster).await;
    let before = read_node_file(&cluster.data_dir(3)).unwrap().unwrap().store_id;
    cluster.start_node(3).await.unwrap();
    assert_eq!(client.replica(cluster.address(3), "k").await, [""; 0]);
    assert_eq!(first_read(&client, &cluster).await, 0);
    assert_ne!(read_node_file(&cluster.data_dir(3)).unwrap().unwrap().store_id, before);
    let read = client.get(cluster.address(3), "k", Ask::default()).await.unwrap();
    assert_eq!(read.texts(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_starts_alone_is_checked_when_another_node_replys() {
    let client = Client::new(33);
    let mut cluster = cluster_with_an_old_store(&client).await;
    delete_and_go_back(&client, &mut cluster).await;
    for id in [1, 2] {
        cluster.stop(id).await.unwrap();
    }
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    check_refuses_reads(&client, &cluster).await;
    cluster.start_node(1).await.unwrap();
    eventually("the store is set aside", async || {
        cluster.metric(3, "atoll_store_quarantines_total") > 0.0
    })
    .await;
    client.until_replica(cluster.address(3), "k", &[]).await;
}

/// Restores a snapshot that was taken a day after a delete which its node had not received yet. The
/// peers are told `spread_by`, as they are from cluster version 8 on.
async fn restore_lagging_snapshot(
    client: &Client,
    mut cluster: Cluster,
    peers: &[usize],
    spread_by: Option<WallMs>,
) -> Cluster {
    delete_and_go_back(client, &mut cluster).await;
    for id in [1, 2] {
        let request = ReapRequest::new(check(client, &cluster, id).await.ring, []);
        let request = request.announcing(spread_by);
        let _: ReapResponse = client.ask(cluster.address(id), REAP_PATH, &request).await.unwrap();
        cluster.stop(id).await.unwrap();
        age(&cluster.data_dir(id), b"horizon", 3);
    }
    for id in peers.iter().chain(&[3]) {
        cluster.start_node(*id).await.unwrap();
        cluster.ready(*id).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_a_lagging_node_is_set_aside() {
    let client = Client::new(36);
    let cluster = cluster_with_an_old_store(&client).await;
    let cluster = restore_lagging_snapshot(&client, cluster, &[1, 2], None).await;
    eventually("the store is set aside", async || {
        cluster.metric(3, "atoll_store_quarantines_total") > 0.0
    })
    .await;
    assert_eq!(first_read(&client, &cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_was_rebuilt_under_slow_clocks_is_kept_after_their_correction() {
    let client = Client::new(49);
    let mut cluster = Cluster::start(2).await;
    let tomorrow = Some(WallMs(Clock::system().wall().0 + DAY_MS));
    let request = ReapRequest::new(check(&client, &cluster, 1).await.ring, []).announcing(tomorrow);
    let _: ReapResponse = client.ask(cluster.address(1), REAP_PATH, &request).await.unwrap();
    cluster.stop(2).await.unwrap();
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start_node(2).await.unwrap();
    eventually("the new store inherits, and takes a write", async || {
        horizon(&client, &cluster, 2).await.spread_by == tomorrow
            && client.put(cluster.address(1), "k", "v", w(2)).await.is_ok()
    })
    .await;
    check(&client, &cluster, 2).await;
    assert_eq!(horizon(&client, &cluster, 2).await.in_use, tomorrow, "it passes the time on");
    for id in [1, 2] {
        cluster.stop(id).await.unwrap();
        age(&cluster.data_dir(id), b"spread_by", 2);
    }
    for key in ["in_use", "set_back"] {
        age(&cluster.data_dir(2), key.as_bytes(), 2);
    }
    for id in [1, 2] {
        cluster.start_node(id).await.unwrap();
    }
    check(&client, &cluster, 2).await;
    assert_eq!(client.replica(cluster.address(2), "k").await, ["v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_node_detects_a_snapshot_that_has_restarted() {
    let client = Client::new(48);
    let mut cluster = cluster_with_an_old_store(&client).await;
    let yesterday = WallMs(Clock::system().wall().0 - DAY_MS);
    let request = ReapRequest::new(check(&client, &cluster, 1).await.ring, []);
    let request = request.announcing(Some(yesterday));
    let _: ReapResponse = client.ask(cluster.address(1), REAP_PATH, &request).await.unwrap();
    cluster.stop(1).await.unwrap();
    let mut later_ring = cluster.agents.snapshot();
    cluster.agents.remove(node(1));
    for _ in 0..2 {
        cluster.start_node(3).await.unwrap();
        check(&client, &cluster, 3).await;
        cluster.stop(3).await.unwrap();
    }
    later_ring.version.number = cluster.agents.snapshot().version.number + 1;
    cluster.agents.publish(&later_ring);
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    assert!(gives_record(&cluster, 2, 2).await && !gives_record(&cluster, 1, 1).await);
    cluster.start_node(1).await.unwrap();
    eventually("the store is set aside", async || {
        cluster.metric(3, "atoll_store_quarantines_total") > 0.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_a_lagging_node_is_detected_while_a_peer_is_down() {
    let client = Client::new(37);
    let yesterday = WallMs(Clock::system().wall().0 - DAY_MS);
    let cluster = cluster_with_an_old_store(&client).await;
    let cluster = restore_lagging_snapshot(&client, cluster, &[1], Some(yesterday)).await;
    assert_eq!(client.replica(cluster.address(3), "k").await, [""; 0]);
    assert!(cluster.metric(3, "atoll_store_quarantines_total") > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_detected_after_the_time_was_set_back() {
    let client = Client::new(39);
    let mut cluster = cluster_with_an_old_store(&client).await;
    age(&cluster.data_dir(3), b"in_use", -30);
    cluster.start_node(3).await.unwrap();
    check(&client, &cluster, 3).await;
    cluster.stop(3).await.unwrap();
    age(&cluster.data_dir(3), b"set_back", 2);
    let yesterday = WallMs(Clock::system().wall().0 - DAY_MS);
    let cluster = restore_lagging_snapshot(&client, cluster, &[1], Some(yesterday)).await;
    assert_eq!(client.replica(cluster.address(3), "k").await, [""; 0]);
    assert!(cluster.metric(3, "atoll_store_quarantines_total") > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_accept_a_node_that_has_restarted_since_its_snapshot() {
    let client = Client::new(38);
    let mut cluster = cluster_with_an_old_store(&client).await;
    let (snapshot, dir) = (tempfile::tempdir().unwrap(), cluster.data_dir(3));
    copy_files(&dir, snapshot.path());
    for round in 0..3 {
        if round == 2 {
            let last = read_node_file(&dir).unwrap().unwrap().incarnation.0;
            eventually("the clock passes the incarnation", async || {
                Clock::system().wall().0 / 1_000 > last
            })
            .await;
            copy_files(snapshot.path(), &dir);
        }
        cluster.start_node(3).await.unwrap();
        assert_eq!(first_read(&client, &cluster).await, 1);
        client.put(cluster.address(3), "other", "v", w(2)).await.unwrap();
        cluster.stop(3).await.unwrap();
    }
}

async fn is_complete(client: &Client, cluster: &Cluster, id: usize) -> bool {
    check(client, cluster, id).await;
    horizon(client, cluster, id).await.is_complete
}

async fn horizon(client: &Client, cluster: &Cluster, id: usize) -> HorizonResponse {
    client.json(cluster.address(id), REAP_HORIZON_PATH).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_are_restored_together_keep_their_data() {
    let client = Client::new(39);
    let cluster = cluster_with_an_old_store(&client).await;
    let mut cluster = restore_lagging_snapshot(&client, cluster, &[1], None).await;
    age(&cluster.data_dir(2), b"in_use", 1);
    cluster.start_node(2).await.unwrap();
    for id in [2, 3] {
        assert!(!is_complete(&client, &cluster, id).await);
        assert!(cluster.metric(id, "atoll_store_quarantines_total") < 1.0);
    }
}

async fn check_refuses_reads(client: &Client, cluster: &Cluster) {
    let read = client.get(cluster.address(3), "k", r(1)).await;
    let problem = read.map(|read| read.texts().len()).unwrap_err();
    assert!(problem.detail().contains("until another host with data responds"), "{problem}");
}

/// The number of values that node 3 returns as soon as it serves reads.
async fn first_read(client: &Client, cluster: &Cluster) -> usize {
    let mut read = None;
    eventually("node 3 serves reads", async || {
        read = client.get(cluster.address(3), "k", r(1)).await.ok();
        read.is_some()
    })
    .await;
    read.unwrap().values.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_was_only_away_serves_when_one_peer_responds() {
    let client = Client::new(34);
    let mut cluster = cluster_with_an_old_store(&client).await;
    for id in [1, 2] {
        cluster.stop(id).await.unwrap();
    }
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    check_refuses_reads(&client, &cluster).await;
    cluster.start_node(1).await.unwrap();
    assert_eq!(first_read(&client, &cluster).await, 1);

    // Node 2 has never responded, but node 3 has just served. The put waits for earlier commits.
    cluster.ready(1).await;
    client.until_seen(&cluster, 3, 1, PeerMark::Up).await;
    client.put(cluster.address(3), "other", "v", w(2)).await.unwrap();
    for id in [1, 3] {
        cluster.stop(id).await.unwrap();
    }
    cluster.start_node(3).await.unwrap();
    assert_eq!(first_read(&client, &cluster).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_with_an_empty_disk_does_not_verify_a_snapshot() {
    let client = Client::new(35);
    let mut cluster = cluster_with_an_old_store(&client).await;
    delete_and_go_back(&client, &mut cluster).await;
    for id in [1, 2] {
        cluster.stop(id).await.unwrap();
    }
    std::fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    for id in [2, 3] {
        cluster.start_node(id).await.unwrap();
        cluster.ready(id).await;
    }
    check_refuses_reads(&client, &cluster).await;
    cluster.start_node(1).await.unwrap();
    assert_eq!(first_read(&client, &cluster).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_with_records_but_no_partition_waits_for_a_peer() {
    let client = Client::new(44);
    let mut cluster = Cluster::start(3).await;
    cluster.stop(3).await.unwrap();
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    eventually("the new store takes a write", async || {
        client.put(cluster.address(3), "k", "v", w(3)).await.is_ok()
    })
    .await;
    check(&client, &cluster, 3).await;
    assert!(horizon(&client, &cluster, 3).await.is_empty);
    for id in 1..=3 {
        cluster.stop(id).await.unwrap();
    }
    age(&cluster.data_dir(3), b"in_use", 2);
    cluster.start_node(3).await.unwrap();
    cluster.ready(3).await;
    check_refuses_reads(&client, &cluster).await;
}

/// Whether node 3 gives a record to the worker of node `reader`, which reads it for the node `read_for`.
async fn gives_record(cluster: &Cluster, reader: usize, read_for: usize) -> bool {
    let object = ObjectKey::parse("b", "k").unwrap();
    let read = ReplicaOp::Read { object, unless: None, token: false, put: None };
    let body = encode_request([&read]).unwrap();
    let mut headers = HeaderMap::new();
    headers.insert(READ_FOR, node(read_for).to_string().parse().unwrap());
    let worker = Client::worker(node(reader));
    let call = worker.call(
        cluster.address(3),
        Method::POST,
        REPLICA_BATCH_PATH,
        headers,
        body,
        TIMEOUT_MS_MAX,
    );
    match call.await {
        Ok(response) => {
            matches!(decode_response(response.body, 1).unwrap()[..], [ReplicaResult::Record { .. }])
        }
        Err(problem) => {
            assert!(problem.detail().contains("old snapshot"), "{problem}");
            false
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_possible_snapshot_gives_records_only_to_nodes_that_have_responded() {
    let client = Client::new(45);
    let mut cluster = cluster_with_an_old_store(&client).await;
    cluster.stop(1).await.unwrap();
    cluster.start_node(3).await.unwrap();
    assert_eq!(first_read(&client, &cluster).await, 1);
    assert!(horizon(&client, &cluster, 3).await.unchecked_since.is_some());
    assert!(gives_record(&cluster, 2, 2).await && gives_record(&cluster, 3, 2).await);
    assert!(!gives_record(&cluster, 1, 2).await, "node 1 would get it");
    assert!(!gives_record(&cluster, 3, 1).await, "its own worker would give it to node 1");
    cluster.start_node(1).await.unwrap();
    eventually("node 1 gets it", async || gives_record(&cluster, 1, 1).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_be_asked_may_send_its_horizon() {
    let client = Client::new(46);
    let mut cluster = cluster_with_an_old_store(&client).await;
    let own = horizon(&client, &cluster, 1).await;
    cluster.stop(1).await.unwrap();
    cluster.start_node(3).await.unwrap();
    assert_eq!(first_read(&client, &cluster).await, 1);
    let refused =
        Client::worker(node(1)).post(cluster.address(3), REAP_HORIZON_PATH, &own, None).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::BadRequest);
    assert!(!gives_record(&cluster, 1, 1).await);
    let sender = Client::of(node(1), ProcessRole::Storage, 1);
    sender.post(cluster.address(3), REAP_HORIZON_PATH, &own, None).await.unwrap();
    assert!(gives_record(&cluster, 1, 1).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_store_takes_no_record_while_an_answer_of_the_former_one_counts() {
    let client = Client::new(47);
    let mut cluster = Cluster::start(3).await;
    cluster.stop(3).await.unwrap();
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    let wiped = std::time::Instant::now();
    cluster.start_node(3).await.unwrap();
    eventually("the new store takes a write", async || {
        client.put(cluster.address(1), "k", "v", w(3)).await.is_ok()
    })
    .await;
    assert!(wiped.elapsed() >= AGE_ANSWER_LIFETIME);
}
