//! Whole runs against a server that stalls. Every operation that was due counts, however late its
//! answer is, and even without one.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bench::options::{Distribution, Mix, ValueSize};
use bench::{BenchError, Options, Report};
use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// The server's reaction to the requests after the first ones.
#[derive(Debug, Clone, Copy)]
enum LaterRequests {
    /// Answers each of them after this delay.
    Stall(Duration),
    /// Never answers.
    Silence,
    /// Answers 503, with a problem document.
    Refuse,
}

const PROBLEM: &str = r#"{"status":503,"code":"not_ready","detail":"the ring is not known yet"}"#;

/// Starts a server that answers `prompt` requests at once and then does `then`. Returns its
/// address.
async fn server(prompt: u64, then: LaterRequests) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let seen = Arc::new(AtomicU64::new(0));
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let seen = Arc::clone(&seen);
            let answer = service_fn(move |_: Request<hyper::body::Incoming>| {
                let number = seen.fetch_add(1, Ordering::Relaxed);
                async move {
                    let (mut status, mut body) = (200, "");
                    match then {
                        _ if number < prompt => {}
                        LaterRequests::Stall(time) => tokio::time::sleep(time).await,
                        LaterRequests::Silence => pending().await,
                        LaterRequests::Refuse => (status, body) = (503, PROBLEM),
                    }
                    let response = Response::builder().status(status);
                    Ok::<_, Infallible>(
                        response.body(Full::new(Bytes::from_static(body.as_bytes()))).unwrap(),
                    )
                }
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer));
        }
    });
    address
}

/// 50 reads, due within half a second.
fn options(target: String) -> Options {
    Options {
        targets: vec![target],
        bucket: "b".to_owned(),
        mix: Mix { read: 1, update: 0, rmw: 0 },
        clients: 50,
        rate: Some(100),
        duration: Duration::from_millis(500),
        warmup: Duration::ZERO,
        timeout: Duration::from_secs(90),
        keys: 10,
        distribution: Distribution::Uniform,
        value_size: ValueSize { min: 1, max: 1 },
        api_key: None,
        ca: None,
        direct: None,
        read_query: String::new(),
        write_query: String::new(),
        no_preload: true,
        pids: Vec::new(),
        seed: 1,
    }
}

/// Checks that every operation that was due is in the report once.
fn complete(report: &Report) {
    let recorded: u64 = report.latency.iter().map(|latency| latency.count).sum();
    let errors: u64 = report.errors.values().sum();
    assert_eq!(recorded + errors - report.timeouts, 50, "{report}");
}

#[tokio::test]
async fn a_stall_at_the_end_is_charged_to_every_operation_due_in_it() {
    // The stall is longer than the run, so the answers to stalled requests come after its end.
    let stall = Duration::from_millis(800);
    let report = bench::run(options(server(10, LaterRequests::Stall(stall)).await)).await.unwrap();
    complete(&report);
    assert!(report.errors.is_empty(), "{report}");
    assert!(report.latency[0].p50_ms >= 800.0, "{report}");
    assert!(report.operations <= 10, "what came after the end is no throughput: {report}");
}

#[tokio::test]
async fn unanswered_operations_fail_after_the_timeout() {
    let timeout = Duration::from_millis(200);
    // Even a prompt answer could miss this timeout, so there is none.
    let options = Options { timeout, ..options(server(0, LaterRequests::Silence).await) };
    let report = bench::run(options.clone()).await.unwrap();
    complete(&report);
    assert_eq!((report.timeouts, report.errors.get(&0)), (50, Some(&50)), "{report}");
    assert!(report.latency[0].p50_ms >= 199.0, "{report}");
    assert!(report.to_string().contains("errors 50, no answer: 50 (50 timed out)"), "{report}");

    let preloading = bench::run(Options { no_preload: false, ..options }).await;
    assert!(matches!(preloading, Err(BenchError::Timeout(given)) if given == timeout));
}

#[tokio::test]
async fn refusals_are_errors_and_have_no_latency() {
    let report = bench::run(options(server(10, LaterRequests::Refuse).await)).await.unwrap();
    complete(&report);
    assert_eq!(report.errors.get(&503), Some(&40), "{report}");
    assert_eq!((report.latency[0].count, report.timeouts), (10, 0), "{report}");

    let preloading = bench::run(Options {
        no_preload: false,
        ..options(server(0, LaterRequests::Refuse).await)
    });
    let told = preloading.await.unwrap_err().to_string();
    assert!(
        told.contains("503 Service Unavailable, not_ready: the ring is not known yet"),
        "{told}"
    );
}

#[tokio::test]
async fn an_unknown_process_is_an_error() {
    let options =
        Options { pids: vec![u32::MAX], ..options(server(0, LaterRequests::Refuse).await) };
    assert!(matches!(bench::run(options).await, Err(BenchError::NoProcess(u32::MAX))));
}
