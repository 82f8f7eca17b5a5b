//! `/servingz` with storage nodes that respond, but do not serve.

use std::time::{Duration, Instant};

use service_kit::http::error::ErrorCode;

use crate::support::{Cluster, Mode, request};

fn reports(cluster: &Cluster, text: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !request(cluster.health, "GET", "/servingz", &[], b"").text().contains(text) {
        assert!(Instant::now() < deadline, "/servingz does not say {text}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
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
