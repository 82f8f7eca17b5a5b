//! The client against HTTP servers of the test: requests, repetitions, and results made from the
//! answers.

use std::time::Duration;

use atoll_client::{Error, Outcome, PutId, Update, merge};
use axum::http::Method;

use crate::server::{Reaction, Server, client, nobody};

const OK: Reaction = Reaction::Answer(
    200,
    &[
        ("x-atoll-context", "CTX"),
        ("etag", "\"e1\""),
        ("content-type", "text/plain"),
        ("x-atoll-acks", "2/2"),
        ("x-atoll-primaries", "1/3"),
        ("x-atoll-hinted", "1"),
        ("x-atoll-coordinator", "n1"),
        ("x-atoll-meta-color", "red"),
        ("x-request-id", "r-1"),
        ("last-modified", "Sun, 06 Nov 1994 08:49:37 GMT"),
    ],
    "hello",
);
const STORED: Reaction =
    Reaction::Answer(204, &[("x-atoll-context", "NEW"), ("x-atoll-acks", "2/2")], "");
const NOT_APPLIED: Reaction = Reaction::Answer(
    503,
    &[],
    r#"{"status":503,"code":"quorum_unavailable","outcome":"not_applied","retryable":true,"required":2,"got":1}"#,
);

#[tokio::test]
async fn a_get_carries_everything_the_answer_has() {
    let server = Server::start([OK]).await;
    let bucket = client(&[server.url()]).bucket("b");
    let read = bucket.get("k/ä").r(2u8).notfound_ok(true).await.unwrap();
    assert_eq!(read.context.unwrap().as_str(), "CTX");
    assert_eq!(read.etag.as_deref(), Some("e1"));
    assert_eq!((read.evidence.acks, read.evidence.asked), (Some(2), Some(2)));
    assert_eq!((read.evidence.primaries, read.evidence.n), (Some(1), Some(3)));
    assert_eq!(read.evidence.hinted, Some(1));
    assert_eq!(read.evidence.coordinator.as_deref(), Some("n1"));
    assert_eq!(read.evidence.request_id.as_deref(), Some("r-1"));
    let version = read.versions.only().unwrap();
    assert_eq!(version.value, "hello");
    assert_eq!(version.content_type.as_deref(), Some("text/plain"));
    assert_eq!(version.meta["color"], "red");
    assert!(version.last_modified.is_some());
    let seen = &server.seen()[0];
    assert_eq!(seen.uri.to_string(), "/v1/kv/b/k/%C3%A4?r=2&notfound_ok=true");
    let timeout_ms: u64 = seen.header("x-atoll-timeout-ms").unwrap().parse().unwrap();
    assert!((30_000..=60_000).contains(&timeout_ms), "{timeout_ms}");
}

#[tokio::test]
async fn keys_reach_the_server_as_they_are() {
    let cases: [(&[u8], &str); 6] = [
        (b"a b", "/v1/kv/b/a%20b"),
        (b"a//b/", "/v1/kv/b/a//b/"),
        (b"a/../b", "/v1/kv/b/a%2F..%2Fb"),
        (b"./x", "/v1/kv/b/.%2Fx"),
        (b"\0\xff?#%", "/v1/kv/b/%00%FF%3F%23%25"),
        (b"...", "/v1/kv/b/..."),
    ];
    let server = Server::start([OK]).await;
    let bucket = client(&[server.url()]).bucket("b");
    for (index, (key, path)) in cases.into_iter().enumerate() {
        bucket.get(key).await.unwrap();
        assert_eq!(server.seen()[index].uri.path(), path);
    }
    for key in [".", ".."] {
        let error = bucket.get(key).await.unwrap_err();
        assert!(matches!(error, Error::Parameter { .. }), "{error}");
    }
    assert!(matches!(bucket.get("").await, Err(Error::Name(_))));
    assert!(matches!(bucket.get("x".repeat(1025)).await, Err(Error::Name(_))));
    let bad = client(&[server.url()]).bucket("Not A Bucket");
    assert!(matches!(bad.get("k").await, Err(Error::Name(_))));
    assert_eq!(server.seen().len(), cases.len(), "what is invalid is not sent");
}

