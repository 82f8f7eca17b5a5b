//! A late coordinator has made a second version of an object's earlier put. Its only writer must
//! not notice.

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Quorum, Reconciliation};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::{Minted, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys};
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::messages::replica::ReplicaResult;
use dynamo_core::versions::record::digest::Etag;
use dynamo_core::versions::record::{Content, Record, Value};
use service_kit::time::Clock;
use test_support::wait::eventually;

use crate::client::{Ask, Client, r, w};
use crate::cluster::{Cluster, SECRET, node, number};

pub(crate) const KEY: &str = "k";

/// The put of a coordinator outside of the cluster, on top of `seen`.
pub(crate) fn put(coordinator: usize, put_id: PutId, value: &'static str, seen: &Record) -> Minted {
    let content = Content::Value(Value {
        bytes: Bytes::from_static(value.as_bytes()),
        content_type: None,
        meta: Vec::new(),
        expires_at: None,
    });
    let context = read_context(seen, None);
    let reconciliation = Reconciliation::Siblings;
    let command = PutCommand { context, reconciliation, ..PutCommand::new(put_id, content) };
    let mut actor = Actor::restarted(node(coordinator), 0);
    coordinate_put(seen, &command, &mut actor, Clock::system().wall()).unwrap()
}

pub(crate) async fn store(cluster: &Cluster, client: &Client, at: usize, minted: &Minted) {
    let (record, ring) = (minted.record.clone(), cluster.agents.view().version());
    let merged = client.merge_record(cluster.address(at), KEY, record, None, ring).await;
    assert_eq!(merged, ReplicaResult::Merged);
}

fn if_match(minted: &Minted, context: Option<CausalContext>) -> Ask {
    let object = ObjectKey::parse("b", KEY).unwrap();
    let keys = ContextKeys::derive([SECRET]).unwrap();
    Ask {
        condition: Some(Condition::Matches(vec![
            Etag::of(minted.record.sibling(&minted.dot)).to_string(),
        ])),
        context: context.map(|context| keys.encode(&object, &context).unwrap()),
        ..Ask::default()
    }
}

/// Regression: node 3 has a second version of the first put and does not know that the second put
/// replaced it. It took the two for siblings, and refused a put that named the second.
#[tokio::test(flavor = "multi_thread")]
async fn superseded_put_does_not_fail_the_condition_of_the_next_one() {
    let (cluster, client) = (Cluster::start(3).await, Client::new(51));
    let first = put(8, PutId(90), "first", &Record::default());
    let second = put(8, PutId(91), "second", &first.record);
    let late = put(9, PutId(90), "first", &Record::default());
    for at in [1, 2] {
        store(&cluster, &client, at, &first).await;
        store(&cluster, &client, at, &second).await;
    }
    store(&cluster, &client, 3, &late).await;
    let ask = if_match(&second, read_context(&second.record, None));
    client.put(cluster.address(3), KEY, "third", ask).await.unwrap();
    assert_eq!(client.get(cluster.address(1), KEY, r(3)).await.unwrap().texts(), ["third"]);
}

/// Regression: node 3 has another version of the first put than the client was told of. It kept
/// that version as a sibling of the new one. It answered with the tag of both, which no other node
/// ever had.
#[tokio::test(flavor = "multi_thread")]
async fn tag_of_a_put_is_good_for_the_next_one_at_another_node() {
    let (cluster, client) = (Cluster::start(3).await, Client::new(52));
    let first = put(8, PutId(90), "first", &Record::default());
    let late = put(9, PutId(90), "first", &Record::default());
    for at in [1, 2] {
        store(&cluster, &client, at, &first).await;
    }
    store(&cluster, &client, 3, &late).await;
    let ask = if_match(&first, read_context(&first.record, None));
    let answer = client.put(cluster.address(3), KEY, "second", ask).await.unwrap();
    assert_eq!(answer.versions.sibling_count, 1);
    let condition = Some(Condition::Matches(vec![answer.versions.etag.unwrap()]));
    let ask = Ask { condition, context: answer.versions.context, ..Ask::default() };
    client.put(cluster.address(1), KEY, "third", ask).await.unwrap();
    assert_eq!(client.get(cluster.address(2), KEY, r(3)).await.unwrap().texts(), ["third"]);
}

/// The superseded puts that a node returns with its record, or `None` if it has no record.
async fn superseded_at(
    cluster: &Cluster,
    client: &Client,
    at: usize,
    work: Option<&'static str>,
) -> Option<Vec<PutId>> {
    match client.read_replica(cluster.address(at), KEY, work).await {
        ReplicaResult::Record { puts, .. } => Some(puts.0.iter().map(|(id, _)| *id).collect()),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_carry_the_puts_that_their_record_has_replaced() {
    let cluster = Cluster::start(3).await;
    let client = Client::new(53);
    let first = put(8, PutId(90), "first", &Record::default());
    store(&cluster, &client, 1, &first).await;
    store(&cluster, &client, 1, &put(8, PutId(91), "second", &first.record)).await;
    assert_eq!(superseded_at(&cluster, &client, 1, Some("exchange")).await, Some(vec![PutId(90)]));
    assert_eq!(superseded_at(&cluster, &client, 1, None).await, Some(vec![]));

    eventually("a read has repaired node 3", async || {
        client.get(cluster.address(1), KEY, r(3)).await.unwrap();
        !client.replica(cluster.address(3), KEY).await.is_empty()
    })
    .await;
    store(&cluster, &client, 3, &put(9, PutId(90), "first", &Record::default())).await;
    assert_eq!(client.replica(cluster.address(3), KEY).await, ["second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_tells_a_pending_owner_which_put_it_replaces() {
    let cluster = Cluster::start(4).await;
    let client = Client::new(54);
    let before = cluster.replicas(KEY);
    let coordinator = number(before.owners[0]);
    let new_owner = number(before.fallbacks[0]);
    let first = put(8, PutId(90), "first", &Record::default());
    store(&cluster, &client, coordinator, &first).await;
    cluster.agents.remove(before.owners[2]);
    cluster.all_have_latest_ring().await;
    assert_eq!(cluster.replicas(KEY).pending, [node(new_owner)]);

    let context = if_match(&first, read_context(&first.record, None)).context;
    let ask = Ask { context, pw: Some(Quorum::All), ..w(3) };
    client.put(cluster.address(coordinator), KEY, "second", ask).await.unwrap();
    store(&cluster, &client, new_owner, &put(9, PutId(90), "first", &Record::default())).await;
    assert_eq!(client.replica(cluster.address(new_owner), KEY).await, ["second"]);
}
