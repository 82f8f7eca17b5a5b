//! Expiries in a database with a TTL of 1,000 seconds.

use tests::harness::redis::Client;
use tests::harness::{Cluster, Process, eventually};

use super::super::scene::ATOLL;
use crate::commands::complaint;

#[test]
fn a_bucket_ttl_replaces_no_requested_expiry_and_a_reset_stops_no_write() {
    let cluster =
        &Cluster::start_with(ATOLL, 1, &["--relaxed-prefix", "k", "--relaxed-prefix", "j"]);
    let _router = Process::replace_router(cluster, &[]);
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--delete-wins", "--ttl-s", "1000"]);
    let redis = &mut Client::new(cluster, 1);
    eventually("the TTL applies", || {
        redis.sure("SET probe v") == "+OK" && redis.sure("TTL probe") != ":-1"
    });
    requested_expiries_stay(redis);
    default_expiries_slide(redis);
    http_changes_keep_them(cluster, redis);

    cluster.atoll_ok(&["bucket", "reset", "redis-0"]);
    eventually("the TTL is gone", || {
        redis.check(&[("SET probe v", "+OK")]);
        redis.sure("TTL probe") == ":-1"
    });
    redis.check(&[("SET probe w XX", "+OK"), ("DEL h", ":1")]);
}

#[test]
fn a_reset_raises_no_quorum_before_the_data_has_moved() {
    let cluster = &Cluster::start(ATOLL, 3);
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--delete-wins", "--n", "1"]);
    let (_, said) = complaint(cluster, &["bucket", "reset", "redis-0"], "");
    assert!(said.contains("atoll bucket set redis-0 --n 3"), "{said}");
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--n", "3"]);
    cluster.atoll_ok(&["bucket", "reset", "redis-0"]);
}

/// Runs commands that are separated by semicolons, and returns the expiry of `k` after them.
fn expiry_after(redis: &mut Client, commands: &str) -> i64 {
    let commands: Vec<String> = commands.split("; ").map(str::to_owned).collect();
    let replies = if commands.iter().any(|command| command == "MULTI") {
        redis.sure_pipeline(&commands)
    } else {
        commands.iter().map(|command| redis.sure(command)).collect()
    };
    assert!(replies.iter().all(|reply| !reply.starts_with('-')), "{commands:?}: {replies:?}");
    redis.sure("PEXPIRETIME k")[1..].parse().unwrap()
}

fn requested_expiries_stay(redis: &mut Client) {
    let rows = [
        ("HSET k a 1; EXPIRE k 900", "HSET k b 2; HINCRBY k c 1; HDEL k a"),
        ("HSET k a 1; EXPIREAT k 4000000000", "HSET k b 2; HDEL k a"),
        ("SADD k a; PERSIST k", "SADD k b; SREM k a"),
        ("INCR k; EXPIRE k 1000", "INCR k"),
        ("SET k 1 EX 900", "INCR k; INCR k"),
        ("SET k 1 EX 1000", "INCR k"),
        ("SET k 0; SET k 1 XX EX 900", "INCR k"),
        ("SET k 1; EXPIRE k 900", "INCR k"),
        ("SET k 1; GETEX k PERSIST", "INCR k"),
        ("MULTI; INCR k; EXPIRE k 900; EXEC", "INCR k"),
        ("MULTI; SET k 1; PERSIST k; EXEC", "INCR k"),
        ("SET k 1 EX 900", "RENAME k j; RENAME j k; INCR k"),
        ("SADD k a; PERSIST k", "RENAME k j; RENAME j k; SADD k b"),
    ];
    for (request, changes) in rows {
        let requested = expiry_after(redis, &format!("DEL k; {request}"));
        assert_eq!(requested == -1, request.contains("PERSIST"), "{request}");
        assert_eq!(expiry_after(redis, changes), requested, "{request}; {changes}");
    }
}

fn default_expiries_slide(redis: &mut Client) {
    let rows = [
        ("HSET k a 1", "HSET k b 2"),
        ("SET k 1", "INCR k"),
        ("SET k 1 EX 900; SET k 2", "INCR k"),
        ("SADD j a; RENAME j k", "SADD k b"),
        ("SADD k a; PERSIST k; SREM k a; SADD k a", "SADD k b"),
    ];
    for (start, change) in rows {
        let first = expiry_after(redis, &format!("DEL k; {start}"));
        assert!(first > 0, "{start}");
        eventually(&format!("{start}; {change} slides"), || expiry_after(redis, change) > first);
    }
}

fn http_changes_keep_them(cluster: &Cluster, redis: &mut Client) {
    redis.check(&[("SADD h a", ":1"), ("PERSIST h", ":1")]);
    let url = cluster.object(1, "redis-0/h");
    eventually("the change succeeds", || {
        cluster.http.call("POST", &url, &[], br#"{"add":["b"]}"#).status == 204
    });
    assert_eq!(redis.sure("TTL h"), ":-1");
}
