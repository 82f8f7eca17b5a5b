//! Calls to a peer whose kernel accepts connections while its process gets no CPU time.

use dynamo_core::id::{Incarnation, NodeId};
use service_kit::launch::ServiceContext;
use service_kit::limits::PEER_CONNECT_TIMEOUT;
use service_kit::peer::{
    NotSentReason, PeerClient, PeerError, PeerIdentity, PeerRequest, ProcessRole,
};
use service_kit::shutdown::Shutdown;
use service_kit::tls::authority::Authority;
use service_kit::tls::config::Callers;
use test_support::wait::{self, LIMIT};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::{DAY, Files, Served};
use crate::launch::Settings;
use crate::peer::odd_peer;

struct BusyPeer {
    address: String,
    /// Nothing reaches the peer until this is true.
    runs: watch::Sender<bool>,
    caller: PeerClient,
    _files: Files,
}

impl BusyPeer {
    async fn start() -> Self {
        let ca = Authority::new("ours", DAY).unwrap();
        let files = Files::new(&ca, &ca.issue(&["atoll"], DAY).unwrap());
        let served = Served::start(files.config(), Callers::Peers).address;
        let (runs, is_running) = watch::channel(false);
        let address = odd_peer(move |_, mut stream| {
            let mut is_running = is_running.clone();
            async move {
                is_running.wait_for(|runs| *runs).await.unwrap();
                let mut peer = TcpStream::connect(served).await.unwrap();
                tokio::io::copy_bidirectional(&mut stream, &mut peer).await.ok();
            }
        })
        .await;
        let settings = Settings::secured(files.config(), Callers::Peers);
        let context = ServiceContext::new("caller", settings, Shutdown::new()).unwrap();
        let identity = PeerIdentity::new(NodeId(2), Incarnation(1), ProcessRole::Storage, None);
        Self { address, runs, caller: context.peer_client(identity), _files: files }
    }
}

#[tokio::test]
async fn a_handshake_may_take_longer_than_the_connect_timeout() {
    let peer = BusyPeer::start().await;
    let call = peer.caller.call(PeerRequest::get(&peer.address, "/peer", LIMIT));
    let pause = async {
        tokio::time::sleep(2 * PEER_CONNECT_TIMEOUT).await;
        peer.runs.send_replace(true);
    };
    let (response, ()) = tokio::join!(call, pause);
    assert_eq!(response.unwrap().body, "peer");
}

#[tokio::test]
async fn one_handshake_continues_after_its_call_has_given_up() {
    let peer = BusyPeer::start().await;
    let probe = PeerRequest::get(&peer.address, "/peer", PEER_CONNECT_TIMEOUT / 5);
    let change = PeerRequest { timeout: LIMIT, fails_over: true, ..probe.clone() };
    for request in [probe, change] {
        let error = peer.caller.call(request).await.unwrap_err();
        assert_eq!(error, PeerError::NotSent(NotSentReason::ConnectTimeout));
    }
    peer.runs.send_replace(true);
    let is_kept = async || peer.caller.idle_connections(&peer.address) == 1;
    wait::eventually("the connection is in the pool", is_kept).await;
    let response = peer.caller.call(PeerRequest::get(&peer.address, "/peer", LIMIT)).await;
    assert_eq!(response.unwrap().body, "peer");
    assert_eq!(peer.caller.idle_connections(&peer.address), 1);
}
