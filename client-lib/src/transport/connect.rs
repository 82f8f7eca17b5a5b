//! Opens HTTP/1.1 connections. It ignores proxies of the environment, which do not belong between a
//! store and its clients.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use http::uri::Scheme;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::limits::{
    CONNECT_TIMEOUT, KEEPALIVE_PROBES, KEEPALIVE_TIME, TCP_TIME, UNACKNOWLEDGED_MAX,
    WATCH_PROBE_IDLE, WATCH_PROBE_INTERVAL, WATCH_UNACKNOWLEDGED_MAX,
};
use crate::transport::addresses::{Addresses, Found};

/// An open connection. Dropping it closes the socket.
pub(super) type Connection = http1::SendRequest<Full<Bytes>>;

pub(super) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The kernel probes the connections of watches sooner, as silence is no sign of a failure there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Requests,
    Watches,
}

pub(super) struct Connector {
    pub(super) addresses: Addresses,
    /// `None` if no endpoint uses TLS.
    pub(super) tls: Option<TlsConnector>,
}

impl Connector {
    /// A new connection to the host of `url`, for a call that has `remaining` time. It fails within
    /// that time, so that the call knows that it has sent nothing.
    pub(super) async fn connect(
        &self,
        url: &Uri,
        usage: Usage,
        remaining: Duration,
    ) -> Result<Connection, Cause> {
        let limit = (remaining / 2).max(CONNECT_TIMEOUT).min(remaining);
        let per_address = (remaining / 8).clamp(*TCP_TIME.start(), *TCP_TIME.end());
        match tokio::time::timeout(limit, self.open(url, usage, per_address)).await {
            Ok(result) => result,
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
        }
    }

    async fn open(
        &self,
        url: &Uri,
        usage: Usage,
        per_address: Duration,
    ) -> Result<Connection, Cause> {
        let mut tcp = tcp(self.addresses.look_up(host(url)).await?, usage, per_address);
        std::future::poll_fn(|cx| tcp.poll_ready(cx)).await?;
        let stream = tcp.call(url.clone()).await?.into_inner();
        if url.scheme() == Some(&Scheme::HTTP) {
            return start_http(stream).await;
        }
        let tls = self.tls.as_ref().ok_or("TLS is not configured")?;
        let name = ServerName::try_from(host(url).to_owned())?;
        start_http(tls.connect(name, stream).await?).await
    }
}

/// The name or IP address in `url`, without the brackets of IPv6.
pub(crate) fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn tcp(found: Found, usage: Usage, per_address: Duration) -> HttpConnector<Found> {
    #[cfg_attr(not(target_os = "linux"), expect(unused))]
    let (probe_idle, probe_interval, unacknowledged_max) = match usage {
        Usage::Requests => (KEEPALIVE_TIME, KEEPALIVE_TIME, UNACKNOWLEDGED_MAX),
        Usage::Watches => (WATCH_PROBE_IDLE, WATCH_PROBE_INTERVAL, WATCH_UNACKNOWLEDGED_MAX),
    };
    let count = u32::try_from(found.0.len()).unwrap_or(u32::MAX);
    let mut tcp = HttpConnector::new_with_resolver(found);
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    // hyper divides this time among the addresses.
    tcp.set_connect_timeout(Some(per_address * count));
    tcp.set_keepalive(Some(probe_idle));
    tcp.set_keepalive_interval(Some(probe_interval));
    tcp.set_keepalive_retries(Some(KEEPALIVE_PROBES));
    #[cfg(target_os = "linux")]
    tcp.set_tcp_user_timeout(Some(unacknowledged_max));
    tcp
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Connection, Cause> {
    let (connection, io) = http1::handshake(TokioIo::new(stream)).await?;
    // The request in flight gets the error of this task.
    tokio::spawn(io);
    Ok(connection)
}
