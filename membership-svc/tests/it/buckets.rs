//! A change of one bucket property leaves the others alone.

use dynamo_core::membership::messages::membership::BucketDocument;
use http::{HeaderMap, Method};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use test_support::wait::eventually;
use tokio::net::TcpListener;

use crate::support::{Client, TestAgent, start, three};

async fn patch(agent: &TestAgent, target: &str, body: &str) -> Result<BucketDocument, Problem> {
    let path = format!("/v1/buckets/{target}");
    let response = Client::new().call(agent, Method::PATCH, &path, HeaderMap::new(), body).await;
    Ok(serde_json::from_slice(&response.into_success()?.body).unwrap())
}

/// Repeats a patch until a majority has it: on a busy machine, peers can be too slow.
async fn patched(agent: &TestAgent, body: &str) -> BucketDocument {
    let mut last = None;
    eventually("a majority has the patch", async || {
        last = patch(agent, "b", body).await.ok().filter(|document| document.warnings.is_empty());
        last.is_some()
    })
    .await;
    last.unwrap()
}

/// Replaces an agent with a port that accepts connections and never responds.
async fn stall(agent: TestAgent) -> TcpListener {
    let address = agent.address.clone();
    agent.stop().await;
    TcpListener::bind(address).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_patch_keeps_the_changes_that_its_agent_has_missed() {
    let dir = tempfile::tempdir().unwrap();
    let mut agents = three(dir.path(), &Client::new()).await;
    agents.pop().unwrap().stop().await;
    tokio::join!(
        patched(&agents[0], r#"{"reconciliation":"lww"}"#),
        patched(&agents[0], r#"{"pw":2,"regions":"none"}"#)
    );
    let mut expected = patched(&agents[0], "{}").await;
    assert!(expected.props.pw == 2 && !expected.regions.is_all());
    assert_eq!(serde_json::json!(expected.props.reconciliation), "lww");

    let _first = stall(agents.remove(0)).await;
    let restarted = start(&dir.path().join("a3"), "a3", &[]).await;
    expected.props.ttl_s = 60;
    assert_eq!(patched(&restarted, r#"{"ttl_s":60}"#).await, expected);

    let _second = stall(agents.remove(0)).await;
    let refusal = patch(&restarted, "b", r#"{"pr":1}"#).await.unwrap_err();
    assert_eq!(refusal.code(), ErrorCode::QuorumUnavailable);
    assert_eq!(refusal.known_outcome(), Outcome::NotApplied);
    assert_eq!(refusal.known_counts(), Some((2, 1)));
    let forced = patch(&restarted, "b?force=true", r#"{"ttl_s":90}"#).await.unwrap();
    expected.props.ttl_s = 90;
    assert_eq!(forced.props, expected.props);
    assert!(forced.warnings[0].contains("not a majority"), "{forced:?}");
    restarted.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_warns_if_it_ends_strict_quorums() {
    let dir = tempfile::tempdir().unwrap();
    let client = Client::new();
    let agents = three(dir.path(), &client).await;
    let advice = "atoll bucket set b --pr 2 --pw 2";
    let changes = [(Method::PATCH, r#"{"pr":0}"#), (Method::PUT, "{}"), (Method::DELETE, "")];
    for (method, body) in changes {
        patched(&agents[0], r#"{"pr":2,"pw":2}"#).await;
        let path = "/v1/buckets/b?force=true";
        let response = client.call(&agents[0], method.clone(), path, HeaderMap::new(), body).await;
        let said = match method {
            Method::DELETE => response.headers["x-atoll-warning"].as_bytes(),
            _ => &response.body[..],
        };
        assert!(String::from_utf8_lossy(said).contains(advice), "{method}: {response:?}");
    }
    for agent in agents {
        agent.stop().await;
    }
}
