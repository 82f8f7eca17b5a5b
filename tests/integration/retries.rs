//! A write is applied once, and a delete without a context deletes or is refused.

use tests::harness::{Cluster, eventually, hints_drain, scaled};

use super::commands::set_bucket;
use super::scene::scene;

/// Keys of each case: so many that every host coordinates some.
const KEYS: usize = 24;

/// Sends a request until it is not refused for a host that has just started.
fn send(cluster: &Cluster, method: &str, name: &str, headers: &[(&str, &str)], body: &str) {
    let url = format!("{}?w=all", cluster.object(1, name));
    eventually("a write succeeds", || {
        let answer = cluster.http.call(method, &url, headers, body.as_bytes());
        assert!(matches!(answer.status, 204 | 503), "{method} {name}: {}", answer.text());
        answer.status == 204
    });
}

/// The same for the retry of a conditional write whose success no host remembers.
fn send_unprovable(
    cluster: &Cluster,
    method: &str,
    name: &str,
    headers: &[(&str, &str)],
    body: &str,
) {
    let url = format!("{}?w=all", cluster.object(1, name));
    eventually("the outcome is unknown", || {
        let answer = cluster.http.call(method, &url, headers, body.as_bytes());
        assert!(matches!(answer.status, 503 | 504), "{method} {name}: {}", answer.text());
        answer.json()["outcome"] == "unknown"
    });
}

#[test]
fn a_retry_after_a_rolling_restart_spares_later_writes() {
    let cluster = &scene(3);
    set_bucket(cluster, "last", &["--reconciliation", "lww"]);
    let cases = [
        ("DELETE", "carts/present", None),
        ("DELETE", "carts/absent", None),
        ("PUT", "carts/put", None),
        ("PUT", "carts/created", Some(("if-none-match", "*"))),
        ("PUT", "last/put", None),
    ];
    let keys = scaled(KEYS / 3, KEYS);
    let names = |prefix: &'static str| (0..keys).map(move |index| format!("{prefix}-{index}"));
    let write_all = |has_restarted: bool| {
        for (method, prefix, condition) in cases {
            let headers: Vec<_> =
                condition.into_iter().chain([("idempotency-key", "once")]).collect();
            let body = if method == "PUT" { "first" } else { "" };
            let send = if has_restarted && condition.is_some() { send_unprovable } else { send };
            names(prefix).for_each(|name| send(cluster, method, &name, &headers, body));
        }
    };
    let read = |name: &str| cluster.http.get(&format!("{}?r=all", cluster.object(1, name)));
    let all = || cases.into_iter().flat_map(|(_, prefix, _)| names(prefix));
    names("carts/present").for_each(|name| send(cluster, "PUT", &name, &[], "old"));
    write_all(false);
    for name in all() {
        let context = read(&name).context();
        let headers = [("x-atoll-context", context.as_str())];
        send(cluster, "PUT", &name, if context.is_empty() { &[] } else { &headers }, "later");
    }
    for host in 1..=3 {
        cluster.dev("stop", host, &[]);
        cluster.dev("start", host, &[]);
    }
    eventually("the hosts are back", || {
        let url = format!("{}?r=all", cluster.object(1, "last/put-0"));
        cluster.http.send("GET", &url, &[], b"").is_ok_and(|answer| answer.status == 200)
    });
    write_all(true);
    let lost: Vec<_> = all().filter(|name| read(name).text() != "later").collect();
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn a_delete_without_a_context_deletes_or_is_refused() {
    let cluster = &scene(3);
    let http = &cluster.http;
    set_bucket(cluster, "single", &["--n", "1"]);
    let names: Vec<_> = (0..KEYS).map(|index| format!("single/{index}")).collect();
    for name in &names {
        send(cluster, "PUT", name, &[], "x");
    }
    cluster.dev("stop", 3, &[]);
    let delete = |name: &String| http.call("DELETE", &cluster.object(1, name), &[], b"").status;
    let answers: Vec<u16> = names.iter().map(delete).collect();
    assert!(answers.contains(&204) && answers.contains(&503), "{answers:?}");
    cluster.dev("start", 3, &[]);
    hints_drain(cluster);
    for (name, answer) in names.iter().zip(answers) {
        let mut status = 0;
        eventually("its replica answers", || {
            status = http.get(&cluster.object(1, name)).status;
            status < 500
        });
        assert!(answer != 204 || status == 404, "{name} was deleted, and is {status}");
    }
}
