//! Counters that are reset while they count.

use tests::harness::redis::Client;

use crate::scene::scene;

#[test]
fn a_number_may_be_set_deleted_and_increased_at_the_same_time() {
    let cluster = &scene(1);
    let commands = ["SET k 5", "INCR k", "INCR k", "DEL k", "HSET h a 5", "HINCRBY h a 1", "DEL h"];
    std::thread::scope(|scope| {
        for command in commands {
            let mut redis = Client::new(cluster, 1);
            scope.spawn(move || {
                for _ in 0..50 {
                    let reply = redis.call(command);
                    assert!(!reply.contains("WRONGTYPE"), "{command}: {reply}");
                }
            });
        }
    });
    let mut redis = Client::new(cluster, 1);
    redis.check(&[("SET k 5", "+OK"), ("INCR k", ":6"), ("SET k five", "+OK")]);
    assert!(redis.call("INCR k").contains("not an integer"));
}
