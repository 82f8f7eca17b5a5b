//! Connections to peers: TCP, with TLS if the cluster uses it. It is a trait, so that a simulated
//! network can replace it.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use dynamo_core::membership::messages::ring::HostAddresses;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::names::Names;
use crate::limits::{
    PEER_KEEPALIVE_IDLE, PEER_KEEPALIVE_INTERVAL, PEER_KEEPALIVE_PROBES, PEER_NAME_DELAY,
    PEER_UNACKNOWLEDGED_MAX,
};
use crate::metrics::PeerMetrics;
use crate::tls::Tls;

/// Makes connections to addresses.
pub trait Connector: Send + Sync + 'static {
    /// The stream that carries HTTP.
    type Stream: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static;

    /// Connects to `address` (`host:port`). Fails with [`io::ErrorKind::TimedOut`] unless the host has
    /// accepted the connection by `accepted_by`. The caller limits the time of the handshake.
    fn connect(
        &self,
        address: &str,
        accepted_by: Instant,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Tries these host addresses before looking up names.
    fn learn_hosts(&self, hosts: HostAddresses) {
        drop(hosts);
    }

    /// Looks up the name in `address` again, because another host has responded there.
    fn doubt_host(&self, address: &str) {
        let _ = address;
    }
}

/// TCP with `TCP_NODELAY` and keepalive probes. It first tries the last known address of a host, and
/// looks up its name if nobody answers there. Clones share the known addresses.
#[derive(Clone)]
pub struct TcpConnector {
    names: Arc<Names>,
    tls: Tls,
    is_for_long_polls: bool,
}

impl fmt::Debug for TcpConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpConnector").finish_non_exhaustive()
    }
}

impl TcpConnector {
    /// Connects over TLS if `tls` has it enabled for peers.
    pub fn new(tls: Tls, metrics: PeerMetrics) -> Self {
        Self { names: Arc::new(Names::new(metrics)), tls, is_for_long_polls: false }
    }

    /// As [`Self::new`], but also stores the addresses of names in `data_dir`. The next process can
    /// use them if it starts while the name service does not respond.
    pub fn remembering(tls: Tls, metrics: PeerMetrics, data_dir: &Path) -> Self {
        Self {
            names: Arc::new(Names::new(metrics).kept_in(data_dir)),
            tls,
            is_for_long_polls: false,
        }
    }

    /// The same connector for long polls. Its connections end if a request is not acknowledged in
    /// time. Others must not: a busy peer may leave a large body unread for longer.
    pub(super) fn for_long_polls(&self) -> Self {
        Self { is_for_long_polls: true, ..self.clone() }
    }

    async fn plain(&self, addresses: &[SocketAddr]) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(addresses).await?;
        stream.set_nodelay(true)?;
        let probes = TcpKeepalive::new()
            .with_time(PEER_KEEPALIVE_IDLE)
            .with_interval(PEER_KEEPALIVE_INTERVAL)
            .with_retries(PEER_KEEPALIVE_PROBES);
        let socket = SockRef::from(&stream);
        socket.set_tcp_keepalive(&probes)?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(self.is_for_long_polls.then_some(PEER_UNACKNOWLEDGED_MAX))?;
        Ok(stream)
    }

    async fn by_name(&self, address: &str, by: Instant) -> io::Result<TokioIo<PeerStream>> {
        let addresses = timeout_at(by, self.names.resolve(address)).await??;
        self.reach(&addresses, by).await
    }

    async fn reach(
        &self,
        addresses: &[SocketAddr],
        by: Instant,
    ) -> io::Result<TokioIo<PeerStream>> {
        let stream = timeout_at(by, self.plain(addresses)).await??;
        let Some((config, name)) = self.tls.client() else {
            return Ok(TokioIo::new(PeerStream::Clear(stream)));
        };
        let address = stream.peer_addr()?;
        let stream = match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => PeerStream::Tls(Box::new(stream)),
            Err(error) if self.tls.is_optional() => {
                if !is_no_tls(&error) {
                    tracing::warn!(%address, %error, "TLS with a peer failed; falling back to plaintext");
                }
                PeerStream::Clear(self.plain(&[address]).await?)
            }
            Err(error) => return Err(error),
        };
        Ok(TokioIo::new(stream))
    }
}

