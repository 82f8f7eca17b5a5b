//! The bucket property `touch_interval_s`, through Redis, HTTP and a backup.

use tests::harness::redis::{Client, over_http};
use tests::harness::{Process, eventually};

use super::super::scene::scene;

#[test]
fn small_renewals_write_nothing_and_the_interval_is_restored() {
    let cluster = &scene(3);
    let _router = Process::replace_router(cluster, &[]);
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--delete-wins", "--touch-interval-s", "10m"]);
    let redis = &mut Client::new(cluster, 1);
    let batch = r#"{"op":"touch","bucket":"redis-0","key":"s","ttl_s":10100}"#;
    // A touch also writes if a replica lags, or if it was hedged.
    for renewal in ["EXPIRE s 10100", "GETEX s EX 10100", "PATCH", "batch"] {
        eventually(&format!("{renewal} is skipped"), || {
            over_http(cluster, "PUT", "redis-0/s?ttl_s=10000&w=all", "v");
            if renewal.contains(" s ") {
                // The first renewal over Redis records that the expiry is requested.
                redis.sure("EXPIRE s 10001");
            }
            let before = redis.sure("PEXPIRETIME s");
            let is_done = match renewal {
                "PATCH" => {
                    over_http(cluster, "PATCH", "redis-0/s?ttl_s=10100&return_body", "") == "v"
                }
                "batch" => {
                    let url = cluster.url(1, 0) + "/v1/batch";
                    let response = cluster.http.call("POST", &url, &[], batch.as_bytes());
                    response.text().contains(r#""status":204"#)
                }
                command => [":1", "v"].contains(&redis.sure(command).as_str()),
            };
            is_done && redis.sure("PEXPIRETIME s") == before
        });
    }
    let before = redis.sure("PEXPIRETIME s");
    over_http(cluster, "PATCH", "redis-0/s?ttl_s=10200&durability=fsync", "");
    assert_ne!(redis.sure("PEXPIRETIME s"), before);
    redis.check(&[
        ("EXPIREAT s 4000000000", ":1"),
        ("EXPIREAT s 4000000001", ":1"),
        ("EXPIRETIME s", ":4000000001"),
        ("DEL s", ":1"),
        ("EXPIRE s 10100", ":0"),
    ]);

    let backup = cluster.data().join("backup").display().to_string();
    let has_interval = || cluster.atoll_ok(&["bucket", "get", "web"]).contains("touch_interval_s");
    cluster.atoll_ok(&["bucket", "set", "web", "--touch-interval-s", "60"]);
    cluster.atoll_ok(&["bucket", "set", "web", "--ttl-s", "1d"]);
    assert!(has_interval());
    let is_listed =
        || cluster.atoll_ok(&["bucket", "list"]).matches("touch_interval_s").count() == 2;
    eventually("the router has the interval", is_listed);
    cluster.atoll_ok(&["backup", "--out", &backup]);
    cluster.atoll_ok(&["bucket", "reset", "web"]);
    eventually("the interval is gone", || !is_listed());
    cluster.atoll_ok(&["restore", &backup]);
    eventually("the interval is back", has_interval);
}
