//! A feed or watch that keeps retrying says why.

use std::fmt::Debug;
use std::sync::mpsc::{Sender, channel};

use atoll_client::limits::TIMEOUT_MAX;
use atoll_client::{Client, Context};
use tracing::field::Field;
use tracing::{Event, Metadata, Subscriber, span};

use crate::server::{Reaction, Server};

const PAGE: Reaction = Reaction::Answer(
    200,
    &[("x-atoll-context", "C1")],
    r#"{"changes":[],"cursor":"c","more":true,"lag_s":0}"#,
);
const FAILING: Reaction = Reaction::Answer(
    503,
    &[],
    r#"{"status":503,"code":"not_ready","outcome":"not_applied","retryable":true}"#,
);

const API_KEY: &str = "atoll_never_logged";

struct Log(Sender<String>);

impl Subscriber for Log {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = vec![event.metadata().level().to_string()];
        event.record(&mut |name: &Field, value: &dyn Debug| {
            fields.push(format!("{name}={value:?}"))
        });
        self.0.send(fields.join(" ")).ok();
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn a_stuck_feed_or_watch_says_why_once_without_the_api_key() {
    let (sender, log) = channel();
    // The subscriber is global, because `tracing` caches for all threads whether an event is wanted.
    tracing::subscriber::set_global_default(Log(sender)).unwrap();
    let two_failed_polls = || std::iter::repeat_n(FAILING, 6).chain([PAGE]);
    let server = Server::start(two_failed_polls()).await;
    let builder = Client::builder().endpoints([server.url()]).timeout(TIMEOUT_MAX);
    let bucket = builder.api_key(API_KEY).build().unwrap().bucket("stuck");
    bucket.feed().timeout(TIMEOUT_MAX).next().await.unwrap();
    server.play(two_failed_polls());
    bucket.watch("secret").after(Context::from_token("C0")).next().await.unwrap();

    let mut lines: Vec<_> = log.try_iter().collect();
    assert_eq!(lines.iter().find(|line| line.contains(API_KEY)), None);
    lines.retain(|line| line.contains("bucket=stuck"));
    let expected = ["feed", "watch"].map(|operation| {
        format!("WARN message=an Atoll {operation} is retrying bucket=stuck error=not_ready (503)")
    });
    assert_eq!(lines, expected);
}
