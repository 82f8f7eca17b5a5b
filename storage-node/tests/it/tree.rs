//! Comparing replicas over HTTP: digests, keys, the scrub, permits, and reaping.

use std::collections::BTreeMap;

use dynamo_core::class::Class;
use dynamo_core::id::ActorId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::params::BucketProps;
use dynamo_core::repair::merkle::{Leaf, Prefix, TreeDigest};
use dynamo_core::repair::messages::reap::{
    HorizonResponse, REAP_CHECK_PATH, REAP_HORIZON_PATH, REAP_PATH, ReapAction, ReapCheckRequest,
    ReapCheckResponse, ReapItem, ReapRequest, ReapResponse, ReapResult,
};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TREE_DIGESTS_PATH, TREE_KEYS_PATH,
    TreeState,
};
use dynamo_core::ring::Partitions;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use service_kit::http::error::ErrorCode;
use service_kit::peer::ProcessRole;
use storage_node::api::status::StoreDocument;
use test_support::wait::eventually;

use crate::client::{Ask, Client, r, w};
use crate::cluster::PARTITIONS;
use crate::cluster::{Cluster, node, number};

async fn roots(client: &Client, cluster: &Cluster, id: usize, n: u8) -> DigestsResponse {
    let size = Partitions::new(PARTITIONS).unwrap();
    let prefixes: Vec<Prefix> = size.iter().map(|p| Prefix::of_partition(size, p)).collect();
    let request = DigestsRequest::new(Class::of(n), &prefixes);
    let answer: DigestsResponse =
        client.ask(cluster.address(id), TREE_DIGESTS_PATH, &request).await.unwrap();
    answer.check(prefixes.len()).unwrap();
    answer
}

