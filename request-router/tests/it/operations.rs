//! Combined answers of the workers of all hosts: transfers, anti-entropy, repairs and accepted
//! losses. Also the check if a host may stop.

use dynamo_core::id::PartitionId;
use dynamo_core::params::BucketProps;
use dynamo_core::repair::messages::worker::{RepairState, TransferState};
use test_support::wait;

use crate::support::{Cluster, Mode, Reply, dead_address, request, snapshot, undisturbed};

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

fn post(cluster: &Cluster, path: &str, body: &str) -> Reply {
    request(cluster.router, "POST", path, &JSON, body.as_bytes())
}

#[test]
fn transfers_cover_all_workers() {
    use TransferState::{Copying, Dropping, Held};
    let cluster = Cluster::start(3);
    let moving = |partition, state| (PartitionId(partition), state);
    cluster.nodes[0].worker(|w| w.moving = vec![moving(3, Copying), moving(4, Held)]);
    cluster.nodes[1].worker(|w| w.moving = vec![moving(3, Dropping)]);
    let sum = cluster.survey("/v1/transfers").json();
    assert_eq!(
        (&sum["incoming"], &sum["outgoing"], &sum["silent"]),
        (&1.into(), &1.into(), &0.into())
    );
    assert_eq!((&sum["totals"]["copying"], &sum["eta_ms"]), (&1.into(), &400.into()));
    assert_eq!((&sum["records"], &sum["records_total"]), (&10.into(), &40.into()));
    assert_eq!(sum["nodes"][0]["report"]["partitions"][0]["partition"], 3);

    cluster.nodes[0].set(Mode::Frozen);
    let sum = cluster.survey("/v1/transfers").json();
    assert_eq!((&sum["incoming"], &sum["silent"]), (&0.into(), &1.into()));
    assert_eq!(sum["nodes"][0]["reachable"], false);
    assert_eq!(cluster.survey("/v1/transfers?x=1").status, 400);
}

