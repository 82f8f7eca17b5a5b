//! Proxies and firewalls between peers.

use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::PeerError;
use tokio::io::AsyncWriteExt;

use crate::peer::{client_with, odd_peer, patient, read_some, request};

/// A peer that gives this answer, with a request id as proxies add it too.
async fn answering(status: u16, body: Vec<u8>) -> String {
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status} No\r\nx-request-id: 1\r\ncontent-length: {length}\r\n\r\n");
    let answer = [head.into_bytes(), body].concat();
    odd_peer(move |_, mut stream| {
        let answer = answer.clone();
        async move {
            read_some(&mut stream).await;
            stream.write_all(&answer).await.unwrap();
        }
    })
    .await
}

#[tokio::test]
async fn the_refusal_of_a_proxy_is_no_answer() {
    let (client, _) = client_with(patient());
    let refusals = [
        (503, "upstream connect error or disconnect/reset before headers"),
        (502, "<html>Bad Gateway</html>"),
        (504, ""),
        (404, ""),
        (403, r#"{"status":403,"title":"denied"}"#),
    ];
    for (status, body) in refusals {
        let address = answering(status, body.into()).await;
        let error = client.call(request(&address, "/")).await.unwrap_err();
        assert!(matches!(error, PeerError::Unknown(_)), "{status}: {error}");
        assert_eq!(error.outcome(), Outcome::Unknown);
    }
    let address = answering(503, Problem::new(ErrorCode::NotReady, "starts").to_json()).await;
    let own = client.call(request(&address, "/")).await.unwrap();
    assert_eq!(own.into_success().unwrap_err().code(), ErrorCode::NotReady);
}

/// Keeps a connection open and drops all its packets, like a firewall that has forgotten it.
#[cfg(target_os = "linux")]
fn forget(stream: tokio::net::TcpStream) {
    use socket2::{SockFilter, SockRef};

    // The program "return 0". Some kernels require root for it. A socket on a missing interface is
    // silent too, until the next packet gets a reset.
    let socket = SockRef::from(&stream);
    socket
        .attach_filter(&[SockFilter::new(6, 0, 0, 0)])
        .or_else(|_| socket.bind_device_by_index_v4(std::num::NonZero::new(1 << 30)))
        .unwrap();
    tokio::spawn(async move {
        std::future::pending::<()>().await;
        drop(stream);
    });
}

/// The first connection is forgotten after its first answer, or while its second request waits.
#[cfg(target_os = "linux")]
async fn check_forgotten(while_waiting: bool) {
    let (forgotten, mut is_forgotten) = tokio::sync::watch::channel(false);
    let address = odd_peer(move |number, mut stream| {
        let forgotten = forgotten.clone();
        async move {
            read_some(&mut stream).await;
            stream.write_all(crate::peer::OK).await.unwrap();
            if number == 0 {
                if while_waiting {
                    read_some(&mut stream).await;
                }
                forget(stream);
                forgotten.send_replace(true);
            }
        }
    })
    .await;
    let client = client_with(patient()).0.for_long_polls(4);
    client.call(request(&address, "/")).await.unwrap();
    is_forgotten.wait_for(|is| *is || while_waiting).await.unwrap();
    let answer = client.call(request(&address, "/")).await.unwrap();
    assert_eq!(answer.body, "ok");
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn a_long_poll_leaves_a_forgotten_connection() {
    tokio::join!(check_forgotten(false), check_forgotten(true));
}
