//! `SET NX`, `SETNX` and `GETDEL`.

use std::sync::Barrier;

use tests::harness::redis::Client;
use tests::harness::{Cluster, eventually};

use crate::scene::{ATOLL, scene};

#[test]
fn one_of_several_clients_succeeds() {
    let cluster = &scene(3);
    Client::new(cluster, 1).check(&[("SET first v", "+OK")]);
    let gate = &Barrier::new(3);
    let race = |host| {
        let redis = &mut Client::new(cluster, host);
        let mut call = |command: String| {
            gate.wait();
            redis.call(&command)
        };
        let round =
            |key| [call(format!("SET {key} {host} NX EX 600")), call(format!("GETDEL {key}"))];
        // The keys are used again after their deletes.
        (0..40).map(|number| number % 10).map(round).collect::<Vec<_>>()
    };
    let replies = std::thread::scope(|scope| {
        [1, 2, 3].map(|host| scope.spawn(move || race(host))).map(|racer| racer.join().unwrap())
    });
    for round in 0..40 {
        let [set, taken] =
            [0, 1].map(|step| replies.each_ref().map(|all| all[round][step].as_str()));
        let winner = (set.iter().position(|reply| *reply == "+OK").unwrap() + 1).to_string();
        assert_eq!(set.iter().filter(|reply| **reply == "nil").count(), 2, "{set:?}");
        let values: Vec<_> = taken.into_iter().filter(|reply| *reply != "nil").collect();
        assert_eq!(values, [winner]);
    }
}

#[test]
fn they_need_strict_quorums_or_a_relaxed_prefix() {
    let cluster = &Cluster::start_with(ATOLL, 1, &["--relaxed-prefix", "session:"]);
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[
        ("SETNX k one", ":1"),
        ("SETNX k two", ":0"),
        ("GETDEL k", "one"),
        ("GETDEL k", "nil"),
        ("SET k old NX PXAT 1", "+OK"),
        ("EXISTS k", ":0"),
        ("HSET h f v", ":1"),
        ("SETNX h v", ":0"),
        ("GETDEL h", "-WRONGTYPE"),
        ("SET PHPREDIS_SESSION:a_LOCK x NX", "-UNSUPPORTED this is a lock"),
    ]);
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--pr", "0", "--pw", "0"]);
    eventually("the router knows the quorums", || redis.call("GETDEL k") != "nil");
    let refusal = redis.call("SET k v NX");
    assert!(refusal.contains("Run: atoll bucket set redis-0 --pr 1 --pw 1."), "{refusal}");
    redis.check(&[
        ("SETNX session:a v", ":1"),
        ("SETNX session:a v", ":0"),
        ("GETDEL session:a", "v"),
    ]);
}
