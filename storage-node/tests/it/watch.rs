//! Gets that wait at a node until there is something that their client has not seen.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dynamo_core::id::{Incarnation, NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::ContextKeys;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::messages::coordinate::GetMessage;
use dynamo_core::versions::messages::replica::ReplicaResult;
use dynamo_core::versions::messages::watch::{
    COORDINATE_WATCH_PATH, WATCH_ANSWER_MS, WatchMessage, WatchResponse,
};
use dynamo_core::versions::record::{Content, Record, Value};
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, decode_frame, encode_frame};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use prometheus::Registry;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::{PeerClient, PeerIdentity, PeerMetrics, PeerRequest, ProcessRole};
use service_kit::time::Clock;
use test_support::agent::CLUSTER;
use test_support::wait::{Deadline, eventually};
use tokio::task::JoinHandle;

use crate::client::{Client, patient, w, with};
use crate::cluster::{Cluster, SECRET, number};

/// Time of a watch that is expected to be answered because of a change.
const LONG_MS: u64 = TIMEOUT_MS_MAX - WATCH_ANSWER_MS;

type Answer = Result<(WatchResponse, Vec<String>), Problem>;

/// A client for watches, which wait on tasks of their own.
struct Watcher(PeerClient);

impl Watcher {
    fn new(id: u128) -> Self {
        let cluster = Some(CLUSTER);
        let identity =
            PeerIdentity::new(NodeId(0xee00 + id), Incarnation(1), ProcessRole::Router, cluster);
        let metrics = PeerMetrics::register(&Registry::new()).unwrap();
        Self(PeerClient::new(patient(), identity, Clock::system(), metrics))
    }

    /// Watches a key at one node for `ms`.
    ///
    /// The node has only [`WATCH_ANSWER_MS`] more for its answer. If a stall of the machine takes
    /// that time, the watch begins again, as that of a client does.
    async fn watch(&self, to: SocketAddr, key: &str, context: Option<String>, ms: u64) -> Answer {
        let deadline = Deadline::start();
        loop {
            let begun = Instant::now();
            let answer = self.once(to, key, context.clone(), ms).await;
            if answer.is_ok() || begun.elapsed() < Duration::from_millis(ms + WATCH_ANSWER_MS / 2) {
                return answer;
            }
            deadline.check();
        }
    }

    async fn once(&self, to: SocketAddr, key: &str, context: Option<String>, ms: u64) -> Answer {
        let get = GetMessage {
            bucket: "b".to_owned(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            r: None,
            pr: None,
            notfound_ok: None,
            values: true,
            explain: false,
            as_change: false,
            bytes_max: None,
            entries: None,
        };
        let message = WatchMessage { get, context, etags: Vec::new() };
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(FRAME_CONTENT_TYPE));
        let request = PeerRequest {
            address: &to.to_string(),
            receiver: None,
            method: Method::POST,
            path: COORDINATE_WATCH_PATH,
            headers,
            body: encode_frame(&message, &[]).unwrap(),
            timeout: Duration::from_millis(ms + WATCH_ANSWER_MS),
            idempotent: true,
            fails_over: false,
        };
        let answer = self.0.call(request).await;
        let answer =
            answer.map_err(|error| Problem::new(ErrorCode::Internal, error.to_string()))?;
        let answer = answer.into_success()?;
        let (answer, mut parts) = decode_frame::<WatchResponse>(answer.body).unwrap();
        let siblings = answer.versions.siblings.iter();
        let texts = siblings.map(|sibling| parts.take(sibling.len).unwrap());
        let texts = texts.map(|text| String::from_utf8(text.to_vec()).unwrap()).collect();
        Ok((answer, texts))
    }
}

/// Begins to watch at node `id`, and waits until the node waits for a change.
async fn begin(
    cluster: &Cluster,
    id: usize,
    key: &str,
    context: Option<String>,
) -> JoinHandle<Answer> {
    let (to, key) = (cluster.address(id), key.to_owned());
    let before = cluster.metric(id, "atoll_watches");
    let watcher = Watcher::new(0x100 + id as u128);
    let watch = tokio::spawn(async move { watcher.watch(to, &key, context, LONG_MS).await });
    eventually("the watch waits", async || cluster.metric(id, "atoll_watches") > before).await;
    watch
}

