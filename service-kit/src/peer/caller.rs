//! The state that the clones of a peer client share, and its use of pipes.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::RwLock;

use super::auth::BodyHash;
use super::call::PeerResponse;
use super::config::PeerConfig;
use super::connection::Message;
use super::connector::Connector;
use super::identity::PeerIdentity;
use super::pool::Pool;
use crate::limits::{PIPE_RETRY, PIPE_UNKNOWN_RETRY, TLS_HANDSHAKE_TIMEOUT};
use crate::metrics::PeerMetrics;
use crate::pipe::{self, BodySink, PIPE_PATH, Pipe, PipeError, PipeLimits};
use crate::time::Clock;

pub(super) struct Caller<C> {
    pub(super) config: PeerConfig,
    pub(super) identity: PeerIdentity,
    pub(super) clock: Clock,
    pub(super) metrics: PeerMetrics,
    pub(super) connector: C,
    pub(super) pools: RwLock<HashMap<String, Arc<Pool>>>,
}

impl<C: Connector> Caller<C> {
    /// Opens a pipe to an address, for the calls to come.
    pub(super) async fn open_pipe(self: Arc<Self>, pool: Arc<Pool>, address: String) {
        let opening = self.pipe_to(&pool, &address);
        // A connection, its handshake, and one question.
        let limit = self.config.connect_timeout * 2 + TLS_HANDSHAKE_TIMEOUT;
        let pause = match tokio::time::timeout(limit, opening).await {
            Ok(Ok(Some(pipe))) => {
                self.metrics.pipes.inc();
                return pool.piped.opened(pipe);
            }
            Ok(Ok(None)) => PIPE_UNKNOWN_RETRY,
            Ok(Err(error)) => {
                tracing::debug!(%address, %error, "no pipe to a peer could be opened");
                PIPE_RETRY
            }
            Err(_) => PIPE_RETRY,
        };
        let from = self.clock.mono().plus(pause);
        pool.piped.retry_from(from);
    }

    /// `None` if the host does not know pipes.
    async fn pipe_to(
        &self,
        pool: &Pool,
        address: &str,
    ) -> Result<Option<Pipe>, Box<dyn std::error::Error + Send + Sync>> {
        let stream = self.stream_to(address).await?;
        let (mut sender, connection) = http1::handshake(stream).await?;
        self.metrics.connects.inc();
        tokio::spawn(connection.with_upgrades());
        let mut opening = Request::new(Full::<Bytes>::default());
        *opening.uri_mut() = http::Uri::from_static(PIPE_PATH);
        opening.headers_mut().insert(HOST, pool.host.clone());
        pipe::announce(opening.headers_mut());
        let answer = sender.send_request(opening).await?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS
            || !pipe::is_announced(answer.headers())
        {
            return Ok(None);
        }
        let upgraded = hyper::upgrade::on(answer).await?;
        let parts = upgraded.downcast::<C::Stream>().map_err(|_| "another stream")?;
        let limits = PipeLimits {
            answer_bytes_max: self.config.response_bytes_max,
            silence_max: self.config.pipe_silence_max,
        };
        Ok(Some(Pipe::start(TokioIo::new(parts.io), &parts.read_buf, limits, &self.clock)))
    }

    /// Sends a message through a pipe.
    pub(super) async fn ask(
        &self,
        pool: &Pool,
        pipe: &Pipe,
        (message, body): (&mut Message, &Bytes),
        hash: Option<&BodyHash>,
        sink: Option<Arc<dyn BodySink>>,
    ) -> Result<PeerResponse, PipeError> {
        self.identity.auth().sign(message, hash, &pool.stream);
        let answer = pipe.ask(message, body.clone(), sink, self.clock.mono()).await?;
        let (parts, body) = answer.into_parts();
        Ok(PeerResponse::new(parts.status, parts.headers, body))
    }
}
