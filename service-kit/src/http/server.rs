//! Serves an axum router over HTTP/1.1, with every bound that `axum::serve` leaves open: time for a
//! head, idle time, requests and lifetime of a connection, and size of a head.
//!
//! Invariants: there is no HTTP/2. At most one request of a connection runs at a time.
//!
//! Not here: the number of connections, and their handshakes ([`super::accept`]).

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::FutureExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use super::accept::Acceptor;
pub use super::accept::{BoundListener, DrainReport};
use super::activity::{Activity, DueAction, PhaseLimits};
use super::connection::ConnectionIo;
use super::hosts::ServedHosts;
use super::origins::Origins;
use super::over_limit::Refusal;
use super::routes::Routes;
use super::service::{ConnectionContext, Way};
use super::slots::{Claim, Slot, Slots};
use crate::limits::{
    CLIENT_CONNECTION_LIFETIME, CLIENT_REQUESTS_PER_CONNECTION_MAX, CONNECTIONS_MAX,
    CONNECTIONS_PER_IP_MAX, HEAD_BYTES_MAX, HEADER_READ_TIMEOUT, KEEP_ALIVE_IDLE,
    LAST_REQUEST_GRACE, PEER_HEAD_BYTES_MAX, PEER_REQUESTS_PER_CONNECTION_MAX,
};
pub use crate::metrics::ServerMetrics;
use crate::pipe;
use crate::rng::{OsEntropy, jittered};
use crate::shutdown::Shutdown;
use crate::time::Clock;
use crate::tls::{Handshakes, Opened, PeerCertificate};

/// Share by which the lifetime of connections varies, in percent.
const LIFETIME_JITTER_PERCENT: u32 = 20;

/// Bounds of one listener. The reasons are with the constants in [`crate::limits`].
#[derive(Debug, Clone)]
pub struct ServerLimits {
    /// Limit of concurrent connections.
    pub connections_max: usize,
    /// Limit of concurrent connections of one address; loopback is exempt.
    pub connections_per_ip_max: usize,
    /// Time for a request head.
    pub header_read_timeout: Duration,
    /// Time an idle connection is kept.
    pub keep_alive_idle: Duration,
    /// Bytes of a request head; also what one connection buffers.
    pub head_bytes_max: usize,
    pub requests_per_connection_max: u64,
    /// Lifetime of a connection, shortened at random; `None` for no limit.
    pub connection_lifetime: Option<Duration>,
    /// True if a connection may become a pipe.
    pub pipes: bool,
    /// Foreign origins whose web pages are served.
    pub origins: Origins,
    /// The values of `Host` that are served.
    pub hosts: ServedHosts,
}

impl ServerLimits {
    /// The limits for a listener of clients.
    pub fn client() -> Self {
        Self {
            connections_max: CONNECTIONS_MAX,
            connections_per_ip_max: CONNECTIONS_PER_IP_MAX,
            header_read_timeout: HEADER_READ_TIMEOUT,
            keep_alive_idle: KEEP_ALIVE_IDLE,
            head_bytes_max: HEAD_BYTES_MAX,
            requests_per_connection_max: CLIENT_REQUESTS_PER_CONNECTION_MAX,
            connection_lifetime: Some(CLIENT_CONNECTION_LIFETIME),
            pipes: false,
            origins: Origins::default(),
            hosts: ServedHosts::All,
        }
    }

    /// The limits for a listener of peers: few, long-lived connections from few addresses.
    pub fn peer() -> Self {
        Self {
            connections_per_ip_max: CONNECTIONS_MAX,
            head_bytes_max: PEER_HEAD_BYTES_MAX,
            requests_per_connection_max: PEER_REQUESTS_PER_CONNECTION_MAX,
            connection_lifetime: None,
            pipes: true,
            ..Self::client()
        }
    }

    /// The limits for the metrics and health listener.
    pub fn admin() -> Self {
        Self { connections_max: CONNECTIONS_PER_IP_MAX, ..Self::client() }
    }
}

/// Serves one router on one listener.
#[derive(Debug, Clone)]
pub struct HttpServer {
    limits: ServerLimits,
    acceptor: Acceptor,
    clock: Clock,
}