/// Waits until the trees of all three nodes are complete and equal.
async fn equal(client: &Client, cluster: &Cluster, n: u8) -> Vec<TreeDigest> {
    let mut all = Vec::new();
    eventually("the trees are equal", async || {
        all.clear();
        for id in 1..=3 {
            all.push(roots(client, cluster, id, n).await);
        }
        all.iter()
            .all(|answer| answer.state == TreeState::Built && answer.digests == all[0].digests)
    })
    .await;
    all.remove(0).digests
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_are_equal_have_equal_digests_and_list_the_same_keys() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(71);
    let empty = equal(&client, &cluster, 3).await;
    assert!(empty.iter().all(|digest| digest.is_empty()));
    for number in 0..40 {
        let to = cluster.address(1 + number % 3);
        client.put(to, &format!("k{number}"), "v", w(3)).await.unwrap();
    }
    let filled = equal(&client, &cluster, 3).await;
    assert!(filled.iter().any(|digest| !digest.is_empty()));
    let object = ObjectKey::parse("b", "k7").unwrap();
    let request = KeysRequest::new(Class::of(3), &[Leaf::of(object.position())], None);
    let mut listed = Vec::new();
    for id in 1..=3 {
        let answer: KeysResponse =
            client.ask(cluster.address(id), TREE_KEYS_PATH, &request).await.unwrap();
        let (keys, next) = answer.parse().unwrap();
        assert!(next.is_none() && keys.iter().any(|entry| entry.object == object));
        listed.push(keys);
    }
    assert!(listed.windows(2).all(|pair| pair[0] == pair[1]));
    assert!(roots(&client, &cluster, 1, 2).await.digests.iter().all(|digest| digest.is_empty()));
    // After a restart the tree is the same, be it after an orderly stop or a crash.
    cluster.stop(1).await.unwrap();
    cluster.kill(2).await;
    for id in [1, 2] {
        cluster.start_node(id).await.unwrap();
        cluster.ready(id).await;
    }
    assert_eq!(equal(&client, &cluster, 3).await, filled);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_bucket_with_another_n_has_a_tree_of_its_own() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(72);
    for number in 0..20 {
        client.put(cluster.address(1), &format!("k{number}"), "v", w(3)).await.unwrap();
    }
    let before = equal(&client, &cluster, 3).await;
    cluster.set_bucket(BucketProps { n: 2, ..BucketProps::default() }).await;
    eventually("the classes change", async || {
        roots(&client, &cluster, 1, 3).await.digests.iter().all(|digest| digest.is_empty())
            && roots(&client, &cluster, 1, 2).await.digests == before
    })
    .await;
    equal(&client, &cluster, 2).await;
    eventually("the pass is counted", async || {
        cluster.metric(1, "atoll_scrub_passes_total") >= 1.0
    })
    .await;
    assert!(cluster.metric(1, "atoll_scrub_mismatches_total") < 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_questions_are_refused_and_background_work_takes_slices() {
    let cluster = Cluster::start_with(1, |config| config.background.controller = true).await;
    let client = Client::new(73);
    let to = cluster.address(1);
    let cases = [
        (TREE_DIGESTS_PATH, r#"{"n":0,"prefixes":[]}"#, ErrorCode::BadRequest),
        (TREE_DIGESTS_PATH, r#"{"n":3,"prefixes":[{"bits":17,"index":0}]}"#, ErrorCode::BadRequest),
        (TREE_DIGESTS_PATH, r#"{"n":3,"prefixes":[{"bits":1,"index":2}]}"#, ErrorCode::BadRequest),
        (TREE_DIGESTS_PATH, r#"{"n":3}"#, ErrorCode::Unprocessable),
        (TREE_KEYS_PATH, r#"{"n":3,"leaves":[2,1]}"#, ErrorCode::BadRequest),
        (TREE_KEYS_PATH, r#"{"n":3,"leaves":[70000]}"#, ErrorCode::Unprocessable),
        (TREE_KEYS_PATH, "{", ErrorCode::BadJson),
        (REAP_CHECK_PATH, r#"{"objects":[{"bucket":"B","key":"k"}]}"#, ErrorCode::BadRequest),
    ];
    for (path, body, code) in cases {
        let mut headers = http::HeaderMap::new();
        headers.insert("content-type", "application/json".parse().unwrap());
        let body = bytes::Bytes::from_static(body.as_bytes());
        let refused =
            client.call(to, http::Method::POST, path, headers, body, TIMEOUT_MS_MAX).await;
        assert_eq!(refused.unwrap_err().code(), code, "{path}");
    }
    let request = DigestsRequest::new(Class::of(3), &[Prefix::ALL]);
    client.post(to, TREE_DIGESTS_PATH, &request, Some("exchange")).await.unwrap();
    assert!(cluster.metric(1, "atoll_slices_granted_total") >= 1.0);
    let refused = client.post(to, TREE_DIGESTS_PATH, &request, Some("scrub")).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::BadRequest);
    assert!(cluster.metric(1, "atoll_slices") >= 1.0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn scrub_completes_a_full_pass_and_reports_it() {
    let cluster = Cluster::start_with(1, |config| config.background.scrub_interval_s = 1).await;
    let client = Client::new(74);
    client.put(cluster.address(1), "k", "v", w(1)).await.unwrap();
    eventually("a pass has ended", async || {
        let store: StoreDocument = client.json(cluster.address(1), "/v1/store").await.unwrap();
        assert_eq!((store.tree.state, store.tree.leaves), (TreeState::Built, 65_536));
        store.tree.last_full_ms.is_some()
    })
    .await;
    eventually("the metrics show it", async || {
        cluster.metric(1, "atoll_scrub_leaves_total") >= 65_536.0
            && cluster.metric(1, "atoll_scrub_last_full_timestamp_seconds") > 0.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_record_is_reaped_only_if_it_has_not_changed() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(75);
    let object = ObjectKey::parse("b", "gone").unwrap();
    let live = ObjectKey::parse("b", "here").unwrap();
    let missing = ObjectKey::parse("b", "never").unwrap();
    let put = client.put(cluster.address(1), "gone", "v", w(3)).await.unwrap();
    client
        .delete(cluster.address(1), "gone", Ask { context: put.versions.context, ..w(3) })
        .await
        .unwrap();
    client.put(cluster.address(1), "here", "v", w(3)).await.unwrap();
    // A replica that was late may have caused a hint.
    for id in 1..=3 {
        eventually("no hint is left", async || {
            client.hints(cluster.address(id), |_| true).await == 0
        })
        .await;
    }
    let before = equal(&client, &cluster, 3).await;
    let ring = cluster.agents.view().version();
    let check = ReapCheckRequest::new([&object, &live, &missing]);
    let mut digests = BTreeMap::new();
    for id in 1..=3 {
        let answer: ReapCheckResponse =
            client.ask(cluster.address(id), REAP_CHECK_PATH, &check).await.unwrap();
        answer.check(3).unwrap();
        assert!(answer.presence.iter().all(|found| !found.hint));
        assert_eq!(answer.presence[2].digest, None);
        digests
            .insert(id, (answer.presence[0].digest.unwrap(), answer.presence[1].digest.unwrap()));
    }
    assert!(digests.values().all(|found| found == &digests[&1]));
    let (dead, alive) = digests[&1];
    let item = |object: &ObjectKey, digest| ReapItem {
        object: object.clone(),
        digest,
        action: ReapAction::Remove,
    };
    let unused = ActorId { node: node(9), epoch: 1 };
    let shorten = ReapAction::Retire(vec![unused]);
    let items = [
        item(&object, alive),
        item(&live, alive),
        item(&missing, dead),
        item(&object, dead),
        ReapItem { object: live.clone(), digest: dead, action: shorten },
    ];
    let expected = [
        ReapResult::Changed,
        ReapResult::Changed,
        ReapResult::Absent,
        ReapResult::Done,
        ReapResult::Changed,
    ];
    for id in 1..=3 {
        let request = ReapRequest::new(ring, &items);
        let answer: ReapResponse =
            client.ask(cluster.address(id), REAP_PATH, &request).await.unwrap();
        assert_eq!(answer.results, expected, "node {id}");
    }
    let after = equal(&client, &cluster, 3).await;
    assert_ne!(before, after);
    let answer: ReapCheckResponse =
        client.ask(cluster.address(2), REAP_CHECK_PATH, &check).await.unwrap();
    assert_eq!(answer.presence[0].digest, None);
    let other = dynamo_core::ring::RingVersion { number: ring.number + 1, ..ring };
    let request = ReapRequest::new(other, &items);
    let refused = client.ask::<ReapResponse>(cluster.address(1), REAP_PATH, &request).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::Conflict);
    assert!(cluster.metric(1, "atoll_reap_orders_total") >= 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marker_replaces_old_epochs_and_no_value() {
    let cluster = Cluster::start(3).await;
    let (client, address) = (Client::new(77), cluster.address(1));
    let ring = cluster.agents.view().version();
    let written = |record: &Record, epoch: u64| {
        let command = simulation::values::put(epoch.into(), None);
        let mut actor = Actor::resumed(node(9), epoch);
        coordinate_put(record, &command, &mut actor, WallMs(1)).unwrap().record
    };
    let old = written(&written(&Record::default(), 1), 2);
    client.merge_record(address, "k", written(&old, 3), None, ring).await;
    let epochs = vec![ActorId { node: node(9), epoch: 2 }];
    let digest = RecordDigest::of_epochs(old.clock(), &epochs).unwrap();
    let object = ObjectKey::parse("b", "k").unwrap();
    let item = ReapItem { object, digest, action: ReapAction::Retire(epochs) };
    let check = ReapCheckRequest::of_queries(&[item.query()], WallMs(1));
    let answer: ReapCheckResponse = client.ask(address, REAP_CHECK_PATH, &check).await.unwrap();
    assert_eq!(answer.presence[0].digest, Some(digest), "the later epoch does not count");

    let order = ReapRequest::new(ring, [&item]);
    for expected in [ReapResult::Done, ReapResult::Changed] {
        let answer: ReapResponse = client.ask(address, REAP_PATH, &order).await.unwrap();
        assert_eq!(answer.results, [expected]);
    }
    let horizon: HorizonResponse = client.json(address, REAP_HORIZON_PATH).await.unwrap();
    assert_eq!((horizon.horizon, horizon.reaped_at), (None, None));
    let read = client.get(address, "k", r(3)).await.unwrap();
    assert_eq!(read.answer.versions.sibling_count, 3);
}

/// Gives a fallback of `key` a record without a hint, and returns that node.
async fn with_stray_copy(client: &Client, cluster: &Cluster, key: &str) -> usize {
    let outsider = number(cluster.replicas(key).fallbacks[1]);
    let mut newer = cluster.agents.view().version();
    newer.number += 1;
    let (command, mut actor) = (simulation::values::put(1, None), Actor::restarted(node(9), 0));
    let minted = coordinate_put(&Record::default(), &command, &mut actor, WallMs(1)).unwrap();
    client.merge_record(cluster.address(outsider), key, minted.record, None, newer).await;
    outsider
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn a_stray_copy_reaches_the_owners_by_itself() {
    let cluster = Cluster::start(5).await;
    let (client, key) = (Client::new(77), cluster.key_of(1));
    let outsider = with_stray_copy(&client, &cluster, &key).await;
    client.until_replica(cluster.address(outsider), &key, &[]).await;
    for owner in &cluster.replicas(&key).owners {
        assert_eq!(client.replica(cluster.address(number(*owner)), &key).await.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reap_check_hands_a_stray_copy_to_the_owners() {
    let cluster = Cluster::start(5).await;
    let (client, key) = (Client::new(76), cluster.key_of(1));
    let outsider = with_stray_copy(&client, &cluster, &key).await;
    let check = ReapCheckRequest::new([&ObjectKey::parse("b", &key).unwrap()]);
    let digest_at = async |id| {
        let answer: ReapCheckResponse =
            client.ask(cluster.address(id), REAP_CHECK_PATH, &check).await.unwrap();
        answer.presence[0].digest
    };
    let stray = digest_at(outsider).await;
    eventually("the copy is gone", async || digest_at(outsider).await.is_none()).await;
    for owner in &cluster.replicas(&key).owners {
        let copy = digest_at(number(*owner)).await;
        // The node may have found its copy before the first check.
        assert!(copy.is_some() && stray.is_none_or(|stray| copy == Some(stray)));
    }
}

/// Returns once the other nodes refuse the reads of node 3, which has not learned of its removal.
async fn with_force_removed_node(client: &Client) -> Cluster {
    let mut cluster = Cluster::start(3).await;
    client.put(cluster.address(3), "k", "v", w(3)).await.unwrap();
    cluster.stop_with_cached_ring(3).await;
    cluster.start_without_agent(3).await;
    let mut ring = cluster.agents.snapshot();
    ring.force_removed.insert(node(3));
    cluster.agents.publish(&ring);
    eventually("it reaches no quorum", async || {
        client.get(cluster.address(3), "k", r(2)).await.is_err()
    })
    .await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[should_panic(expected = "removed-host-acknowledges-writes")]
#[ignore = "slow: `just test-full`"]
async fn a_force_removed_node_acknowledges_no_write() {
    let client = Client::new(78);
    let cluster = with_force_removed_node(&client).await;
    let result = client.put(cluster.address(3), "k", "lost", w(1)).await;
    assert!(result.is_err(), "removed-host-acknowledges-writes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just test-full`"]
async fn replicas_refuse_a_force_removed_node() {
    let client = Client::new(77);
    let cluster = with_force_removed_node(&client).await;
    assert!(client.put(cluster.address(3), "k", "stale", w(2)).await.is_err());
    client.put(cluster.address(1), "k", "new", w(2)).await.unwrap();
    let its_router = Client::of(node(3), ProcessRole::Router, 79);
    // The other two replicas may reach the quorum before the coordinator has stored its own copy.
    its_router.until_replica(cluster.address(1), "k", &["new", "v"]).await;
}
