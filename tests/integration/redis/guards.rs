//! TLS, API keys and their limits on the Redis port.

use std::io::{Read, Write};
use std::net::TcpStream;

use tests::harness::redis::Client;
use tests::harness::{Cluster, LIMIT, eventually};

use crate::operators::{await_audit, top};
use crate::scene::secure_scene;
use crate::security::keys;

/// A connection with the API key `key`, as soon as the router knows that.
fn login(cluster: &Cluster, key: &str) -> Client {
    let mut client = None;
    eventually("the router takes the key", || {
        client.insert(Client::with_tls(cluster)).call(&format!("AUTH {key}")) == "+OK"
    });
    client.unwrap()
}

#[test]
fn the_port_is_guarded_as_http_is() {
    let cluster = &secure_scene(3);
    let new = |line: &str| keys(cluster, &line.split(' ').collect::<Vec<_>>());
    let app = new("new app --scope read --scope write --bucket redis-0 --requests-at-once 1");
    let slow = new("new slow --scope read --requests-per-s 1");
    strangers_get_nothing(cluster);

    let mut client = login(cluster, &app);
    client.check(&[
        ("SET k v", "+OK"),
        ("DEL k", "-NOPERM"),
        ("EXPIRE k 0", "-NOPERM"),
        ("SET k v PXAT 1", "-NOPERM"),
        ("FLUSHDB", "-NOPERM"),
        ("KEYS *", "-NOPERM"),
        ("SELECT 1", "+OK"),
        ("GET k", "-NOPERM"),
        ("SELECT 0", "+OK"),
        ("GET k", "v"),
    ]);
    // A pipeline waits for the one slot of its key.
    let gets: Vec<String> = (0..10).map(|number| format!("GET k{number}")).collect();
    assert_eq!(client.sure_pipeline(&gets), ["nil"; 10]);
    let audit = std::fs::read_to_string(cluster.data().join("host-1/audit.log")).unwrap();
    assert!(audit.contains("PUT /v1/buckets/redis-0"), "{audit}");

    login(cluster, &cluster.admin_key()).check(&[("FLUSHDB", "+OK")]);
    await_audit(cluster, "dev", "redis-0", "began: FLUSHDB");
    eventually("Redis commands are counted with their API key", || {
        client.call("GET k");
        let top = top(cluster, &[]);
        top["keys"][0]["name"] == "redis-0/k" && top["api_keys"][0]["name"] == "app"
    });

    let reply = login(cluster, &slow).call("MGET a b");
    assert!(reply.starts_with("-UNSUPPORTED at its rate"), "{reply}");
    let replies = login(cluster, &slow).pipeline(&gets);
    let is_limited = |reply: &String| reply.starts_with("-TRYAGAIN too many requests per second");
    assert!(replies.iter().any(is_limited), "{replies:?}");

    let mut idle = login(cluster, &app);
    new("revoke app");
    eventually("the open connection has lost its key", || {
        client.stream().write_all(b"GET k\r\n").is_err()
            || client.reply().is_none_or(|reply| reply.starts_with("-NOAUTH"))
    });
    assert_eq!(idle.reply(), None);
}

fn strangers_get_nothing(cluster: &Cluster) {
    let mut plain = TcpStream::connect(cluster.url(1, 2).split_once("//").unwrap().1).unwrap();
    plain.set_read_timeout(Some(LIMIT)).unwrap();
    plain.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
    let mut answer = Vec::new();
    plain.read_to_end(&mut answer).ok();
    assert!(!matches!(answer.first(), Some(b'+' | b'-')), "{}", answer.escape_ascii());

    let hello = format!("HELLO 3 AUTH anybody {}", cluster.admin_key());
    let commands = ["GET k", "HELLO 3", "MULTI", "AUTH wrong", "SET k v", &hello, "PING"];
    let replies = Client::with_tls(cluster).pipeline(&commands);
    let kinds: Vec<&str> = replies.iter().map(|reply| reply.split(' ').next().unwrap()).collect();
    assert_eq!(
        kinds,
        ["-NOAUTH", "-NOAUTH", "-NOAUTH", "-WRONGPASS", "-NOAUTH", "[server", "+PONG"]
    );

    let mut large = Client::with_tls(cluster);
    large.stream().write_all(b"*2\r\n$4\r\nAUTH\r\n$100000\r\n").unwrap();
    assert!(large.reply().unwrap().starts_with("-NOAUTH"));
    assert_eq!(large.reply(), None);

    let mut many = Client::with_tls(cluster);
    many.stream().write_all(&b"PING\r\n".repeat(1000)).unwrap();
    assert_eq!(std::iter::from_fn(|| many.reply()).count(), 17);
}
