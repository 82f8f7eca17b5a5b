//! Two regions of real processes, with 80 ms between them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use atoll_client::{Change, Client};
use dynamo_core::regions::messages::LINK_RECORDS_PATH;
use serde_json::{Value, json};
use service_kit::disk::datadir::write_atomic;
use tests::harness::{
    Answer, Cluster, Http, LIMIT, Process, Service, eventually, eventually_within,
};

use super::scene::ATOLL;

/// The first router of a region.
struct Site {
    http: Http,
    url: String,
    authorization: String,
}

impl Site {
    fn both(cluster: &Cluster) -> [Self; 2] {
        let of = |data: &std::path::Path, url: String| {
            let (ca, key) = (data.join("ca.crt"), std::fs::read_to_string(data.join("admin-key")));
            let http = Http::believing(key.is_ok().then_some(ca.as_path()));
            Self { http, url, authorization: format!("Bearer {}", key.unwrap_or_default().trim()) }
        };
        let second = cluster.data().join("region-2");
        [of(cluster.data(), cluster.router(1)), of(&second, cluster.url(1, 2_000))]
    }

    /// A request that is repeated under one name until it has an answer below 500.
    fn call(&self, method: &str, path: &str, context: Option<&str>, body: &str) -> Answer {
        self.call_as(&uuid::Uuid::new_v4().to_string(), method, path, context, body)
    }

    fn call_as(
        &self,
        id: &str,
        method: &str,
        path: &str,
        context: Option<&str>,
        body: &str,
    ) -> Answer {
        let mut headers = vec![("authorization", self.authorization.trim())];
        if path.starts_with("kv/") {
            headers.extend((method != "GET").then_some(("idempotency-key", id)));
        } else {
            headers.extend((method == "PUT").then_some(("content-type", "application/json")));
        }
        headers.extend(context.map(|context| ("x-atoll-context", context)));
        let mut last = None;
        eventually(&format!("{method} {path} is answered"), || {
            let url = format!("{}/v1/{path}", self.url);
            let answer = self.http.send(method, &url, &headers, body.as_bytes());
            last = answer.ok().filter(|answer| answer.status < 500);
            last.is_some()
        });
        last.unwrap()
    }

    fn write(&self, method: &str, path: &str, body: &str) {
        let answer = self.call(method, path, None, body);
        assert!(answer.status < 300, "{method} {path}: {}", answer.text());
    }

    fn get(&self, name: &str) -> Answer {
        self.call("GET", &format!("kv/{name}"), None, "")
    }

    fn add(&self, cart: &str, item: &str) {
        let change = json!({"update": {item: {"increment": 1}}});
        self.write("POST", &format!("kv/carts/{cart}"), &change.to_string());
    }

    /// Waits until the object has this value; `None` for no value.
    fn comes_to(&self, name: &str, value: Option<&str>) {
        eventually(&format!("{name} is {value:?} at {}", self.url), || {
            let answer = self.get(name);
            value.map_or(answer.status == 404, |value| answer.text() == value)
        });
    }

    /// Waits until the status of the other region is as `wanted`.
    fn until(&self, what: &str, wanted: impl Fn(&Value) -> bool) {
        eventually(&format!("{} says: {what}", self.url), || {
            wanted(&self.call("GET", "regions", None, "").json()[0])
        });
    }

    fn until_idle(&self) {
        self.until("up and idle", |region| region["reachable"] == true && region["waiting"] == 0);
    }

    fn until_refused(&self, cause: &str) {
        self.until(cause, |region| {
            region["problem"].as_str().is_some_and(|why| why.contains(cause))
        });
    }
}

fn link(cluster: &Cluster, verb: &str) {
    cluster.atoll_ok(&["dev", verb, "--data", &cluster.data().display().to_string()]);
}

