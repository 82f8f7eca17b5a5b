//! The procedures in `docs/operations.md`, carried out. A backup restores data that every disk
//! lost. Hosts get more or less weight, move to other zones and are replaced. After each step all
//! replicas are compared.

use std::time::Duration;

use serde_json::Value;
use tests::harness::{Cluster, Service, eventually_within, findings, hints_drain};

use super::scene::scene;

/// Time in which the data of a change must have moved. On an idle machine it takes a few seconds.
const MOVED: Duration = Duration::from_secs(120);

/// Objects of each cluster, with equally many of each of the [`KINDS`].
const OBJECTS: usize = 120;

/// The history of an object, and so its expected state.
const KINDS: [&str; 3] = ["first", "first second", "deleted"];

fn name(index: usize) -> String {
    format!("operations/object-{index}")
}

/// Stores objects of every kind: one value, two siblings, a tombstone.
pub(super) fn store_all_kinds(cluster: &Cluster) {
    for index in 0..OBJECTS {
        let url = |host| cluster.object(host, &name(index));
        let put = cluster.http.put(&url(1), "", b"first");
        assert_eq!(put.status, 204, "{}", put.text());
        let more = match KINDS[index % KINDS.len()] {
            "first second" => cluster.http.put(&url(2), "", b"second"),
            "deleted" => {
                let context = put.context();
                cluster.http.call("DELETE", &url(3), &[("x-atoll-context", &context)], b"")
            }
            _ => continue,
        };
        assert_eq!(more.status, 204, "{}", more.text());
    }
    hints_drain(cluster);
}

/// Checks that every object reads as it was left, through each of `hosts`.
pub(super) fn all_read_as_left(cluster: &Cluster, hosts: &[u16]) {
    let all: Vec<(u16, usize)> =
        hosts.iter().flat_map(|host| (0..OBJECTS).map(|index| (*host, index))).collect();
    let wrong = findings(&all, |(host, index)| {
        let get = cluster.http.get(&cluster.object(*host, &name(*index)));
        let siblings = get.json()["siblings"].as_array().cloned().unwrap_or_default();
        let mut values: Vec<&str> = siblings.iter().filter_map(|s| s["value"].as_str()).collect();
        values.sort_unstable();
        let read = match (get.status, get.header("x-atoll-deleted")) {
            (200, _) => get.text(),
            (300, _) => values.join(" "),
            (404, "true") => "deleted".to_owned(),
            (status, _) => format!("{status} {}", get.text()),
        };
        let expected = KINDS[index % KINDS.len()];
        (read != expected).then(|| format!("{} at host {host}: {read}", name(*index)))
    });
    assert!(wrong.is_empty(), "{} wrong, as {:?}", wrong.len(), wrong.first());
}

