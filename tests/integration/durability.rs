//! SIGKILL of every process type under load.

use tests::harness::{Service, Writers, all_read_back, hints_drain, scaled};

use super::scene::scene;

#[test]
fn killing_any_process_loses_nothing_acked() {
    let cluster = &scene(3);
    let writers = Writers::start(cluster, "kills", &[1, 2, 3], 6);
    for (host, service) in [
        (1, Service::Router),
        (2, Service::Storage),
        (3, Service::Membership),
        (1, Service::Storage),
        (2, Service::Router),
        (3, Service::Worker),
    ] {
        writers.go_on(scaled(20, 100));
        cluster.kill(host, service);
        writers.go_on(scaled(20, 100));
        cluster.revive(host, service);
    }
    writers.go_on(20);
    let report = writers.finish();
    assert!(report.refused.is_empty(), "refused: {:?}", &report.refused[..1]);
    assert!(report.acked.len() > 100, "only {} writes", report.acked.len());
    hints_drain(cluster);
    all_read_back(cluster, &report, &[1, 2, 3]);
}