/// True if the other side does not speak TLS: it answers something else, or closes the connection.
fn is_no_tls(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    tls.is_none_or(|error| matches!(error, rustls::Error::InvalidMessage(_)))
}

impl Connector for TcpConnector {
    type Stream = TokioIo<PeerStream>;

    async fn connect(&self, address: &str, by: Instant) -> io::Result<Self::Stream> {
        let Some(known) = self.names.known(address) else { return self.by_name(address, by).await };
        let direct = async { self.reach(&[known], by).await.map(|stream| (stream, true)) };
        let named = async { self.by_name(address, by).await.map(|stream| (stream, false)) };
        let (stream, was_there) = first_success(direct, PEER_NAME_DELAY, named).await?;
        if !was_there {
            self.names.mark_stale(address);
        }
        Ok(stream)
    }

    fn learn_hosts(&self, hosts: HostAddresses) {
        for (host, ip) in hosts.host_addresses {
            self.names.found(&host, ip);
        }
    }

    fn doubt_host(&self, address: &str) {
        self.names.mark_stale(address);
    }
}

/// The first success of two attempts, or else the error of the one that ended last. `second` begins
/// if `first` fails, or has not ended after `delay`.
async fn first_success<T>(
    first: impl Future<Output = io::Result<T>>,
    delay: Duration,
    second: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let (mut first, mut second) = (pin!(first), pin!(second));
    match tokio::time::timeout(delay, &mut first).await {
        Ok(Ok(success)) => return Ok(success),
        Ok(Err(_)) => return second.await,
        Err(_) => {}
    }
    tokio::select! {
        ended = &mut first => if ended.is_ok() { ended } else { second.await },
        ended = &mut second => if ended.is_ok() { ended } else { first.await },
    }
}

/// A connection to a peer.
#[derive(Debug)]
pub enum PeerStream {
    /// Plain TCP.
    Clear(TcpStream),
    /// TLS over TCP.
    Tls(Box<TlsStream<TcpStream>>),
}

impl AsyncRead for PeerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Clear(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    #[derive(Debug, Clone, Copy)]
    enum Ends {
        AtOnce(bool),
        /// Once the other attempt has begun.
        Later(bool),
        Never,
    }

    async fn attempt(
        name: &'static str,
        ends: Ends,
        begun: &watch::Sender<u8>,
    ) -> io::Result<&'static str> {
        begun.send_modify(|count| *count += 1);
        let succeeds = match ends {
            Ends::AtOnce(succeeds) => succeeds,
            Ends::Later(succeeds) => {
                begun.subscribe().wait_for(|count| *count == 2).await.unwrap();
                tokio::task::yield_now().await;
                succeeds
            }
            Ends::Never => std::future::pending().await,
        };
        if succeeds { Ok(name) } else { Err(io::Error::other(name)) }
    }

    #[tokio::test]
    async fn the_second_attempt_starts_if_the_first_fails_or_is_slow() {
        use Ends::{AtOnce, Later, Never};
        let cases = [
            (AtOnce(true), Never, Ok("first")),
            (AtOnce(false), Later(true), Ok("second")),
            (AtOnce(false), AtOnce(false), Err("second")),
            (Never, AtOnce(true), Ok("second")),
            (Later(true), AtOnce(false), Ok("first")),
            (Later(true), Never, Ok("first")),
            (Later(false), AtOnce(false), Err("first")),
        ];
        for (first, second, expected) in cases {
            let begun = watch::Sender::new(0);
            let one = attempt("first", first, &begun);
            let other = attempt("second", second, &begun);
            let ended = first_success(one, Duration::from_millis(1), other).await;
            let ended = ended.map_err(|error| error.to_string());
            assert_eq!(ended, expected.map_err(str::to_owned), "{first:?}, {second:?}");
        }
    }
}
