//! A change of a bucket's N is a move: no key is called absent, it shows, and it ends.

use serde_json::Value;
use tests::harness::{Cluster, Service, eventually, findings};

use super::commands::{complaint, set_bucket};
use super::scene::scene;

const KEYS: usize = 60;

fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("k{number:02}")).collect()
}

fn switch_workers(cluster: &Cluster, word: &str) {
    for host in 1..=cluster.hosts() {
        let url = format!("{}/v1/anti-entropy/{word}", cluster.url(host, 30));
        assert!(cluster.http.call("POST", &url, &[], b"").status < 300);
    }
}

/// Sets N, and waits until every host knows it.
fn set_n(cluster: &Cluster, n: &str) {
    cluster.atoll_ok(&["bucket", "set", "b", "--n", n]);
    eventually("every host knows the new n", || {
        (1..=cluster.hosts()).all(|host| {
            let ring = cluster.http.get(&format!("{}/v1/ring", cluster.router(host))).json();
            ring["buckets"]["b"]["n"].as_u64() == n.parse().ok()
        })
    });
}

fn pending_moves(cluster: &Cluster) -> u64 {
    let health = cluster.http.get(&format!("{}/v1/cluster/health", cluster.router(1))).json();
    health["pending_moves"].as_u64().expect("a number")
}

/// Checks gets and a listing through every host.
fn check_all_are_there(cluster: &Cluster) {
    for host in 1..=cluster.hosts() {
        let status =
            |key: &str| cluster.http.get(&cluster.object(host, &format!("b/{key}"))).status;
        let wrong = findings(&keys(), |key| (status(key) != 200).then(|| key.clone()));
        assert_eq!(wrong, [""; 0], "at host {host}");
        assert_eq!(status("never-written"), 404);
        let page = cluster.http.get(&cluster.object(host, "b")).json();
        assert_eq!(page["keys"], Value::from(keys()), "at host {host}");
    }
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_bucket_gets_more_copies_and_fewer_while_it_is_read() {
    let cluster = &scene(3);
    set_bucket(cluster, "b", &["--n", "1"]);
    for key in keys() {
        let url = cluster.object(1, &format!("b/{key}"));
        assert_eq!(cluster.http.put(&url, "", b"x").status, 204);
    }

    switch_workers(cluster, "pause");
    set_n(cluster, "3");
    eventually("the copies to make show", || pending_moves(cluster) == 2 * 64);
    assert!(!cluster.atoll(&["health", "--strict"]).status.success());
    check_all_are_there(cluster);
    let impatient = cluster.atoll(&["bucket", "set", "b", "--wait", "--timeout-s", "1"]);
    assert_eq!(impatient.status.code(), Some(75));
    switch_workers(cluster, "resume");
    cluster.atoll_ok(&["bucket", "set", "b", "--wait"]);
    for key in keys() {
        let digests = [1, 2, 3].map(|host| cluster.replica_digest(host, &format!("b/{key}")));
        assert!(digests.iter().all(|digest| *digest == digests[0]), "{key}: {digests:?}");
    }

    switch_workers(cluster, "pause");
    set_n(cluster, "2");
    eventually("the copies to give up show", || pending_moves(cluster) == 64);
    check_all_are_there(cluster);
    switch_workers(cluster, "resume");
    eventually("the move ends", || pending_moves(cluster) == 0);
    check_all_are_there(cluster);
}

#[test]
fn a_wait_does_not_end_while_former_replicas_have_copies() {
    let cluster = &scene(3);
    set_bucket(cluster, "b", &["--n", "1"]);
    switch_workers(cluster, "pause");
    let wait = |bucket, timeout_s| {
        complaint(cluster, &["bucket", "set", bucket, "--wait", "--timeout-s", timeout_s], "")
    };
    eventually("the wait times out and says why", || {
        let (code, said) = wait("b", "1");
        let reasons = ["former replicas have not dropped", "atoll anti-entropy resume"];
        code == 75 && reasons.iter().all(|reason| said.contains(reason))
    });
    assert_eq!(wait("other", "60").0, 0, "a bucket on all hosts has no former replica");

    for host in 1..=3 {
        cluster.kill(host, Service::Worker);
    }
    let (code, said) = wait("b", "60");
    assert!(code == 0 && said.contains("warning: cannot tell whether old copies"), "{said}");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn fallbacks_take_writes_once_the_wait_for_a_lower_n_has_ended() {
    let cluster = &scene(3);
    let (code, said) = complaint(cluster, &["bucket", "set", "b", "--n", "1", "--wait"], "");
    assert!(code == 0 && said.contains("waiting for former replicas"), "{said}");
    cluster.dev("stop", 3, &[]);
    for key in keys() {
        let url = cluster.object(1, &format!("b/{key}"));
        eventually("the key takes a write", || cluster.http.put(&url, "", b"x").status == 204);
    }
}
