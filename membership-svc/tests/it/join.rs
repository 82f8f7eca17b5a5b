//! Agents that join without an administrator.

use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::ring::{HostAddresses, RING_PATH};
use membership_svc::config::JoinConfig;
use membership_svc::stored_node;
use test_support::wait::eventually;

use crate::support::{Client, TestAgent, start_joining, start_on};

/// The other processes of a host get these addresses with the ring, and need no name service for
/// them.
#[tokio::test(flavor = "multi_thread")]
async fn agents_publish_the_addresses_of_other_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let client = Client::new();
    let founders = ["a1", "a2", "a3"].map(String::from).to_vec();
    let join = JoinConfig { auto: true, founders: founders.clone(), ..JoinConfig::default() };
    let mut agents: Vec<TestAgent> = Vec::new();
    for name in &founders {
        let seeds: Vec<String> = agents.iter().map(|agent| agent.address.clone()).collect();
        let (path, host) = (dir.path().join(name), Some("localhost"));
        agents.push(start_on(&path, name, &seeds, join.clone(), host).await);
    }
    client.all_know(&agents.iter().collect::<Vec<_>>(), 3).await;
    for agent in &agents {
        client.report(agent).await;
    }
    for agent in &agents {
        eventually("the address is known", async || {
            let ring = client.get(agent, RING_PATH).await;
            let known: HostAddresses = serde_json::from_slice(&ring.body).unwrap();
            known.host_addresses.get("localhost") == Some(&[127, 0, 0, 1].into())
        })
        .await;
    }
    for agent in agents {
        agent.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn founders_found_once_a_later_node_joins_and_a_removed_one_stays_out() {
    let dir = tempfile::tempdir().unwrap();
    let client = Client::new();
    let founders = ["a1", "a2", "a3"].map(String::from).to_vec();
    let join = JoinConfig { auto: true, founders, ..JoinConfig::default() };
    let mut agents: Vec<TestAgent> = Vec::new();
    for name in ["a1", "a2", "a3", "a4"] {
        let seeds: Vec<String> = agents.iter().map(|agent| agent.address.clone()).collect();
        agents.push(start_joining(&dir.path().join(name), name, &seeds, join.clone()).await);
    }
    let all: Vec<&TestAgent> = agents.iter().collect();
    client.all_know(&all, 4).await;
    assert!(client.ring(&agents[0]).await.is_none(), "no storage node has reported");
    for agent in &agents {
        client.report(agent).await;
    }
    client.all_have(&all, 4).await;
    let clusters = client.cluster(&agents[0]).await.cluster;
    for agent in &agents {
        assert_eq!(client.cluster(agent).await.cluster, clusters);
        assert_eq!(client.node(agent).await.status, MemberStatus::Member);
    }
    let (_, ring) = client.ring(&agents[0]).await.unwrap();
    assert_eq!(ring.version().number, 2, "one founding and one join");
    client.stage(&agents[0], r#"{"leave":{"node":"a4"}}"#).await;
    let plan = client.plan(&agents[0]).await.plan;
    client.commit(&agents[0], &plan).await.unwrap();
    client.all_have(&all, 3).await;
    let fourth = agents.pop().unwrap();
    let seeds: Vec<String> = agents.iter().map(|agent| agent.address.clone()).collect();
    fourth.stop().await;
    let again = start_joining(&dir.path().join("a4"), "a4", &seeds, join.clone()).await;
    eventually("it has the latest ring", async || {
        client.ring(&again).await.is_some_and(|(_, ring)| ring.version().number == 3)
    })
    .await;
    assert_eq!(client.node(&again).await.status, MemberStatus::Removed);
    assert_eq!(again.metric("atoll_membership_removed"), 1.0);
    let shown = client.cluster(&again).await.members;
    assert!(shown.iter().any(|member| member.status == MemberStatus::Removed), "it shows itself");
    again.stop().await;
    // A node that comes back with an empty directory is a new node of the same name.
    assert!(stored_node(&dir.path().join("a4")).unwrap().unwrap().is_removed);
    assert_eq!(stored_node(&dir.path().join("new")).unwrap(), None);
    let new = start_joining(&dir.path().join("new"), "a4", &seeds, join).await;
    client.report(&new).await;
    client.all_have(&[&new], 4).await;
    new.stop().await;
    assert!(!stored_node(&dir.path().join("new")).unwrap().unwrap().is_removed, "a member");
    for agent in agents {
        agent.stop().await;
    }
}
