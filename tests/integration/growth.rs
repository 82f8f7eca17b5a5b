//! What moves with a partition when a host joins.

use tests::harness::eventually;

use super::scene::scene;

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn idempotency_keys_move_with_their_partition() {
    let cluster = scene(1);
    // Each key has one replica, and about half of them move.
    let urls: Vec<_> = (0..16).map(|key| cluster.object(1, &format!("b/{key}"))).collect();
    let log_in =
        |url: &str| cluster.http.call("PUT", url, &[("idempotency-key", "login")], b"v").status;
    for url in &urls {
        assert_eq!((log_in(url), cluster.http.call("DELETE", url, &[], b"").status), (204, 204));
    }
    cluster.atoll_ok(&["dev", "add-host", "--data", &cluster.data().display().to_string()]);
    eventually("the candidate can be staged", || {
        cluster.atoll(&["stage", "join", "host-2"]).status.success()
    });
    cluster.atoll_ok(&["commit", "--yes"]);
    cluster.atoll_ok(&["transfers", "--watch"]);
    for url in &urls {
        assert_eq!((log_in(url), cluster.http.get(url).status), (204, 404), "{url}");
    }
}
