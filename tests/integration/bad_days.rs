//! Hosts that stop, and hosts that hang: the cluster must stay writeable in both cases.

use std::time::Duration;

use tests::harness::{
    Cluster, Report, Service, Writers, all_read_back, eventually, hints_drain, scaled,
};

use super::scene::scene;

#[test]
fn two_of_five_hosts_may_stop() {
    let (cluster, report) = survive("stop", "start");
    hints_drain(&cluster);
    all_read_back(&cluster, &report, &[1, 2, 3, 4, 5]);
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn two_of_five_hosts_may_hang() {
    let (cluster, report) = survive("pause", "resume");
    hints_drain(&cluster);
    all_read_back(&cluster, &report, &[1, 2, 3, 4, 5]);
}

/// Reads and writes with default quorums continue while two hosts are away. Returns the cluster,
/// and the writes acknowledged meanwhile.
fn survive(away: &str, back: &str) -> (Cluster, Report) {
    let cluster = scene(5);
    let count = scaled(30, 60);
    let old = |index| format!("days/old-{index}");
    for index in 0..count {
        let put = cluster.http.put(&cluster.object(1, &(old(index) + "?w=all")), "", b"old");
        assert_eq!(put.status, 204, "{}", put.text());
    }
    // A fallback may have stood in for a late primary.
    hints_drain(&cluster);
    let writers = Writers::start(&cluster, "days", &[1, 2, 3], scaled(2, 6));
    writers.go_on(40);
    for host in [4, 5] {
        cluster.dev(away, host, &[]);
    }
    writers.go_on(60);
    for (round, host) in [1, 2, 3].into_iter().cycle().take(count.into()).enumerate() {
        let url = cluster.object(host, &format!("days/probe-{round}"));
        let put = cluster.http.put(&url, "", b"probe");
        assert_eq!(put.status, 204, "{}", put.text());
        let get = cluster.http.get(&url);
        assert_eq!((get.status, get.text().as_str()), (200, "probe"), "{:?}", get.headers);
    }
    // For some of these objects, two of the three primaries are away.
    for index in 0..count {
        let get = cluster.http.get(&cluster.object(1 + index % 3, &old(index)));
        assert_eq!((get.status, get.text().as_str()), (200, "old"), "{}", old(index));
    }
    for host in [4, 5] {
        cluster.dev(back, host, &[]);
    }
    writers.go_on(40);
    let report = writers.finish();
    assert!(report.refused.is_empty(), "refused: {:?}", &report.refused[..1]);
    assert!(report.acked.len() > 100, "only {} writes", report.acked.len());
    (cluster, report)
}

/// A dead host comes back, and the next one dies as soon as the first says that it is ready. Two of
/// three replicas were always there. So no put fails, not even its first attempt.
#[test]
fn a_host_that_is_back_counts_at_once() {
    let cluster = &scene(3);
    let http = &cluster.http;
    let put = |name: String| {
        let put = http.put(&cluster.object(1, &name), "", b"new");
        assert_eq!(put.status, 204, "{name}: {}", put.text());
    };
    for round in 0..scaled(1, 2) {
        for (first, next) in [(2, 3), (3, 2)] {
            cluster.kill(first, Service::Storage);
            // This takes so long that the other hosts probe the dead one only rarely.
            for index in 0..30 {
                put(format!("days/dead-{round}-{first}-{index}"));
                std::thread::sleep(Duration::from_millis(50));
            }
            cluster.revive(first, Service::Storage);
            let url = format!("{}/readyz", cluster.url(first, 11));
            let is_ready = || http.send("GET", &url, &[], b"").is_ok_and(|a| a.status == 200);
            eventually("it is ready", is_ready);
            cluster.kill(next, Service::Storage);
            for index in 0..30 {
                put(format!("days/next-{round}-{first}-{index}"));
            }
            cluster.revive(next, Service::Storage);
            hints_drain(cluster);
        }
    }
}