impl HttpServer {
    /// A server with these bounds.
    pub fn new(limits: ServerLimits, metrics: ServerMetrics, clock: Clock) -> Self {
        let slots = Slots::new(limits.connections_max, limits.connections_per_ip_max);
        Self { limits, acceptor: Acceptor { slots, metrics, handshakes: None }, clock }
    }

    /// The same server, with TLS on its listener.
    pub(crate) fn secured_by(mut self, handshakes: Option<Handshakes>) -> Self {
        self.acceptor.handshakes = handshakes;
        self
    }

    /// The slots of its connections, for a listener that shares them.
    pub(crate) fn slots(&self) -> Slots {
        self.acceptor.slots.clone()
    }

    /// Serves until `shutdown` is requested. Then it stops accepting. For up to `drain` it answers
    /// requests in flight, and the next one of each connection, with `Connection: close`. Then it
    /// aborts the rest.
    ///
    /// Boxed, so that the server is compiled here once, and not again in each service.
    pub fn serve(
        self,
        listener: BoundListener,
        routes: impl Into<Routes>,
        shutdown: Shutdown,
        drain: Duration,
    ) -> std::pin::Pin<Box<dyn Future<Output = DrainReport> + Send>> {
        self.serve_routes(listener, routes.into(), shutdown, drain)
    }

    fn serve_routes(
        self,
        listener: BoundListener,
        routes: Routes,
        shutdown: Shutdown,
        drain: Duration,
    ) -> std::pin::Pin<Box<dyn Future<Output = DrainReport> + Send>> {
        // Done once here instead of once per request.
        let routes = Arc::new(Routes { router: routes.router.with_state(()), ..routes });
        let (acceptor, stop) = (self.acceptor.clone(), shutdown.clone());
        let speak = move |opened, client, slot| async move {
            match opened {
                Opened::Tls(stream, peer) => {
                    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
                    let tls = self.acceptor.handshakes.as_ref().map(Handshakes::tls);
                    let is_peer = peer.is_some();
                    tokio::select! {
                        biased;
                        () = self.speak(stream, client, slot, peer, routes, stop) => {}
                        () = tls.unwrap_or_default().until_distrusted(chain), if is_peer => {
                            tracing::warn!(%client, "closed a connection whose certificate is no longer trusted");
                        }
                    }
                }
                Opened::Clear(stream) => self.speak(stream, client, slot, None, routes, stop).await,
            }
        };
        Box::pin(acceptor.run(listener, Refusal::Http, speak, shutdown, drain))
    }

