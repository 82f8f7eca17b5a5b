//! The Redis listener on real clusters. `tests/sessions` has real applications, and the comparison
//! with a real Valkey.

mod counters;
mod exclusive;
mod expiries;
mod failover;
mod frameworks;
mod guards;
mod import_race;
mod overload;
mod renewals;
mod traffic;

use tests::harness::redis::{Client, encoded};
use tests::harness::{Cluster, Process, Service};

use super::scene::scene;

#[test]
fn bad_days_get_honest_replies() {
    let cluster = &scene(3);
    let router = Process::replace_router(cluster, &[]);
    // One database that needs no quorum keeps the connections open.
    cluster.atoll_ok(&["bucket", "set", "redis-1", "--r", "1", "--w", "1"]);
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[("SET kept v", "+OK"), ("SET gone v", "+OK")]);
    cluster.kill(3, Service::Storage);
    redis.check(&[("GET kept", "v"), ("EXPIRE kept 1000", ":1"), ("DEL gone", ":1")]);

    cluster.kill(2, Service::Storage);
    for command in
        ["GET never", "EXISTS gone", "MGET never gone", "KEYS *", "DEL kept", "TTL never"]
    {
        let reply = redis.call(command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
    }
    let reply = redis.call("SET doubtful v");
    assert!(reply.starts_with("-TRYAGAIN") || reply.starts_with("-UNKNOWN"), "{reply}");

    cluster.revive(3, Service::Storage);
    let late = &mut Client::new(cluster, 3);
    late.check(&[("EXPIRE gone 1000", ":0"), ("GET gone", "nil"), ("GET kept", "v")]);
    if reply.starts_with("-TRYAGAIN") {
        late.check(&[("GET doubtful", "nil")]);
    }
    redis.check(&[("SET back v", "+OK")]);
    a_stop_answers_what_it_has_taken(cluster, router, late);
}

/// Every write that was applied has its reply, and the stop waits for no idle connection.
fn a_stop_answers_what_it_has_taken(cluster: &Cluster, router: Process, other: &mut Client) {
    let (mut idle, mut busy) = (Client::new(cluster, 1), Client::new(cluster, 1));
    idle.check(&[("PING", "+PONG")]);
    let commands = (0..20).flat_map(|n| encoded(&[b"SET", b"stop", n.to_string().as_bytes()]));
    busy.stream().write_all(&commands.collect::<Vec<u8>>()).unwrap();
    let mut replies = vec![busy.reply().unwrap()];
    std::thread::scope(|scope| {
        scope.spawn(|| router.stop());
        replies.extend(std::iter::from_fn(|| busy.reply()));
        // After its last reply, the router waits for the client to close the connection.
        drop(busy);
    });
    assert_eq!(idle.reply(), None);
    // Only a stall of the machine lets a write fail, or the stop run out of time.
    if replies.len() == 20 && replies[19] == "+OK" {
        other.check(&[("GET stop", "19")]);
        assert!(!cluster.log_of(1, Service::Router).contains("did not end in time"));
    } else {
        let last: usize = other.sure("GET stop").parse().unwrap();
        let was_cut = cluster.log_of(1, Service::Router).contains("did not end in time");
        assert!(last < replies.len() || was_cut, "{last} was written: {replies:?}");
    }
}
