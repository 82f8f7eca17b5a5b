//! Counters that are reset while they count.

use tests::harness::redis::Client;

use crate::scene::scene;

#[test]
fn an_increment_converts_a_number_that_is_set_at_the_same_time() {
    let cluster = &scene(1);
    std::thread::scope(|scope| {
        for command in ["SET k 5", "INCR k", "SET k 5", "INCR k"] {
            let mut redis = Client::new(cluster, 1);
            scope.spawn(move || {
                for _ in 0..100 {
                    let reply = redis.call(command);
                    assert!(command != "INCR k" || !reply.contains("WRONGTYPE"), "{reply}");
                }
            });
        }
    });
    let mut redis = Client::new(cluster, 1);
    redis.check(&[("SET k 5", "+OK"), ("INCR k", ":6"), ("SET k five", "+OK")]);
    assert!(redis.call("INCR k").contains("not an integer"));
}
