//! Hosts join by stage, plan and commit.

use std::time::Duration;

use tests::harness::eventually;

use super::scene::{Writers, all_read_back, scene};

#[test]
fn a_fourth_host_joins_and_the_old_holders_keep_answering() {
    let cluster = &scene(3);
    let http = &cluster.http;
    let writers = Writers::start(cluster, "growth", &[1, 2, 3], 4);
    std::thread::sleep(Duration::from_secs(1));
    let data = cluster.data().display().to_string();
    cluster.atoll_ok(&["dev", "add-host", "--data", &data]);
    eventually("the candidate can be staged", Duration::from_secs(20), || {
        cluster.atoll(&["stage", "join", "host-4"]).status.success()
    });
    let mut plan = serde_json::Value::Null;
    eventually("the plan tells how much moves", Duration::from_secs(20), || {
        plan =
            serde_json::from_str(&cluster.atoll_ok(&["plan", "--json"])).expect("a plan as JSON");
        plan["bytes"].as_u64() > Some(0)
    });
    let hash = plan["plan"].as_str().expect("a plan has a hash").to_owned();
    assert!(!cluster.atoll(&["commit", "not-the-hash"]).status.success(), "a stale plan");
    cluster.atoll_ok(&["commit", &hash]);
    let members = |host| {
        let ring = http.get(&format!("{}/v1/cluster", cluster.router(host))).json();
        ring["members"]
            .as_array()
            .map_or(0, |m| m.iter().filter(|m| m["owns"].as_u64().unwrap_or(0) > 0).count())
    };
    eventually("every host sees four owners", Duration::from_secs(20), || {
        (1..=4).all(|host| members(host) == 4)
    });
    std::thread::sleep(Duration::from_secs(1));
    let report = writers.finish();
    assert!(report.refused.is_empty(), "refused: {:?}", &report.refused[..1]);
    all_read_back(cluster, &report, &[1, 2, 3, 4]);
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn idempotency_keys_move_with_their_partition() {
    let cluster = scene(1);
    // Each key has one replica, and about half of them move.
    let urls: Vec<_> = (0..16).map(|key| cluster.object(1, &format!("b/{key}"))).collect();
    let log_in =
        |url: &str| cluster.http.call("PUT", url, &[("idempotency-key", "login")], b"v").status;
    for url in &urls {
        assert_eq!((log_in(url), cluster.http.call("DELETE", url, &[], b"").status), (204, 204));
    }
    cluster.atoll_ok(&["dev", "add-host", "--data", &cluster.data().display().to_string()]);
    eventually("the candidate can be staged", Duration::from_secs(20), || {
        cluster.atoll(&["stage", "join", "host-2"]).status.success()
    });
    cluster.atoll_ok(&["commit", "--yes"]);
    cluster.atoll_ok(&["transfers", "--watch"]);
    for url in &urls {
        assert_eq!((log_in(url), cluster.http.get(url).status), (204, 404), "{url}");
    }
}
