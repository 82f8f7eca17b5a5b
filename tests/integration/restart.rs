//! A cluster that was stopped properly comes back with its data, its ring and its contexts.

use std::time::Duration;

use tests::harness::{Service, eventually};

use super::scene::scene;

#[test]
fn a_stopped_cluster_returns_with_its_data() {
    let mut cluster = scene(3);
    let name = "carts/restart";
    let http = tests::harness::Http::new();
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

#[test]
fn a_sync_point_completes_although_a_host_was_down_when_it_was_set() {
    let cluster = scene(3);
    cluster.kill(3, Service::Storage);
    assert_eq!(cluster.http.put(&cluster.object(1, "carts/hinted"), "", b"book").status, 204);
    let router = cluster.router(1);
    let set = cluster.http.call("POST", &format!("{router}/v1/hints/sync-point"), &[], b"");
    let point = format!("{router}{}", set.header("location"));
    assert_eq!(cluster.http.get(&point).json()["done"], false);
    cluster.revive(3, Service::Storage);
    let is_done = || cluster.http.get(&point).json()["done"] == true;
    eventually("the sync point is reached", Duration::from_secs(60), is_done);
}
