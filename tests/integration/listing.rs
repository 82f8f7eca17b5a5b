//! Keys are listed while hosts come and go. A key that is there all the time is in exactly one page.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::harness::{
    Cluster, Http, LIMIT, Service, Writers, eventually, eventually_within, hints_drain,
};

use super::scene::scene;

/// Keys that are there before the first listing begins.
const OLD: usize = 500;

/// Keys of a page; few, so that hosts come and go between the pages of one listing.
const PAGE: usize = 40;

fn old(index: usize) -> String {
    format!("old-{index:03}")
}

/// One page by the first of `hosts` that gives it. A host that is down or behind says so.
fn page(cluster: &Cluster, http: &Http, hosts: &[u16], query: &str) -> Value {
    let began = Instant::now();
    let mut failures = Vec::new();
    for host in hosts.iter().cycle() {
        let url = format!("{}/v1/kv/list?{query}", cluster.router(*host));
        match http.send("GET", &url, &[], b"") {
            Ok(answer) if answer.status == 200 => return answer.json(),
            Ok(answer) => failures.push(answer.text()),
            Err(error) => failures.push(error),
        }
        assert!(began.elapsed() < LIMIT, "no page: {failures:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
    unreachable!("there are hosts to ask");
}

/// Lists all keys, and checks that every old one is there once. Returns the number of keys.
fn list(cluster: &Cluster, http: &Http, hosts: &[u16]) -> usize {
    let (mut keys, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = page(cluster, http, hosts, &format!("limit={PAGE}&cursor={cursor}"));
        assert_eq!(page["complete"], page["cursor"].is_null(), "only the last page is: {page}");
        let names = page["keys"].as_array().expect("a page has keys").iter();
        keys.extend(names.map(|key| key.as_str().expect("keys are texts").to_owned()));
        match page["cursor"].as_str() {
            Some(next) => cursor = next.to_owned(),
            None => break,
        }
    }
    assert!(keys.is_sorted_by(|a, b| a < b), "out of order, or a key twice");
    let missing: Vec<String> =
        (0..OLD).map(old).filter(|key| keys.binary_search(key).is_err()).collect();
    assert!(missing.is_empty(), "{} keys are missing: {missing:?}", missing.len());
    keys.len()
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn keys_are_listed_once_while_hosts_come_and_go() {
    let cluster = &scene(3);
    for index in 0..OLD {
        let url = cluster.object(1 + index as u16 % 3, &format!("list/{}", old(index)));
        assert_eq!(cluster.http.put(&url, "", b"v").status, 204);
    }
    let writers = Writers::start(cluster, "list", &[1, 2], 2);
    let stop = AtomicBool::new(false);
    let listings = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let lister = scope.spawn(|| {
            let http = Http::new();
            while !stop.load(Ordering::Relaxed) {
                list(cluster, &http, &[1, 2]);
                listings.fetch_add(1, Ordering::Relaxed);
            }
        });
        let end = Ended(&stop);
        come_and_go(cluster);
        eventually("five listings are done", || {
            lister.is_finished() || listings.load(Ordering::Relaxed) >= 5
        });
        drop(end);
        lister.join().expect("every listing has every old key");
    });

    let report = writers.finish();
    assert!(report.refused.is_empty(), "refused: {:?}", report.refused.first());
    hints_drain(cluster);
    let all = OLD + report.acked.len();
    eventually("everything that was written is listed", || {
        list(cluster, &cluster.http, &[1, 2, 4]) == all
    });
}

/// Ends the lister, also if the scenario fails.
struct Ended<'s>(&'s AtomicBool);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// One host is away for a while, a fourth joins and is killed on the way, and another one leaves.
fn come_and_go(cluster: &Cluster) {
    let pause = || std::thread::sleep(Duration::from_secs(1));
    cluster.dev("stop", 3, &[]);
    pause();
    cluster.dev("start", 3, &[]);
    pause();
    let data = cluster.data().display().to_string();
    cluster.atoll_ok(&["dev", "add-host", "--data", &data]);
    let ring = change(cluster, &["stage", "join", "host-4"]);
    cluster.kill(4, Service::Storage);
    pause();
    cluster.revive(4, Service::Storage);
    settle(cluster, &ring);
    let ring = change(cluster, &["stage", "leave", "host-3"]);
    settle(cluster, &ring);
    pause();
}

/// Stages a change and commits it. Returns the version of the new ring.
fn change(cluster: &Cluster, stage: &[&str]) -> Value {
    eventually("the change can be staged", || cluster.atoll(stage).status.success());
    let document = |args: &[&str]| -> Value {
        serde_json::from_str(&cluster.atoll_ok(args)).expect("a document")
    };
    let plan = document(&["plan", "--json"]);
    let hash = plan["plan"].as_str().expect("a plan has a hash");
    document(&["commit", hash, "--json"])["version"].clone()
}

/// Waits until host 1 knows `ring` and every owner holds its partitions.
fn settle(cluster: &Cluster, ring: &Value) {
    let get = |path: &str| cluster.http.get(&format!("{}{path}", cluster.router(1))).json();
    eventually_within("everything has moved", Duration::from_secs(120), || {
        get("/v1/ring")["version"] == *ring && get("/v1/cluster/health")["pending_moves"] == 0
    });
}
