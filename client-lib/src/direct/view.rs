//! The ring as this client last saw it. The client polls the routers in turn. The servers push nothing:
//! they keep no state for their clients, and each client costs them only the poll (paper section
//! 6.4). A sign of staleness causes an earlier poll.
//!
//! The routers of the ring's members are polled in addition to the configured ones. So a client
//! that was given one endpoint survives the loss of its host.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::messages::ring::{RING_PATH, RingSnapshot};
use http::header::ETAG;
use http::{Method, StatusCode};
use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify};

use crate::error::{Error, echo};
use crate::limits::{RING_REFRESH_PAUSE, TIMEOUT_DEFAULT};
use crate::transport::call::Caller;
use crate::transport::endpoints::Endpoints;
use crate::transport::exchange::{Kind, Request};
use crate::transport::http::Http;

/// A ring that was received.
#[derive(Debug, Clone)]
struct ReceivedRing {
    view: Arc<ClusterView>,
    etag: Option<String>,
}

/// The last poll, successful or not.
#[derive(Debug)]
struct Look {
    at: Instant,
    failure: Option<String>,
}

/// The latest ring, shared by all calls of a client.
#[derive(Debug)]
pub(super) struct RingView {
    /// The routers: the configured ones, and those of the ring.
    routers: Arc<Caller>,
    configured: Vec<Arc<str>>,
    /// The storage nodes, updated with the ring.
    nodes: Arc<Endpoints>,
    seen: RwLock<Option<ReceivedRing>>,
    /// Locked while polling, so that there is one poll at a time.
    looking: Mutex<Option<Look>>,
    wake: Arc<Notify>,
}

impl RingView {
    pub(super) fn new(routers: Arc<Caller>, nodes: Arc<Endpoints>) -> Self {
        let configured = routers.endpoints.bases();
        Self {
            routers,
            configured,
            nodes,
            seen: RwLock::new(None),
            looking: Mutex::new(None),
            wake: Arc::new(Notify::new()),
        }
    }

    /// Notifying this has the effect of [`Self::mark_stale`].
    pub(super) fn wake(&self) -> &Arc<Notify> {
        &self.wake
    }

    /// The ring. It is fetched now if it has never been seen.
    ///
    /// Fails with [`Error::NoRing`] if no router sends it.
    pub(super) async fn current(&self) -> Result<Arc<ClusterView>, Error> {
        if let Some(seen) = self.seen() {
            return Ok(seen.view);
        }
        self.look().await.map_err(Error::NoRing)?;
        self.seen()
            .map(|seen| seen.view)
            .ok_or_else(|| Error::NoRing("no router has responded yet".to_owned()))
    }

    /// Notes a sign that the ring is out of date: a refusal by a node that should have a replica, a
    /// member that does not respond, or an unknown node. The next poll happens at once.
    pub(super) fn mark_stale(&self) {
        self.wake.notify_one();
    }

    /// The base URL of a node's storage process.
    pub(super) fn storage_base(http: &Http, view: &ClusterView, node: NodeId) -> Option<Arc<str>> {
        view.node(node)?.addresses.storage.as_deref().map(|address| http.base_of(address))
    }

    fn seen(&self) -> Option<ReceivedRing> {
        self.seen.read().clone()
    }

    /// Fetches the ring of the next router. Concurrent polls are merged into one. A poll right
    /// after another does nothing and returns the same result.
    async fn look(&self) -> Result<(), String> {
        let mut last = self.looking.lock().await;
        if let Some(look) = last.as_ref().filter(|look| look.at.elapsed() < RING_REFRESH_PAUSE) {
            return look.failure.clone().map_or(Ok(()), Err);
        }
        let failure = self.fetch().await.err().map(|error| error.to_string());
        *last = Some(Look { at: Instant::now(), failure: failure.clone() });
        failure.map_or(Ok(()), Err)
    }