#[test]
fn a_loss_is_accepted_only_by_nodes_without_a_holder() {
    let cluster = Cluster::start(3);
    let lost = (PartitionId(5), TransferState::NoHolder);
    let path = "/v1/transfers/accept-loss";
    let accept_after_loss = |body| {
        undisturbed(|| {
            cluster.nodes[0].worker(|w| w.moving = vec![lost]);
            let waiting = (PartitionId(6), TransferState::Waiting);
            cluster.nodes[2].worker(|w| w.moving = vec![lost, waiting]);
            post(&cluster, path, body)
        })
    };
    for (body, status) in [
        (r#"{"partitions":[]}"#, 422),
        (r#"{"partitions":[5,6]}"#, 409),
        (r#"{"partitions":[7]}"#, 409),
        (r#"{"partition":5}"#, 422),
        ("", 400),
    ] {
        assert_eq!(accept_after_loss(body).status, status, "{body}");
        cluster.nodes[0].worker(|w| assert_eq!(w.moving, [lost], "{body}"));
        cluster.nodes[2].worker(|w| assert_eq!(w.moving[0], lost, "{body}"));
    }
    let accepted = accept_after_loss(r#"{"partitions":[5]}"#);
    assert_eq!((accepted.status, &accepted.json()["partitions"]), (200, &vec![5].into()));
    let told: Vec<String> = accepted.json()["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| node["name"].as_str().unwrap().to_owned())
        .collect();
    assert_eq!(told, ["host-1", "host-3"]);
    let again = undisturbed(|| post(&cluster, path, r#"{"partitions":[5]}"#));
    assert_eq!(again.status, 409, "nothing is lost now");
}

#[test]
fn the_lag_of_anti_entropy_is_that_of_the_slowest_worker() {
    let cluster = Cluster::start(2);
    cluster.nodes[0].worker(|w| w.lag_ms = Some(50));
    assert_eq!(cluster.survey("/v1/anti-entropy").json()["lag_ms"], serde_json::Value::Null);
    cluster.nodes[1].worker(|w| w.lag_ms = Some(900));
    let sum = cluster.survey("/v1/anti-entropy").json();
    assert_eq!((&sum["lag_ms"], &sum["keys_behind"]), (&900.into(), &2.into()));
    assert_eq!(
        (&sum["keys_repaired"], &sum["running"], &sum["bytes"]),
        (&4.into(), &2.into(), &154.into())
    );
    assert_eq!(sum["nodes"][0]["report"]["peers"].as_array().unwrap().len(), 1);
    let short = cluster.survey("/v1/anti-entropy?summary=true").json();
    assert_eq!((&short["lag_ms"], &short["keys_repaired"]), (&900.into(), &4.into()));
    assert_eq!(short["nodes"][0]["report"]["peers"], serde_json::json!([]));
    assert_eq!(cluster.survey("/v1/anti-entropy?summary=2").status, 400);
}

#[test]
fn a_repair_has_the_same_id_at_all_workers() {
    let cluster = Cluster::start(3);
    let path = "/v1/anti-entropy/repair";
    for body in [
        r#"{"partition":8}"#,
        r#"{"bucket":"No"}"#,
        r#"{"bucket":"b","partition":1}"#,
        r#"{"all":1}"#,
    ] {
        assert_eq!(post(&cluster, path, body).status, 422, "{body}");
    }
    let taken = undisturbed(|| post(&cluster, path, r#"{"bucket":"carts"}"#));
    assert_eq!((taken.status, &taken.json()["state"]), (202, &"queued".into()));
    let location = taken.header("location").unwrap().to_owned();
    assert_eq!(taken.json()["nodes"][2]["report"]["bucket"], "carts");
    cluster.nodes[0].end_repairs(RepairState::Done);
    let look = || cluster.survey(&location).json();
    assert_eq!((&look()["state"], &look()["ended"]), (&"running".into(), &1.into()));
    for node in &cluster.nodes {
        node.end_repairs(RepairState::Done);
    }
    assert_eq!((&look()["state"], &look()["keys_repaired"]), (&"done".into(), &9.into()));
    cluster.nodes[1].set(Mode::Frozen);
    let failed = look();
    assert_eq!((&failed["state"], &failed["silent"]), (&"failed".into(), &1.into()));
    cluster.nodes[1].set(Mode::Work);
    for unknown in ["nonsense", "7a5c2cf8-86f4-4b26-a3c8-dd4a6a0a0a0a"] {
        assert_eq!(cluster.survey(&format!("{path}/{unknown}")).status, 404, "{unknown}");
    }
}

#[test]
fn safe_to_stop_gives_reasons_and_warnings() {
    let cluster = Cluster::start(3);
    let stop = |node: &str| cluster.survey(&format!("/v1/cluster/safe-to-stop?node={node}")).json();
    let safe = stop("host-1");
    assert_eq!((&safe["safe"], &safe["reasons"]), (&true.into(), &Vec::<u8>::new().into()));
    // The bucket "pairs" has two copies. If either node stops, no majority is left.
    assert!(safe["warnings"][0].as_str().unwrap().contains("n=2"), "{safe}");
    assert_eq!(safe["hints_kept"], 3);

    let mut members: Vec<_> = cluster.nodes.iter().map(|n| (n.id, n.address)).collect();
    members[2].1 = dead_address();
    cluster.agent.publish(&snapshot(2, &members));
    wait::until(|| cluster.survey("/v1/cluster/health").json()["nodes_reachable"] == 2);
    let risky = stop("host-1");
    assert_eq!((&risky["safe"], &risky["partitions_at_risk"]), (&false.into(), &8.into()));
    let reason = &risky["reasons"][0];
    assert_eq!((&reason["reason"], &reason["already"]), (&"reads".into(), &0.into()));
    assert_eq!(risky["unreachable"].as_array().unwrap().len(), 1);
    assert_eq!(cluster.survey("/v1/cluster/safe-to-stop?node=nobody").status, 404);
    assert_eq!(cluster.survey("/v1/cluster/safe-to-stop").status, 400);
}

#[test]
fn safe_to_stop_names_a_bucket_that_needs_every_replica() {
    let cluster = Cluster::start(3);
    let members: Vec<_> = cluster.nodes.iter().map(|n| (n.id, n.address)).collect();
    let mut ring = snapshot(2, &members);
    ring.buckets.insert("orders".into(), BucketProps { w: 3.into(), ..ring.defaults });
    cluster.agent.publish(&ring);
    let stop = || cluster.survey("/v1/cluster/safe-to-stop?node=host-1").json();
    wait::until(|| stop()["warnings"].to_string().contains("orders needs every replica (w=3)"));
    assert_eq!(stop()["safe"], true);
}

#[test]
fn partitions_that_a_node_does_not_hold_yet_are_pending_moves() {
    let cluster = Cluster::start(3);
    let members: Vec<_> = cluster.nodes.iter().map(|n| (n.id, n.address)).collect();
    let mut newer = snapshot(2, &members);
    newer.nodes[1].holds = None;
    cluster.agent.publish(&newer);
    let mut health = cluster.survey("/v1/cluster/health").json();
    let deadline = wait::Deadline::start();
    while health["pending_moves"] == 0 {
        deadline.check();
        health = cluster.survey("/v1/cluster/health").json();
    }
    assert_eq!((&health["pending_moves"], &health["status"]), (&8.into(), &"degraded".into()));
}

#[test]
fn a_dead_node_behind_a_proxy_is_not_reachable() {
    let cluster = Cluster::start(3);
    cluster.nodes[0].set(crate::support::Mode::DeadBehindProxy);
    assert!(cluster.survey("/v1/cluster/health").json()["nodes_reachable"].as_u64().unwrap() < 3);
    assert_eq!(cluster.survey("/v1/cluster/safe-to-stop?node=host-2").json()["safe"], false);
    for index in 0..20 {
        let path = format!("/v1/kv/b/{index}");
        assert_eq!(cluster.put(&path, &[], b"v").status, 204);
    }
}