    /// Speaks HTTP over a stream until the connection ends.
    async fn speak<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        stream: S,
        client: SocketAddr,
        mut slot: Slot,
        peer: Option<PeerCertificate>,
        routes: Arc<Routes>,
        shutdown: Shutdown,
    ) {
        let activity = Activity::new(self.clock.clone());
        let metrics = self.acceptor.metrics.clone();
        let way = Arc::new(Way { routes, metrics, client, peer });
        let context = Arc::new(ConnectionContext {
            way: Arc::clone(&way),
            activity: Arc::clone(&activity),
            requests: AtomicU64::new(0),
            requests_max: self.limits.requests_per_connection_max,
            origins: self.limits.origins.clone(),
            hosts: self.limits.hosts.clone(),
            pipe: self.limits.pipes.then(Mutex::default),
        });
        let served = Arc::clone(&context);
        let service = service_fn(move |request| {
            let context = Arc::clone(&served);
            async move { Ok::<_, std::convert::Infallible>(context.handle(request).await) }
        });
        let io = TokioIo::new(ConnectionIo::new(stream, Arc::clone(&activity)));
        let mut builder = http1::Builder::new();
        // `watch` below limits the time for heads and the idle time separately; hyper has one timer
        // for both.
        builder.header_read_timeout(None).max_buf_size(self.limits.head_bytes_max);
        if !self.limits.pipes {
            let connection = pin!(builder.serve_connection(io, service));
            return self.watch(connection, &mut slot, &activity, &shutdown).await;
        }
        let connection = pin!(builder.serve_connection(io, service).with_upgrades());
        self.watch(connection, &mut slot, &activity, &shutdown).await;
        let pipe = context.pipe.as_ref().and_then(|pipe| pipe.lock().take());
        let Some(pipe) = pipe else { return };
        // Ready now; an error if the connection ended before its response was written.
        let Ok(Ok(upgraded)) = pipe.await.map(Upgraded::downcast::<TokioIo<ConnectionIo<S>>>)
        else {
            return;
        };
        let stream = (upgraded.io.into_inner().into_stream(), upgraded.read_buf);
        pipe::serve(stream, way, &shutdown, self.limits.keep_alive_idle).await;
    }

    /// Drives a connection and enforces its limits.
    async fn watch<C: Drain>(
        &self,
        mut connection: std::pin::Pin<&mut C>,
        slot: &mut Slot,
        activity: &Arc<Activity>,
        shutdown: &Shutdown,
    ) {
        let limits = PhaseLimits {
            head: self.limits.header_read_timeout,
            idle: self.limits.keep_alive_idle,
        };
        let mut end_of_life = self.limits.connection_lifetime.map(|life| {
            self.clock.deadline(jittered(life, LIFETIME_JITTER_PERCENT, &mut OsEntropy))
        });
        let mut draining = false;
        let mut timer = pin!(tokio::time::sleep(limits.head));
        let mut stop = pin!(shutdown.requested());
        let mut claimed = slot.offer(activity);
        loop {
            tokio::select! {
                biased;
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        tracing::debug!(%error, "connection ended");
                    }
                    return;
                }
                claim = &mut claimed => {
                    if let (Ok(claim), Some(_)) = (claim, activity.evictable_for()) {
                        return connection.evict(slot, claim);
                    }
                    claimed = slot.offer(activity);
                }
                () = &mut stop, if !draining => {
                    draining = true;
                    activity.end_soon();
                    // A connection that has been quiet for that long will hardly send a request
                    // right now.
                    let grace = LAST_REQUEST_GRACE.saturating_sub(activity.quiet());
                    timer.as_mut().reset(tokio::time::Instant::now() + grace);
                }
                () = &mut timer => {
                    if draining {
                        connection.as_mut().drain();
                    }
                    let wait = match activity.verdict(limits) {
                        DueAction::Wait(wait) => wait,
                        DueAction::CloseGently => {
                            connection.as_mut().drain();
                            limits.head
                        }
                        DueAction::Drop => {
                            self.acceptor.metrics.dropped.inc();
                            return;
                        }
                    };
                    if end_of_life.is_some_and(|end| self.clock.remaining(end).is_zero()) {
                        end_of_life = None;
                        activity.end_soon();
                    }
                    timer.as_mut().reset(tokio::time::Instant::now() + wait);
                }
            }
        }
    }
}

/// A connection that can be asked to end after the request in flight.
trait Drain: Future<Output = hyper::Result<()>> {
    fn drain(self: std::pin::Pin<&mut Self>);

    /// Ends an idle connection for the sake of `claim`. It does not wait for the client to take the
    /// closing message of TLS.
    fn evict(mut self: std::pin::Pin<&mut Self>, slot: &mut Slot, claim: Claim) {
        tracing::debug!("an idle connection makes room for a new one");
        self.as_mut().drain();
        drop(self.now_or_never());
        slot.grant(claim);
    }
}

impl<I, B, S> Drain for http1::Connection<I, S>
where
    S: hyper::service::HttpService<hyper::body::Incoming, ResBody = B>,
    S::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    I: hyper::rt::Read + hyper::rt::Write + Unpin,
    B: hyper::body::Body + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    fn drain(self: std::pin::Pin<&mut Self>) {
        self.graceful_shutdown();
    }
}

impl<I, B, S> Drain for http1::UpgradeableConnection<I, S>
where
    S: hyper::service::HttpService<hyper::body::Incoming, ResBody = B>,
    S::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    I: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
    B: hyper::body::Body + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    fn drain(self: std::pin::Pin<&mut Self>) {
        self.graceful_shutdown();
    }
}
