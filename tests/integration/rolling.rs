//! Hosts stop one after the other while clients work, as in an upgrade. No request fails.

use service_kit::disk::datadir::write_atomic;
use service_kit::tls::authority::Authority;
use tests::harness::{Cluster, Process, Service, eventually};

use super::scene::{scene, secure_scene};
use super::security::Load;

/// Every service of a host.
const SERVICES: [Service; 4] =
    [Service::Membership, Service::Storage, Service::Router, Service::Worker];

#[test]
fn hosts_stop_one_after_the_other_without_a_failed_request() {
    let cluster = &mut secure_scene(3);
    // `atoll dev` gives its processes 2 s to drain, which a stall of the machine can use up.
    let hosts = [1, 2, 3].map(|host| {
        cluster.dev("stop", host, &[]);
        Host::start(cluster, host, &[])
    });
    cluster.await_ready();
    let ca = std::fs::read(cluster.ca_file()).expect("the CA of the cluster");
    let load = Load::start(cluster, &cluster.admin_key(), &ca);
    load.go_on();
    for (host, processes) in (1..).zip(hosts) {
        // As in docs/upgrade.md. The peers of the host before may not have reached it again yet.
        let command = ["safe-to-stop", &format!("host-{host}"), "--api-key", &cluster.admin_key()];
        eventually("the host may stop", || cluster.atoll(&command).status.success());
        processes.stop();
        load.go_on();
        for service in SERVICES {
            let log = cluster.log_of(host, service);
            assert!(!log.contains("did not end in time"), "host {host}, {}", service.name());
        }
        cluster.dev("start", host, &[]);
        load.go_on();
    }
    let (done, failures) = load.finish();
    assert!(done >= 7 * Load::step(), "{done}");
    assert!(failures.is_empty(), "{} of {done}: {:?}", failures.len(), failures.first());
}

/// Processes of a host with other settings than `atoll dev` gives them.
struct Host([Process; 4]);

impl Host {
    fn start(cluster: &Cluster, number: u16, settings: &[String]) -> Self {
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let host =
            Self(SERVICES.map(|service| Process::start(cluster, number, service, &settings)));
        let ready = |offset| {
            let url = format!("{}/readyz", cluster.url(number, offset));
            cluster.http.send("GET", &url, &[], b"").is_ok_and(|answer| answer.status == 200)
        };
        eventually("the host is ready", || [1, 11, 21, 31].into_iter().all(ready));
        host
    }

    fn stop(self) {
        self.0.into_iter().rev().for_each(Process::stop);
    }
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn tls_is_switched_on_host_by_host_without_a_failed_request() {
    let cluster = &scene(3);
    let authority = Authority::new("ours", time::Duration::DAY).expect("a CA");
    let issued = authority.issue(&["atoll", "127.0.0.1"], time::Duration::DAY).expect("one of it");
    let files = [
        ("ca_file", authority.pem()),
        ("cert_file", issued.cert_pem.clone()),
        ("key_file", issued.key_pem.clone()),
    ];
    let only = files.map(|(setting, text)| {
        let path = cluster.data().join(setting);
        write_atomic(&path, text.as_bytes()).expect("a file");
        format!("tls.{setting}={}", path.display())
    });
    let optional = [&only[..], &["tls.optional=true".to_owned()]].concat();

    let ca = authority.pem();
    let load = Load::start(cluster, "", ca.as_bytes());
    load.go_on();
    let mut hosts = Vec::new();
    for number in 1..=cluster.hosts() {
        cluster.dev("stop", number, &[]);
        load.go_on();
        hosts.push(Host::start(cluster, number, &optional));
        load.go_on();
    }
    let (done, failures) = load.finish();
    assert!(
        done >= 7 * Load::step() && failures.is_empty(),
        "{} of {done}: {failures:?}",
        failures.len()
    );

    // Clients switch to TLS before the routers refuse connections without it.
    let secured = |number| cluster.router(number).replace("http://", "https://");
    let load = Load::at((1..=cluster.hosts()).map(secured).collect(), "", ca.as_bytes());
    load.go_on();
    let mut last = Vec::new();
    for (number, host) in (1..).zip(hosts) {
        host.stop();
        load.go_on();
        last.push(Host::start(cluster, number, &only));
        load.go_on();
    }
    let (done, failures) = load.finish();
    assert!(
        done >= 7 * Load::step() && failures.is_empty(),
        "{} of {done}: {failures:?}",
        failures.len()
    );
    for (number, host) in (1..).zip(last) {
        let in_clear = cluster.http.send("GET", &cluster.object(number, "carts/0-0"), &[], b"");
        assert!(in_clear.is_err(), "{in_clear:?}");
        host.stop();
    }
}