/// Runs an `atoll` command that must succeed. Returns the document that it prints.
fn document(cluster: &Cluster, args: &[&str]) -> Value {
    let text = cluster.atoll_ok(&[args, &["--json"]].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{args:?}: {error}: {text}"))
}

/// Checks that `atoll verify` finds every object, equal at every owner.
pub(super) fn verify(cluster: &Cluster) {
    let found = document(cluster, &["verify"]);
    let counts = ["keys", "different", "pending"].map(|count| found[count].as_u64());
    assert_eq!(counts, [Some(OBJECTS as u64), Some(0), Some(0)], "{found}");
}

/// Waits until host 1 knows `ring` and every owner holds the partitions that it must have.
fn settle(cluster: &Cluster, ring: &Value) {
    let get = |path: &str| cluster.http.get(&format!("{}{path}", cluster.router(1))).json();
    eventually_within("everything has moved", MOVED, || {
        get("/v1/ring")["version"] == *ring && get("/v1/cluster/health")["pending_moves"] == 0
    });
}

/// Stages changes, commits the plan, waits until all data has moved and compares all replicas.
/// Returns the number of copies that moved.
fn change(cluster: &Cluster, staged: &[&[&str]]) -> u64 {
    for change in staged {
        cluster.atoll_ok(&[&["stage"], *change].concat());
    }
    let plan = document(cluster, &["plan"]);
    let hash = plan["plan"].as_str().expect("a plan has a name");
    settle(cluster, &document(cluster, &["commit", hash])["version"]);
    verify(cluster);
    plan["moves_total"].as_u64().expect("a plan counts its moves")
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_backup_restores_data_that_every_disk_lost() {
    let cluster = &scene(3);
    let http = &cluster.http;
    store_all_kinds(cluster);
    verify(cluster);
    let digests = |host| -> Vec<String> {
        (0..OBJECTS).map(|index| cluster.replica_digest(host, &name(index))).collect()
    };
    let epoch = |host| {
        let store = http.get(&format!("{}/v1/store", cluster.storage(host))).json();
        store["epoch"].as_u64().expect("a store has an epoch")
    };
    let (before, epochs) = (digests(1), [1, 2, 3].map(epoch));
    let siblings = name(1);
    let seen = http.get(&cluster.object(1, &siblings)).context();
    let backup = cluster.data().join("backup").display().to_string();
    cluster.atoll_ok(&["backup", "--out", &backup]);

    for host in 1..=3 {
        cluster.kill(host, Service::Storage);
        let disk = cluster.data().join(format!("host-{host}/storage"));
        std::fs::remove_dir_all(disk).expect("the disk of a host");
    }
    for host in 1..=3 {
        cluster.revive(host, Service::Storage);
    }
    let partitions =
        http.get(&format!("{}/v1/ring", cluster.router(1))).json()["partitions"].clone();
    let partitions = partitions.as_u64().expect("a ring has partitions");
    eventually_within("all hosts know that nobody holds anything", MOVED, || {
        let transfers = http.get(&format!("{}/v1/transfers", cluster.router(1))).json();
        transfers["totals"]["no_holder"].as_u64() == Some(3 * partitions)
    });
    let get = http.get(&cluster.object(1, &siblings));
    assert_eq!(get.status, 503, "what is lost is not called absent: {}", get.text());

    let all: Vec<String> = (0..partitions).map(|partition| partition.to_string()).collect();
    let mut accept = vec!["transfers", "accept-loss", "--data-is-lost"];
    accept.extend(all.iter().map(String::as_str));
    let (code, said) = crate::commands::complaint(cluster, &accept, "");
    let lost = all.join(",");
    assert!(code == 0 && said.contains(&format!("--partition {lost}\n")), "{said}");
    cluster.atoll_ok(&["restore", &backup, "--partition", &lost]);
    settle(cluster, &http.get(&format!("{}/v1/ring", cluster.router(1))).json()["version"]);
    verify(cluster);
    for host in 1..=3 {
        assert!(digests(host) == before, "host {host} has other records than before");
        assert!(
            epoch(host) > epochs[usize::from(host) - 1],
            "host {host} mints under its old epoch"
        );
    }
    all_read_as_left(cluster, &[1, 2, 3]);
    // A context from before the loss still names the versions that it supersedes.
    assert_eq!(http.put(&cluster.object(2, &siblings), &seen, b"one").status, 204);
    assert_eq!(http.get(&cluster.object(3, &siblings)).text(), "one");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn hosts_change_and_every_replica_is_where_it_belongs() {
    let cluster = &scene(4);
    store_all_kinds(cluster);
    assert!(
        change(cluster, &[&["set", "host-4", "--weight", "25"]]) > 0,
        "a weight moves something"
    );
    // Two hosts share a zone. So none of their partitions may still have a copy on both.
    let zones = [("host-1", "a"), ("host-2", "b"), ("host-3", "c"), ("host-4", "a")];
    let zones = zones.map(|(host, zone)| ["set", host, "--zone", zone]);
    assert!(change(cluster, &zones.each_ref().map(|set| &set[..])) > 0, "zones move something");

    let data = cluster.data().display().to_string();
    cluster.atoll_ok(&["dev", "add-host", "--data", &data]);
    cluster.dev("stop", 2, &["--kill"]);
    eventually_within("the new host is known", MOVED, || {
        document(cluster, &["status"])["members"]
            .as_array()
            .is_some_and(|members| members.iter().any(|member| member["name"] == "host-5"))
    });
    cluster.atoll_ok(&["replace", "host-2", "--with", "host-5", "--wait", "--timeout-s", "120"]);
    verify(cluster);
    // A dead host cannot report that it has left.
    assert_eq!(change(cluster, &[&["force-remove", "host-2"]]), 0);

    all_read_as_left(cluster, &[1, 3, 4, 5]);

    // It has not learned of its removal either.
    let (host, storage) = (format!("{data}/host-2"), cluster.data().join("host-2/storage"));
    cluster.atoll_ok(&["set-aside", &host]);
    assert!(storage.exists());
    cluster.atoll_ok(&["set-aside", "--force", &host]);
    assert!(!storage.exists());
}
