//! Values that merge by themselves, and touches.

use std::thread::scope;
use std::time::Duration;

use atoll_client::{Change, Client, Kind, Update};
use dynamo_core::limits::CRDT_RECEIPTS_LASTING_MAX;
use serde_json::{Value, json};
use tests::checks;
use tests::harness::{Answer, Cluster, REQUEST_TIMEOUT, Service, eventually, scaled};

use super::commands::{attempt, run, set_bucket};
use super::scene::scene;

/// A request that is repeated under one name until it has an answer below 500.
fn call(
    cluster: &Cluster,
    host: u16,
    method: &str,
    name: &str,
    context: &str,
    body: &str,
) -> Answer {
    let id = uuid::Uuid::new_v4().to_string();
    let headers = [("idempotency-key", id.as_str()), ("x-atoll-context", context)];
    let headers = &headers[..if context.is_empty() { 1 } else { 2 }];
    let mut last = None;
    eventually(&format!("{method} {name} is answered"), || {
        let answer =
            cluster.http.send(method, &cluster.object(host, name), headers, body.as_bytes());
        last = answer.ok().filter(|answer| answer.status < 500);
        last.is_some()
    });
    last.expect("it was answered")
}

fn change(cluster: &Cluster, host: u16, name: &str, context: &str, change: &Value) {
    let answer = call(cluster, host, "POST", name, context, &change.to_string());
    assert_eq!(answer.status, 204, "{}", answer.text());
}

fn read(cluster: &Cluster, host: u16, name: &str) -> Answer {
    call(cluster, host, "GET", &format!("{name}?r=all"), "", "")
}

fn add(item: &str) -> Value {
    json!({"update": {item: {"increment": 1}}})
}

/// The first tab does this with the context of its read, while the second adds an item.
#[derive(Clone, Copy)]
enum Tab {
    AddsBook,
    ChecksOut,
    DropsBook,
}

/// Makes a cart with one book. `between` does the work of the two tabs.
fn two_tabs(
    cluster: &Cluster,
    name: &str,
    tab: Tab,
    item: &str,
    between: impl Fn(&(dyn Fn(u16) + Sync), &(dyn Fn(u16) + Sync)),
) {
    change(cluster, 3, name, "", &add("book"));
    let context = read(cluster, 1, name).context();
    let first = |host| match tab {
        Tab::AddsBook => change(cluster, host, name, "", &add("book")),
        Tab::DropsBook => change(cluster, host, name, &context, &json!({"drop": ["book"]})),
        Tab::ChecksOut => assert_eq!(call(cluster, host, "DELETE", name, &context, "").status, 204),
    };
    between(&first, &|host| change(cluster, host, name, "", &add(item)));
}

