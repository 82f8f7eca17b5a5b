//! A host joins by stage, plan and commit.

use tests::harness::{Writers, all_read_back, eventually, scaled};

use crate::scene;

#[test]
fn a_fourth_host_joins_and_the_old_holders_keep_answering() {
    let cluster = &scene(3);
    let http = &cluster.http;
    let writers = Writers::start(cluster, "growth", &[1, 2, 3], scaled(2, 4));
    writers.go_on(40);
    let data = cluster.data().display().to_string();
    cluster.atoll_ok(&["dev", "add-host", "--data", &data]);
    eventually("the candidate can be staged", || {
        cluster.atoll(&["stage", "join", "host-4"]).status.success()
    });
    let mut plan = serde_json::Value::Null;
    eventually("the plan tells how much moves", || {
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
    eventually("every host sees four owners", || (1..=4).all(|host| members(host) == 4));
    writers.go_on(40);
    let report = writers.finish();
    assert!(report.refused.is_empty(), "refused: {:?}", &report.refused[..1]);
    all_read_back(cluster, &report, &[1, 2, 3, 4]);
}
