//! `/servingz` with storage nodes that respond, but do not serve, and with many nodes.

use std::sync::atomic::Ordering::Relaxed;

use request_router::limits::HEARTBEAT_NODES_MAX;
use service_kit::http::error::ErrorCode;
use test_support::wait;

use crate::support::{Cluster, Mode, request};

#[track_caller]
fn reports(cluster: &Cluster, text: &str) {
    let deadline = wait::Deadline::start();
    while !request(cluster.health, "GET", "/servingz", &[], b"").text().contains(text) {
        deadline.check();
        // It takes seconds, and each request costs the router something.
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_rejected_router_cannot_serve_but_one_with_overloaded_nodes_can() {
    let cluster = Cluster::start(3);
    reports(&cluster, "ok\n");
    // The code with which a finalized cluster refuses an older router.
    cluster.set_all(&Mode::RefusePings(ErrorCode::NotReady));
    reports(&cluster, "rejected: storage nodes reject this router: upgrade the sender");
    assert!(cluster.metric(r#"atoll_router_not_serving{reason="rejected"}"#) > 0.0);
    cluster.set_all(&Mode::RefusePings(ErrorCode::Overloaded));
    reports(&cluster, "ok\n");
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_sample_of_a_large_cluster_shows_that_a_router_is_cut_off() {
    let cluster = Cluster::start(40);
    reports(&cluster, "ok\n");
    let pinged = || cluster.nodes.iter().filter(|node| node.heartbeats.load(Relaxed) > 0);
    cluster.set_all(&Mode::Frozen);
    pinged().next().unwrap().set(Mode::Work);
    reports(&cluster, "no_quorum: 1 of 40");
    assert_eq!(pinged().count(), HEARTBEAT_NODES_MAX);
}
