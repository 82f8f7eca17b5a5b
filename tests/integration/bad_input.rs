//! Hostile bytes on the client port of a real router with a real cluster. The table is that of the
//! router's own tests.

use std::net::SocketAddr;

use tests::harness::{Cluster, eventually};

use super::scene::scene;
use super::security::METRICS;

#[path = "../../request-router/tests/bad_input/mod.rs"]
mod rows;

#[test]
fn bad_input_gets_its_answer_and_stores_nothing() {
    let cluster = &scene(3);
    let router: SocketAddr =
        cluster.router(1).trim_start_matches("http://").parse().expect("a router address");
    let records = |host| {
        let store = cluster.http.get(&format!("{}/v1/store", cluster.storage(host)));
        assert_eq!(store.status, 200, "{}", store.text());
        store.json()["records"].as_u64().expect("the store counts its records")
    };
    // Replicas beyond W get the write a moment after the answer. The count is final once all three
    // agree.
    let fingerprint = || {
        let mut counts = [0, 1, 2];
        eventually("the replicas of all rows are equal", || {
            counts = [records(1), records(2), records(3)];
            counts[0] == counts[1] && counts[1] == counts[2]
        });
        counts[0].to_string()
    };
    rows::check_all(router, fingerprint);

    for host in 1..=cluster.hosts() {
        for offset in METRICS {
            let panics = values(cluster, host, offset, "atoll_http_panics_total{");
            assert!(!panics.is_empty(), "host {host}, {offset}: no such metric");
            assert!(panics.iter().all(|count| count == "0"), "host {host}, {offset}: {panics:?}");
        }
    }
    eventually("no body is in memory any more", || {
        values(cluster, 1, 1, "atoll_router_body_bytes_in_flight") == ["0"]
    });
}

/// The values of all series of a metric of one process, as text.
fn values(cluster: &Cluster, host: u16, offset: u16, name: &str) -> Vec<String> {
    let text = cluster.http.get(&format!("{}/metrics", cluster.url(host, offset))).text();
    let series = text.lines().filter(|line| line.starts_with(name));
    series.filter_map(|line| Some(line.rsplit_once(' ')?.1.to_owned())).collect()
}
