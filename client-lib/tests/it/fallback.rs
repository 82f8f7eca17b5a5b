//! The choice between two regions, against HTTP servers of the test.

use std::time::Duration;

use atoll_client::{Client, Mode, Outcome};
use tokio::runtime::Runtime;

use crate::server::{Reaction, Server, eventually, nobody};

const VALUE: Reaction = Reaction::Answer(200, &[("x-atoll-context", "C")], "v");
const STORED: Reaction = Reaction::Answer(204, &[], "");
const BAD_GATEWAY: Reaction = Reaction::Answer(502, &[], "");
const NO_QUORUM: Reaction = Reaction::Answer(
    503,
    &[("content-type", "application/problem+json")],
    r#"{"status":503,"code":"quorum_unavailable","outcome":"not_applied","retryable":true}"#,
);
const CONFLICT: Reaction = Reaction::Answer(
    412,
    &[("content-type", "application/problem+json")],
    r#"{"status":412,"code":"precondition_failed","outcome":"not_applied"}"#,
);
const DOWN: &str = r#"{"status":"unavailable","nodes":1,"nodes_reachable":0,"partitions":8,"partitions_all_ok":0,"partitions_quorum_ok":0,"pending_moves":0,"hints":0}"#;
const UP: &str = r#"{"status":"healthy","regions":[{}],"nodes":1,"nodes_reachable":1,"partitions":8,"partitions_all_ok":8,"partitions_quorum_ok":8,"pending_moves":0,"hints":0}"#;

fn client(first: &[String], fallback: &Server, mode: Mode) -> Client {
    let builder = Client::builder().endpoints(first).fallback_endpoints([fallback.url()]);
    builder.mode(mode).timeout(Duration::from_secs(60)).build().unwrap()
}

#[tokio::test]
async fn the_first_call_reaches_the_fallback_in_every_mode() {
    let mut first = Vec::new();
    for _ in 0..5 {
        first.push(nobody().await);
    }
    let fallback = Server::start([STORED]).await;
    for mode in [Mode::Routed, Mode::PartitionAware, Mode::ClientDriven] {
        let client = client(&first, &fallback, mode);
        client.bucket("b").put("k", "v").await.unwrap();
        assert!(client.is_on_fallback());
        assert!(client.cluster().regions().await.is_err(), "the cluster is the first one");
    }
    assert_eq!(fallback.seen().len(), 3);
}

#[tokio::test]
async fn listings_batches_and_watches_reach_the_fallback() {
    let first = [nobody().await];
    let page = Reaction::Answer(200, &[], r#"{"keys":[]}"#);
    let line = Reaction::Answer(200, &[], "{\"status\":204}\n");
    let fallback = Server::start([page, line, VALUE]).await;
    let fresh = || client(&first, &fallback, Mode::Routed);
    assert_eq!(fresh().bucket("b").keys().next().await.unwrap(), None);
    let client = fresh();
    client.batch().add(client.bucket("b").put("k", "v")).await.remove(0).unwrap();
    let state = fresh().bucket("b").watch("k").next().await.unwrap();
    assert_eq!(state.versions.only().unwrap().value, "v");
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn a_refusal_or_one_lost_answer_moves_nobody() {
    let first = Server::start([BAD_GATEWAY, VALUE, NO_QUORUM]).await;
    let fallback = Server::start([VALUE]).await;
    let bucket = client(&[first.url()], &fallback, Mode::Routed).bucket("b");
    bucket.get("k").await.unwrap();
    assert_eq!(bucket.get("k").await.unwrap_err().code(), Some("quorum_unavailable"));
    assert!(fallback.seen().is_empty());
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn an_unknown_write_is_retried_with_its_idempotency_key_and_the_client_fails_back() {
    let first = Server::start([BAD_GATEWAY]).await;
    first.refuse_probes(true);
    let fallback = Server::start([CONFLICT]).await;
    let client = client(&[first.url()], &fallback, Mode::Routed);
    let error = client.bucket("b").put("k", "v").await.unwrap_err();
    assert_eq!((error.code(), error.outcome()), (Some("precondition_failed"), Outcome::Unknown));
    let (here, there) = (&first.seen()[0], &fallback.seen()[0]);
    assert_eq!(here.header("idempotency-key"), there.header("idempotency-key"));
    assert_eq!(there.header("x-atoll-repeated"), Some("true"));

    let health = |body| Reaction::Answer(200, &[], body);
    let before = first.seen().len();
    first.play([health(DOWN), health(UP)]);
    first.refuse_probes(false);
    eventually("the client is back", async || !client.is_on_fallback()).await;
    assert!(first.seen().len() >= before + 2, "it waits for the quorums");
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_client_that_outlives_its_first_runtime_fails_back() {
    let runtime = Runtime::new().unwrap();
    let first = runtime.block_on(Server::start([VALUE, BAD_GATEWAY]));
    let fallback = runtime.block_on(Server::start([VALUE]));
    let client = Runtime::new().unwrap().block_on(async {
        let client = client(&[first.url()], &fallback, Mode::Routed);
        client.bucket("b").get("k").await.unwrap();
        client
    });
    runtime.block_on(async {
        first.refuse_probes(true);
        client.bucket("b").get("k").await.unwrap();
        assert!(client.is_on_fallback());
        first.play([Reaction::Answer(200, &[], UP)]);
        first.refuse_probes(false);
        eventually("the client is back", async || !client.is_on_fallback()).await;
    });
}
