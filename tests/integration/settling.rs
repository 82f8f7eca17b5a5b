//! The settled time on real processes: it advances, outlasts a restart, and says what holds it back.

use std::time::{Duration, Instant};

use tests::harness::{Cluster, LIMIT, Process, Service, Writers, eventually, eventually_within};

use super::commands::set_bucket;
use super::scene::scene;

/// The offset of the port with the metrics of a storage node.
const STORAGE_METRICS: u16 = 11;

/// The same for a worker.
const WORKER_METRICS: u16 = 31;

/// A cluster whose workers sweep every second.
struct Region {
    workers: Vec<Process>,
    cluster: Cluster,
}

impl Region {
    fn start(hosts: u16) -> Self {
        let cluster = scene(hosts);
        let hurried = |k| {
            cluster.kill(k, Service::Worker);
            Process::start(&cluster, k, Service::Worker, &["settle_interval_s=1"])
        };
        Self { workers: (1..=hosts).map(hurried).collect(), cluster }
    }

    fn link(&self, other: &Self) {
        let url = other.cluster.router(1);
        self.cluster.atoll_ok(&["region", "link", "us", &url, "--local-name", "eu"]);
    }

    fn metric(&self, k: u16, port: u16, series: &str) -> Option<f64> {
        let url = format!("{}/metrics", self.cluster.url(k, port));
        let page = self.cluster.http.send("GET", &url, &[], b"").ok()?.text();
        page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// The sum of a counter over all hosts.
    fn total(&self, port: u16, series: &str) -> u64 {
        let counts = (1..=self.cluster.hosts()).filter_map(|k| self.metric(k, port, series));
        counts.sum::<f64>() as u64
    }

    /// The age of a settled time at host `k`; `None` while it knows none.
    fn age(&self, k: u16, buckets: &str) -> Option<Duration> {
        let series = format!("atoll_settled_age_seconds{{buckets=\"{buckets}\"}}");
        Duration::try_from_secs_f64(self.metric(k, STORAGE_METRICS, &series)?).ok()
    }

    /// Waits until the present moment has settled at every host.
    fn settles(&self, buckets: &str) {
        let began = Instant::now();
        eventually_within(&format!("{buckets} buckets settle"), 2 * LIMIT, || {
            let has_settled = |k| self.age(k, buckets).is_some_and(|age| age < began.elapsed());
            (1..=self.cluster.hosts()).all(has_settled)
        });
    }

    /// Waits until `atoll health` gives this reason. Returns true if it exits with 0.
    fn is_well_when_late(&self, reason: &str) -> bool {
        let mut is_well = false;
        eventually_within(&format!("health says: {reason}"), 2 * LIMIT, || {
            let output = self.cluster.atoll(&["health", "--strict"]);
            is_well = output.status.success();
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            printed.contains(&format!("the settled time is late, because {reason}"))
        });
        is_well
    }
}

#[test]
fn the_settled_time_advances_in_busy_regions_and_outlasts_a_restart() {
    let (mut eu, us) = (Region::start(3), Region::start(3));
    eu.link(&us);
    let writers = Writers::start(&eu.cluster, "orders", &[1, 2, 3], 2);
    eu.settles("shared");
    writers.finish();
    eventually("it has settled there too", || us.age(1, "shared").is_some());

    // Without this worker no sweep ends, so the restarted node can only have the time from another.
    eu.workers.pop();
    eu.cluster.kill(2, Service::Storage);
    eu.cluster.revive(2, Service::Storage);
    eventually("the restarted node knows it", || eu.age(2, "shared").is_some());
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn only_sessions_whose_versions_have_all_expired_are_removed_early() {
    const SESSIONS: u16 = 12;
    let region = Region::start(3);
    let cluster = &region.cluster;
    set_bucket(cluster, "logins", &["--delete-wins"]);
    set_bucket(cluster, "followed", &["--delete-wins", "--feed-s", "1d"]);
    set_bucket(cluster, "carts", &["--reconciliation", "lww"]);
    region.settles("local");
    let write = |k, method, target: &str| {
        let url = cluster.object(k, &format!("{target}&timeout_ms=30000"));
        let body: &[u8] = if method == "PUT" { &[b'x'; 200] } else { b"" };
        assert_eq!(cluster.http.call(method, &url, &[], body).status, 204, "{method} {target}");
    };
    write(1, "PUT", "logins/shortened?ttl_s=50m");
    write(2, "PUT", "logins/shortened?ttl_s=1");
    write(1, "PUT", "logins/ended?ttl_s=50m");
    write(2, "DELETE", "logins/ended?w=2");
    write(1, "PUT", "followed/session?ttl_s=1");
    write(1, "PUT", "carts/cart?ttl_s=1");
    for session in 0..SESSIONS {
        for k in 1..=1 + session % 3 {
            write(k, "PUT", &format!("logins/{session}?ttl_s=1&w=3"));
        }
    }
    eventually_within("the sessions are removed", 3 * LIMIT, || {
        region.total(WORKER_METRICS, "atoll_reap_early_keys_total") >= SESSIONS.into()
    });
    let kept = ["logins/shortened", "logins/ended", "followed/session", "carts/cart"];
    let has_record = |key: &str| {
        let read = cluster.http.get(&cluster.object(1, &format!("{key}?r=3")));
        assert_eq!(read.status, 404, "{key}");
        !read.header("x-atoll-context").is_empty()
    };
    assert_eq!(kept.map(has_record), [true; 4]);
    eventually("no replica has a session", || {
        (0..SESSIONS).all(|session| !has_record(&format!("logins/{session}")))
    });
    let removed = region.total(STORAGE_METRICS, "atoll_reap_orders_total{result=\"removed\"}");
    assert!(removed >= 3 * u64::from(SESSIONS), "{removed}");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn health_names_the_link_that_holds_the_settled_time_back() {
    let (eu, mut us) = (Region::start(1), Region::start(1));
    us.settles("shared");
    eu.link(&us);
    eu.settles("shared");

    // Its router still takes the writes of the first region, which therefore stays healthy.
    us.workers.clear();
    assert!(eu.is_well_when_late("region us is behind"));
    us.cluster.kill_everything();
    eu.is_well_when_late("the link to region us is down");
    eu.settles("local");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn health_names_the_host_that_holds_the_settled_time_back() {
    let eu = Region::start(3);
    eu.settles("local");
    eu.cluster.kill(3, Service::Storage);
    eu.is_well_when_late("host host-3 does not respond");
}
