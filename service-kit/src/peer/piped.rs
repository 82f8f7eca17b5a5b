//! Calls through a pipe. An address that is called often gets one. Until it is open, and wherever it
//! is of no use, calls have connections of their own.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use dynamo_core::time::Mono;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::auth::BodyHash;
use super::call::PeerResponse;
use super::client::Shared;
use super::connection::Message;
use super::connector::Connector;
use super::pool::Pool;
use crate::limits::{PIPE_PAYS_FROM, PIPE_RETRY, PIPE_UNKNOWN_RETRY};
use crate::pipe::{self, PIPE_PATH, Pipe, PipeError, PipeLimits};

/// The pipe to one address.
#[derive(Debug, Default)]
pub(super) struct Piped(Mutex<State>);

#[derive(Debug)]
enum State {
    /// There is none.
    Closed {
        /// Time from which one may be opened.
        from: Mono,
        /// The second in which calls were counted, and their number.
        counted: (u64, u32),
    },
    Opening,
    Open(Arc<Pipe>),
}

impl Default for State {
    fn default() -> Self {
        Self::Closed { from: Mono(0), counted: (0, 0) }
    }
}

/// The way of a call.
pub(super) enum Choice {
    /// Through the pipe.
    Pipe(Arc<Pipe>),
    /// On its own. The caller opens a pipe for later calls.
    Open,
    /// On its own.
    Alone,
}

impl Piped {
    /// Chooses the way of a call, and counts it.
    pub(super) fn choose(&self, now: Mono, age_max: std::time::Duration) -> Choice {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *state {
            State::Opening => Choice::Alone,
            State::Open(pipe) if pipe.is_usable(now) && now.since(pipe.opened()) < age_max => {
                Choice::Pipe(Arc::clone(pipe))
            }
            // Requests in it still get their answers.
            State::Open(_) => {
                *state = State::Closed { from: now, counted: (0, 0) };
                Choice::Alone
            }
            State::Closed { from, counted } => {
                let second = now.0 / 1_000_000;
                let calls = if counted.0 == second { counted.1 + 1 } else { 1 };
                *counted = (second, calls);
                if calls < PIPE_PAYS_FROM || now < *from {
                    return Choice::Alone;
                }
                *state = State::Opening;
                Choice::Open
            }
        }
    }

    /// Leaves the pipe, because another host has the address now.
    pub(super) fn close(&self) {
        self.set(State::default());
    }

    fn set(&self, state: State) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

impl<C: Connector> Shared<C> {
    /// Opens a pipe to an address, for the calls to come.
    pub(super) async fn open_pipe(self: Arc<Self>, pool: Arc<Pool>, address: String) {
        let opening = self.pipe_to(&pool, &address);
        // A connection, and one question.
        let pause = match tokio::time::timeout(self.config.connect_timeout * 2, opening).await {
            Ok(Ok(Some(pipe))) => {
                self.metrics.pipes.inc();
                return pool.piped.set(State::Open(Arc::new(pipe)));
            }
            Ok(Ok(None)) => PIPE_UNKNOWN_RETRY,
            Ok(Err(error)) => {
                tracing::debug!(%address, %error, "no pipe to a peer could be opened");
                PIPE_RETRY
            }
            Err(_) => PIPE_RETRY,
        };
        let from = self.clock.mono().plus(pause);
        pool.piped.set(State::Closed { from, counted: (0, 0) });
    }

    /// `None` if the host does not know pipes.
    async fn pipe_to(
        &self,
        pool: &Pool,
        address: &str,
    ) -> Result<Option<Pipe>, Box<dyn std::error::Error + Send + Sync>> {
        let stream = self.connector.connect(address).await?;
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
    ) -> Result<PeerResponse, PipeError> {
        self.identity.auth().sign(message, hash, &pool.stream);
        let (parts, body) = pipe.ask(message, body.clone(), self.clock.mono()).await?.into_parts();
        Ok(PeerResponse { status: parts.status, headers: parts.headers, body })
    }
}
