//! `/servingz`, Sentinel discovery, and the clients of a router that cannot serve.

use tests::harness::redis::Client;
use tests::harness::{Cluster, Service, eventually};

use crate::scene::scene;

const DISCOVER: &str = "SENTINEL get-master-addr-by-name atoll";

fn reports(cluster: &Cluster, status: u16, text: &str) {
    eventually(&format!("/servingz says {text}"), || {
        let response = cluster.http.get(&(cluster.url(1, 1) + "/servingz"));
        response.status == status && response.text().contains(text)
    });
}

#[test]
fn clients_leave_a_router_without_quorums() {
    let cluster = &scene(3);
    let address = cluster.url(1, 2).replace("http://", "").replace(':', " ");
    reports(cluster, 200, "ok");
    let (mut idle, mut subscriber) = (Client::new(cluster, 1), Client::new(cluster, 1));
    idle.check(&[
        (DISCOVER, &format!("[{address}]")),
        ("SENTINEL get-master-addr-by-name other", "nil"),
        ("SENTINEL master other", "-ERR No such master"),
        ("SENTINEL master", "-ERR wrong number"),
        ("SENTINEL failover atoll", "-ERR unknown subcommand"),
        ("SENTINEL replicas atoll", "[]"),
        (&format!("SUBSCRIBE{}", " +a".repeat(65)), "-ERR a connection has at most"),
        ("PSUBSCRIBE *", "[psubscribe * :1]"),
        ("GET k", "-ERR Can't execute 'get'"),
        ("PING", "[pong ]"),
        ("PUNSUBSCRIBE", "[punsubscribe * :0]"),
        ("SUBSCRIBE failover-end", "[subscribe failover-end :1]"),
        ("UNSUBSCRIBE", "[unsubscribe failover-end :0]"),
        ("ROLE", "[master :0 []]"),
    ]);
    let others = idle.call("SENTINEL sentinels atoll");
    let listed = [1, 2, 3].map(|host| {
        let port = cluster.url(host, 2).rsplit(':').next().unwrap().to_owned();
        others.contains(&format!(" port {port} "))
    });
    assert_eq!(listed, [false, true, true], "{others}");
    subscriber.check(&[
        ("SUBSCRIBE +switch-master", "[subscribe +switch-master :1]"),
        ("SUBSCRIBE +replica-reconf-done", "[subscribe +replica-reconf-done :2]"),
    ]);

    cluster.kill(3, Service::Storage);
    cluster.kill(3, Service::Router);
    let switch = format!("[message +switch-master atoll {address} {address}]");
    assert_eq!(subscriber.reply(), Some(switch));

    cluster.kill(2, Service::Storage);
    reports(cluster, 503, "no_quorum: 1 of 3");
    assert_eq!(idle.reply(), None);
    assert!(subscriber.reply().unwrap().starts_with("[message +replica-reconf-done"));
    let mut discoverer = Client::new(cluster, 1);
    discoverer.check(&[("AUTH any", "+OK")]);
    discoverer.stream().write_all(b"SENTINEL masters\r\n").unwrap();
    assert_eq!(discoverer.reply(), None);
    let mut late = Client::new(cluster, 1);
    assert!(late.reply().unwrap().starts_with("-LOADING"));
    assert_eq!(late.reply(), None);
    for path in ["/readyz", "/servingz/or-last-resort"] {
        assert_eq!(cluster.http.get(&(cluster.url(1, 1) + path)).status, 200, "{path}");
    }
    let put = |headers| cluster.http.call("PUT", &cluster.object(1, "b/k?w=1"), headers, b"v");
    assert_eq!(put(&[("x-atoll-require-serving", "true")]).status, 503);
    eventually("a write with w=1 succeeds", || put(&[]).status == 204);

    cluster.revive(2, Service::Storage);
    reports(cluster, 200, "ok");
    Client::new(cluster, 1).check(&[(DISCOVER, &format!("[{address}]")), ("SET k v", "+OK")]);
}

#[test]
fn a_stopped_router_hands_over_its_sentinel_clients_and_degrades_the_cluster() {
    let cluster = &scene(3);
    let mut subscriber = Client::new(cluster, 1);
    subscriber.check(&[("SUBSCRIBE +switch-master", "[subscribe +switch-master :1]")]);
    // A stall of the machine can outlast the time for a handover.
    eventually("a switch is published before the stop has ended", || {
        cluster.dev("stop", 2, &["--service", Service::Router.name()]);
        let has_switched = subscriber.call("PING").starts_with("[message +switch-master");
        if !has_switched {
            cluster.revive(2, Service::Router);
            let is_healthy = || cluster.atoll(&["health", "--strict"]).status.success();
            eventually("the router is back", is_healthy);
        }
        has_switched
    });

    cluster.kill(2, Service::Worker);
    eventually("health names both processes", || {
        let health = cluster.http.get(&(cluster.router(1) + "/v1/cluster/health")).json();
        let problems = health["host_problems"].as_array().into_iter().flatten();
        health["status"] == "degraded"
            && problems.map(|it| &it["problem"]).eq(["router_unavailable", "worker_unresponsive"])
            && cluster.atoll(&["safe-to-stop", "host-2"]).status.success()
    });
}
