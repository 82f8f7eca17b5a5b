//! Hosts are replaced, and a script repeats its commands.

use tests::harness::{Cluster, eventually};

use super::scene::scene;

/// Starts the hosts with these numbers, and waits until host 1 knows them.
fn add_spares(cluster: &Cluster, hosts: &[u16]) {
    for host in hosts {
        cluster.atoll_ok(&["dev", "add-host", "--data", &cluster.data().display().to_string()]);
        eventually("the spare is known", || {
            cluster.atoll_ok(&["status"]).contains(&format!("host-{host}"))
        });
    }
}

/// Runs a command line, which must end with this exit code and say `expected`.
#[track_caller]
fn check(cluster: &Cluster, line: &str, code: i32, expected: &str) {
    let args: Vec<&str> = line.split(' ').chain(["--timeout-s", "120"]).collect();
    let done = cluster.atoll(&args);
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.code() == Some(code) && said.contains(expected), "{line}: {done:?}");
}

#[test]
fn two_lost_hosts_of_three_are_replaced_without_force() {
    let cluster = &scene(3);
    let written = cluster.http.put(&cluster.object(1, "b/k?w=all&pw=3&timeout_ms=60000"), "", b"v");
    assert_eq!(written.status, 204, "{}", written.text());
    add_spares(cluster, &[4, 5]);
    for host in [2, 3] {
        cluster.dev("stop", host, &["--kill"]);
    }
    let unreserved = cluster.atoll(&["replace", "host-2", "--with", "host-4", "--timeout-s", "0"]);
    let said = String::from_utf8_lossy(&unreserved.stderr);
    assert!(said.contains("a majority of the 3 members") && said.contains("--lost"), "{said}");

    let replace = "replace host-2 host-3 --with host-4,host-5 --lost --wait";
    check(cluster, replace, 0, "all partitions are copied");
    let read = cluster.object(1, "b/k?r=all&pr=3");
    eventually("all three have the value", || cluster.http.get(&read).text() == "v");

    check(cluster, replace, 0, "already committed");
    check(cluster, "replace host-1 --with host-4", 4, "host-4 is a member already");
    check(cluster, "replace host-2 --with host-5", 3, "no node has the name");
    check(cluster, "join host-4 --wait", 0, "host-4 is a member");
    check(cluster, "leave host-2 --wait", 0, "host-2 has left");
    check(cluster, "leave host2 --wait", 3, "no node has the name");
    check(cluster, "leave host-5 --force", 0, "committed");
    check(cluster, "leave host-5", 0, "already committed");
}
