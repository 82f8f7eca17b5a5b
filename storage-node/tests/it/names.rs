//! Pages of names over HTTP: the names of a bucket in order, and the partitions that a node holds.

use bytes::Bytes;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::requests::listing::message::{
    Bound, NAMES_PAGE_PATH, Name, NamesPage, NamesRequest,
};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use service_kit::http::error::ErrorCode;
use test_support::wait::eventually;

use crate::client::{Ask, Client, w, with};
use crate::cluster::{Cluster, node};

fn request(from: &str, to: Option<&str>, living: usize) -> NamesRequest {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let to = to.map(|to| Bound(bytes(to)));
    NamesRequest { bucket: "b".parse().unwrap(), from: bytes(from), to, living, reverse: false }
}

async fn page(client: &Client, cluster: &Cluster, id: usize, request: &NamesRequest) -> NamesPage {
    let answer = client.post(cluster.address(id), NAMES_PAGE_PATH, request, None).await;
    let page = NamesPage::decode(answer.unwrap(), false).unwrap();
    assert_eq!(page.ring, cluster.agents.view().version());
    page
}

/// The names as text, each with a sign that tells if it lives.
fn shown(page: &NamesPage) -> Vec<String> {
    let text = |name: &Name| {
        let sign = if name.living { '+' } else { '-' };
        format!("{sign}{}", std::str::from_utf8(&name.key).unwrap())
    };
    page.names.iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_lists_names_in_order_and_after_every_kind_of_restart() {
    let mut cluster = Cluster::start(3).await;
    let client = Client::new(91);
    for (number, key) in ["d", "b/2", "a", "c", "b/1"].into_iter().enumerate() {
        client.put(cluster.address(1 + number % 3), key, "v", w(3)).await.unwrap();
    }
    let seen = client.get(cluster.address(1), "c", Ask::default()).await.unwrap().context();
    let delete = Ask { w: w(3).w, ..with(seen) };
    client.delete(cluster.address(2), "c", delete).await.unwrap();
    for round in 0..2 {
        for id in 1..=3 {
            let all = page(&client, &cluster, id, &request("", None, 10)).await;
            assert_eq!(shown(&all), ["+a", "+b/1", "+b/2", "-c", "+d"], "round {round}, node {id}");
            assert_eq!((all.held.len(), all.end), (all.held.partitions().len(), None));
            let some = page(&client, &cluster, id, &request("b", Some("d"), 1)).await;
            assert_eq!((shown(&some), some.end), (vec!["+b/1".into()], Some("b/1".into())));
        }
        cluster.stop(1).await.unwrap();
        cluster.kill(2).await;
        for id in [1, 2] {
            cluster.start_node(id).await.unwrap();
        }
        cluster.settle().await;
    }
    assert_eq!(cluster.metric(1, "atoll_names_built"), 1.0);
    eventually("the rows are counted", async || {
        cluster.metric(3, "atoll_names_rows") == 5.0
            && cluster.metric(3, "atoll_names_examined_total") > 5.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_names_only_the_partitions_that_it_holds() {
    let cluster = Cluster::start(4).await;
    let client = Client::new(92);
    let all = request("", None, 10);
    let held = page(&client, &cluster, 4, &all).await.held;
    let view = cluster.agents.view();
    for partition in view.partitions().iter() {
        assert_eq!(held.contains(partition), view.wants(node(4), partition), "{partition:?}");
    }
    assert!(!held.is_empty() && held.len() < held.partitions().len());
    cluster.agents.remove(node(4));
    let latest = cluster.agents.view().version().number as f64;
    eventually("node 4 follows", async || cluster.metric(4, "atoll_ring_version") == latest).await;
    // It gets no writes any more, so its names are no evidence.
    assert!(page(&client, &cluster, 4, &all).await.held.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_questions_are_refused() {
    let cluster = Cluster::start(1).await;
    let client = Client::new(93);
    let long = format!(r#"{{"bucket":"b","from":"{}","living":1}}"#, "k".repeat(1_026));
    let cases = [
        (r#"{"bucket":"b","from":"","living":0}"#, ErrorCode::BadRequest),
        (r#"{"bucket":"b","from":"","living":1001}"#, ErrorCode::BadRequest),
        (&long, ErrorCode::BadRequest),
        (r#"{"bucket":"B","from":"","living":1}"#, ErrorCode::Unprocessable),
        (r#"{"bucket":"b","living":1}"#, ErrorCode::Unprocessable),
        ("{", ErrorCode::BadJson),
    ];
    for (body, code) in cases {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let (to, bytes) = (cluster.address(1), Bytes::copy_from_slice(body.as_bytes()));
        let refused =
            client.call(to, Method::POST, NAMES_PAGE_PATH, headers, bytes, TIMEOUT_MS_MAX).await;
        assert_eq!(refused.unwrap_err().code(), code, "{body}");
    }
}
