//! The accept loop of every listener. It limits connections in total and per address, performs the
//! TLS handshake, and stops in an orderly way.
//!
//! Invariant: after [`Acceptor::run`] returns, no task of a connection is left.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use prometheus::IntGauge;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::over_limit::Refusal;
pub(crate) use super::slots::Slots;
use super::slots::{Exceeded, Slot};
use crate::limits::{ACCEPT_RETRY, LISTEN_BACKLOG, SILENCE_BEFORE_PROBES};
use crate::metrics::ServerMetrics;
use crate::shutdown::Shutdown;
use crate::tls::{Handshakes, Opened};

/// A listening socket that is bound but not served yet, so that its port is known before it is
/// announced.
#[derive(Debug)]
pub struct BoundListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl BoundListener {
    /// Binds `address`; port 0 takes a free one. `[::]` means all addresses of both IP versions,
    /// also on a host that lacks one. Must be called inside the runtime.
    ///
    /// Fails if the address is in use or does not belong to this host.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let domain = socket2::Domain::for_address(address);
        let is_dual_stack = address.is_ipv6() && address.ip().is_unspecified();
        let socket = match socket2::Socket::new(domain, socket2::Type::STREAM, None) {
            Err(_) if is_dual_stack => return Self::bind(([0; 4], address.port()).into()),
            socket => socket?,
        };
        if is_dual_stack {
            socket.set_only_v6(false)?;
        }
        // A restarted process must get its port back while old connections are in TIME_WAIT.
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(LISTEN_BACKLOG)?;
        let listener = TcpListener::from_std(socket.into())?;
        let address = listener.local_addr()?;
        Ok(Self { listener, address })
    }

    /// The address that was actually bound.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Lets the system find out if the client of a silent connection is gone. Accepted sockets
    /// inherit it.
    pub(crate) fn probe_silent_clients(&self) -> io::Result<()> {
        let probes = TcpKeepalive::new().with_time(SILENCE_BEFORE_PROBES);
        SockRef::from(&self.listener).set_tcp_keepalive(&probes)
    }
}

/// The result of stopping a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainReport {
    /// Connections that were aborted because they did not end in time.
    pub aborted: usize,
}

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The address at which a client has reached a listener.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The server name of the TLS handshake, or else the local IP address.
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    fn of(opened: &Opened) -> Self {
        let (socket, name) = match opened {
            Opened::Tls(stream, _) => (stream.get_ref().0, stream.get_ref().1.server_name()),
            Opened::Clear(socket) => (socket, None),
        };
        // This fails only for a socket that is no longer usable.
        let Ok(local) = socket.local_addr() else { return Self::default() };
        let host = name.map_or_else(|| local.ip().to_canonical().to_string(), str::to_owned);
        Self { host, port: local.port() }
    }
}

/// A protocol other than HTTP.
pub trait Protocol: std::fmt::Debug + Send + Sync {
    /// The response to a connection beyond the limit.
    fn full(&self) -> &'static [u8];

