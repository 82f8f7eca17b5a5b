//! Hosts are killed and stopped: quorums are honest, and hints bring what the hosts have missed.

use tests::harness::{Cluster, Service, eventually, hints_drain};

use crate::scene;

#[test]
fn writes_outlast_the_outage_of_one_host_and_of_two() {
    let cluster = &scene(3);
    // Without anti-entropy, only a hint or a read can repair a replica.
    (1..=3).for_each(|host| cluster.kill(host, Service::Worker));
    a_sync_point_completes_although_a_host_was_down_when_it_was_set(cluster);
    with_two_of_three_hosts_gone_w1_succeeds_and_w2_is_refused(cluster);
}

fn a_sync_point_completes_although_a_host_was_down_when_it_was_set(cluster: &Cluster) {
    cluster.kill(3, Service::Storage);
    assert_eq!(cluster.http.put(&cluster.object(1, "carts/hinted"), "", b"book").status, 204);
    let router = cluster.router(1);
    eventually("a hint is stored", || {
        cluster.http.get(&format!("{router}/v1/hints")).json()["hints"].as_u64() > Some(0)
    });
    let set = cluster.http.call("POST", &format!("{router}/v1/hints/sync-point"), &[], b"");
    let point = format!("{router}{}", set.header("location"));
    assert_eq!(cluster.http.get(&point).json()["done"], false);
    cluster.revive(3, Service::Storage);
    let is_done = || cluster.http.get(&point).json()["done"] == true;
    eventually("the sync point is reached", is_done);
    hints_drain(cluster);
    let digests = [1, 2, 3].map(|host| cluster.replica_digest(host, "carts/hinted"));
    assert!(digests.iter().all(|it| !it.is_empty() && *it == digests[0]), "{digests:?}");
}

fn with_two_of_three_hosts_gone_w1_succeeds_and_w2_is_refused(cluster: &Cluster) {
    let http = &cluster.http;
    assert_eq!(http.put(&cluster.object(1, "days/k"), "", b"before").status, 204);
    cluster.dev("stop", 2, &[]);
    cluster.dev("stop", 3, &["--kill"]);

    for w in ["1", "one", "any"] {
        let url = cluster.object(1, &format!("days/w-{w}"));
        let put = http.call("PUT", &format!("{url}?w={w}"), &[], b"alone");
        assert_eq!(put.status, 204, "w={w}: {}", put.text());
        let get = http.get(&format!("{url}?r=1"));
        assert_eq!((get.status, get.text().as_str()), (200, "alone"));
    }
    for _ in 0..20 {
        let put = http.call("PUT", &format!("{}?w=2", cluster.object(1, "days/k")), &[], b"two");
        assert_eq!(put.status, 503, "{}", put.text());
        let problem = put.json();
        assert_eq!(problem["code"], "quorum_unavailable", "{problem}");
        assert_eq!(
            (problem["required"].as_u64(), problem["retryable"].as_bool()),
            (Some(2), Some(true))
        );
    }
    let get = http.get(&cluster.object(1, "days/k"));
    assert_eq!(get.status, 503, "a default get needs two replies: {}", get.text());
    // If two replies are needed, one primary alone cannot confirm that a key is absent.
    let absent = http.get(&cluster.object(1, "days/never-written"));
    assert_eq!(absent.status, 503, "{}", absent.text());

    cluster.dev("start", 2, &[]);
    cluster.dev("start", 3, &[]);
    hints_drain(cluster);
    for w in ["1", "one", "any"] {
        let name = format!("days/w-{w}");
        for host in 1..=3 {
            assert_eq!(http.get(&cluster.object(host, &name)).text(), "alone", "{name} at {host}");
        }
        let digest = cluster.replica_digest(1, &name);
        assert!(!digest.is_empty());
        for host in 2..=3 {
            assert_eq!(cluster.replica_digest(host, &name), digest, "{name} at {host}");
        }
    }
}
