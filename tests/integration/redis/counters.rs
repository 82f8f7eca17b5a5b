//! Counters that are reset while they count.

use tests::harness::Cluster;
use tests::harness::redis::Client;

use crate::scene::ATOLL;

#[test]
fn a_number_may_be_set_deleted_and_increased_at_the_same_time() {
    let cluster =
        &Cluster::start_with(ATOLL, 1, &["--relaxed-prefix", "k", "--relaxed-prefix", "h"]);
    let commands = ["SET k 5", "INCR k", "INCR k", "DEL k", "HSET h a 5", "HINCRBY h a 1", "DEL h"];
    std::thread::scope(|scope| {
        for command in commands {
            scope.spawn(move || {
                let mut redis = Client::new(cluster, 1);
                for _ in 0..50 {
                    let reply = redis.call(command);
                    assert!(
                        !reply.contains("WRONGTYPE") && !reply.contains("UNSUPPORTED"),
                        "{command}: {reply}"
                    );
                }
            });
        }
    });
    let mut redis = Client::new(cluster, 1);
    redis.check(&[("SET k 5", "+OK"), ("INCR k", ":6"), ("SET k five", "+OK")]);
    assert!(redis.call("INCR k").contains("not an integer"));
}
