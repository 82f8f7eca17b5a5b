//! The Redis listener on real clusters. `tests/sessions` has real applications, and the comparison
//! with a real Valkey.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

mod api_keys;
mod client;
mod failover;
mod frameworks;
mod guards;
mod import_race;
mod known;
mod overload;
mod renewals;
mod traffic;

use tests::harness::{Cluster, Service, eventually};

use self::client::{Client, TIMEOUT, encoded};
use super::scene::scene;

#[test]
fn commands_mean_what_the_page_says() {
    let cluster = &scene(3);
    let url = cluster.url(1, 2).replace("http", "redis");
    eventually("`atoll dev` prints the URL", TIMEOUT, || cluster.log().contains(&url));
    let redis = &mut Client::new(cluster, 1);
    both_protocols_see_the_same(cluster, redis);
    only_an_unused_bucket_becomes_a_database(cluster, redis);
    a_new_database_is_a_session_bucket(cluster, redis);
    refusals_keep_the_connection_and_change_nothing(redis);
    frameworks::an_update_of_spring_loses_to_a_logout(redis);
    a_pipeline_keeps_the_order_of_each_key(redis);
    a_scan_continues_at_another_router(cluster, redis);
    too_much_is_refused_at_once(cluster, redis);
    traffic::saves_deletes_and_plain_reads(redis);
    traffic::long_pipelines_get_all_replies(cluster);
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

/// A cluster whose database 0 has a TTL of 1,000 seconds.
fn with_bucket_ttl() -> (Cluster, Client) {
    let cluster = scene(1);
    cluster.atoll_ok(&["bucket", "set", "redis-0", "--delete-wins", "--ttl-s", "1000"]);
    let mut redis = Client::new(&cluster, 1);
    eventually("the TTL applies", TIMEOUT, || {
        redis.sure("SET probe v") == "+OK" && redis.sure("TTL probe") != ":-1"
    });
    (cluster, redis)
}

#[test]
fn a_bucket_ttl_shortens_no_expiry_and_a_reset_stops_no_write() {
    let (cluster, mut redis) = with_bucket_ttl();
    redis.check(&[("HSET h a 1", ":1"), ("EXPIREAT h 4000000000", ":1")]);
    for change in ["HSET h b 2", "HDEL h a"] {
        redis.check(&[(change, ":1"), ("EXPIRETIME h", ":4000000000")]);
    }
    cluster.atoll_ok(&["bucket", "reset", "redis-0"]);
    eventually("the TTL is gone", TIMEOUT, || {
        redis.check(&[("SET probe v", "+OK")]);
        redis.sure("TTL probe") == ":-1"
    });
    redis.check(&[("SET probe w XX", "+OK"), ("DEL h", ":1")]);
}

fn over_http(cluster: &Cluster, method: &str, name: &str, body: &str) -> String {
    let mut text = String::new();
    eventually(&format!("{method} {name} succeeds"), TIMEOUT, || {
        let answer = cluster.http.call(method, &cluster.object(2, name), &[], body.as_bytes());
        text = answer.text();
        answer.status < 300
    });
    text
}

fn both_protocols_see_the_same(cluster: &Cluster, redis: &mut Client) {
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

fn only_an_unused_bucket_becomes_a_database(cluster: &Cluster, redis: &mut Client) {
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
        eventually("the router knows the bucket", TIMEOUT, || ring().contains(word));
    };
    knows("redis-2");
    let refusal = |n| format!("-ERR this database is the bucket 'redis-{n}', which keeps siblings");
    redis.check(&[("SELECT 2", "+OK"), ("SET k b", &refusal(2)), ("SELECT 1", "+OK")]);
    redis.check(&[("FLUSHDB", &refusal(1)), ("GET k", "a")]);
    cluster.atoll_ok(&["bucket", "set", "redis-1", "--reconciliation", "lww"]);
    knows("redis-1");
    redis.check(&[("SET k b", "+OK"), ("GET k", "b"), ("SET k c XX", "-ERR SET XX could undo")]);
    redis.check(&[("SELECT 0", "+OK"), ("GET k", "nil")]);
}

fn a_new_database_is_a_session_bucket(cluster: &Cluster, redis: &mut Client) {
    let wins_after = |options: &[&str]| {
        cluster.atoll_ok(&[&["bucket", "set", "redis-0"], options].concat()).contains("delete_wins")
    };
    assert!(wins_after(&["--ttl-s", "0"]), "other properties leave it alone");
    redis.check(&[("SET login ann", "+OK"), ("GET login", "ann")]);
    let url = cluster.object(2, "redis-0/login?timeout_ms=30000");
    let before = cluster.http.get(&url).context();
    over_http(cluster, "DELETE", "redis-0/login?w=all", "");
    assert_eq!(cluster.http.put(&url, &before, b"late").json()["code"], "key_deleted");
    redis.check(&[("SET login bob", "+OK"), ("GET login", "bob"), ("DEL login", ":1")]);
    let contradiction = ["bucket", "set", "other", "--delete-wins", "--reconciliation", "siblings"];
    assert!(!cluster.atoll(&contradiction).status.success());
}

fn refusals_keep_the_connection_and_change_nothing(redis: &mut Client) {
    redis.check(&[
        ("EVAL return 0", "-ERR EVAL is not supported"),
        ("SUBSCRIBE news", "-ERR SUBSCRIBE is not supported"),
        ("SET lock 1 NX", "-ERR this command is not atomic"),
        ("INCR lock", "-ERR this command is not atomic"),
        ("SET spring:session:a 1 NX", "+OK"),
        ("RENAME spring:session:a lock", "-ERR this command is not atomic"),
        ("MULTI", "+OK"),
        ("SET lock 1", "+QUEUED"),
        ("SET other 1", "-ERR Atoll runs a transaction only"),
        ("EXEC", "-EXECABORT"),
        ("MULTI", "+OK"),
        ("LPUSH lock 1", "-ERR LPUSH is not supported"),
        ("SET lock 1", "+QUEUED"),
        ("EXEC", "-EXECABORT"),
        ("WATCH lock", "-ERR WATCH is not supported"),
        ("MULTI", "+OK"),
        ("SET lock 1", "-ERR WATCH is not supported"),
        ("SET lock 1", "+QUEUED"),
        ("EXEC", "-EXECABORT"),
        ("EXISTS lock other", ":0"),
    ]);
}

fn a_pipeline_keeps_the_order_of_each_key(redis: &mut Client) {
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

fn a_scan_continues_at_another_router(cluster: &Cluster, redis: &mut Client) {
    let keys: Vec<String> = (0..1005).map(|number| format!("scan:{number:04}")).collect();
    for keys in keys.chunks(20) {
        redis.sure_pipeline(&keys.iter().map(|key| format!("SET {key} v")).collect::<Vec<_>>());
    }
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), Vec::new(), 0);
    while pages == 0 || cursor != "0" {
        let reply =
            Client::new(cluster, 1 + pages % 3).sure(&format!("SCAN {cursor} MATCH scan:*[05]"));
        let mut words = reply.split(['[', ']', ' ']).filter(|word| !word.is_empty());
        (cursor, pages) = (words.next().unwrap().to_owned(), pages + 1);
        found.extend(words.map(str::to_owned));
    }
    assert!(pages > 1);
    assert_eq!(found, keys.iter().step_by(5).cloned().collect::<Vec<_>>());
    redis.check(&[
        ("KEYS scan:100[34]", "[scan:1003 scan:1004]"),
        ("SCAN 7", "-ERR invalid cursor"),
    ]);
}

