//! A host leaves for good. This takes a minute, whatever it holds: so it is a test of its own, and
//! one of the first.

use super::operations::{all_read_as_left, store_all_kinds, verify};
use super::scene::scene;

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_host_leaves_and_its_replicas_are_elsewhere() {
    let cluster = &scene(4);
    store_all_kinds(cluster);
    cluster.atoll_ok(&["leave", "host-4"]);
    // It keeps its data until no request can need it.
    let done = cluster.atoll(&["decommission", "host-4", "host3", "--wait", "--timeout-s", "300"]);
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && said.contains("warning: skipping host3"), "{said}");
    assert!(said.ends_with("may be switched off: host-4\n"), "{said}");
    for endpoint in [cluster.router(1), cluster.router(4)] {
        cluster.atoll_ok(&["--endpoint", &endpoint, "leave", "host-4", "--wait"]);
    }
    let refused = cluster.atoll(&["--endpoint", &cluster.router(4), "leave", "host-1"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("host-4 was removed from the cluster and cannot change it"), "{said}");
    cluster.dev("stop", 4, &["--kill"]);
    verify(cluster);
    all_read_as_left(cluster, &[1, 2, 3]);
}
