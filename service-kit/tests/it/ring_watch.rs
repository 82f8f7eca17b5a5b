//! Tests the watch with a real publisher that changes, disappears and sends wrong data.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::membership::host_status::HostStatus;
use dynamo_core::time::WallMs;
use dynamo_core::wire::headers::{HOST_STATUS, TIME};
use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderMap, StatusCode};
use prometheus::Registry;
use service_kit::http::server::ServerLimits;
use service_kit::peer::{PeerClient, PeerIdentity, PeerMetrics, ProcessRole};
use service_kit::ring_watch::{
    OwnStatus, RingWatch, RingWatchConfig, RingWatchDeps, RingWatchMetrics,
};
use service_kit::shutdown::Shutdown;
use service_kit::time::Clock;
use test_support::wait::{self, LIMIT};
use tokio::sync::watch;

use crate::harness::{dead_address, metric, serve};
use crate::peer::patient;

/// Publishes the text in the channel. It holds a poll until the text differs from the caller's.
fn publisher(text: watch::Receiver<String>) -> Router {
    async fn ring(State(text): State<watch::Receiver<String>>, headers: HeaderMap) -> Response {
        let known = headers.get(IF_NONE_MATCH).and_then(|v| v.to_str().ok()).unwrap_or_default();
        let mut text = text.clone();
        let changed = text.wait_for(|now| format!("\"{now}\"") != known);
        match tokio::time::timeout(Duration::from_millis(100), changed).await {
            Ok(Ok(now)) => ([(ETAG, format!("\"{}\"", *now))], now.clone()).into_response(),
            _ => StatusCode::NOT_MODIFIED.into_response(),
        }
    }
    Router::new().route("/v1/ring", get(ring)).with_state(text)
}

struct Watching {
    watch: RingWatch<u64>,
    status: OwnStatus,
    registry: Registry,
    shutdown: Shutdown,
}

/// Starts a watch of a snapshot that is a number.
fn watching(address: &str, cache: &Path) -> Watching {
    watching_with(address, cache, Clock::system())
}

fn watching_with(address: &str, cache: &Path, clock: Clock) -> Watching {
    let registry = Registry::new();
    let metrics = PeerMetrics::register(&registry).unwrap();
    let identity = PeerIdentity::new(NodeId(1), Incarnation(1), ProcessRole::Router, None);
    let client = PeerClient::new(patient(), identity, Clock::system(), metrics);
    let shutdown = Shutdown::new();
    let mut config = RingWatchConfig::new(vec![address.to_owned()], "/v1/ring");
    // No poll ends by itself while a test waits.
    config.wait = 2 * LIMIT;
    config.retry = Duration::from_millis(20);
    config.cache_file = Some(cache.to_owned());
    let status = OwnStatus::new(clock.clone());
    let deps = RingWatchDeps {
        status: status.clone(),
        clock,
        metrics: RingWatchMetrics::register(&registry).unwrap(),
        shutdown: shutdown.clone(),
    };
    let parse = |bytes: &[u8]| {
        std::str::from_utf8(bytes).map_err(|e| e.to_string())?.parse().map_err(|e| format!("{e}"))
    };
    let watch = RingWatch::start(config, client, deps, parse, |n: &u64| *n);
    Watching { watch, status, registry, shutdown }
}

async fn until(watching: &Watching, wanted: u64) {
    let mut latest = watching.watch.subscribe();
    let reached = latest.wait_for(|now| now.as_deref() == Some(&wanted));
    tokio::time::timeout(LIMIT, reached).await.unwrap().unwrap();
}

async fn until_file(path: &Path, wanted: &str) {
    let is_written = async || std::fs::read_to_string(path).is_ok_and(|text| text == wanted);
    wait::eventually("the snapshot is stored", is_written).await;
}

#[tokio::test]
async fn changes_arrive_and_survive_a_restart_without_the_publisher() {
    let dir = tempfile::tempdir().unwrap();
    let cache = dir.path().join("ring.json");
    let (publish, text) = watch::channel("1".to_owned());
    let server = serve(publisher(text), ServerLimits::peer());
    let address = server.address.to_string();

    let first = watching(&address, &cache);
    assert_eq!(first.watch.first().await.as_deref(), Some(&1));
    for version in 2..5u64 {
        publish.send_replace(version.to_string());
        until(&first, version).await;
    }
    assert!(first.watch.age().is_some());
    until_file(&cache, "4").await;
    assert_eq!(metric(&first.registry, "atoll_ring_watch_version"), "4");

    publish.send_replace("not a number".to_owned());
    let failed = || metric(&first.registry, "atoll_ring_watch_polls_total{result=\"failed\"}");
    wait::eventually("a poll fails", async || failed() != "absent").await;
    assert_eq!(first.watch.current().as_deref(), Some(&4), "a bad snapshot replaces nothing");
    first.shutdown.request();
    wait::eventually("the watch ends", async || first.watch.is_finished()).await;
    server.shutdown.request();
    server.task.await.unwrap();

    let second = watching(&dead_address(), &cache);
    assert_eq!(second.watch.current(), None, "it waits for its agent first");
    until(&second, 4).await;
    assert_eq!(second.status.get(), HostStatus::Unchecked);
    assert_eq!(second.watch.age(), None, "and nobody has confirmed it");
    second.shutdown.request();
}

