//! A restore brings back no deleted key without consent.

use dynamo_core::key::ObjectKey;
use dynamo_core::ring::Partitions;
use tests::harness::{Cluster, LIMIT, Process, Service, eventually, eventually_within};

use crate::commands::{complaint, run};
use crate::scene::scene;

/// Deletes keys on a single host, and waits until their tombstones are removed.
fn erase(cluster: &Cluster, keys: &[&str]) {
    cluster.kill(1, Service::Worker);
    let settings = ["tombstone_grace_s=90", "exchange_interval_s=5", "settle_interval_s=2"];
    let _worker = Process::start(cluster, 1, Service::Worker, &settings);
    for key in keys {
        run(cluster, &["delete", "people", key], "");
    }
    eventually_within("the tombstones are removed", 4 * LIMIT, || {
        keys.iter().all(|key| cluster.replica_digest(1, &format!("people/{key}")).is_empty())
    });
}

fn partition_of(cluster: &Cluster, key: &'static str) -> String {
    let mut ring = cluster.http.get(&format!("{}/v1/ring", cluster.router(1))).json();
    let partitions: Partitions = serde_json::from_value(ring["partitions"].take()).unwrap();
    partitions.of(ObjectKey::parse("people", key).unwrap().position()).0.to_string()
}

/// A cluster with four people, and the location of its backup.
fn backed_up() -> (Cluster, String) {
    let cluster = scene(1);
    run(&cluster, &["load", "people", "--key", "id"], "id\nann\nbob\ncat\ndan\n");
    let backup = cluster.data().join("backup").display().to_string();
    run(&cluster, &["backup", "--out", &backup], "");
    (cluster, backup)
}

#[track_caller]
fn assert_asks(cluster: &Cluster, command: &[&str], question: &str) {
    let before = run(cluster, &["export", "people"], "");
    let (code, said) = complaint(cluster, command, "");
    assert!(code == 2 && said.contains(question) && said.contains("--yes"), "{said}");
    assert_eq!(run(cluster, &["export", "people"], ""), before);
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_merge_asks_once_the_cluster_has_forgotten_a_delete() {
    let (cluster, backup) = &backed_up();
    let restore = |more: &[&str]| run(cluster, &[&["restore", backup], more].concat(), "");
    let people = || run(cluster, &["list", "people"], "").replace('\n', " ");
    erase(cluster, &["ann", "bob", "cat"]);
    // This delete still has its tombstone.
    run(cluster, &["delete", "people", "dan"], "");
    // After a restart, a new value does not supersede the saved one, which would become its sibling.
    cluster.kill(1, Service::Storage);
    cluster.revive(1, Service::Storage);
    eventually("the cluster serves", || cluster.atoll(&["list", "people"]).status.success());
    run(cluster, &["put", "people", "cat", "another"], "");
    assert_asks(cluster, &["restore", backup], "3 objects");
    assert_asks(cluster, &["restore", backup, "--bucket", "people", "--prefix", "c"], "1 object");
    assert!(restore(&["--dry-run"]).contains("unverified people ann\n"));
    restore(&["--bucket", "people", "--prefix", "d"]);
    assert_eq!(people(), "cat ");

    let partition = partition_of(cluster, "ann");
    assert_ne!(partition, partition_of(cluster, "bob"));
    assert_eq!(complaint(cluster, &["restore", backup, "--partition", "99999", "-y"], "").0, 2);
    restore(&["--partition", &partition, "--yes"]);
    assert_eq!(people(), "ann cat ");
    restore(&["--bucket", "people", "--key", "bob"]);
    assert_eq!(people(), "ann bob cat ");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_new_cluster_is_asked_only_about_its_own_deletes() {
    let (_old, backup) = &backed_up();
    let new = &scene(1);
    run(new, &["restore", backup], "");
    assert_eq!(run(new, &["list", "people"], "").lines().count(), 4);
    erase(new, &["bob"]);
    assert_asks(new, &["restore", backup], "1 object");
}

#[test]
fn only_a_rollback_asks_while_the_tombstones_are_there() {
    let (cluster, backup) = &backed_up();
    // Properties keep the bucket in existence.
    run(cluster, &["bucket", "set", "people", "--ttl-s", "1d"], "");
    run(cluster, &["delete", "people", "--all", "--yes"], "");
    run(cluster, &["restore", backup], "");
    assert_eq!(run(cluster, &["list", "people"], ""), "");
    assert_asks(
        cluster,
        &["restore", backup, "--bucket", "people", "--rollback"],
        "deleted objects",
    );
    run(cluster, &["restore", backup, "--bucket", "people", "--into", "copy"], "");
}