    async fn fetch(&self) -> Result<(), Error> {
        let before = self.seen();
        let mut request = Request::new(Method::GET, RING_PATH, Kind::Read);
        if let Some(etag) = before.as_ref().and_then(|seen| seen.etag.as_deref()) {
            request.header("if-none-match", etag)?;
        }
        let answer = self.routers.call(&request, self.routers.any(), TIMEOUT_DEFAULT).await?;
        match answer.status {
            StatusCode::NOT_MODIFIED => return Ok(()),
            StatusCode::OK => {}
            _ => return Err(Error::refused(&answer, Kind::Read)),
        }
        let unreadable = |reason: String| Error::NoRing(format!("unreadable ring: {reason}"));
        let snapshot: RingSnapshot = serde_json::from_slice(&answer.body)
            .map_err(|error| unreadable(format!("{error} in {}", echo(&answer.body))))?;
        let view =
            ClusterView::from_snapshot(snapshot).map_err(|error| unreadable(error.to_string()))?;
        if let Some(old) = &before {
            if old.view.cluster() != view.cluster() {
                return Err(Error::NoRing(
                    "a router now belongs to a different cluster".to_owned(),
                ));
            }
            // Ignore an older ring from a router that lags behind.
            if view.version().number < old.view.version().number {
                return Ok(());
            }
        }
        let etag = answer.text(ETAG.as_str()).map(str::to_owned);
        self.keep(ReceivedRing { view: Arc::new(view), etag });
        Ok(())
    }

    fn keep(&self, seen: ReceivedRing) {
        let version = seen.view.version();
        let view = &seen.view;
        let base = |node| Self::storage_base(&self.routers.http, view, node);
        self.nodes.replace(view.nodes().filter_map(|node| base(node.id)));
        // Only members, because each router that is asked receives the API key.
        let of_ring = view.members().filter_map(|node| node.addresses.router.as_deref());
        let of_ring = of_ring.map(|address| self.routers.http.base_of(address));
        let routers: BTreeSet<Arc<str>> = self.configured.iter().cloned().chain(of_ring).collect();
        self.routers.endpoints.replace(routers);
        *self.seen.write() = Some(seen);
        tracing::debug!(%version, "ring seen");
    }
}

/// Polls the ring every `interval`, and at once when woken, until the client is gone.
pub(super) async fn poll(view: Weak<RingView>, wake: Arc<Notify>, interval: Duration) {
    let mut pause = Duration::ZERO;
    loop {
        let woken = tokio::select! {
            () = tokio::time::sleep(pause) => false,
            () = wake.notified() => true,
        };
        if woken {
            tokio::time::sleep(RING_REFRESH_PAUSE).await;
        }
        let Some(strong) = view.upgrade() else { return };
        if let Err(error) = strong.look().await {
            tracing::warn!(%error, "the ring could not be refreshed; the last one stays in use");
        }
        pause = interval;
    }
}

#[cfg(test)]
mod tests {

    use std::sync::atomic::{AtomicU64, Ordering};

    use axum::routing::get;
    use axum::{Json, Router};
    use dynamo_core::id::ClusterId;

    use dynamo_core::ring::{Partitions, RingVersion};

    use super::*;

    fn ring(number: u64) -> RingSnapshot {
        RingSnapshot::empty(
            ClusterId(1),
            RingVersion { number, hash: number },
            Partitions::new(8).unwrap(),
        )
    }

    #[tokio::test]
    async fn new_ring_is_found_by_polling_until_the_client_is_dropped() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base: Arc<str> = format!("http://{}", listener.local_addr().unwrap()).into();
        let looks = AtomicU64::new(0);
        let look =
            move || std::future::ready(Json(ring(1 + looks.fetch_add(1, Ordering::Relaxed))));
        let look = Arc::new(look);
        let app = Router::new().route(RING_PATH, get(move || look()));
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });

        let http = Http::new(None, None, false).unwrap();
        let routers = Caller::new(http, Arc::new(Endpoints::new([base])));
        let view = Arc::new(RingView::new(Arc::new(routers), Arc::default()));
        let interval = Duration::from_millis(1);
        let polling = tokio::spawn(poll(Arc::downgrade(&view), Arc::clone(view.wake()), interval));
        let third = async {
            while view.seen().is_none_or(|seen| seen.view.version().number < 3) {
                tokio::time::sleep(interval).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), third).await.expect("three looks");
        drop(view);
        tokio::time::timeout(Duration::from_secs(60), polling).await.expect("an end").unwrap();
    }
}