/// What the first tab does, the item that the second adds, and the cart after both.
fn rows() -> [(Tab, &'static str, Value); 4] {
    [
        (Tab::AddsBook, "book", json!({"book": 3})),
        (Tab::ChecksOut, "pen", json!({"pen": 1})),
        (Tab::ChecksOut, "book", json!({"book": 1})),
        (Tab::DropsBook, "pen", json!({"pen": 1})),
    ]
}

#[test]
fn typed_values_merge_expire_and_convert() {
    checks!(
        &scene(3),
        the_carts_of_two_tabs_are_right,
        a_retry_may_be_other_json_of_the_same_change,
        a_touch_sets_the_expiry_and_nothing_else,
        a_refused_change_leaves_the_value_as_it_was,
        the_client_changes_and_touches_singly_and_in_batches,
        an_import_keeps_the_types_and_counts_once,
        a_plain_value_is_converted_on_request,
    );
}

fn the_carts_of_two_tabs_are_right(cluster: &Cluster) {
    set_bucket(cluster, "last", &["--reconciliation", "lww"]);
    let rows = rows();
    scope(|threads| {
        for (row, (tab, item, expected)) in rows.iter().enumerate() {
            threads.spawn(move || {
                for trial in 0..scaled(10, 100) {
                    let name = format!("{}/{row}-{trial}", ["carts", "last"][trial % 2]);
                    two_tabs(cluster, &name, *tab, item, |first, second| {
                        scope(|tabs| {
                            tabs.spawn(|| first(1));
                            second(2);
                        });
                    });
                    let cart = read(cluster, 3, &name);
                    assert_eq!(
                        (cart.header("x-atoll-type"), &cart.json()),
                        ("map", expected),
                        "{name}"
                    );
                }
            });
        }
    });
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn the_carts_of_two_tabs_are_right_with_the_client() {
    let cluster = &scene(3);
    let row = async |row: usize, (tab, item, expected): &(Tab, &str, Value)| {
        let [first, second, third] = [1, 2, 3].map(|host| {
            let builder =
                Client::builder().endpoints([cluster.router(host)]).timeout(REQUEST_TIMEOUT);
            builder.build().unwrap().bucket("carts")
        });
        let add = |item: &str| Change::update([(item, Change::increment(1))]);
        for trial in 0..100 {
            let key = format!("{row}-{trial}");
            third.change(&key, add("book")).await.unwrap();
            let context = first.get(&key).await.unwrap().context;
            let write = match tab {
                Tab::AddsBook => first.change(&key, add("book")),
                Tab::ChecksOut => first.delete(&key).context(context),
                Tab::DropsBook => first.change(&key, Change::drop(["book"])).context(context),
            };
            let (one, other) = tokio::join!(write, second.change(&key, add(item)));
            one.and(other).unwrap();
            let cart = third.get(&key).await.unwrap().versions;
            assert_eq!(cart.only().unwrap().json::<Value>().unwrap(), *expected, "{key}");
        }
    };
    scope(|threads| {
        for (number, case) in rows().into_iter().enumerate() {
            threads.spawn(move || cluster.http.parts().0.block_on(row(number, &case)));
        }
    });
}

#[test]
fn increments_count_once_while_hosts_die_and_after_a_start_without_one() {
    let cluster = &scene(3);
    let one = &json!({"increment": 1});
    scope(|threads| {
        for host in 1..=3 {
            threads.spawn(move || (0..60).for_each(|_| change(cluster, host, "likes/a", "", one)));
        }
        cluster.kill(2, Service::Storage);
        cluster.revive(2, Service::Storage);
    });
    assert_eq!(read(cluster, 1, "likes/a").json(), json!(180));
    for host in 1..=3 {
        cluster.dev("stop", host, &[]);
    }
    cluster.dev("start", 1, &[]);
    change(cluster, 1, "likes/b?w=1", "", one);
}

fn a_retry_may_be_other_json_of_the_same_change(cluster: &Cluster) {
    let first = r#"{"update":{"tags":{"add":["b","a"]},"book":{"increment":1},"to":{"set":{"y":1,"x":"é"}}}}"#;
    let again = r#"{"update": {"to":{"set":{"x":"\u00e9","y":1.0}}, "book":{"increment":1}, "tags":{"add":["a","b"]}}}"#;
    let post = |url: String, body: &str| {
        let url = url + "?w=all";
        cluster.http.send("POST", &url, &[("idempotency-key", "click")], body.as_bytes()).unwrap()
    };
    assert_eq!(post(cluster.object(1, "retried/bob"), first).status, 204);
    // After so many changes the object has no receipt of the first one.
    for _ in 0..=CRDT_RECEIPTS_LASTING_MAX {
        change(cluster, 1, "retried/bob", "", &json!({"update": {"tags": {"add": ["a"]}}}));
    }
    for host in 1..=3 {
        assert_eq!(post(cluster.object(host, "retried/bob"), again).status, 204);
        let other = post(cluster.object(host, "retried/bob"), &again.replace("1.0", "2"));
        assert_eq!(other.json()["code"], "idempotency_mismatch");
    }
    let line = format!(
        r#"{{"op":"change","bucket":"retried","key":"bob","idempotency_key":"click","change":{again}}}"#
    );
    assert_eq!(post(cluster.router(2) + "/v1/batch", &line).json()["status"], 204);
    let cart = r#"{"book":1,"tags":["a","b"],"to":{"y":1,"x":"é"}}"#;
    assert_eq!(read(cluster, 3, "retried/bob").text(), cart);
}

fn a_touch_sets_the_expiry_and_nothing_else(cluster: &Cluster) {
    set_bucket(cluster, "sessions", &["--reconciliation", "lww"]);
    let touch = |name: &str| call(cluster, 2, "PATCH", name, "", "");
    assert_eq!(touch("sessions/s?ttl_s=600").status, 404);
    assert_eq!(call(cluster, 1, "PUT", "sessions/s", "", "alice").status, 204);
    let touched = touch("sessions/s?ttl_s=600&return_body");
    assert_eq!((touched.status, touched.text().as_str()), (200, "alice"));
    assert_ne!(read(cluster, 3, "sessions/s").header("x-atoll-expires-at"), "");
    cluster.atoll_ok(&["touch", "sessions", "s", "--expiry", "never"]);
    assert_eq!(read(cluster, 3, "sessions/s").header("x-atoll-expires-at"), "");
    assert_eq!(call(cluster, 1, "DELETE", "sessions/s", "", "").status, 204);
    assert_eq!(touch("sessions/s?ttl_s=600").status, 404);

    cluster.atoll_ok(&["change", "tags", "a", r#"{"add":["x"]}"#]);
    assert_eq!(touch("tags/a?ttl_s=1").status, 204);
    eventually("the set has expired", || read(cluster, 1, "tags/a").status == 404);
    change(cluster, 3, "tags/a", "", &json!({"add": ["y"]}));
    assert_eq!(read(cluster, 1, "tags/a").json(), json!(["y"]));
}

fn a_refused_change_leaves_the_value_as_it_was(cluster: &Cluster) {
    change(cluster, 1, "b/n?w=all", "", &json!({"increment": i64::MAX}));
    assert_eq!(call(cluster, 1, "PUT", "b/plain?w=all", "", "1").status, 204);
    let large = json!({"set": "x".repeat((1 << 20) - 20)}).to_string();
    let cases = [
        ("POST", "b/n", r#"{"increment":1"#, 400, "bad_json"),
        ("POST", "b/n", r#"{"increment":-1,"increment":-1}"#, 400, "bad_json"),
        ("POST", "b/n", r#"{"increment":"1"}"#, 422, "unprocessable"),
        ("POST", "b/n", r#"{"increment":1}"#, 409, "conflict"),
        ("POST", "b/n", r#"{"add":["a"]}"#, 409, "wrong_type"),
        ("PUT", "b/n", r#"{"increment":-1}"#, 409, "wrong_type"),
        ("POST", "b/plain", r#"{"increment":1}"#, 409, "wrong_type"),
        ("POST", "b/large", &large, 413, "payload_too_large"),
        ("PATCH", "b/plain?ttl_s=1", "", 409, "wrong_type"),
        ("PATCH", "b/n", "", 400, "bad_parameter"),
        ("PATCH", "b/n?ttl_s=1", r#"{"increment":-1}"#, 400, "bad_request"),
    ];
    for (method, name, body, status, code) in cases {
        let answer = call(cluster, 2, method, name, "", body);
        assert_eq!(
            (answer.status, &answer.json()["code"]),
            (status, &json!(code)),
            "{method} {name}"
        );
    }
    let reserved = [("content-type", "application/vnd.atoll.state")];
    assert_eq!(cluster.http.call("PUT", &cluster.object(1, "b/n"), &reserved, b"x").status, 400);
    assert_eq!(read(cluster, 3, "b/n").json(), json!(i64::MAX));
    assert_eq!(read(cluster, 3, "b/plain").text(), "1");
    assert_eq!(read(cluster, 3, "b/large").status, 404);
}

#[test]
fn a_host_that_has_missed_a_value_does_not_give_it_another_type() {
    let cluster = &scene(3);
    cluster.dev("stop", 3, &[]);
    for key in 0..30 {
        change(cluster, 1, &format!("b/{key}"), "", &add("a"));
    }
    // The hints of host 1 wait while it is away.
    cluster.dev("stop", 1, &[]);
    cluster.dev("start", 3, &[]);
    eventually("host 3 hears host 2", || {
        let probe = cluster.http.send("GET", &cluster.object(3, "b/none"), &[], b"");
        probe.is_ok_and(|answer| answer.status == 404)
    });
    for key in 0..30 {
        let url = cluster.object(3, &format!("b/{key}"));
        let answer = cluster.http.call("POST", &url, &[], br#"{"update":{"a":{"set":"x"}}}"#);
        assert_eq!(answer.status, 409, "{}", answer.text());
    }
}

fn the_client_changes_and_touches_singly_and_in_batches(cluster: &Cluster) {
    cluster.http.parts().0.block_on(async {
        let client = Client::builder()
            .endpoints([cluster.router(1)])
            .timeout(REQUEST_TIMEOUT)
            .build()
            .unwrap();
        let carts = client.bucket("client");
        let book = || Change::update([("book", Change::increment(1))]);
        carts.change("a", book()).await.unwrap();
        carts.change("b", Change::add(["x"])).await.unwrap();
        let touch = carts.touch("b", Duration::from_secs(600));
        for answer in client.batch().add(carts.change("a", book())).add(touch).await {
            answer.unwrap();
        }
        let cart = carts.get("a").await.unwrap().versions;
        assert_eq!(cart.kind(0), Some(Kind::Map));
        assert_eq!(cart.only().unwrap().json::<Value>().unwrap(), json!({"book": 2}));
        assert!(carts.get("b").await.unwrap().versions.expiry(0).is_some());
        let updated = carts.update("a", |_| Ok(Update::Keep)).await;
        assert!(updated.unwrap_err().to_string().contains("is a map"));
    });
}

fn an_import_keeps_the_types_and_counts_once(cluster: &Cluster) {
    let fields =
        json!({"n": {"increment": 2}, "r": {"set": 5}, "s": {"add": ["a"]}, "z": {"add": []}});
    change(cluster, 1, "old/cart?ttl_s=9000", "", &json!({"update": fields}));
    change(cluster, 1, "old/likes", "", &json!({"increment": -3}));
    assert_eq!(call(cluster, 1, "PUT", "old/plain", "", "7").status, 204);
    let lines = run(cluster, &["export", "old"], "");
    let is_as_exported = || {
        for name in ["cart", "likes", "plain"] {
            let [old, new] =
                ["old", "new"].map(|bucket| read(cluster, 2, &format!("{bucket}/{name}")));
            assert_eq!(new.text(), old.text());
            assert_eq!(new.header("x-atoll-type"), old.header("x-atoll-type"));
            assert_eq!(!new.header("x-atoll-expires-at").is_empty(), name == "cart");
        }
    };
    for _ in 0..2 {
        run(cluster, &["import", "new"], &lines);
        is_as_exported();
    }
    change(
        cluster,
        3,
        "new/cart",
        "",
        &json!({"update": {"n": {"increment": 1}, "r": {"set": 6}}}),
    );
    let refused = attempt(cluster, &["import", "new"], lines.as_bytes());
    let complaint = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && complaint.contains("--replace"), "{complaint}");
    assert_eq!(read(cluster, 1, "new/cart").json(), json!({"n": 3, "r": 6, "s": ["a"], "z": []}));
    run(cluster, &["import", "new", "--replace"], &lines);
    is_as_exported();
    run(cluster, &["delete", "new", "likes"], "");
    run(cluster, &["import", "new"], &lines);
    is_as_exported();
}

fn a_plain_value_is_converted_on_request(cluster: &Cluster) {
    assert_eq!(call(cluster, 1, "PUT", "converted/cart?w=all", "", r#"{"book":2}"#).status, 204);
    assert_eq!(
        call(cluster, 2, "POST", "converted/cart", "", &add("book").to_string()).status,
        409
    );
    scope(|tabs| {
        tabs.spawn(|| change(cluster, 2, "converted/cart?convert", "", &add("book")));
        run(cluster, &["change", "converted", "cart", &add("book").to_string(), "--convert"], "");
    });
    assert_eq!(read(cluster, 3, "converted/cart").json(), json!({"book": 4}));
    assert_eq!(call(cluster, 1, "PUT", "converted/text", "", "text").status, 204);
    assert_eq!(
        call(cluster, 2, "POST", "converted/text?convert", "", r#"{"increment":1}"#).status,
        409
    );
    assert_eq!(read(cluster, 3, "converted/text").text(), "text");

    let mistyped = attempt(
        cluster,
        &["change", "converted", "cart", r#"{"drop":["book"]}"#, "--context-file", "/no/such"],
        b"",
    );
    assert!(!mistyped.status.success());
    for _ in 0..2 {
        run(
            cluster,
            &[
                "change",
                "converted",
                "cart",
                &add("book").to_string(),
                "--idempotency-key",
                "click-1",
            ],
            "",
        );
    }
    assert_eq!(read(cluster, 3, "converted/cart").json(), json!({"book": 5}));
}

#[test]
fn a_change_continues_without_a_frozen_replica_and_its_retry_counts_the_timeout() {
    let cluster = scene(3);
    let has_counted = |host| {
        let metrics = cluster.http.get(&format!("{}/metrics", cluster.url(host, 11))).text();
        let name = "atoll_put_query_timeouts_total ";
        metrics.lines().filter_map(|line| line.strip_prefix(name)).any(|count| count != "0")
    };
    // A replica that is already known to be down is not queried, so one round may not be enough.
    eventually("a timeout is counted", || {
        cluster.dev("pause", 3, &[]);
        let url = cluster.object(1, "carts/slow");
        let retry = [("x-atoll-repeated", "true")];
        let response = cluster.http.call("POST", &url, &retry, add("book").to_string().as_bytes());
        assert_eq!(response.status, 204, "{}", response.text());
        change(&cluster, 1, "carts/slow", "", &add("book"));
        cluster.dev("resume", 3, &[]);
        [1, 2].into_iter().any(has_counted)
    });
}
