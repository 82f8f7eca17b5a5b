//! A router that is short of slots or memory makes Redis commands and large responses wait.

use std::io::Write;
use std::net::{Shutdown, TcpStream};

use std::thread;
use std::time::{Duration, Instant};

use tests::harness::redis::{Client, connect, is_passing};
use tests::harness::{Cluster, Process, eventually};

use crate::scene::scene;

const VALUE_BYTES: usize = 300_000;

/// Time for which the router lets a command wait for memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(2);

/// A host whose router has `setting`.
fn with_setting(setting: &str) -> (Cluster, Process) {
    let cluster = scene(1);
    let router = Process::replace_router(&cluster, &[setting]);
    Client::new(&cluster, 1).check(&[("SET session bob", "+OK")]);
    (cluster, router)
}

fn metric(cluster: &Cluster, name: &str) -> u64 {
    let metrics = cluster.http.get(&(cluster.url(1, 1) + "/metrics")).text();
    metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// An upload that holds a slot and memory until it is dropped.
fn stalled_upload(cluster: &Cluster, bytes: usize) -> TcpStream {
    let slots = || metric(cluster, r#"atoll_admission_in_flight{pool="objects"}"#);
    eventually("no request is left", || slots() == 0);
    let mut upload = TcpStream::connect(cluster.router(1).replace("http://", "")).unwrap();
    let head = "PUT /v1/kv/b/k?timeout_ms=60000 HTTP/1.1\r\nHost: a\r\nContent-Length:";
    write!(upload, "{head} {bytes}\r\n\r\n{}", "v".repeat(bytes - 1)).unwrap();

    eventually("the upload has begun", || slots() == 1);
    upload
}

/// The reply to `command`, which arrives while `upload` stalls.
fn reply_after(upload: TcpStream, redis: &mut Client, command: &str) -> String {
    let release = thread::spawn(move || {
        thread::sleep(Duration::from_millis(300));
        drop(upload);
    });
    let reply = redis.call(command);
    release.join().unwrap();
    reply
}

#[test]
fn commands_wait_for_a_slot() {
    let (cluster, _router) = with_setting("limits.requests=1");
    let (mut redis, upload) = (Client::new(&cluster, 1), stalled_upload(&cluster, 100_000));
    assert_eq!(cluster.http.get(&cluster.object(1, "b/k")).status, 429);
    assert_eq!(reply_after(upload, &mut redis, "GET session"), "bob");
    let commands: Vec<_> = (0..200).map(|key| format!("GET {key}")).collect();
    assert!(redis.pipeline(&commands).iter().all(|reply| !reply.starts_with('-')));
}

/// Regression: a session that a client had given up saving came back after its logout.
#[test]
fn a_write_does_not_wait_on_after_its_client_has_left() {
    let (cluster, _router) = with_setting("limits.requests=1");
    let (mut redis, upload) = (Client::new(&cluster, 1), stalled_upload(&cluster, 100_000));
    let mut leaver = connect(&cluster, 1);
    leaver.write_all(b"SET session late\r\n").unwrap();
    leaver.shutdown(Shutdown::Write).unwrap();
    let reply = std::io::read_to_string(leaver).unwrap();
    assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
    assert_eq!(reply_after(upload, &mut redis, "GET session"), "bob");
}

#[test]
fn a_write_that_gets_no_memory_in_time_is_refused_and_not_applied() {
    let (cluster, _router) = with_setting("limits.body_bytes=1100000");
    let (mut redis, _upload) = (Client::new(&cluster, 1), stalled_upload(&cluster, 1_000_000));
    let reply = redis.call(&format!("SET session {}", "v".repeat(VALUE_BYTES)));
    assert!(reply.starts_with("-TRYAGAIN"), "{reply:.80}");
    assert_eq!(redis.call("GET session"), "bob");
}

#[test]
fn commands_and_large_responses_wait_for_memory() {
    let (cluster, _router) = with_setting("limits.body_bytes=1100000");
    let mut redis = Client::new(&cluster, 1);
    let value = "v".repeat(VALUE_BYTES);
    eventually("the upload ends before the command has waited too long", || {
        let upload = stalled_upload(&cluster, 1_000_000);
        let start = Instant::now();
        let reply = reply_after(upload, &mut redis, &format!("SET large {value}"));
        let has_timed_out = is_passing(&reply) && start.elapsed() >= MEMORY_TIMEOUT;
        assert!(reply == "+OK" || has_timed_out, "{reply}");
        !has_timed_out
    });
    let read = |query| {
        let url = cluster.object(1, &format!("redis-0/large{query}"));
        cluster.http.get(&url).body.len()
    };
    eventually("responses overlap, so that one waits", || {
        thread::scope(|scope| {
            for query in ["", "?watch"].repeat(10) {
                scope.spawn(move || assert_eq!(read(query), VALUE_BYTES));
            }
        });
        metric(&cluster, "atoll_router_response_memory_waits_total") > 0
    });
    assert_eq!(redis.call("GET large"), value);
}