#[tokio::test]
async fn put_sends_all_its_options() {
    let server = Server::start([STORED]).await;
    let bucket = client(&[server.url()]).bucket("b");
    let context = atoll_client::Context::from_token("CTX");
    let done = bucket
        .put("k", "v")
        .context(context)
        .w(3u8)
        .ttl(Duration::from_millis(1500))
        .content_type("text/plain")
        .meta("Color", "red")
        .if_match("e1")
        .idempotency_key(PutId(7))
        .await
        .unwrap();
    assert_eq!(done.context.unwrap().as_str(), "NEW");
    assert_eq!(done.put_id, Some(PutId(7)));
    let seen = &server.seen()[0];
    assert_eq!((&seen.method, &seen.body[..]), (&Method::PUT, &b"v"[..]));
    assert_eq!(seen.uri.query(), Some("w=3&ttl_s=2"));
    for (name, value) in [
        ("x-atoll-context", "CTX"),
        ("content-type", "text/plain"),
        ("x-atoll-meta-color", "red"),
        ("if-match", "\"e1\""),
        ("idempotency-key", "00000000000000000000000000000007"),
    ] {
        assert_eq!(seen.header(name), Some(value));
    }
    bucket.delete("k").if_exists().await.unwrap();
    let seen = &server.seen()[1];
    assert_eq!((&seen.method, seen.header("if-match")), (&Method::DELETE, Some("*")));
    bucket.put("k", "").if_absent().await.unwrap();
    let seen = &server.seen()[2];
    assert_eq!(seen.header("if-none-match"), Some("*"));
    assert_eq!(seen.header("content-length"), Some("0"), "an empty value is a value");
    let error = bucket.put("k", "v").meta("a b", "x").await.unwrap_err();
    assert!(matches!(error, Error::Parameter { .. }));
}

#[tokio::test]
async fn absence_deletion_and_siblings_are_results() {
    let deleted =
        Reaction::Answer(404, &[("x-atoll-deleted", "true"), ("x-atoll-context", "DEL")], "");
    let absent =
        Reaction::Answer(404, &[], r#"{"status":404,"code":"not_found","outcome":"not_applied"}"#);
    let elsewhere = Reaction::Answer(404, &[], "<html>nginx</html>");
    let siblings = Reaction::Answer(
        300,
        &[("content-type", "application/json"), ("etag", "\"set\"")],
        r#"{"context":"SIB","siblings":[
            {"etag":"a","content_type":"text/plain","last_modified":"2026-01-02T03:04:05.678Z","meta":{"x":"y"},"value":"[1]"},
            {"etag":"b","last_modified":"2026-01-02T03:04:06Z","meta":{},"value_base64":"WzJd"}]}"#,
    );
    let broken = Reaction::Answer(300, &[], r#"{"siblings":[{"etag":"a"}]}"#);
    let server =
        Server::start([deleted, absent, elsewhere, siblings.clone(), siblings, broken]).await;
    let bucket = client(&[server.url()]).bucket("b");

    let read = bucket.get("k").await.unwrap();
    assert!(read.deleted && read.versions.is_empty());
    assert_eq!(read.context.unwrap().as_str(), "~DEL");
    let read = bucket.get("k").await.unwrap();
    assert!(!read.deleted && read.context.is_none());
    assert!(bucket.get("k").await.is_err(), "another server's 404 is not an absent object");

    let read = bucket.get("k").await.unwrap();
    assert_eq!(read.context.as_ref().unwrap().as_str(), "SIB");
    assert_eq!(serde_json::json!(merge::union(&read.versions).unwrap()), serde_json::json!([1, 2]));
    assert_eq!(merge::lww(&read.versions).unwrap().etag.as_deref(), Some("b"));
    let error = bucket.get_one("k").await.unwrap_err();
    assert!(matches!(error, Error::Siblings { count: 2, context: Some(_) }));
    assert!(matches!(bucket.get("k").await, Err(Error::BadAnswer { .. })));
}

#[tokio::test]
async fn attempts_are_bounded_and_the_last_refusal_is_returned() {
    let server = Server::start([NOT_APPLIED]).await;
    let error = client(&[server.url()]).bucket("b").put("k", "v").await.unwrap_err();
    assert_eq!(server.seen().len(), 3);
    assert_eq!((error.outcome(), error.retryable()), (Outcome::NotApplied, true));
    let problem = error.problem().unwrap();
    assert_eq!(
        (problem.code.as_str(), problem.required, problem.got),
        ("quorum_unavailable", Some(2), Some(1))
    );
}

