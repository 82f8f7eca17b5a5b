//! Tests calls through pipes, with real servers and with hosts that do not know pipes, or hang.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::routing::{any, post};
use http::{Method, StatusCode};
use prometheus::Registry;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::server::{DrainReport, ServerLimits};
use service_kit::limits::PIPE_REQUESTS_MAX;
use service_kit::peer::{BodySink, PeerClient, PeerConfig, PeerError, PeerRequest};
use test_support::wait::{self, LIMIT};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::harness::{metric, serve};
use crate::peer::{OK, client_with, odd_peer, patient, read_some, request, routes};

fn piping() -> (PeerClient, Registry) {
    client_with(PeerConfig { pipes: true, ..patient() })
}

fn number(registry: &Registry, name: &str) -> u32 {
    metric(registry, name).parse().unwrap()
}

/// Calls until a pipe is open.
async fn until_open(client: &PeerClient, registry: &Registry, address: &str) {
    let opening = async {
        while metric(registry, "atoll_peer_pipes_total") == "0" {
            client.call(request(address, "/echo")).await.unwrap();
        }
    };
    tokio::time::timeout(LIMIT, opening).await.expect("a pipe in time");
}

#[tokio::test]
async fn many_calls_share_one_connection() {
    let server = serve(routes(), ServerLimits::peer());
    let address = server.address.to_string();
    let (client, registry) = piping();
    until_open(&client, &registry, &address).await;
    let connects = number(&registry, "atoll_peer_connects_total");
    let calls: Vec<_> = (0..200)
        .map(|number: usize| {
            let (client, address) = (client.clone(), address.clone());
            tokio::spawn(async move {
                let path = if number.is_multiple_of(7) { "/large" } else { "/echo" };
                let body = Bytes::from(vec![b'x'; number * 100]);
                let call = PeerRequest { body: body.clone(), ..request(&address, path) };
                let answer = client.call(call).await.unwrap();
                let expected = if path == "/large" { vec![b'x'; 100_000].into() } else { body };
                assert_eq!((answer.status, answer.body == expected), (StatusCode::OK, true));
            })
        })
        .collect();
    for call in calls {
        call.await.unwrap();
    }
    assert_eq!(number(&registry, "atoll_peer_connects_total"), connects);
    // A request that others would wait for goes its own way.
    let large = Bytes::from(vec![b'y'; 200_000]);
    let call = PeerRequest { body: large.clone(), ..request(&address, "/echo") };
    assert_eq!(client.call(call).await.unwrap().body, large);
    let answer = client.call(request(&address, "/same")).await.unwrap();
    assert_eq!(answer.status, StatusCode::NOT_MODIFIED);
    let error = client.call(request(&address, "/moved")).await.unwrap_err();
    assert!(matches!(error, PeerError::BadResponse(_)), "{error}");
}

#[tokio::test]
async fn a_method_that_frames_lack_bypasses_the_pipe() {
    let method = any(|method: Method| async move { method.to_string() });
    let server = serve(routes().route("/method", method), ServerLimits::peer());
    let address = server.address.to_string();
    let (client, registry) = piping();
    until_open(&client, &registry, &address).await;
    let call =
        PeerRequest { method: Method::PATCH, idempotent: false, ..request(&address, "/method") };
    assert_eq!(client.call(call).await.unwrap().body, "PATCH");
}

#[tokio::test]
async fn answers_through_a_pipe_are_capped() {
    let server = serve(routes(), ServerLimits::peer());
    let address = server.address.to_string();
    let config = PeerConfig { pipes: true, response_bytes_max: 80_000, ..patient() };
    let (client, registry) = client_with(config);
    until_open(&client, &registry, &address).await;
    let error = client.call(request(&address, "/large")).await.unwrap_err();
    assert_eq!(error, PeerError::TooLarge { limit: 80_000 });
    assert!(client.call(request(&address, "/echo")).await.is_ok());
}