async fn answer(watch: JoinHandle<Answer>) -> Answer {
    let before_its_end = Duration::from_millis(LONG_MS * 3 / 4);
    tokio::time::timeout(before_its_end, watch)
        .await
        .expect("answered because of the change")
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_through_another_node_is_seen() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(81);
    let creation = begin(&cluster, 2, "k", None).await;
    client.put(cluster.address(1), "k", "one", w(3)).await.unwrap();
    let (created, texts) = answer(creation).await.unwrap();
    assert!(created.news);
    assert_eq!(texts, ["one"]);
    let context = created.versions.context;

    let change = begin(&cluster, 2, "k", context.clone()).await;
    client.put(cluster.address(3), "k", "two", with(context.clone())).await.unwrap();
    let (changed, texts) = answer(change).await.unwrap();
    assert_eq!(texts, ["two"]);

    let deletion = begin(&cluster, 2, "k", changed.versions.context.clone()).await;
    client.delete(cluster.address(3), "k", with(changed.versions.context)).await.unwrap();
    let (deleted, _) = answer(deletion).await.unwrap();
    assert!(deleted.news && deleted.versions.deleted);

    // A client that was away gets the last state at once.
    let (late, _) = Watcher::new(82).watch(cluster.address(1), "k", context, 1).await.unwrap();
    assert!(late.news && late.versions.deleted);

    // A watch needs no wake if its first read is so late that it sees the change.
    let mut key = "k".to_owned();
    eventually("wakes are counted", async || {
        key.push('k');
        let creation = begin(&cluster, 2, &key, None).await;
        client.put(cluster.address(1), &key, "one", w(3)).await.unwrap();
        answer(creation).await.unwrap();
        cluster.metric(2, "atoll_watch_wakes_total") >= 2.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_change_the_time_ends_and_nothing_stays() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(83);
    client.put(cluster.address(1), "k", "one", w(3)).await.unwrap();
    let seen = client.get(cluster.address(1), "k", w(2)).await.unwrap().context();
    let watcher = Watcher::new(84);
    let (answer, texts) = watcher.watch(cluster.address(2), "k", seen.clone(), 200).await.unwrap();
    assert!(!answer.news && texts.is_empty() && answer.versions.context.is_none());
    eventually("no watch is left", async || cluster.metric(2, "atoll_watches") == 0.0).await;
    // The same if the client goes away before.
    let watch = begin(&cluster, 2, "k", seen).await;
    watch.abort();
    eventually("the watch of a lost client ends", async || {
        cluster.metric(2, "atoll_watches") == 0.0
    })
    .await;
}

/// Hints and repairs arrive as merges, at one replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_merge_at_the_watched_replica_wakes() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(85);
    client.put(cluster.address(1), "k", "one", w(3)).await.unwrap();
    let at = cluster.address(2);
    let ReplicaResult::Record { record, .. } = client.read_replica(at, "k", None).await else {
        panic!("it is there")
    };
    let context = client.get(at, "k", w(2)).await.unwrap().context();
    let watch = begin(&cluster, 2, "k", context).await;
    let ring = cluster.agents.view().version();
    client.merge_record(at, "k", changed(&record), None, ring).await;
    assert_eq!(answer(watch).await.unwrap().1, ["from elsewhere"]);
}

/// The record after a put at a coordinator that is no node of the test.
fn changed(record: &Record) -> Record {
    let bytes = Bytes::from_static(b"from elsewhere");
    let command = PutCommand {
        context: read_context(record, None),
        ..PutCommand::new(PutId(1), Content::Value(Value { bytes, ..Value::default() }))
    };
    let mut actor = Actor::resumed(NodeId(0xabc), 1);
    coordinate_put(record, &command, &mut actor, Clock::system().wall()).unwrap().record
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_sends_its_clients_elsewhere_at_once() {
    let mut cluster = Cluster::start(3).await;
    let watch = begin(&cluster, 2, "k", None).await;
    let (stopped, refused) = tokio::join!(cluster.stop(2), answer(watch));
    stopped.unwrap();
    let refused = refused.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NotReady);
    assert!(refused.code().retryable());
}

/// Nobody writes to a node that is no replica of the key, so it would never wake.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_the_key_refuses() {
    let cluster = Cluster::start(5).await;
    let key = cluster.key_of(1);
    let stranger = number(cluster.replicas(&key).fallbacks[0]);
    let refused = Watcher::new(86).watch(cluster.address(stranger), &key, None, LONG_MS).await;
    assert_eq!(refused.unwrap_err().code(), ErrorCode::NotOwner);
}

/// A deleted key is removed from all replicas some day. A client that slept through all of that
/// still believes that the key exists.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_nobody_has_any_more_is_news() {
    let mut cluster = Cluster::start(3).await;
    let keys = ContextKeys::derive([SECRET]).unwrap();
    let once = read_context(&changed(&Record::default()), None).unwrap();
    let object = ObjectKey::parse("b", "gone").unwrap();
    let context = Some(keys.encode(&object, &once).unwrap());
    let watcher = Watcher::new(87);
    let (gone, _) =
        watcher.watch(cluster.address(1), "gone", context.clone(), LONG_MS).await.unwrap();
    assert!(gone.news && gone.versions.siblings.is_empty() && gone.versions.context.is_none());
    // While a replica is away, it may be the one that has the key.
    cluster.kill(3).await;
    let unknown = watcher.watch(cluster.address(1), "gone", context, 500).await.unwrap_err();
    assert!(unknown.is_retryable(), "{unknown}");
}

/// After a restore no replica knows the write that a client has seen last.
#[tokio::test(flavor = "multi_thread")]
async fn an_older_value_at_all_replicas_is_news() {
    let cluster = Cluster::start(3).await;
    let (client, at) = (Client::new(88), cluster.address(1));
    client.put(at, "k", "old", w(3)).await.unwrap();
    let ReplicaResult::Record { record, .. } = client.read_replica(at, "k", None).await else {
        panic!("it is there")
    };
    let lost = read_context(&changed(&record), None).unwrap();
    let keys = ContextKeys::derive([SECRET]).unwrap();
    let context = Some(keys.encode(&ObjectKey::parse("b", "k").unwrap(), &lost).unwrap());
    let watcher = Watcher::new(89);
    let (restored, texts) = watcher.watch(at, "k", context, LONG_MS).await.unwrap();
    assert_eq!(texts, ["old"]);
    let (again, _) = watcher.watch(at, "k", restored.versions.context, 1_000).await.unwrap();
    assert!(!again.news);
}