#[tokio::test]
async fn final_refusals_are_not_repeated() {
    for (status, code) in [
        (400, "bad_context"),
        (409, "conflict"),
        (412, "precondition_failed"),
        (413, "payload_too_large"),
        (500, "internal"),
        (504, "deadline_exceeded"),
    ] {
        let body = format!(r#"{{"status":{status},"code":"{code}","outcome":"unknown"}}"#);
        let server = Server::start([Reaction::Answer(status, &[], body.leak())]).await;
        let error = client(&[server.url()]).bucket("b").put("k", "v").await.unwrap_err();
        assert_eq!((error.code(), server.seen().len()), (Some(code), 1));
        let expected = if status < 500 { Outcome::NotApplied } else { Outcome::Unknown };
        assert_eq!(error.outcome(), expected, "{status}");
    }
}

#[tokio::test]
async fn unreachable_endpoints_mean_that_nothing_was_applied() {
    let client = client(&[nobody().await, nobody().await]);
    let error = client.bucket("b").put("k", "v").await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { attempts: 3, .. }), "{error:?}");
    assert_eq!((error.outcome(), error.retryable()), (Outcome::NotApplied, true));
}

#[tokio::test]
async fn update_reads_again_if_its_condition_fails() {
    let refused = Reaction::Answer(
        412,
        &[],
        r#"{"status":412,"code":"precondition_failed","outcome":"not_applied"}"#,
    );
    let other = Reaction::Answer(200, &[("x-atoll-context", "CTX"), ("etag", "\"e0\"")], "other");
    let server = Server::start([other, refused, OK, STORED]).await;
    let bucket = client(&[server.url()]).bucket("b");
    let mut rounds = 0;
    bucket
        .update_exclusive("k", |versions| {
            rounds += 1;
            assert_eq!(versions.len(), 1);
            Ok(Update::put("merged"))
        })
        .await
        .unwrap();
    assert_eq!(rounds, 2);
    let put = &server.seen()[3];
    assert_eq!(
        (put.header("if-match"), put.header("x-atoll-context")),
        (Some("\"e1\""), Some("CTX"))
    );

    let server = Server::start([OK]).await;
    let bucket = client(&[server.url()]).bucket("b");
    bucket.update("k", |_| Ok(Update::Keep)).await.unwrap();
    assert_eq!(server.seen().len(), 1, "nothing to write, nothing written");
    let error = bucket.update("k", |_| Err(Error::Merge("no".into()))).await.unwrap_err();
    assert!(matches!(error, Error::Merge(_)));
}

#[tokio::test]
async fn update_keeps_the_latest_expiry_of_the_versions_it_read() {
    const SOON: &str = "2026-08-01T00:00:00.123Z";
    const LATER: &str = "2026-08-02T00:00:00Z";
    const ONE: Reaction =
        Reaction::Answer(200, &[("x-atoll-context", "C"), ("x-atoll-expires-at", SOON)], "1");
    const BOTH: Reaction = Reaction::Answer(
        300,
        &[("x-atoll-context", "C")],
        r#"{"siblings":[{"value":"1","expires_at":"2026-08-02T00:00:00Z"},
            {"value":"2","expires_at":"2026-08-01T00:00:00.123Z"}]}"#,
    );
    const ONE_OF_TWO: Reaction = Reaction::Answer(
        300,
        &[("x-atoll-context", "C")],
        r#"{"siblings":[{"value":"1","expires_at":"2026-08-02T00:00:00Z"},{"value":"2"}]}"#,
    );
    for (read, expected) in [(ONE, Some(SOON)), (BOTH, Some(LATER)), (ONE_OF_TWO, None), (OK, None)]
    {
        let server = Server::start([read.clone(), STORED, read, STORED]).await;
        let bucket = client(&[server.url()]).bucket("b");
        bucket.update("k", |_| Ok(Update::put("merged"))).await.unwrap();
        bucket
            .update_with_ttl("k", Duration::from_secs(60), |_| Ok(Update::put("merged")))
            .await
            .unwrap();
        let seen = server.seen();
        assert_eq!((seen[1].header("x-atoll-expires-at"), seen[1].uri.query()), (expected, None));
        assert_eq!(seen[3].uri.query(), Some("ttl_s=60"));
    }
}