fn too_much_is_refused_at_once(cluster: &Cluster, redis: &mut Client) {
    let value = vec![b'v'; 1024 * 1024];
    redis.check_bytes(&[b"SET", b"large", &value], "+OK");
    let command = encoded(&[b"SET", b"large", &[&value[..], b"v"].concat()]);
    redis.stream().write_all(&command[..100]).unwrap();
    assert!(redis.reply().unwrap().starts_with("-ERR the command is too large"));
    redis.stream().write_all(&command[100..]).unwrap();
    assert_eq!(redis.sure("GET large").len(), value.len());
    redis.check(&[(&format!("MGET{}", " large".repeat(17)), "-ERR the reply would have more")]);

    let mut browser = Client::new(cluster, 1);
    browser.stream().write_all(b"POST / HTTP/1.1\r\n\r\nDEL large\r\n").unwrap();
    assert!(browser.reply().unwrap().contains("not HTTP"));
    assert_eq!(browser.reply(), None);
    redis.check(&[("EXISTS large", ":1")]);
}

#[test]
fn bad_days_get_honest_replies() {
    let cluster = &scene(3);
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
    assert!(reply.starts_with("-TRYAGAIN") || reply.starts_with("-ERR the write may"), "{reply}");

    cluster.revive(3, Service::Storage);
    let late = &mut Client::new(cluster, 3);
    late.check(&[("EXPIRE gone 1000", ":0"), ("GET gone", "nil"), ("GET kept", "v")]);
    if reply.starts_with("-TRYAGAIN") {
        late.check(&[("GET doubtful", "nil")]);
    }
    a_stop_answers_what_it_has_taken(cluster, late);
}

/// Every write that was applied has its reply, and the stop waits for no idle connection.
fn a_stop_answers_what_it_has_taken(cluster: &Cluster, other: &mut Client) {
    let (mut idle, mut busy) = (Client::new(cluster, 1), Client::new(cluster, 1));
    idle.check(&[("PING", "+PONG")]);
    let commands = (0..20).flat_map(|n| encoded(&[b"SET", b"stop", n.to_string().as_bytes()]));
    busy.stream().write_all(&commands.collect::<Vec<u8>>()).unwrap();
    let mut replies = vec![busy.reply().unwrap()];
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.dev("stop", 1, &["--service", Service::Router.name()]));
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
