//! The spans of calls, as the OpenTelemetry SDK exports them.

use std::sync::{Arc, Mutex};

use atoll_client::limits::TIMEOUT_MAX;
use atoll_client::{Change, Client, ClientBuilder};
use opentelemetry::Value;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{SpanKind, Status, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tracing::subscriber::DefaultGuard;
use tracing::{Instrument, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;

use crate::server::{Reaction, Server, client, eventually, nobody};

const VALUE: Reaction = Reaction::Answer(200, &[("x-atoll-context", "C")], "secret");
const STORED: Reaction = Reaction::Answer(204, &[], "");
const BAD_GATEWAY: Reaction = Reaction::Answer(502, &[], "");
const ABSENT: Reaction =
    Reaction::Answer(404, &[], r#"{"status":404,"code":"not_found","outcome":"not_applied"}"#);
const FORBIDDEN: Reaction = Reaction::Answer(
    403,
    &[],
    r#"{"status":403,"code":"forbidden","detail":"secret","outcome":"not_applied"}"#,
);

#[derive(Debug, Clone, Default)]
pub(crate) struct Exported(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Exported {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

impl Exported {
    /// Exports the spans of this thread that pass `filter`, until the guard is dropped.
    pub(crate) fn start(filter: &str) -> (Self, DefaultGuard) {
        let exported = Self::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
        let subscriber = tracing_subscriber::registry().with(EnvFilter::new(filter)).with(layer);
        (exported, tracing::subscriber::set_default(subscriber))
    }

    /// The spans that have ended since the last call. None has a key, value or message.
    pub(crate) fn take(&self) -> Vec<SpanData> {
        let spans = std::mem::take(&mut *self.0.lock().unwrap());
        assert!(!format!("{spans:?}").contains("secret"), "{spans:?}");
        spans
    }

    /// The name, status code and error type of each span.
    fn summary(&self) -> Vec<String> {
        let summary = |span: SpanData| {
            let error = attribute(&span, "error.type");
            assert_eq!(
                span.status,
                if error.is_some() { Status::error("") } else { Status::Unset }
            );
            let status = attribute(&span, "db.response.status_code");
            let details: String =
                [status, error].iter().flatten().map(|value| format!(", {value}")).collect();
            format!("{}{details}", span.name)
        };
        self.take().into_iter().map(summary).collect()
    }
}

fn attribute(span: &SpanData, name: &str) -> Option<Value> {
    let mut found = span.attributes.iter().filter(|pair| pair.key.as_str() == name);
    let value = found.next().map(|pair| pair.value.clone());
    assert_eq!(found.next(), None);
    value
}

pub(crate) fn traceparent(span: &SpanData) -> String {
    format!("00-{}-{}-01", span.span_context.trace_id(), span.span_context.span_id())
}

pub(crate) fn traced(endpoints: &[String]) -> ClientBuilder {
    let builder = Client::builder().endpoints(endpoints).start_at_first_endpoint();
    builder.timeout(TIMEOUT_MAX).tracing(|span, headers| {
        TraceContextPropagator::new().inject_context(&span.context(), headers);
        headers.insert("tracestate".to_owned(), "shop=1".to_owned());
        headers.insert("baggage".to_owned(), "user=carol".to_owned());
    })
}

#[tokio::test]
async fn a_call_is_one_span_and_every_attempt_names_it() {
    let (exported, _guard) = Exported::start("info");
    let first = Server::start([BAD_GATEWAY]).await;
    let second = Server::start([STORED]).await;
    let client = traced(&[first.url(), second.url()]).api_key("secret").build().unwrap();
    let put = client.bucket("carts").put("secret", "secret").into_future();
    put.instrument(info_span!("checkout")).await.unwrap();

    let [call, checkout] = <[_; 2]>::try_from(exported.take()).unwrap();
    assert_eq!(call.name, "put carts");
    assert_eq!(call.span_kind, SpanKind::Client);
    assert_eq!(call.parent_span_id, checkout.span_context.span_id());
    assert!(call.events.is_empty());
    let port: i64 = second.url().rsplit(':').next().unwrap().parse().unwrap();
    let attributes = [
        ("db.system.name", Value::from("atoll")),
        ("db.operation.name", "put".into()),
        ("db.collection.name", "carts".into()),
        ("db.response.status_code", "204".into()),
        ("server.address", "127.0.0.1".into()),
        ("server.port", port.into()),
    ];
    for (name, value) in attributes {
        assert_eq!(attribute(&call, name), Some(value), "{name}");
    }
    for attempt in [&first.seen()[0], &second.seen()[0]] {
        assert_eq!(attempt.header("traceparent"), Some(&*traceparent(&call)));
        assert_eq!(attempt.header("tracestate"), Some("shop=1"));
        assert_eq!(attempt.header("baggage"), None);
    }
}

#[tokio::test]
async fn a_failure_has_only_its_code_and_an_absent_key_is_none() {
    let (exported, _guard) = Exported::start("info");
    let server = Server::start([ABSENT, ABSENT, FORBIDDEN]).await;
    let client = traced(&[server.url()]).build().unwrap();
    let bucket = client.bucket("b");
    bucket.get("secret").await.unwrap();
    bucket.touch("secret", None).await.unwrap_err();
    bucket.delete("secret").await.unwrap_err();
    bucket.change("secret", Change::increment(1)).await.unwrap_err();
    client.cluster().explain("b", "secret").await.unwrap_err();
    drop(client.batch().add(bucket.get("secret")).add(bucket.get("other")).await);
    traced(&[nobody().await]).build().unwrap().bucket("b").get("secret").await.unwrap_err();
    let expected = [
        "get b, 404",
        "touch b, 404",
        "delete b, 403, forbidden",
        "change b, 403, forbidden",
        "cluster, 403, forbidden",
        "batch b, 403, forbidden",
        "get b, unreachable",
    ];
    assert_eq!(exported.summary(), expected);
}

#[tokio::test]
async fn each_page_and_each_poll_is_a_span() {
    let (exported, _guard) = Exported::start("info");
    let server = Server::start([
        Reaction::Answer(200, &[], r#"{"keys":["secret"],"cursor":"secret"}"#),
        Reaction::Answer(200, &[], r#"{"keys":[]}"#),
        Reaction::Answer(200, &[], r#"{"changes":[],"cursor":"c","more":true,"lag_s":0}"#),
        VALUE,
        Reaction::Answer(304, &[], ""),
        VALUE,
    ])
    .await;
    let bucket = traced(&[server.url()]).build().unwrap().bucket("b");
    let mut keys = bucket.keys().prefix("secret");
    while keys.next().await.unwrap().is_some() {}
    bucket.feed().next().await.unwrap();
    let mut watch = bucket.watch("secret");
    watch.next().await.unwrap();
    watch.next().await.unwrap();
    let expected = [
        "list b, 200",
        "list b, 200",
        "feed b, 200",
        "watch b, 200",
        "watch b, 304",
        "watch b, 200",
    ];
    assert_eq!(exported.summary(), expected);
    assert!(server.seen().iter().all(|request| request.header("traceparent").is_some()));
}

#[tokio::test]
async fn a_batch_is_one_span_even_if_a_call_is_made_alone() {
    let (exported, _guard) = Exported::start("info");
    let lines = Reaction::Answer(200, &[], "{\"status\":204}\n{\"status\":204}\n");
    let server = Server::start([lines, ABSENT]).await;
    let client = traced(&[server.url()]).build().unwrap();
    let batch = client.batch().add(client.bucket("a").delete("secret"));
    let batch = batch.add(client.bucket("b").delete("secret"));
    let answers = batch.add(client.bucket("b").get("secret").notfound_ok(true)).await;
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");

    let [span] = <[_; 1]>::try_from(exported.take()).unwrap();
    assert_eq!(span.name, "batch");
    assert_eq!(attribute(&span, "db.operation.batch.size"), Some(3.into()));
    assert_eq!(attribute(&span, "db.collection.name"), None);
    assert_eq!(server.seen().len(), 2);
    for request in server.seen() {
        assert_eq!(request.header("traceparent"), Some(&*traceparent(&span)));
    }
}

#[tokio::test]
async fn a_cancelled_call_ends_its_span() {
    let (exported, _guard) = Exported::start("info");
    let server = Server::start([Reaction::Silence]).await;
    let bucket = traced(&[server.url()]).build().unwrap().bucket("b");
    tokio::select! {
        result = bucket.get("secret").into_future() => panic!("{result:?}"),
        () = eventually("the get has arrived", async || !server.seen().is_empty()) => {}
    }
    assert_eq!(exported.summary(), ["get b"]);
}

#[tokio::test]
async fn the_trace_goes_on_if_a_filter_drops_the_span() {
    let (exported, _guard) = Exported::start("shop=info");
    let server = Server::start([VALUE]).await;
    let get = traced(&[server.url()]).build().unwrap().bucket("b").get("k").into_future();
    get.instrument(info_span!(target: "shop", "checkout")).await.unwrap();
    let [checkout] = <[_; 1]>::try_from(exported.take()).unwrap();
    assert_eq!(server.seen()[0].header("traceparent"), Some(&*traceparent(&checkout)));
}

#[tokio::test]
async fn without_the_option_there_is_no_span_and_no_header() {
    let (exported, _guard) = Exported::start("info");
    let server = Server::start([VALUE]).await;
    let get = client(&[server.url()]).bucket("b").get("k").into_future();
    get.instrument(info_span!("checkout")).await.unwrap();
    assert_eq!(exported.summary(), ["checkout"]);
    assert_eq!(server.seen()[0].header("traceparent"), None);
}
