//! The errors that PHP relies on.

use tests::harness::redis::Client;
use tests::harness::{Cluster, Service, eventually};

use crate::scene::ATOLL;

#[test]
fn distinct_errors_mark_what_redis_would_run() {
    let cluster = Cluster::start(ATOLL, 1);
    let redis = &mut Client::new(&cluster, 1);
    let long_key = "k".repeat(2000);
    redis.check(&[
        ("SET k v", "+OK"),
        ("EVAL return 0", "-UNSUPPORTED EVAL"),
        ("EVAL return 0", "-UNSUPPORTED EVAL"),
        ("HEXPIRE h 60 FIELDS 1 f", "-UNSUPPORTED HEXPIRE"),
        ("INCR secret-id", "-UNSUPPORTED this command is not atomic"),
        (&format!("SET k {}", "v".repeat(1024 * 1024 + 1)), "-UNSUPPORTED"),
        ("MULTI", "+OK"),
        ("SETEX a 60 1", "+QUEUED"),
        ("SETEX b 60 2", "-UNSUPPORTED Atoll runs a transaction only"),
        ("EXEC", "-EXECABORT"),
        ("MULTI", "+OK"),
        ("INCR a", "-UNSUPPORTED this command is not atomic"),
        ("EXEC", "-EXECABORT"),
        ("EXISTS a b", ":0"),
        ("NOPE", "-ERR unknown command"),
        ("CONFIG GET save", "-ERR CONFIG"),
        ("SET k v EX 0", "-ERR invalid expire time"),
        ("MULTI", "+OK"),
        (&format!("SET {long_key} v"), "+QUEUED"),
        (&format!("EXPIRE {long_key} 60"), "+QUEUED"),
    ]);
    let reply = redis.call("EXEC");
    assert!(reply.starts_with('[') && reply.matches("-UNSUPPORTED").count() == 2, "{reply}");

    let metrics = cluster.http.get(&(cluster.url(1, 1) + "/metrics")).text();
    assert!(metrics.contains("atoll_redis_unsupported_total 8\n"));
    let log = || cluster.log_of(1, Service::Router);
    eventually("the refusals are logged", || log().contains("not atomic"));
    assert_eq!(log().matches("EVAL is not supported").count(), 1);
    assert!(!log().contains("secret-id"));
}

#[test]
fn magento_counts_its_saves_but_never_gets_its_lock() {
    let options = &["--relaxed-prefix", "sess_relaxed", "--distinct-errors", "false"];
    let cluster = Cluster::start_with(ATOLL, 1, options);
    Client::new(&cluster, 1).check(&[
        ("HMSET sess_a data cart lock 0", "+OK"),
        ("HINCRBY sess_a writes 1", ":1"),
        ("HINCRBY sess_a writes 1", ":2"),
        ("HGET sess_a writes", "2"),
        ("HINCRBY sess_a lock 1", "-ERR this is Magento's session lock"),
        ("HINCRBY sess_relaxed lock 1", "-ERR this is Magento's session lock"),
        ("HINCRBY other writes 1", "-ERR this command is not atomic"),
    ]);
}
