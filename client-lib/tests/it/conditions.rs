//! A write that depends on a read keeps its condition and its context, or is not sent.

use std::time::Duration;

use atoll_client::{Bucket, Change, Context, Error, GetResult, Outcome, Put, Update};
use axum::http::Method;
use serde_json::json;

use crate::server::{Reaction, Server, client};

const NOT_FOUND: &str = r#"{"status":404,"code":"not_found","outcome":"not_applied"}"#;
const ABSENT: Reaction = Reaction::Answer(404, &[], NOT_FOUND);
const DELETED: Reaction = Reaction::Answer(404, &[("x-atoll-context", "C")], NOT_FOUND);
const FOUND: Reaction = Reaction::Answer(200, &[("x-atoll-context", "C"), ("etag", "\"e\"")], "1");
const SIBLINGS_WITHOUT_ETAG: Reaction = Reaction::Answer(
    300,
    &[("x-atoll-context", "C")],
    r#"{"siblings":[{"value":"1"},{"value":"2"}]}"#,
);
const STORED: Reaction = Reaction::Answer(204, &[("x-atoll-context", "NEW")], "");

const NOT_SENT: &str = "not sent";

struct Scene {
    server: Server,
    bucket: Bucket,
}

impl Scene {
    async fn start() -> Self {
        let server = Server::start([STORED]).await;
        let bucket = client(&[server.url()]).bucket("b");
        Self { server, bucket }
    }

    async fn read(&self, response: Reaction) -> GetResult {
        self.server.play([response, STORED]);
        self.bucket.get("k").await.unwrap()
    }

    /// A put, a change that assigns, a change that removes, a delete and a touch.
    fn writes(&self) -> [Put; 5] {
        let nested = |change| Change::update([("field", change)]);
        [
            self.bucket.put("k", "v"),
            self.bucket.change("k", nested(Change::set(json!({"drop": ["only a value"]})))),
            self.bucket.change("k", nested(Change::remove(["member"]))),
            self.bucket.delete("k"),
            self.bucket.touch("k", Duration::from_secs(1)),
        ]
    }

    /// The context and conditions with which the write reaches the server.
    async fn send(&self, write: Put) -> String {
        let before = self.server.seen().len();
        if let Err(error) = write.await {
            assert!(matches!(error, Error::Parameter { .. }), "{error}");
            assert_eq!(self.server.seen().len(), before);
            return NOT_SENT.to_owned();
        }
        let request = self.server.seen().remove(before);
        let names = ["x-atoll-context", "if-match", "if-none-match"];
        names.map(|name| request.header(name).unwrap_or("-")).join(" ")
    }
}

#[tokio::test]
async fn based_on_never_removes_what_the_read_did_not_see() {
    let scene = Scene::start().await;
    for (response, expected) in [
        (FOUND, ["C - -", "C - -", "C - -", "C - -", NOT_SENT]),
        (SIBLINGS_WITHOUT_ETAG, ["C - -", "C - -", "C - -", "C - -", NOT_SENT]),
        (DELETED, ["C - -", "C - *", NOT_SENT, NOT_SENT, NOT_SENT]),
        (ABSENT, ["- - -", "- - *", NOT_SENT, NOT_SENT, NOT_SENT]),
    ] {
        let read = scene.read(response).await;
        for (write, expected) in scene.writes().into_iter().zip(expected) {
            assert_eq!(scene.send(write.based_on(&read)).await, expected, "{read:?}");
        }
    }
}

#[tokio::test]
async fn a_touch_refuses_based_on_but_takes_a_plain_context() {
    let scene = Scene::start().await;
    let read = scene.read(FOUND).await;
    let touch = || scene.bucket.touch("k", Duration::from_secs(1));
    let error = touch().based_on(&read).await.unwrap_err();
    assert!(error.to_string().contains("use if_unchanged"), "{error}");
    assert_eq!(scene.send(touch().context(read.context)).await, "C - -");
}

#[tokio::test]
async fn based_on_an_absent_read_lets_no_assignment_erase_increments() {
    let scene = Scene::start().await;
    let read = scene.read(ABSENT).await;
    let nested = |change| Change::update([("set", Change::update([("set", change)]))]);
    for (change, expected) in [
        (Change::set(0), "- - *"),
        (Change::update([("a", Change::increment(1)), ("b", nested(Change::set(0)))]), "- - *"),
        (nested(Change::increment(1)), "- - -"),
        (nested(Change::add(["set"])), "- - -"),
    ] {
        assert_eq!(scene.send(scene.bucket.change("k", change).based_on(&read)).await, expected);
    }
    let plain = scene.bucket.change("k", Change::set(0)).context(read.context);
    assert_eq!(scene.send(plain).await, "- - *");
}

