//! A cluster that was stopped or killed comes back with its data, its ring and its contexts.

use tests::harness::{Cluster, Http, Writers, all_read_back, scaled};

use crate::scene;

#[test]
fn a_cluster_returns_after_a_stop_and_after_a_kill() {
    let cluster = &mut scene(3);
    a_stopped_cluster_returns_with_its_data(cluster);
    killing_everything_at_once_loses_nothing_acked(cluster);
}

fn a_stopped_cluster_returns_with_its_data(cluster: &mut Cluster) {
    let name = "carts/restart";
    let http = Http::new();
    let (before, contexts) = {
        assert_eq!(http.put(&cluster.object(1, name), "", b"left").status, 204);
        assert_eq!(http.put(&cluster.object(2, name), "", b"right").status, 204);
        let ring = http.get(&format!("{}/v1/ring", cluster.router(1))).json();
        (ring["version"].clone(), http.get(&cluster.object(3, name)).context())
    };
    assert!(cluster.shut_down().success(), "{}", cluster.log());
    cluster.launch();
    let ring = http.get(&format!("{}/v1/ring", cluster.router(2))).json();
    assert_eq!(ring["version"], before);
    let get = http.get(&cluster.object(1, name));
    assert_eq!((get.status, get.header("x-atoll-siblings")), (300, "2"));
    assert_eq!(http.put(&cluster.object(1, name), &contexts, b"one").status, 204);
    assert_eq!(http.get(&cluster.object(2, name)).text(), "one");
}

fn killing_everything_at_once_loses_nothing_acked(cluster: &mut Cluster) {
    let writers = Writers::start(cluster, "blackout", &[1, 2, 3], 8);
    writers.go_on(scaled(120, 200));
    cluster.kill_everything();
    let report = writers.finish();
    assert!(report.acked.len() > 100, "only {} writes", report.acked.len());
    cluster.launch();
    all_read_back(cluster, &report, &[1, 2, 3]);
}
