//! The output of `atoll dev` and of single commands, for people and for programs.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tests::harness::{Cluster, Service, eventually};

use super::scene::scene;

/// The JSON that a command prints with `--json`.
fn document(cluster: &Cluster, args: &[&str]) -> Value {
    let printed = cluster.atoll_ok(&[args, &["--json"]].concat());
    serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{args:?}: {error}: {printed}"))
}

/// State and pid of a process, from `atoll dev list`.
fn listed(cluster: &Cluster, service: Service) -> (String, Option<i32>) {
    let data = cluster.data().display().to_string();
    let list = document(cluster, &["dev", "list", "--data", &data]);
    let processes = list["processes"].as_array().expect("a list of processes");
    let one = processes.iter().find(|process| process["service"] == service.name());
    let one = one.unwrap_or_else(|| panic!("no {} in {list}", service.name()));
    let pid = one["pid"].as_i64().and_then(|pid| pid.try_into().ok());
    (one["state"].as_str().unwrap_or_default().to_owned(), pid)
}

#[test]
fn commands_find_the_cluster_of_their_folder() {
    let cluster = &scene(3);
    let folder = tempfile::tempdir().expect("a folder");
    std::os::unix::fs::symlink(cluster.data(), folder.path().join(".atoll-dev")).expect("a link");
    cluster.dev("stop", 1, &[]);
    eventually("the two other nodes answer", || {
        let status = cluster.atoll_in(folder.path(), &["nodes"]);
        assert!(status.status.success(), "{status:?}");
        String::from_utf8_lossy(&status.stdout).contains("2 of 3 nodes")
    });
    cluster.dev("start", 1, &[]);
}

/// The process ends without a command to stop it.
#[test]
fn a_process_that_dies_is_reported_and_can_be_started_again() {
    let cluster = &scene(1);
    let (state, pid) = listed(cluster, Service::Worker);
    assert_eq!(state, "running");
    let pid = pid.expect("what runs has a pid");
    kill_process(Pid::from_raw(pid).expect("a pid"), Signal::KILL).expect("it is ours");
    eventually("it is listed as dead", || {
        listed(cluster, Service::Worker) == ("died".to_owned(), None)
    });
    let report =
        format!("host 1 anti-entropy-worker (pid {pid}) ended with signal 9; start it again with:");
    eventually(&report, || cluster.log().contains(&report));
    cluster.revive(1, Service::Worker);
    assert_eq!(listed(cluster, Service::Worker).0, "running");
}

#[test]
fn json_output_reports_success() {
    let cluster = &scene(1);
    assert_eq!(document(cluster, &["stage", "clear"]), json!([{ "staged": [] }]));
    let router = cluster.url(1, 1).replace("http://", "");
    let ready = document(cluster, &["health", "--process", &router]);
    assert_eq!(ready, json!({ "ready": [router] }));
}
