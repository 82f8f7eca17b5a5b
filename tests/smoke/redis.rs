//! Sessions over the Redis protocol, and their backup. `tests/sessions` has real applications, and
//! the comparison with a real Valkey.

use tests::checks;
use tests::harness::redis::{Client, over_http};
use tests::harness::{Cluster, Process, eventually};

use crate::scene;

#[test]
fn commands_mean_what_the_page_says() {
    let cluster = &scene(3);
    let url = cluster.url(1, 2).replace("http", "redis");
    eventually("`atoll dev` prints the URL", || cluster.log().contains(&url));
    let _router = Process::replace_router(cluster, &[]);
    checks!(
        cluster,
        both_protocols_see_the_same,
        only_an_unused_bucket_becomes_a_database,
        a_new_database_is_a_session_bucket,
        refusals_keep_the_connection_and_change_nothing,
        a_pipeline_keeps_the_order_of_each_key,
        an_update_of_spring_loses_to_a_logout,
        saves_deletes_and_plain_reads,
        commands_on_some_entries_mind_the_others,
        info_estimates_keys_and_clients
    );
    let metrics = cluster.http.get(&(cluster.url(1, 1) + "/metrics")).text();
    for labels in [r#"command="select",result="ok""#, r#"command="eval",result="refused""#] {
        let count = |line: &str| {
            line.strip_prefix(&format!("atoll_redis_commands_total{{{labels}}} "))?.parse().ok()
        };
        assert!(metrics.lines().find_map(count) > Some(0_u64), "{labels}");
    }
}

#[test]
fn a_restored_logout_spares_a_newer_session() {
    let (old, new) = (scene(1), scene(1));
    Client::new(&old, 1).check(&[("DEL ann bob", ":0"), ("SET bob old", "+OK")]);
    let backup = old.data().join("backup").display().to_string();
    old.atoll_ok(&["backup", "--out", &backup]);
    let redis = &mut Client::new(&new, 1);
    redis.check(&[("SET ann new", "+OK")]);
    new.atoll_ok(&["restore", &backup]);
    redis.check(&[("MGET ann bob", "[new old]")]);
}

fn info_estimates_keys_and_clients(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[("SELECT 9", "+OK")]);
    let writes: Vec<_> = (0..30).map(|number| format!("SET k{number} v")).collect();
    redis.sure_pipeline(&writes);
    eventually("INFO has the keys", || redis.call("INFO keyspace").contains("db9:keys=30,"));
    let replies = redis.pipeline(&["GET k0", "INFO", "GET k1"]);
    assert_eq!([&replies[0], &replies[2]], ["v", "v"]);
    assert!(replies[1].contains("connected_clients:") && !replies[1].contains("clients:0"));
}

