//! The keys of a region-local bucket reach the other region in no other bucket.

use tests::harness::redis::Client;
use tests::harness::{Cluster, eventually};

use crate::commands::{run, set_bucket};
use crate::scene::ATOLL;

/// More than a page of `SCAN`.
const SESSIONS: usize = 1_100;

#[test]
fn receipts_and_cursors_stay_in_the_region() {
    let cluster = &Cluster::start_regions(ATOLL, 1, false);
    let other = &cluster.url(1, 2_000);
    eventually("the regions are linked", || cluster.log().contains("linked with region-2"));
    let local = ["--delete-wins", "--durability", "buffered", "--regions", "none"];
    set_bucket(cluster, "redis-0", &local);
    let sessions: String = (0..SESSIONS).map(|number| format!("session-{number}\n")).collect();
    run(cluster, &["load", "redis-0", "--key", "id"], &format!("id\n{sessions}"));

    let mut redis = Client::new(cluster, 1);
    assert!(!redis.sure("SCAN 0").starts_with("[0 "));
    redis.check(&[("SELECT 1", "+OK"), ("SET imported v", "+OK")]);
    let source = cluster.url(1, 2).replace("http", "redis") + "/1";
    for bucket in ["redis-0", "shared"] {
        run(cluster, &["import", bucket, &source], "");
    }

    run(cluster, &["region", "sync", "--wait"], "");
    let count = |router: &str, bucket| {
        cluster.atoll_ok(&["list", bucket, "--endpoint", router]).lines().count()
    };
    for (bucket, there) in
        [("redis-0.imported", 0), ("atoll.scan-cursors", 0), ("shared.imported", 1)]
    {
        assert!(count(&cluster.router(1), bucket) > 0, "{bucket}");
        assert_eq!(count(other, bucket), there, "{bucket}");
    }
}
