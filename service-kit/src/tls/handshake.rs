//! The handshakes of accepted connections. Their number and time are limited. They are counted by
//! result, and failures are logged from time to time.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dynamo_core::time::Mono;
use parking_lot::Mutex;
use prometheus::Registry;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{PeerCertificate, Tls};
use crate::limits::{TLS_FAILURES_LOG_INTERVAL, TLS_HANDSHAKE_TIMEOUT, TLS_HANDSHAKES_MAX};
use crate::metrics::{HandshakeMetrics, MetricsError};
use crate::time::Clock;

/// Reason for a failed handshake; a word for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    TooMany,
    Timeout,
    Left,
    NotTls,
    Version,
    NoCertificate,
    Expired,
    Certificate,
    Refused,
    Other,
}

impl Failure {
    const ALL: [Self; 10] = [
        Self::TooMany,
        Self::Timeout,
        Self::Left,
        Self::NotTls,
        Self::Version,
        Self::NoCertificate,
        Self::Expired,
        Self::Certificate,
        Self::Refused,
        Self::Other,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::TooMany => "too_many",
            Self::Timeout => "timeout",
            Self::Left => "left",
            Self::NotTls => "not_tls",
            Self::Version => "version",
            Self::NoCertificate => "no_certificate",
            Self::Expired => "expired",
            Self::Certificate => "certificate",
            Self::Refused => "refused",
            Self::Other => "other",
        }
    }

    fn of(error: &io::Error) -> Self {
        let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
            return Self::Left;
        };
        match tls {
            Error::InvalidMessage(_) => Self::NotTls,
            Error::PeerIncompatible(
                PeerIncompatible::Tls12NotOffered
                | PeerIncompatible::Tls12NotOfferedOrEnabled
                | PeerIncompatible::SupportedVersionsExtensionRequired
                | PeerIncompatible::Tls13RequiredForQuic,
            )
            | Error::AlertReceived(AlertDescription::ProtocolVersion) => Self::Version,
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Self::Expired,
            Error::InvalidCertificate(_) => Self::Certificate,
            // The other side does not accept our certificate.
            Error::AlertReceived(_) => Self::Refused,
            _ => Self::Other,
        }
    }
}

/// A listener of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    Api,
    /// The listener of metrics and health.
    Admin,
    /// A listener for clients beside the API, with the name of its protocol.
    Other(&'static str),
}

impl Listener {
    /// The listener's name in metrics.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Api => "api",
            Self::Admin => "admin",
            Self::Other(name) => name,
        }
    }
}

impl HandshakeMetrics {
    pub(crate) fn of(listener: Listener, registry: &Registry) -> Result<Self, MetricsError> {
        let metrics = Self::register(registry, listener.as_str())?;
        // Create all labels at the start, so that alerts see the first failure as an increase.
        for reason in Failure::ALL {
            metrics.failed.with_label_values(&[reason.as_str()]);
        }
        Ok(metrics)
    }
}

/// An accepted connection that is ready for its protocol.
#[derive(Debug)]
pub(crate) enum Opened {
    /// A TLS connection, and the certificate of the other side.
    Tls(Box<TlsStream<TcpStream>>, Option<PeerCertificate>),
    /// A connection without TLS.
    Clear(TcpStream),
}

/// Performs the handshakes of one listener. Clones share the limit and the log.
#[derive(Debug, Clone)]
pub(crate) struct Handshakes {
    tls: Tls,
    listener: Listener,
    metrics: HandshakeMetrics,
    free: Arc<Semaphore>,
    log: Arc<FailureLog>,
}

impl Handshakes {
    pub(crate) fn new(
        tls: Tls,
        listener: Listener,
        metrics: HandshakeMetrics,
        clock: Clock,
    ) -> Self {
        let log = FailureLog { clock, last: Mutex::new(None), unsaid: AtomicU64::new(0) };
        let free = Arc::new(Semaphore::new(TLS_HANDSHAKES_MAX));
        Self { tls, listener, metrics, free, log: Arc::new(log) }
    }

    pub(crate) fn tls(&self) -> Tls {
        self.tls.clone()
    }

    /// The same handshakes with a limit of their own, so that they cannot crowd out these.
    pub(crate) fn apart(&self) -> Self {
        Self { free: Arc::new(Semaphore::new(TLS_HANDSHAKES_MAX)), ..self.clone() }
    }

    /// Prepares a connection; `None` if that failed, which is counted and logged already.
    pub(crate) async fn perform(&self, stream: TcpStream, client: SocketAddr) -> Option<Opened> {
        let config = self.tls.server(self.listener)?;
        if self.tls.is_optional() {
            let first = first_byte(&stream).await;
            if first != Some(HANDSHAKE) {
                // A check that only connects says nothing.
                self.metrics.in_clear.inc_by(u64::from(first.is_some()));
                return Some(Opened::Clear(stream));
            }
        }
        let (failure, error) = match self.free.try_acquire() {
            Err(_) => (Failure::TooMany, "too many handshakes at once".to_owned()),
            Ok(_one) => {
                let accepting = TlsAcceptor::from(config).accept(stream);
                match tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, accepting).await {
                    Ok(Ok(stream)) => {
                        self.metrics.ok.inc();
                        let peer = self.tls.peer(stream.get_ref().1.peer_certificates());
                        return Some(Opened::Tls(Box::new(stream), peer));
                    }
                    Ok(Err(error)) => (Failure::of(&error), error.to_string()),
                    Err(_) => (Failure::Timeout, "no handshake in time".to_owned()),
                }
            }
        };
        self.metrics.failed.with_label_values(&[failure.as_str()]).inc();
        self.log.failed(client, failure, &error);
        None
    }
}

/// The first byte of a TLS record with a handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// The first byte that the other side sends, which stays to be read. `None` if it sends nothing for as
/// long as a handshake may take. The limits of HTTP then apply.
async fn first_byte(stream: &TcpStream) -> Option<u8> {
    let mut first = [0];
    let peeked = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1..))).then_some(first[0])
}

/// Logs failures, but not every one.
#[derive(Debug)]
struct FailureLog {
    clock: Clock,
    last: Mutex<Option<Mono>>,
    /// Number of failures since the last line.
    unsaid: AtomicU64,
}

impl FailureLog {
    fn failed(&self, client: SocketAddr, failure: Failure, error: &str) {
        let now = self.clock.mono();
        let mut last = self.last.lock();
        if last.is_some_and(|last| now.since(last) < TLS_FAILURES_LOG_INTERVAL) {
            self.unsaid.fetch_add(1, Ordering::Relaxed);
            return;
        }
        *last = Some(now);
        let others = self.unsaid.swap(0, Ordering::Relaxed);
        let reason = failure.as_str();
        tracing::warn!(%client, reason, %error, others, "a TLS handshake failed");
    }
}
