//! Listing, batches and watching against HTTP servers of the test.

use atoll_client::{BatchAnswer, Context, Error, Outcome, PutId};

use crate::server::{self, Reaction, Server, client, eventually, nobody};

const FAILING: Reaction = Reaction::Answer(
    503,
    &[("content-type", "application/problem+json")],
    r#"{"status":503,"code":"not_ready","outcome":"not_applied","retryable":true}"#,
);
const NOT_BUILT: Reaction = Reaction::Answer(
    501,
    &[],
    r#"{"status":501,"code":"not_implemented","outcome":"not_applied","retryable":false}"#,
);

async fn all_keys(mut keys: atoll_client::Keys) -> Result<Vec<Vec<u8>>, Error> {
    let mut found = Vec::new();
    while let Some(key) = keys.next().await? {
        found.push(key.to_vec());
    }
    Ok(found)
}

#[tokio::test]
async fn a_listing_walks_through_pages_and_repeats_those_that_fail() {
    let pages = [
        Reaction::Answer(
            200,
            &[],
            r#"{"bucket":"b","keys":["a/%00","b%25"],"cursor":"C/1","complete":true}"#,
        ),
        Reaction::Answer(200, &[], r#"{"bucket":"b","keys":[],"cursor":"C2","complete":true}"#),
        FAILING,
        FAILING,
        FAILING,
        FAILING,
        Reaction::Answer(200, &[], r#"{"bucket":"b","keys":["%FF"],"complete":true}"#),
    ];
    let server = Server::start(pages).await;
    let keys = client(&[server.url()]).bucket("b").keys().prefix("ä&").start("a").end("z");
    let found = all_keys(keys.page_size(2).r(1u8)).await.unwrap();
    assert_eq!(found, [&b"a/\0"[..], b"b%", b"\xff"]);
    let seen: Vec<String> = server.seen().iter().map(|one| one.uri.to_string()).collect();
    let first = "/v1/kv/b?prefix=%C3%A4%26&start=a&end=z&limit=2&r=1&notfound_ok=false";
    assert_eq!(seen[0], first);
    assert_eq!(seen[1], format!("{first}&cursor=C%2F1"));
    assert!(seen[2..].iter().all(|uri| *uri == format!("{first}&cursor=C2")), "{seen:?}");
}

#[tokio::test]
async fn a_listing_never_ends_early_without_an_error() {
    const FIRST: Reaction = Reaction::Answer(200, &[], r#"{"keys":["a"],"cursor":"C"}"#);
    const LAST: Reaction = Reaction::Answer(200, &[], r#"{"keys":["b"]}"#);
    const ENDLESS: Reaction = Reaction::Answer(200, &[], r#"{"keys":[],"cursor":"C"}"#);
    const FORBIDDEN: Reaction =
        Reaction::Answer(403, &[], r#"{"status":403,"code":"forbidden","outcome":"not_applied"}"#);
    for last in [ENDLESS, FORBIDDEN, Reaction::Answer(200, &[], r#"{"keys":["%4"]}"#), NOT_BUILT] {
        let server = Server::start([FIRST, last]).await;
        let mut keys = client(&[server.url()]).bucket("b").keys();
        assert_eq!(keys.next().await.unwrap().unwrap(), "a");
        assert!(keys.next().await.is_err());
        assert_eq!(keys.next().await.unwrap(), None, "the error was final");
    }
    // After an error that may pass, the listing goes on at the same place.
    let many = std::iter::repeat_n(FAILING, 12);
    let server = Server::start([FIRST].into_iter().chain(many).chain([LAST])).await;
    let mut keys = client(&[server.url()]).bucket("b").keys();
    assert_eq!(keys.next().await.unwrap().unwrap(), "a");
    assert!(keys.next().await.unwrap_err().retryable());
    assert_eq!(keys.next().await.unwrap().unwrap(), "b");
    assert_eq!(keys.next().await.unwrap(), None);
    let bad = client(&[server.url()]).bucket("Not A Bucket");
    assert!(matches!(all_keys(bad.keys()).await, Err(Error::Name(_))));
}

#[tokio::test]
async fn a_batch_gives_each_call_the_answer_that_it_would_have_alone() {
    let lines = Reaction::Answer(
        200,
        &[],
        concat!(
            r#"{"status":200,"context":"C1","etag":"e1","content_type":"text/plain","last_modified":"2026-01-02T03:04:05.678Z","expires_at":"2026-08-01T00:00:00Z","meta":{"x":"y"},"value":"hello"}"#,
            "\n",
            r#"{"status":300,"context":"C2","siblings":[{"value":"1"},{"value_base64":"/w=="}]}"#,
            "\n",
            r#"{"status":404,"code":"not_found","detail":"gone","outcome":"not_applied","retryable":false,"context":"C3","deleted":true}"#,
            "\n",
            r#"{"status":204,"context":"C4"}"#,
            "\n",
            r#"{"status":413,"code":"payload_too_large","detail":"","outcome":"not_applied","retryable":false}"#,
            "\n",
        ),
    );
    let server = Server::start([lines]).await;
    let client = client(&[server.url()]);
    let bucket = client.bucket("b");
    let batch =
        client.batch().add(bucket.get("one")).add(bucket.get("two")).add(bucket.get("none"));
    let batch = batch.add(bucket.put("new", "v").w(2u8)).add(bucket.put("", "no key"));
    let mut answers = batch.add(bucket.delete("big").w(2u8)).await.into_iter();
    let mut read = || answers.next().unwrap().map(|answer| answer.into_get().unwrap());

    let one = read().unwrap();
    assert_eq!((one.context.unwrap().as_str(), one.etag.as_deref()), ("C1", Some("e1")));
    assert!(one.versions.expiry(0).is_some());
    let version = one.versions.only().unwrap();
    assert_eq!((&version.value[..], version.meta["x"].as_str()), (&b"hello"[..], "y"));
    let two = read().unwrap();
    assert_eq!((two.versions.len(), two.context.unwrap().as_str()), (2, "C2"));
    let none = read().unwrap();
    assert!(none.deleted && none.versions.is_empty());
    assert_eq!(none.context.unwrap().as_str(), "~C3");
    let Some(Ok(BatchAnswer::Put(put))) = answers.next() else { panic!("a put") };
    assert_eq!(put.context.unwrap().as_str(), "C4");
    assert!(matches!(answers.next(), Some(Err(Error::Name(_)))), "not sent");
    assert_eq!(answers.next().unwrap().unwrap_err().code(), Some("payload_too_large"));
    assert!(answers.next().is_none());
    let seen = &server.seen()[0];
    assert_eq!(seen.uri.to_string(), "/v1/batch?w=2");
    assert_eq!(seen.body.iter().filter(|byte| **byte == b'\n').count(), 5);
}

#[tokio::test]
async fn a_batch_retry_keeps_idempotency_keys_and_resends_only_refused_calls() {
    let partly = Reaction::Answer(
        200,
        &[],
        "{\"status\":204}\n{\"status\":503,\"code\":\"overloaded\",\"outcome\":\"not_applied\",\"retryable\":true}\n",
    );
    let rest = Reaction::Answer(200, &[], "{\"status\":204,\"context\":\"C\"}\n");
    let server = Server::start([FAILING, partly, rest]).await;
    let client = client(&[server.url(), nobody().await]);
    let bucket = client.bucket("b");
    let put = |key: &str, id| bucket.put(key, "v").idempotency_key(PutId(id));
    let answers = client.batch().add(put("a", 1)).add(put("b", 2)).await;
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    let seen = server.seen();
    assert_eq!((seen.len(), &seen[0].body), (3, &seen[1].body));
    let named = br#"{"op":"put","bucket":"b","key":"b","idempotency_key":"00000000000000000000000000000002""#;
    assert!(seen[2].body.starts_with(named), "only the refused call, under its name");
}

#[tokio::test]
async fn lines_of_unknown_outcome_are_repeated_under_their_names() {
    const UNKNOWN: Reaction = Reaction::Answer(
        200,
        &[],
        concat!(
            "{\"status\":204}\n",
            r#"{"status":504,"code":"deadline_exceeded","outcome":"unknown","retryable":true}"#,
        ),
    );
    const FULL: &str =
        r#"{"status":507,"code":"store_full","outcome":"not_applied","retryable":false}"#;
    for (second, outcome) in [("{\"status\":204}", None), (FULL, Some(Outcome::Unknown))] {
        let server = Server::start([UNKNOWN, Reaction::Answer(200, &[], second)]).await;
        let client = client(&[server.url()]);
        let bucket = client.bucket("b");
        let answers = client.batch().add(bucket.put("a", "v")).add(bucket.put("b", "v")).await;
        let outcomes: Vec<_> = answers.into_iter().map(|a| a.err().map(|e| e.outcome())).collect();
        assert_eq!(outcomes, [None, outcome]);
        let seen = server.seen();
        let again = std::str::from_utf8(&seen[1].body).unwrap();
        assert!(again.contains("idempotency_key") && again.lines().count() == 1, "{again}");
        assert!(seen[0].body.ends_with(again.as_bytes()), "the same line, so the same name");
        assert_eq!((seen.len(), seen[1].header("x-atoll-repeated")), (2, Some("true")));
    }
}

#[tokio::test]
async fn calls_are_made_alone_if_the_router_takes_no_batch() {
    let stored = Reaction::Answer(204, &[("x-atoll-siblings", "2")], "");
    let server = Server::start([NOT_BUILT, stored]).await;
    let client = client(&[server.url()]);
    let bucket = client.bucket("b");
    let batch = client.batch().add(bucket.put("a", "v").idempotency_key(PutId(7)));
    let answers = batch.add(bucket.delete("b")).await;
    for answer in answers {
        assert_eq!(answer.unwrap().into_put().unwrap().siblings, Some(2));
    }
    let seen = server.seen();
    assert_eq!(seen.len(), 3);
    let id = Some("00000000000000000000000000000007");
    assert!(seen[1..].iter().any(|one| one.header("idempotency-key") == id));
}

#[tokio::test]
async fn a_refused_caller_is_told_once() {
    let forbidden = Reaction::Answer(
        401,
        &[],
        r#"{"status":401,"code":"unauthorized","outcome":"not_applied"}"#,
    );
    let server = Server::start([forbidden]).await;
    let client = client(&[server.url()]);
    let bucket = client.bucket("b");
    let answers = client.batch().add(bucket.get("a")).add(bucket.get("b")).await;
    assert!(answers.into_iter().all(|answer| answer.unwrap_err().code() == Some("unauthorized")));
    assert_eq!(server.seen().len(), 1);
}

#[tokio::test]
async fn a_batch_that_nobody_takes_fails_call_by_call() {
    let client = client(&[nobody().await]);
    let bucket = client.bucket("b");
    let batch = client.batch().add(bucket.get("a")).add(bucket.put("b", "v"));
    for answer in batch.await {
        let error = answer.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
        assert_eq!(error.outcome(), Outcome::NotApplied);
    }
}

#[tokio::test]
async fn a_watch_gives_the_present_state_and_then_each_new_one() {
    const ABSENT: Reaction =
        Reaction::Answer(404, &[], r#"{"status":404,"code":"not_found","outcome":"not_applied"}"#);
    const FIRST: Reaction = Reaction::Answer(200, &[("x-atoll-context", "C1")], "v1");
    const SAME: Reaction = Reaction::Answer(304, &[], "");
    const SAME_SINCE: Reaction = Reaction::Answer(304, &[("x-atoll-context", "C1+")], "");
    const GONE: Reaction =
        Reaction::Answer(404, &[("x-atoll-deleted", "true"), ("x-atoll-context", "C2")], "");
    const FORBIDDEN: Reaction =
        Reaction::Answer(403, &[], r#"{"status":403,"code":"forbidden","outcome":"not_applied"}"#);
    let server =
        Server::start([ABSENT, SAME, FIRST, SAME_SINCE, FAILING, FAILING, GONE, FORBIDDEN, FIRST])
            .await;
    let client = client(&[nobody().await, server.url()]);
    let mut watch = client.bucket("b").watch("k").r(2u8);
    assert!(watch.next().await.unwrap().versions.is_empty());
    assert_eq!(watch.next().await.unwrap().versions.only().unwrap().value, "v1");
    assert!(watch.next().await.unwrap().deleted);
    assert_eq!(watch.next().await.unwrap_err().code(), Some("forbidden"));
    assert_eq!(watch.next().await.unwrap().versions.len(), 1, "begins anew");
    let seen = server.seen();
    let asked: Vec<_> = seen
        .iter()
        .map(|one| (one.uri.query().unwrap(), one.header("x-atoll-context").unwrap_or("-")))
        .collect();
    let (now, later) = ("r=2", "r=2&watch=true");
    let expected = [
        (now, "-"),
        (later, "-"),
        (later, "-"),
        (later, "C1"),
        (later, "C1+"),
        (later, "C1+"),
        (later, "C1+"),
        (later, "C2"),
        (now, "-"),
    ];
    assert_eq!(asked, expected);
}

#[tokio::test]
async fn a_watch_may_begin_after_a_known_state_and_be_dropped_while_it_waits() {
    let second = Reaction::Answer(200, &[("x-atoll-context", "C2")], "v2");
    let server = Server::start([Reaction::Silence]).await;
    let client = client(&[server.url()]);
    let mut watch = client.bucket("b").watch("k").after(Context::from_token("C1"));
    tokio::select! {
        state = watch.next() => panic!("{state:?}"),
        () = eventually("the poll arrives", async || !server.seen().is_empty()) => {}
    }
    assert_eq!(server.seen()[0].header("x-atoll-context"), Some("C1"));
    drop(watch);
    let server = Server::start([second]).await;
    let client = server::client(&[server.url()]);
    let mut watch = client.bucket("b").watch("k").after(Context::from_token("C1"));
    assert_eq!(watch.next().await.unwrap().context.unwrap().as_str(), "C2");
}