#[tokio::test]
async fn a_refresh_interrupts_a_long_poll() {
    let dir = tempfile::tempdir().unwrap();
    // A publisher that never ends a long poll, but answers an immediate one with the number of
    // polls.
    let polls = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let router = Router::new().route(
        "/v1/ring",
        get(move |uri: http::Uri| async move {
            if uri.query() != Some("wait_ms=0") {
                std::future::pending::<()>().await;
            }
            let count = polls.fetch_add(1, std::sync::atomic::Ordering::Relaxed) + 1;
            ([(ETAG, format!("\"{count}\""))], count.to_string())
        }),
    );
    let server = serve(router, ServerLimits::peer());
    let watching = watching(&server.address.to_string(), &dir.path().join("ring.json"));
    until(&watching, 1).await;
    for wanted in 2..5 {
        watching.watch.refresh_now();
        until(&watching, wanted).await;
    }
}

#[tokio::test]
async fn an_unreadable_cache_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let cache = dir.path().join("ring.json");
    std::fs::write(&cache, "garbage").unwrap();
    let (_publish, text) = watch::channel("9".to_owned());
    let server = serve(publisher(text), ServerLimits::peer());
    let watching = watching(&server.address.to_string(), &cache);
    assert_eq!(watching.watch.current(), None);
    until(&watching, 9).await;
    until_file(&cache, "9").await;
}

#[tokio::test]
async fn a_late_answer_does_not_set_the_time_back_and_a_prompt_one_does() {
    let dir = tempfile::tempdir().unwrap();
    let (clock, hand) = Clock::manual(WallMs(100_000));
    let (polls, mut polled) = tokio::sync::mpsc::channel(1);
    let ring = move |uri: http::Uri| async move {
        let (answer, stated) = tokio::sync::oneshot::channel::<u64>();
        polls.send((uri.query() != Some("wait_ms=0"), answer)).await.unwrap();
        (StatusCode::NOT_MODIFIED, [(TIME, stated.await.unwrap_or_default().to_string())])
    };
    let server = serve(Router::new().route("/v1/ring", get(ring)), ServerLimits::peer());
    let cache = dir.path().join("ring.json");
    let _watching = watching_with(&server.address.to_string(), &cache, clock.clone());
    // Each poll: if it waits, the time in use before it, the time stated, the seconds it takes.
    for (waits, in_use, stated, took_s) in [
        (false, 100_000, 100_000, 0),
        (true, 100_000, 101_000, 5),
        (false, 105_000, 105_000, 0),
        (true, 105_000, 20_000, 5),
        (false, 25_000, 20_000, 0),
        (true, 20_000, 20_000, 0),
    ] {
        let (is_long, answer) = tokio::time::timeout(LIMIT, polled.recv()).await.unwrap().unwrap();
        assert_eq!((is_long, clock.wall()), (waits, WallMs(in_use)));
        hand.advance(Duration::from_secs(took_s));
        answer.send(stated).unwrap();
    }
}

#[tokio::test]
async fn the_ring_waits_for_the_cluster_time_which_outlasts_a_restart_of_the_agent() {
    let dir = tempfile::tempdir().unwrap();
    let (clock, _hand) = Clock::manual(WallMs(900_000));
    let (polls, mut polled) = tokio::sync::mpsc::channel(1);
    let ring = move || async move {
        let (response, stated) = tokio::sync::oneshot::channel::<(&str, &str)>();
        polls.send(response).await.unwrap();
        let (status, time) = stated.await.unwrap_or_default();
        ([(HOST_STATUS, status), (TIME, time), ("etag", "\"7\"")], "7")
    };
    let server = serve(Router::new().route("/v1/ring", get(ring)), ServerLimits::peer());
    let cache = dir.path().join("ring.json");
    let watching = watching_with(&server.address.to_string(), &cache, clock.clone());
    // Each poll: the ring and the time in use before it, and the agent's response.
    for (ring, in_use, stated) in [
        (None, 900_000, ("starting", "900000")),
        (None, 900_000, ("current", "100000")),
        (None, 100_000, ("current", "100000")),
        (Some(7), 100_000, ("starting", "900000")),
        (Some(7), 100_000, ("unchecked", "900000")),
        (Some(7), 100_000, ("current", "100000")),
    ] {
        let response = tokio::time::timeout(LIMIT, polled.recv()).await.unwrap().unwrap();
        assert_eq!(watching.watch.current().as_deref(), ring.as_ref());
        assert_eq!(clock.wall(), WallMs(in_use));
        response.send(stated).unwrap();
    }
}