/// Both are linked and take a write at the first attempt, once `atoll dev` has said that it is ready.
fn ready_is_said_of_both(cluster: &Cluster, sites: &[Site; 2]) {
    eventually("it says so", || cluster.log().contains("linked with region-2"));
    for site in sites {
        let link = &site.call("GET", "regions", None, "").json()[0];
        assert!(link["cluster"].is_string() || cluster.log().contains("not up yet"), "{link}");
        let url = format!("{}/v1/kv/first/write", site.url);
        let answer = site.http.send("PUT", &url, &[], b"v");
        assert_eq!(answer.unwrap().status, 204);
    }
    sites.iter().for_each(Site::until_idle);
    assert_eq!(cluster.log().matches("ready in").count(), 1, "{}", cluster.log());
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn both_sites_take_writes_and_end_equal() {
    let mut cluster = Cluster::start_regions(ATOLL, 3, false);
    let sites = Site::both(&cluster);
    ready_is_said_of_both(&cluster, &sites);
    assert!(!cluster.atoll(&["region", "forget", "region-2", "--yes"]).status.success());
    a_cut_link_loses_nothing(&cluster, &sites);
    a_refused_record_holds_up_no_other(&cluster, &sites);
    the_outbox_of_a_lost_disk_is_found(&cluster, &sites);
    a_client_leaves_a_dead_region_and_returns(&cluster, &sites);
    a_lost_site_is_forgotten_and_fills_again(&mut cluster, &sites);
    link(&cluster, "add-host");
    eventually("a host of this release can join", || {
        cluster.atoll(&["stage", "join", "host-4"]).status.success()
    });
}

fn a_cut_link_loses_nothing(cluster: &Cluster, [one, two]: &[Site; 2]) {
    one.write("PUT", "buckets/sessions", r#"{"reconciliation":"lww"}"#);
    two.until("sessions is lww", |_| two.call("GET", "ring", None, "").text().contains("lww"));
    one.add("bob", "book");
    two.write("PUT", "kv/sessions/s", "bob");
    two.comes_to("carts/bob", Some(r#"{"book":1}"#));
    one.comes_to("sessions/s", Some("bob"));
    // Read in one region, and used in the other.
    let checkout = two.get("carts/bob").context();

    link(cluster, "cut");
    assert_eq!(one.call("DELETE", "kv/carts/bob", Some(&checkout), "").status, 204);
    two.add("bob", "pen");
    one.write("DELETE", "kv/sessions/s", "");
    two.write("PATCH", "kv/sessions/s?ttl_s=1000", "");
    one.write("PUT", "kv/notes/both", "one");
    two.write("PUT", "kv/notes/both", "two");
    for _ in 0..5 {
        [one, two].into_iter().for_each(|site| site.add("eve", "book"));
    }
    one.until("down with a lag", |region| region["reachable"] == false && region["lag_ms"] != 0);
    assert!(cluster.atoll_ok(&["region", "list"]).contains("down"));

    link(cluster, "heal");
    for site in [one, two] {
        site.comes_to("carts/bob", Some(r#"{"pen":1}"#));
        site.comes_to("carts/eve", Some(r#"{"book":10}"#));
        site.comes_to("sessions/s", None);
        eventually("both puts are siblings", || site.get("notes/both").status == 300);
    }
}

fn a_refused_record_holds_up_no_other(cluster: &Cluster, [one, two]: &[Site; 2]) {
    // Concurrent properties conflict, so each region keeps its own.
    link(cluster, "cut");
    one.write("PUT", "buckets/drafts", "{}");
    two.write("PUT", "buckets/drafts/regions", r#"{"regions":"none"}"#);
    link(cluster, "heal");
    two.until("knows of drafts", |_| two.call("GET", "ring", None, "").text().contains("local_"));
    one.write("PUT", "kv/drafts/refused", "v");
    two.write("PUT", "kv/drafts/at-home", "v");
    one.until("refusing", |region| region["refusing"] == true);
    one.write("PUT", "kv/notes/after", "v");
    two.comes_to("notes/after", Some("v"));
    two.until_idle();
    assert_eq!((two.get("drafts/refused").status, one.get("drafts/at-home").status), (404, 404));

    assert!(cluster.atoll_ok(&["bucket", "list", "--endpoint", &two.url]).contains("regions=none"));

    let backup = cluster.data().join("backup").display().to_string();
    cluster.atoll_ok(&["backup", "--out", &backup, "--endpoint", &two.url]);

    two.write("PUT", "buckets/drafts/regions", r#"{"regions":"all"}"#);
    two.comes_to("drafts/refused", Some("v"));
    one.comes_to("drafts/at-home", Some("v"));

    cluster.atoll_ok(&["restore", &backup, "--endpoint", &two.url]);
    assert_eq!(two.call("GET", "buckets/drafts", None, "").json()["regions"], "none");
    two.write("PUT", "buckets/drafts/regions", r#"{"regions":"all"}"#);
}

fn the_outbox_of_a_lost_disk_is_found(cluster: &Cluster, [one, two]: &[Site; 2]) {
    link(cluster, "cut");
    let names: Vec<String> = (0..30).map(|number| format!("notes/lost-{number}")).collect();
    names.iter().for_each(|name| one.write("PUT", &format!("kv/{name}"), name));
    cluster.kill(2, Service::Storage);
    std::fs::remove_dir_all(cluster.data().join("host-2/storage")).unwrap();
    cluster.revive(2, Service::Storage);
    link(cluster, "heal");
    names.iter().for_each(|name| two.comes_to(name, Some(name)));
}

fn a_client_leaves_a_dead_region_and_returns(cluster: &Cluster, [one, two]: &[Site; 2]) {
    let (runtime, _) = cluster.http.parts();
    let builder = Client::builder().endpoints([&one.url]).fallback_endpoints([&two.url]);
    let client = runtime.block_on(async { builder.timeout(LIMIT / 2).build().unwrap() });
    let add = || {
        let book = Change::update([("book", Change::increment(1))]);
        runtime.block_on(async { client.bucket("carts").change("ann", book).await.unwrap() });
    };
    add();
    cluster.dev("stop", 1, &["--kill"]);
    add();
    assert!(client.is_on_fallback());
    cluster.dev("start", 1, &[]);
    eventually("the client is back", || !client.is_on_fallback());
    add();
    [one, two].into_iter().for_each(|site| site.comes_to("carts/ann", Some(r#"{"book":3}"#)));
}

fn a_lost_site_is_forgotten_and_fills_again(cluster: &mut Cluster, [one, two]: &[Site; 2]) {
    assert!(cluster.shut_down().success());
    std::fs::remove_dir_all(cluster.data().join("region-2")).unwrap();
    cluster.launch();
    one.until_refused("atoll region forget region-2");
    assert!(!cluster.atoll(&["region", "forget", "region-2"]).status.success());
    cluster.atoll_ok(&["region", "forget", "region-2", "--yes"]);
    one.until("equal", |region| {
        region["last_equal_ms"].is_u64()
            && region["held_back"].is_null()
            && region["syncing"].is_null()
    });
    assert_eq!(two.get("carts/eve").text(), r#"{"book":10}"#);
    assert_eq!((two.get("notes/lost-29").status, two.get("sessions/s").status), (200, 404));
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_bucket_without_a_quorum_blocks_no_other() {
    let cluster = Cluster::start_regions(ATOLL, 3, false);
    let sites @ [one, two] = &Site::both(&cluster);
    ready_is_said_of_both(&cluster, sites);
    one.write("PUT", "buckets/single", r#"{"n":1}"#);
    one.write("PUT", "kv/single/k", "v");
    two.comes_to("single/k", Some("v"));
    cluster.kill(2, Service::Storage);
    // A router marks a node as down only after a request has failed.
    one.write("POST", "regions/region-2/sync", "");
    two.until("n=1 is left out", |region| region["without_quorum"] == json!([1]));
    eventually_within("the other buckets are synced", 3 * LIMIT, || {
        let progress = one.call("GET", "regions/region-2/sync", None, "").json();
        progress == json!({"sent": true, "received": true, "partial": true})
    });
    // A new router, which no request tells of the dead node while the link is cut.
    link(&cluster, "cut");
    cluster.kill(1, Service::Router);
    cluster.revive(1, Service::Router);
    one.until("the host is not waited for", |region| region["silent"] == json!(["host-2"]));
    link(&cluster, "heal");
    cluster.revive(2, Service::Storage);
    two.until("nothing is left out", |region| region["without_quorum"].is_null());
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_link_is_refused_with_its_cause() {
    let cluster = Cluster::start_regions(ATOLL, 2, true);
    let [one, two] = &Site::both(&cluster);
    one.write("PUT", "kv/notes/k", "v");
    two.comes_to("notes/k", Some("v"));

    // The key of an administrator is not that of a region.
    let file = cluster.data().join("region-2/link-key");
    let right = std::fs::read(&file).unwrap();
    write_atomic(&file, two.authorization.trim_start_matches("Bearer ").as_bytes()).unwrap();
    link(&cluster, "cut");
    one.until_refused("https://");
    link(&cluster, "heal");
    one.until_refused("does not permit 'replicate'");
    write_atomic(&file, &right).unwrap();
    one.until_idle();

    link(&cluster, "cut");
    one.write("PUT", "buckets/pairs", r#"{"n":1}"#);
    two.write("PUT", "buckets/pairs", r#"{"n":2}"#);
    link(&cluster, "heal");
    two.until("pairs is held back", |region| region["held_back"] == json!(["pairs"]));
    one.write("PUT", "buckets/pairs", r#"{"n":2}"#);
    two.until("nothing is held back", |region| region["held_back"].is_null());

    one.write("DELETE", "regions/region-2", "");
    eventually("the list says so", || {
        let list = cluster.atoll_ok(&["region", "list", "--api-key", &cluster.admin_key()]);
        list.contains("region-2  forgotten")
    });
    two.until_refused("has forgotten");
    two.write("PUT", "kv/notes/late", "v");
    // A hedged put waits at both of its coordinators.
    two.until("a write waits", |region| region["waiting"].as_u64() > Some(0));
    assert_eq!(one.get("notes/late").status, 404);
}

/// `tests/chaos/test_linking.py` has the rest of the life of such a link.
#[test]
fn one_command_links_two_clusters() {
    let [eu, us] = [(); 2].map(|()| Cluster::start(ATOLL, 1));
    eu.atoll_ok(&["put", "notes", "eu", "v"]);
    us.atoll_ok(&["put", "notes", "us", "v"]);
    let command = ["region", "link", "us", &us.router(1), "--merge-data"];
    assert_eq!(eu.atoll(&command[..4]).status.code(), Some(4));
    assert!(eu.atoll_ok(&command).contains("linked and in sync"));
    eu.atoll_ok(&["get", "notes", "us"]);
    us.atoll_ok(&["get", "notes", "eu"]);
}

/// The URL of a proxy before `url`. While `is_broken`, it closes connections that carry records.
pub(super) fn proxy(url: &str, is_broken: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = format!("http://{}", listener.local_addr().unwrap());
    let target = url.trim_start_matches("http://").to_owned();
    let carry = move |mut from: &TcpStream, mut to: &TcpStream| {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let has_records = String::from_utf8_lossy(&buffer[..count]).contains(LINK_RECORDS_PATH);
            let is_lost = has_records && is_broken.load(Ordering::Relaxed);
            if is_lost || to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both).ok();
    };
    std::thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let (router, carry) = (TcpStream::connect(&target).unwrap(), carry.clone());
            std::thread::spawn(move || {
                std::thread::scope(|scope| {
                    scope.spawn(|| carry(&caller, &router));
                    carry(&router, &caller);
                });
            });
        }
    });
    own
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_link_that_carries_only_greetings_is_down() {
    let cluster = Cluster::start_regions(ATOLL, 1, false);
    let [one, two] = &Site::both(&cluster);
    one.until_idle();
    cluster.kill(1, Service::Worker);
    let (link, is_broken) = (cluster.url(1, 2_003), Arc::new(AtomicBool::new(true)));
    let file = cluster.data().join("host-1/anti-entropy-worker.toml");
    let settings = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, settings.replace(&link, &proxy(&link, Arc::clone(&is_broken)))).unwrap();
    let worker = Process::start(&cluster, 1, Service::Worker, &[]);

    one.write("PUT", "kv/notes/k", "v");
    one.until_refused("sending records fails");
    is_broken.store(false, Ordering::Relaxed);
    two.comes_to("notes/k", Some("v"));
    one.until_idle();
    worker.stop();
}

/// Sends a login, a note and an increment, always with the same idempotency key.
fn attempt_writes(site: &Site) {
    let increment = ("POST", "kv/views/k", r#"{"increment":100}"#);
    for (method, path, body) in
        [("PUT", "kv/sessions/k", "v"), ("PUT", "kv/notes/k", "v"), increment]
    {
        assert_eq!(site.call_as("first", method, path, None, body).status, 204, "{path}");
    }
}

/// Cuts the link, and supersedes the writes of [`attempt_writes`] in the first region.
fn regions_with_superseded_writes() -> (Cluster, [Site; 2]) {
    let cluster = Cluster::start_regions(ATOLL, 3, false);
    let sites = Site::both(&cluster);
    sites.iter().for_each(Site::until_idle);
    let [one, two] = &sites;
    one.write("PUT", "buckets/sessions", r#"{"reconciliation":"lww"}"#);
    two.until("sessions is lww", |_| two.call("GET", "ring", None, "").text().contains("lww"));
    link(&cluster, "cut");
    attempt_writes(one);
    one.write("DELETE", "kv/sessions/k", "");
    one.write("DELETE", "kv/notes/k", "");
    (0..25).for_each(|_| one.write("POST", "kv/views/k", r#"{"increment":1}"#));
    (cluster, sites)
}

fn heal(cluster: &Cluster, sites: &[Site; 2]) {
    sites[0].until("writes are waiting", |region| region["waiting"].as_u64() >= Some(3));
    link(cluster, "heal");
    sites.iter().for_each(Site::until_idle);
}

fn retries_without_a_value_spare_a_later_put([one, two]: &[Site; 2]) {
    let attempt = |site: &Site| {
        for (method, path) in
            [("DELETE", "kv/notes/late?w=all"), ("PATCH", "kv/sessions/late?ttl_s=500")]
        {
            assert!(site.call_as("first", method, path, None, "").status < 300, "{path}");
        }
    };
    let has_ttl = || !two.get("sessions/late").header("x-atoll-expires-at").is_empty();
    one.write("PUT", "kv/sessions/late", "old");
    attempt(one);
    eventually("the touch arrives", has_ttl);
    for name in ["notes/late", "sessions/late"] {
        one.write("PUT", &format!("kv/{name}"), "new");
        two.comes_to(name, Some("new"));
    }
    attempt(two);
    assert_eq!((two.get("notes/late").status, has_ttl()), (200, false));
}

#[test]
fn a_retry_of_a_superseded_write_is_recognized_in_the_other_region() {
    let (cluster, sites) = regions_with_superseded_writes();
    heal(&cluster, &sites);
    attempt_writes(&sites[1]);
    retries_without_a_value_spare_a_later_put(&sites);
    assert_eq!(["sessions/k", "notes/k"].map(|name| sites[1].get(name).status), [404; 2]);
    assert_eq!(sites[1].get("views/k").text(), "125");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
#[should_panic(expected = "retry-applied-twice")]
fn a_retry_that_overtakes_replication_undoes_no_delete() {
    let (cluster, sites) = regions_with_superseded_writes();
    attempt_writes(&sites[1]);
    heal(&cluster, &sites);
    // In a bucket with siblings, both regions drop the duplicate.
    sites.iter().for_each(|site| site.comes_to("notes/k", None));
    assert_eq!(sites[1].get("sessions/k").status, 404, "retry-applied-twice");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_restarted_coordinator_still_replicates_its_idempotency_keys() {
    let (cluster, sites) = regions_with_superseded_writes();
    for host in 1..=3 {
        cluster.dev("stop", host, &[]);
        cluster.dev("start", host, &[]);
    }
    heal(&cluster, &sites);
    attempt_writes(&sites[1]);
    assert_eq!(sites[1].get("sessions/k").status, 404);
}
