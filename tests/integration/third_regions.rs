//! Three regions of one host each: links that are missing, and a region that is lost or forgotten.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tests::harness::{Cluster, eventually_within};

use super::regions::proxy;
use super::scene::scene;

/// Far less than the hour between regular comparisons.
const TIMEOUT: Duration = Duration::from_secs(120);

struct Region {
    name: &'static str,
    cluster: Cluster,
}

impl Region {
    fn all() -> [Self; 3] {
        ["eu", "us", "ap"].map(|name| Self { name, cluster: scene(1) })
    }

    fn link(&self, other: &Self) {
        self.link_at(other, &other.cluster.router(1));
    }

    fn link_at(&self, other: &Self, url: &str) {
        self.cluster.atoll_ok(&["region", "link", other.name, url, "--local-name", self.name]);
    }

    fn forget(&self, name: &str) {
        self.cluster.atoll_ok(&["region", "forget", name, "--yes", "--force"]);
    }

    /// Waits until `health --strict` fails with `text`, and `region list` has it too.
    fn warns(&self, text: &str) {
        let run = |args: &[&str]| {
            let output = self.cluster.atoll(args);
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            (output.status.success(), printed.contains(text))
        };
        eventually_within(&format!("{} warns: {text}", self.name), TIMEOUT, || {
            run(&["health", "--strict"]) == (false, true) && run(&["region", "list"]).1
        });
    }

    fn becomes_healthy(&self) {
        eventually_within(&format!("{} has no warning", self.name), TIMEOUT, || {
            let health = self.cluster.http.get(&format!("{}/v1/cluster/health", self.url())).json();
            health["status"] == "healthy" && health["region_warnings"].is_null()
        });
    }

    /// Waits until the page `path` on the port with this offset has `text`.
    fn shows(&self, offset: u16, path: &str, text: &str) {
        let url = format!("{}{path}", self.cluster.url(1, offset));
        eventually_within(&format!("{url} has {text}"), TIMEOUT, || {
            self.cluster.http.get(&url).text().contains(text)
        });
    }

    fn url(&self) -> String {
        self.cluster.router(1)
    }
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_missing_link_degrades_all_regions_until_it_is_made() {
    let all @ [eu, us, ap] = &Region::all();
    eu.link(us);
    eu.link(ap);
    eu.warns("run `atoll region link ap URL` in us");
    us.warns("run `atoll region link ap URL` here");
    ap.warns("run `atoll region link us URL` here");
    us.shows(31, "/metrics", r#"atoll_region_mismatched_links{region="eu"} 1"#);
    us.link(ap);
    all.iter().for_each(Region::becomes_healthy);
    us.shows(31, "/metrics", r#"atoll_region_mismatched_links{region="eu"} 0"#);
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_forgotten_region_says_so_and_sends_its_clients_away() {
    let all @ [eu, us, ap] = &Region::all();
    [(eu, us), (eu, ap), (us, ap)].into_iter().for_each(|(one, other)| one.link(other));
    ap.shows(1, "/servingz/region", "ok\n");
    eu.forget("ap");
    eu.warns("run `atoll region forget ap` in us");
    us.warns("run `atoll region forget ap` here");
    us.forget("ap");
    ap.warns("it has forgotten this region");
    ap.shows(1, "/servingz/region", "forgotten: ");
    ap.shows(1, "/servingz", "ok\n");
    [eu, us].into_iter().for_each(Region::becomes_healthy);
    ap.forget("eu");
    ap.forget("us");
    for region in all {
        region.becomes_healthy();
        region.shows(1, "/servingz/region", "ok\n");
    }
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn survivors_share_the_writes_of_a_lost_region() {
    let [mut eu, us, ap] = Region::all();
    let is_broken = Arc::new(AtomicBool::new(false));
    eu.link_at(&us, &proxy(&us.url(), Arc::clone(&is_broken)));
    eu.link(&ap);
    us.link(&ap);
    is_broken.store(true, Ordering::Relaxed);
    eu.cluster.atoll_ok(&["put", "orders", "last", "paid"]);
    ap.shows(0, "/v1/kv/orders/last", "paid");
    assert!(eu.cluster.shut_down().success());
    us.shows(0, "/v1/kv/orders/last", "paid");

    let before = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    ap.forget("eu");
    eventually_within("forgetting starts a comparison", TIMEOUT, || {
        let links = ap.cluster.http.get(&format!("{}/v1/regions", ap.url())).json();
        links[0]["region"] == "us" && links[0]["last_equal_ms"].as_u64() >= Some(before)
    });
}
