//! The reuse of connections, many concurrent calls, and calls that are cancelled.

use std::time::Duration;

use atoll_client::limits::{CONNECTIONS_MAX, TIMEOUT_MAX};
use atoll_client::{Client, Error, Outcome, PutResult};
use tokio::task::JoinSet;

use crate::server::{Reaction, Seen, Server, eventually};

const STORED: Reaction = Reaction::Answer(204, &[], "");

fn client(servers: &[&Server]) -> Client {
    let builder = Client::builder().endpoints(servers.iter().map(|server| server.url()));
    builder.timeout(TIMEOUT_MAX).build().unwrap()
}

/// Starts more puts than two endpoints have connections.
fn start_puts(client: &Client) -> JoinSet<Result<PutResult, Error>> {
    (0..3 * CONNECTIONS_MAX).map(|_| client.bucket("b").put("k", "v").into_future()).collect()
}

#[tokio::test]
async fn calls_share_a_connection_and_a_timeout_leaves_other_calls_alone() {
    let server = Server::start([Reaction::Silence, STORED]).await;
    let bucket = client(&[&server]).bucket("b");
    let slow = tokio::spawn(bucket.put("slow", "v").into_future());
    eventually("a call is in flight", async || !server.seen().is_empty()).await;
    bucket.put("k", "v").await.unwrap();
    bucket.put("k", "v").await.unwrap();
    assert_eq!(server.seen()[1].from, server.seen()[2].from);

    server.play([Reaction::Silence]);
    bucket.put("late", "v").timeout(Duration::from_millis(20)).await.unwrap_err();
    let attempts = server.seen().into_iter().filter(|seen| seen.uri.path().ends_with("slow"));
    let retries = attempts.filter(|seen| seen.header("x-atoll-hedge").is_none()).count() - 1;
    assert!(retries == 0 && !slow.is_finished(), "the call in flight goes on");
    slow.abort();
}

#[tokio::test]
async fn calls_wait_for_a_connection_and_cancelled_calls_free_theirs() {
    let server = Server::start([Reaction::Silence]).await;
    let client = client(&[&server]);
    let mut puts = start_puts(&client);
    eventually("all connections are in use", async || server.seen().len() >= CONNECTIONS_MAX).await;

    let late = client.bucket("b").put("late", "v").timeout(Duration::from_millis(200));
    let error = late.await.unwrap_err();
    assert_eq!((error.name(), error.outcome()), ("timeout", Outcome::NotApplied));
    assert_eq!(server.seen().len(), CONNECTIONS_MAX);

    puts.shutdown().await;
    server.play([STORED]);
    assert!(start_puts(&client).join_all().await.iter().all(Result::is_ok));
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn calls_that_wait_for_a_frozen_router_go_elsewhere() {
    let (frozen, healthy) =
        (Server::start([Reaction::Silence]).await, Server::start([STORED]).await);
    frozen.refuse_probes(true);
    let puts = start_puts(&client(&[&frozen, &healthy]));
    assert!(puts.join_all().await.iter().all(Result::is_ok));
    let is_first_attempt = |seen: &&Seen| seen.header("x-atoll-repeated").is_none();
    assert!(frozen.seen().iter().filter(is_first_attempt).count() <= CONNECTIONS_MAX);
}