fn both_protocols_see_the_same(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[("SET s v EX 1000", "+OK"), ("SADD m b a", ":2"), ("HSET h a 1", ":1")]);
    redis.check_bytes(&[b"HSET", b"h", b"b", b"\xac\xed"], ":1");
    assert_eq!(over_http(cluster, "GET", "redis-0/s", ""), "v");
    assert_eq!(over_http(cluster, "GET", "redis-0/m", ""), r#"["a","b"]"#);
    assert_eq!(over_http(cluster, "GET", "redis-0/h", ""), r#"{"a":"1","b":{"base64":"rO0="}}"#);

    over_http(cluster, "PUT", "redis-0/s", "w");
    over_http(cluster, "POST", "redis-0/h", r#"{"update":{"c":{"add":["x"]}},"drop":["a"]}"#);
    over_http(cluster, "POST", "redis-0/emptied?ttl_s=1000", r#"{"update":{}}"#);
    let nested = r#"{"update":{"line":{"update":{"qty":{"increment":1}}}}}"#;
    over_http(cluster, "POST", "redis-0/nested", nested);
    redis.check(&[
        ("GET s", "w"),
        ("HGETALL h", r#"[b \xac\xed c [\"x\"]]"#),
        ("GET h", "-WRONGTYPE"),
        ("HGET nested line", r#"{\"qty\":1}"#),
        ("SET nested plain", "+OK"),
        ("GET nested", "plain"),
        ("DEL nested", ":1"),
        ("EXISTS emptied", ":0"),
        ("SADD emptied a", ":1"),
        ("TTL emptied", ":-1"),
        ("DEL s h m emptied s nothing", ":4"),
        ("EXPIRE s 1000", ":0"),
        ("GET s", "nil"),
        (&format!("GET {}", "k".repeat(2000)), "nil"),
    ]);
}

fn only_an_unused_bucket_becomes_a_database(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    over_http(cluster, "PUT", "redis-1/k", "a");
    for (bucket, option, warns) in [
        ("redis-2", "--w=1", true),
        ("redis-3", "--reconciliation=lww", true),
        ("redis-3", "--delete-wins=false", false),
        ("carts", "--w=1", false),
    ] {
        let output = cluster.atoll(&["bucket", "set", bucket, option]);
        let notes = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{notes}");
        assert_eq!(notes.contains(&format!("set {bucket} --delete-wins")), warns, "{notes}");
    }
    let knows = |word: &str| {
        let ring = || cluster.http.get(&(cluster.router(1) + "/v1/ring")).text();
        eventually("the router knows the bucket", || ring().contains(word));
    };
    knows("redis-2");
    let refusal =
        |n| format!("-UNSUPPORTED this database is the bucket 'redis-{n}', which keeps siblings");
    redis.check(&[("SELECT 2", "+OK"), ("SET k b", &refusal(2)), ("SELECT 1", "+OK")]);
    redis.check(&[("FLUSHDB", &refusal(1)), ("GET k", "a")]);
    cluster.atoll_ok(&["bucket", "set", "redis-1", "--reconciliation", "lww"]);
    knows("redis-1");
    redis.check(&[
        ("SET k b", "+OK"),
        ("GET k", "b"),
        ("SET k c XX", "-UNSUPPORTED SET XX could undo"),
    ]);
    redis.check(&[("SELECT 0", "+OK"), ("GET k", "nil")]);
}

fn a_new_database_is_a_session_bucket(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    let wins_after = |options: &[&str]| {
        cluster.atoll_ok(&[&["bucket", "set", "redis-0"], options].concat()).contains("delete_wins")
    };
    assert!(wins_after(&["--ttl-s", "0"]), "other properties leave it alone");
    redis.check(&[("SET login ann", "+OK"), ("GET login", "ann")]);
    let url = cluster.object(2, "redis-0/login");
    let before = cluster.http.get(&url).context();
    over_http(cluster, "DELETE", "redis-0/login?w=all", "");
    assert_eq!(cluster.http.put(&url, &before, b"late").json()["code"], "key_deleted");
    redis.check(&[("SET login bob", "+OK"), ("GET login", "bob"), ("DEL login", ":1")]);
    let contradiction = ["bucket", "set", "other", "--delete-wins", "--reconciliation", "siblings"];
    assert!(!cluster.atoll(&contradiction).status.success());
}

fn refusals_keep_the_connection_and_change_nothing(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[
        ("EVAL return 0", "-UNSUPPORTED EVAL is not supported"),
        ("SUBSCRIBE news", "-ERR SUBSCRIBE is not supported"),
        ("SET PHPREDIS_SESSION:a_LOCK 1 NX", "-UNSUPPORTED this is a lock"),
        ("INCR lock", "-UNSUPPORTED this command is not atomic"),
        ("SET spring:session:a 1 NX", "+OK"),
        ("RENAME spring:session:a lock", "-UNSUPPORTED this command is not atomic"),
        ("MULTI", "+OK"),
        ("SET lock 1", "+QUEUED"),
        ("SET other 1", "-UNSUPPORTED Atoll runs a transaction only"),
        ("EXEC", "-EXECABORT"),
        ("MULTI", "+OK"),
        ("LPUSH lock 1", "-UNSUPPORTED LPUSH is not supported"),
        ("SET lock 1", "+QUEUED"),
        ("EXEC", "-EXECABORT"),
        ("WATCH lock", "-UNSUPPORTED WATCH is not supported"),
        ("MULTI", "+OK"),
        ("SET lock 1", "-UNSUPPORTED WATCH is not supported"),
        ("SET lock 1", "+QUEUED"),
        ("EXEC", "-EXECABORT"),
        ("EXISTS lock other", ":0"),
    ]);
}

fn a_pipeline_keeps_the_order_of_each_key(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    let mut script = Vec::new();
    for step in 0..150 {
        script.push((format!("SET p{} {step}", step % 7), "+OK".to_owned()));
        script.push((format!("GET p{}", step % 7), step.to_string()));
        if step % 50 == 49 {
            script.push(("DEL p0 p1 p2 p3 p4 p5 p6".to_owned(), ":7".to_owned()));
            script.push((format!("ECHO {step}"), step.to_string()));
        }
    }
    let (commands, expected): (Vec<String>, Vec<String>) = script.into_iter().unzip();
    assert_eq!(redis.sure_pipeline(&commands), expected);
}

fn an_update_of_spring_loses_to_a_logout(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    for key in ["spring:session:sessions:1", "shop:sessions:1"] {
        // The second round logs in with the ID of a deleted session.
        for _ in 0..2 {
            redis.check(&[
                (&format!("HMSET {key} creationTime 1 lastAccessedTime 1"), "+OK"),
                (&format!("HMSET {key} lastAccessedTime 2"), "+OK"),
                (&format!("HGET {key} lastAccessedTime"), "2"),
                (&format!("DEL {key}"), ":1"),
                (&format!("HMSET {key} lastAccessedTime 3 sessionAttr:user ann"), "+OK"),
                (&format!("EXISTS {key}"), ":0"),
            ]);
        }
    }
    redis.check(&[("HMSET shop:sessions:1 user ann", "+OK"), ("DEL shop:sessions:1", ":1")]);
}

fn commands_on_some_entries_mind_the_others(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    let long = ["x", "y", "z"].map(|letter| letter.repeat(1_000)).join(" ");
    redis.check(&[
        ("HSET some a 1 b 2 c 3", ":3"),
        ("HSET some c 4 d 5", ":1"),
        ("HMGET some d e b", "[5 nil 2]"),
        (&format!("HMGET some c {long}"), "[4 nil nil nil]"),
        ("HDEL some a b e", ":2"),
        ("HDEL some d", ":1"),
        ("HGETALL some", "[c 4]"),
        ("HDEL some c", ":1"),
        ("EXISTS some", ":0"),
        ("SADD some a b c", ":3"),
        ("SADD some c d", ":1"),
        ("SREM some a b c", ":3"),
        ("SISMEMBER some d", ":1"),
        ("SREM some d e", ":1"),
        ("EXISTS some", ":0"),
    ]);
    redis.check_bytes(&[b"HGET", b"some", b"\xac"], "nil");
}

fn saves_deletes_and_plain_reads(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    redis.check(&[
        ("SET t1 late XX", "nil"),
        ("SET t1 old EX 9999999999", "+OK"),
        ("SET t1 newer XX EXAT 4000000000", "+OK"),
        ("EXPIRETIME t1", ":4000000000"),
        ("STRLEN t1", ":5"),
        ("GETRANGE t1 1 -2", "ewe"),
        ("SADD t2 a", ":1"),
        ("SMISMEMBER t2 a b", "[:1 :0]"),
        ("SCAN 0 MATCH t? TYPE set", "[0 [t2]]"),
    ]);
    let deletes = (0..40).map(|number| format!("UNLINK t{number}"));
    let block: Vec<_> =
        ["MULTI".into()].into_iter().chain(deletes).chain(["EXEC".into()]).collect();
    let reply = redis.sure_pipeline(&block).pop().unwrap();
    assert_eq!(reply.matches(':').count(), 40, "{reply}");
    redis.check(&[("SET t1 late XX", "nil"), ("EXISTS t1 t2", ":0")]);
}