#[derive(Default)]
struct Counted(AtomicUsize);

impl BodySink for Counted {
    fn receive(&self, part: Bytes) {
        self.0.fetch_add(part.len(), Ordering::Relaxed);
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    fn note_resent(&self) {
        panic!("no connection is lost here");
    }
}

#[tokio::test]
async fn a_sink_gets_the_body_of_a_success_only() {
    let refuse = any(|| async { Problem::new(ErrorCode::NotFound, "there is none") });
    let server = serve(routes().route("/refused", refuse), ServerLimits::peer());
    let address = server.address.to_string();
    let whole = piping().0.call(request(&address, "/large")).await.unwrap().body.len();
    for pipes in [false, true] {
        let config = PeerConfig { pipes, response_bytes_max: 80_000, ..patient() };
        let (client, registry) = client_with(config);
        if pipes {
            until_open(&client, &registry, &address).await;
        }
        for (path, bytes) in [("/large", whole), ("/echo", 4), ("/refused", 0)] {
            let sink = Arc::new(Counted::default());
            let answer = client.call_into(request(&address, path), sink.clone()).await.unwrap();
            assert_eq!(sink.0.load(Ordering::Relaxed), bytes, "{path}");
            assert_eq!(answer.body.is_empty(), bytes > 0, "{path}");
        }
    }
}

#[tokio::test]
async fn a_host_of_an_earlier_release_gets_single_calls() {
    let limits = ServerLimits { pipes: false, ..ServerLimits::peer() };
    let server = serve(routes(), limits);
    let address = server.address.to_string();
    let (client, registry) = piping();
    for _ in 0..50 {
        let answer = client.call(request(&address, "/echo")).await.unwrap();
        assert_eq!(&answer.body[..], b"body");
    }
    assert_eq!(metric(&registry, "atoll_peer_pipes_total"), "0");
    // One for the calls, and one for a single question.
    assert_eq!(metric(&registry, "atoll_peer_connects_total"), "2");
}

#[tokio::test]
async fn an_idle_pipe_does_not_hold_up_a_stop() {
    let server = serve(routes(), ServerLimits::peer());
    let (client, registry) = piping();
    until_open(&client, &registry, &server.address.to_string()).await;
    server.shutdown.request();
    assert_eq!(server.task.await.unwrap(), DrainReport { aborted: 0 });
}

/// A restart would refuse requests otherwise.
#[tokio::test]
async fn a_server_that_stops_answers_what_it_was_sent() {
    let served = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&served);
    let slow = post(move || async move {
        tokio::time::sleep(Duration::from_millis(5)).await;
        counted.fetch_add(1, Ordering::Relaxed);
    });
    let server = serve(routes().route("/slow", slow), ServerLimits::peer());
    let address = server.address.to_string();
    let (client, registry) = piping();
    until_open(&client, &registry, &address).await;
    let callers: Vec<_> = (0..20)
        .map(|_| {
            let (client, address) = (client.clone(), address.clone());
            tokio::spawn(async move {
                let mut answered = 0;
                loop {
                    let call = PeerRequest { idempotent: false, ..request(&address, "/slow") };
                    match client.call(call).await {
                        Ok(answer) => answered += usize::from(answer.status == StatusCode::OK),
                        Err(error) => {
                            assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
                            return answered;
                        }
                    }
                }
            })
        })
        .collect();
    wait::eventually("calls are served", async || served.load(Ordering::Relaxed) >= 200).await;
    server.shutdown.request();
    let mut answered = 0;
    for caller in callers {
        answered += caller.await.unwrap();
    }
    assert_eq!(server.task.await.unwrap(), DrainReport { aborted: 0 });
    assert_eq!(answered, served.load(Ordering::Relaxed));
}