#[tokio::test]
async fn the_bare_context_or_etag_of_an_absent_read_acts_as_that_read() {
    let scene = Scene::start().await;
    for response in [ABSENT, DELETED] {
        let read = scene.read(response).await;
        let etag = read.etag.clone().unwrap_or_default();
        for index in 0..5 {
            let write = || scene.writes().into_iter().nth(index).unwrap();
            let bare = write().if_match(&etag).context(read.context.clone());
            assert_eq!(scene.send(bare).await, scene.send(write().if_unchanged(&read)).await);
        }
        for index in 0..4 {
            let write = || scene.writes().into_iter().nth(index).unwrap();
            let bare = write().context(read.context.clone());
            assert_eq!(scene.send(bare).await, scene.send(write().based_on(&read)).await);
        }
    }
    let delete = || scene.bucket.delete("k");
    assert_eq!(scene.send(delete().context(Context::from_token(""))).await, NOT_SENT);
    assert_eq!(scene.send(delete().if_match("")).await, NOT_SENT);
}

#[tokio::test]
async fn a_number_that_json_cannot_store_is_refused() {
    #[derive(serde::Serialize)]
    enum Price {
        Net { amounts: Vec<Option<f32>> },
    }
    let scene = Scene::start().await;
    for (amount, expected) in [(f32::NAN, NOT_SENT), (f32::INFINITY, NOT_SENT), (9.5, "- - -")] {
        let price = Price::Net { amounts: vec![None, Some(amount)] };
        assert_eq!(Update::json(&price).is_ok(), amount.is_finite());
        let change = Change::update([("price", Change::set(price))]);
        assert_eq!(serde_json::to_string(&change).is_ok(), amount.is_finite());
        assert_eq!(scene.send(scene.bucket.change("k", change)).await, expected);
    }
}

#[tokio::test]
async fn if_unchanged_always_has_a_condition() {
    let scene = Scene::start().await;
    for (response, expected) in [
        (FOUND, ["C \"e\" -"; 5]),
        (SIBLINGS_WITHOUT_ETAG, [NOT_SENT; 5]),
        (DELETED, ["C - *", "C - *", NOT_SENT, NOT_SENT, NOT_SENT]),
        (ABSENT, ["- - *", "- - *", NOT_SENT, NOT_SENT, NOT_SENT]),
    ] {
        let read = scene.read(response).await;
        for (write, expected) in scene.writes().into_iter().zip(expected) {
            assert_eq!(scene.send(write.if_unchanged(&read)).await, expected, "{read:?}");
        }
    }
}

#[tokio::test]
async fn a_second_condition_never_replaces_the_first() {
    let scene = Scene::start().await;
    let put = || scene.bucket.put("k", "v");
    for (write, expected) in [
        (put().if_match("e").if_absent(), NOT_SENT),
        (put().if_never_written().if_exists(), NOT_SENT),
        (put().if_match("e").if_match("other"), NOT_SENT),
        (put().if_match("e").if_exists(), "- \"e\" -"),
        (put().if_exists().if_match("e"), "- \"e\" -"),
        (put().if_absent().if_never_written(), "- - *"),
    ] {
        assert_eq!(scene.send(write).await, expected);
    }
}

#[tokio::test]
async fn a_batch_keeps_conditions_and_refusals() {
    let scene = Scene::start().await;
    let read = scene.read(ABSENT).await;
    let results = client(&[scene.server.url()])
        .batch()
        .add(scene.bucket.delete("k").based_on(&read))
        .add(scene.bucket.change("k", Change::drop(["field"])).based_on(&read))
        .add(scene.bucket.put("k", "v").if_unchanged(&read))
        .add(scene.bucket.change("other", Change::set(0)).based_on(&read))
        .await;
    let is_right = matches!(
        results[..],
        [Err(Error::Parameter { .. }), Err(Error::Parameter { .. }), Ok(_), Ok(_)]
    );
    assert!(is_right, "{results:?}");
    let seen = scene.server.seen();
    let conditions: Vec<_> = seen[1..].iter().map(|write| write.header("if-none-match")).collect();
    assert_eq!(conditions, [Some("*"); 2]);
}

#[tokio::test]
async fn update_deletes_nothing_if_it_read_nothing() {
    let scene = Scene::start().await;
    for response in [ABSENT, DELETED] {
        scene.server.play([response, STORED]);
        scene.bucket.update("k", |_| Ok(Update::Delete)).await.unwrap();
    }
    assert!(scene.server.seen().iter().all(|request| request.method == Method::GET));
}

#[tokio::test]
async fn update_does_not_merge_again_if_its_write_may_have_been_applied() {
    let conflict = r#"{"status":409,"code":"conflict","outcome":"not_applied"}"#;
    let scene = Scene::start().await;
    let lost = Reaction::Answer(502, &[], "");
    scene.server.play([FOUND, lost, Reaction::Answer(409, &[], conflict), FOUND, STORED]);
    let error = scene.bucket.update("k", |_| Ok(Update::put("merged"))).await.unwrap_err();
    assert_eq!((error.code(), error.outcome()), (Some("conflict"), Outcome::Unknown));
}