    /// Runs one connection to its end. It must end soon after the process is asked to stop.
    fn speak(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        client: SocketAddr,
        dialed: Endpoint,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// Accepts the connections of one listener.
#[derive(Debug, Clone)]
pub(crate) struct Acceptor {
    pub(crate) slots: Slots,
    pub(crate) metrics: ServerMetrics,
    pub(crate) handshakes: Option<Handshakes>,
}

impl Acceptor {
    /// Serves `protocol` as [`Self::run`] does. A panic ends its connection, and is counted.
    pub(crate) async fn serve(
        self,
        listener: BoundListener,
        protocol: Arc<dyn Protocol>,
        shutdown: Shutdown,
        drain: Duration,
    ) -> DrainReport {
        let refusal = Refusal::Fixed(protocol.full());
        let panics = self.metrics.panics.clone();
        let speak = move |opened, client, slot: Slot| {
            let dialed = Endpoint::of(&opened);
            let mut speech = match opened {
                Opened::Tls(stream, _) => protocol.speak(stream, client, dialed),
                Opened::Clear(stream) => protocol.speak(Box::new(stream), client, dialed),
            };
            poll_fn(move |cx| {
                // It is never offered: such clients expect an idle connection to stay open.
                let _held = &slot;
                catch_unwind(AssertUnwindSafe(|| speech.as_mut().poll(cx))).unwrap_or_else(|_| {
                    panics.inc();
                    tracing::error!(%client, "a connection panicked");
                    Poll::Ready(())
                })
            })
        };
        self.run(listener, refusal, speak, shutdown, drain).await
    }

    /// Gives each connection to `speak` until `shutdown` is requested, and `refusal` to those
    /// beyond a limit. Then it waits up to `drain` for their end, and aborts the rest.
    pub(super) async fn run<F: Future<Output = ()> + Send + 'static>(
        self,
        listener: BoundListener,
        refusal: Refusal,
        speak: impl FnOnce(Opened, SocketAddr, Slot) -> F + Clone + Send + 'static,
        shutdown: Shutdown,
        drain: Duration,
    ) -> DrainReport {
        let tasks = TaskTracker::new();
        let abort = CancellationToken::new();
        let refusing =
            Self { handshakes: self.handshakes.as_ref().map(Handshakes::apart), ..self.clone() };
        while let Some(accepted) = shutdown.unless_requested(listener.listener.accept()).await {
            match accepted {
                Ok((stream, client)) => {
                    // A listener on `[::]` sees IPv4 clients at mapped addresses.
                    let client = SocketAddr::new(client.ip().to_canonical(), client.port());
                    let slot = match self.slots.take(client.ip()).await {
                        Ok(slot) => slot,
                        Err(exceeded) => {
                            if let Some(task) = refusing.refuse(stream, client, refusal, exceeded) {
                                let shutdown = shutdown.clone();
                                tasks.spawn(async move { shutdown.unless_requested(task).await });
                            }
                            continue;
                        }
                    };
                    self.metrics.accepted.inc();
                    let connection = self.clone().connection(
                        stream,
                        client,
                        slot,
                        speak.clone(),
                        shutdown.clone(),
                    );
                    let abort = abort.clone();
                    tasks.spawn(async move {
                        tokio::select! {
                            biased;
                            () = connection => {}
                            () = abort.cancelled() => {}
                        }
                    });
                }
                Err(error) => {
                    self.metrics.accept_errors.inc();
                    tracing::warn!(%error, "accept failed");
                    if shutdown.unless_requested(tokio::time::sleep(ACCEPT_RETRY)).await.is_none() {
                        break;
                    }
                }
            }
        }
        drop(listener);
        tasks.close();
        if tokio::time::timeout(drain, tasks.wait()).await.is_ok() {
            return DrainReport { aborted: 0 };
        }
        let aborted = tasks.len();
        tracing::warn!(connections = aborted, "connections did not end in time");
        abort.cancel();
        tasks.wait().await;
        DrainReport { aborted }
    }

    /// Runs one connection to its end.
    async fn connection<F: Future<Output = ()>>(
        self,
        stream: TcpStream,
        client: SocketAddr,
        slot: Slot,
        speak: impl FnOnce(Opened, SocketAddr, Slot) -> F,
        shutdown: Shutdown,
    ) {
        let _open = OpenConnection::enter(&self.metrics.open);
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "the client left before it was served");
            return;
        }
        let opened = match &self.handshakes {
            Some(handshakes) => {
                shutdown.unless_requested(handshakes.perform(stream, client)).await.flatten()
            }
            None => Some(Opened::Clear(stream)),
        };
        if let Some(opened) = opened {
            speak(opened, client, slot).await;
        }
    }

    /// Returns the task that delivers `refusal`. If there are too many such tasks, the connection
    /// gets only what its socket takes at once.
    fn refuse(
        &self,
        stream: TcpStream,
        client: SocketAddr,
        refusal: Refusal,
        exceeded: Exceeded,
    ) -> Option<impl Future<Output = ()> + use<>> {
        self.metrics.over_cap.inc();
        let Some(slot) = self.slots.take_for_refusal() else {
            if self.handshakes.is_none()
                && let Err(error) = SockRef::from(&stream).send(&refusal.bytes(exceeded, b""))
            {
                tracing::debug!(%error, "a refused client did not read its response");
            }
            return None;
        };
        let handshakes = self.handshakes.clone();
        Some(async move {
            let opened = match handshakes {
                Some(handshakes) => handshakes.perform(stream, client).await,
                None => Some(Opened::Clear(stream)),
            };
            match opened {
                Some(Opened::Tls(stream, _)) => refusal.deliver(stream, exceeded).await,
                Some(Opened::Clear(stream)) => refusal.deliver(Box::new(stream), exceeded).await,
                None => {}
            }
            drop(slot);
        })
    }
}

/// Counts a connection as open until dropped.
#[derive(Debug)]
pub struct OpenConnection<'a>(&'a IntGauge);

impl<'a> OpenConnection<'a> {
    pub fn enter(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[derive(Debug)]
    struct Broken;

    impl Protocol for Broken {
        fn full(&self) -> &'static [u8] {
            b""
        }

        fn speak(
            self: Arc<Self>,
            _: Box<dyn Stream>,
            _: SocketAddr,
            _: Endpoint,
        ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            Box::pin(async { panic!("on purpose") })
        }
    }

    #[tokio::test]
    async fn a_panic_of_another_protocol_is_counted() {
        let metrics = ServerMetrics::register(&prometheus::Registry::new(), "other").unwrap();
        let panics = metrics.panics.clone();
        let acceptor = Acceptor { slots: Slots::new(8, 8), metrics, handshakes: None };
        let listener = BoundListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (address, shutdown) = (listener.local_addr(), Shutdown::new());
        let drain = Duration::from_secs(60);
        let server =
            tokio::spawn(acceptor.serve(listener, Arc::new(Broken), shutdown.clone(), drain));

        let mut client = TcpStream::connect(address).await.unwrap();
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        shutdown.request();
        assert_eq!(server.await.unwrap(), DrainReport { aborted: 0 });
        assert_eq!(panics.get(), 1);
    }
}