/// One process can't take all memory of another.
#[tokio::test]
async fn a_pipe_refuses_a_request_beyond_its_limit() {
    let begun = Arc::new(Semaphore::new(0));
    let counted = Arc::clone(&begun);
    let held = any(move || async move {
        counted.add_permits(1);
        std::future::pending::<()>().await;
    });
    let server = serve(routes().route("/held", held), ServerLimits::peer());
    let address = server.address.to_string();
    let connections_max = PIPE_REQUESTS_MAX + 1;
    let config = PeerConfig { pipes: true, connections_max, ..patient() };
    let (client, registry) = client_with(config);
    until_open(&client, &registry, &address).await;
    let callers: JoinSet<_> = (0..PIPE_REQUESTS_MAX)
        .map(|_| {
            let (client, address) = (client.clone(), address.clone());
            async move { client.call(request(&address, "/held")).await.map(drop) }
        })
        .collect();
    let all = u32::try_from(PIPE_REQUESTS_MAX).unwrap();
    let all = tokio::time::timeout(LIMIT, begun.acquire_many(all)).await;
    all.expect("as many as the limit are served").unwrap().forget();
    let refused = client.call(request(&address, "/echo")).await.unwrap();
    let problem = refused.into_success().unwrap_err();
    assert_eq!(problem.code(), ErrorCode::Overloaded);
    drop(callers);
    let has_room = async {
        while client.call(request(&address, "/echo")).await.unwrap().status != StatusCode::OK {}
    };
    tokio::time::timeout(LIMIT, has_room).await.expect("room again, as the others are gone");
}

/// The work for a caller who has given up ends.
#[tokio::test]
async fn a_caller_who_is_gone_is_not_served() {
    struct Guard(Arc<Semaphore>);
    impl Drop for Guard {
        fn drop(&mut self) {
            self.0.add_permits(1);
        }
    }
    let ended = Arc::new(Semaphore::new(0));
    let guarded = Arc::clone(&ended);
    let begun = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&begun);
    let router = Router::new().route(
        "/held",
        any(move || async move {
            let _guard = Guard(guarded);
            counted.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>().await;
        }),
    );
    let server = serve(routes().merge(router), ServerLimits::peer());
    let address = server.address.to_string();
    let (client, registry) = piping();
    until_open(&client, &registry, &address).await;
    let short = PeerRequest { timeout: Duration::from_millis(50), ..request(&address, "/held") };
    // A call whose time ends before the server looks at it begins no work.
    wait::eventually("a call has begun its work", async || {
        assert_eq!(client.call(short.clone()).await.unwrap_err(), PeerError::Deadline);
        begun.load(Ordering::Relaxed) > 0
    })
    .await;
    let ended = tokio::time::timeout(LIMIT, ended.acquire()).await;
    ended.expect("its work ends").unwrap().forget();
    assert!(client.call(request(&address, "/echo")).await.is_ok(), "the pipe stays");
}

/// A host that lost its power says nothing more on an open connection.
#[tokio::test]
async fn a_silent_pipe_is_left() {
    let address = odd_peer(|_, mut stream| async move {
        tokio::spawn(async move {
            while let head = read_some(&mut stream).await
                && !head.is_empty()
            {
                if head.contains("upgrade: atoll-pipe/1") {
                    let agreed = b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\n\
                        upgrade: atoll-pipe/1\r\n\r\n";
                    stream.write_all(agreed).await.unwrap();
                    let mut dropped = Vec::new();
                    stream.read_to_end(&mut dropped).await.ok();
                    return;
                }
                stream.write_all(OK).await.unwrap();
            }
        });
    })
    .await;
    let pipe_silence_max = Duration::from_millis(50);
    let (client, registry) = client_with(PeerConfig { pipes: true, pipe_silence_max, ..patient() });
    until_open(&client, &registry, &address).await;
    let short = PeerRequest { timeout: 2 * pipe_silence_max, ..request(&address, "/echo") };
    assert_eq!(client.call(short).await.unwrap_err(), PeerError::Deadline);
    assert_eq!(&client.call(request(&address, "/echo")).await.unwrap().body[..], b"ok");
}
