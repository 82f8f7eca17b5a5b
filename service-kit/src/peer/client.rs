//! The client side of calls between processes: HTTP/1.1 over pooled keep-alive connections. Every
//! call has a deadline, every response a size limit, and redirects are never followed.
//!
//! Invariant: a call fails with [`PeerError::NotSent`] only if the peer cannot have acted on any
//! byte of it. Every other error leaves the outcome unknown.

use std::pin::Pin;
use std::sync::Arc;

use dynamo_core::limits::DEADLINE_HOP_MS;
use dynamo_core::membership::messages::ring::HostAddresses;
use dynamo_core::time::Mono;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::{HeaderValue, Request, Uri};
use http_body_util::Full;
use parking_lot::RwLock;
use tokio::time::Instant;

use super::answer::{chain, is_closed, is_elsewhere, is_no_answer, no_answer, of_peer, read};
use super::auth::BodyHash;
use super::call::{NotSentReason, PeerError, PeerRequest, PeerResponse};
use super::caller::Caller;
use super::config::PeerConfig;
use super::connection::{Connection, Message, SendFailure};
use super::connector::{Connector, TcpConnector};
use super::identity::{PeerIdentity, X_ATOLL_DEADLINE_MS, X_ATOLL_RECEIVER};
use super::piped::Choice;
use super::pool::Pool;
use crate::limits::{PEER_ADDRESSES_MAX, PIPE_LONG_SILENCE_MAX};
use crate::metrics::PeerMetrics;
use crate::pipe::{self, BodySink, Pipe, PipeError};
use crate::time::Clock;
use crate::tls::Tls;

/// Calls peers. Clones share the pools.
pub struct PeerClient<C: Connector = TcpConnector> {
    shared: Arc<Caller<C>>,
    /// [`Self::measured`]. Behind a pointer it is compiled once, and not again in each service.
    call: for<'a> fn(&'a Self, PeerRequest<'a>, Sink) -> Answering<'a>,
}

type Sink = Option<Arc<dyn BodySink>>;

type Answering<'a> = Pin<Box<dyn Future<Output = Result<PeerResponse, PeerError>> + Send + 'a>>;

impl<C: Connector> Clone for PeerClient<C> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), call: self.call }
    }
}

/// Limit for signing a message again: once for the receiver's number, and once for its time.
const SIGNED_ANEW_MAX: usize = 2;

/// Error text for a connection that ended before it got the message.
const ENDED: &str = "the connection has ended";

/// Error text for a message that reached the wrong node.
const ELSEWHERE: &str = "another node has this address";

/// The progress of a call, from which the outcome of an error follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Connecting,
    Sent,
}

/// One call on its way. Its attempts share one message.
struct Outgoing<'a> {
    request: &'a PeerRequest<'a>,
    pool: Arc<Pool>,
    message: Message,
    hash: Option<BodyHash>,
    sink: Sink,
    /// True once it is sent again after an attempt that may have arrived.
    is_resent: bool,
    started: Mono,
    stage: &'a mut Stage,
}

impl Outgoing<'_> {
    /// Tells the peer its deadline: the remaining time minus the share that this hop needs.
    fn state_deadline(&mut self, now: Mono) {
        let left = self.request.timeout.saturating_sub(now.since(self.started));
        let ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let stated = HeaderValue::from(ms.saturating_sub(DEADLINE_HOP_MS));
        self.message.headers_mut().insert(X_ATOLL_DEADLINE_MS, stated);
    }
}

/// Reason for the failure of one attempt.
enum Attempt {
    /// The pooled connection was dead. `is_unsent` if the request was provably not written.
    Stale {
        is_unsent: bool,
        error: String,
    },
    Failed(PeerError),
}

impl PeerClient<TcpConnector> {
    /// A client over TCP without TLS.
    pub fn new(
        config: PeerConfig,
        identity: PeerIdentity,
        clock: Clock,
        metrics: PeerMetrics,
    ) -> Self {
        let connector = TcpConnector::new(Tls::default(), metrics.clone());
        Self::over_tcp(config, identity, clock, metrics, connector)
    }

    /// The same client for calls that wait for a change. It has its own connections, at most
    /// `connections_max` per address, so that it holds up no other call. Durations are not measured.
    pub fn for_long_polls(&self, connections_max: usize) -> Self {
        let shared = &self.shared;
        let pipe_silence_max = PIPE_LONG_SILENCE_MAX;
        let config = PeerConfig { connections_max, pipe_silence_max, ..shared.config.clone() };
        let (identity, clock) = (shared.identity.clone(), shared.clock.clone());
        let metrics = shared.metrics.without_durations();
        let (connector, pools) = (shared.connector.for_long_polls(), RwLock::default());
        let shared = Arc::new(Caller { config, identity, clock, metrics, connector, pools });
        Self { shared, call: self.call }
    }

    /// [`Self::with_connector`], compiled in this crate.
    #[inline(never)]
    pub(crate) fn over_tcp(
        config: PeerConfig,
        identity: PeerIdentity,
        clock: Clock,
        metrics: PeerMetrics,
        connector: TcpConnector,
    ) -> Self {
        Self::with_connector(config, identity, clock, metrics, connector)
    }
}

impl<C: Connector> PeerClient<C> {
    /// A client that connects through `connector`.
    pub fn with_connector(
        config: PeerConfig,
        identity: PeerIdentity,
        clock: Clock,
        metrics: PeerMetrics,
        connector: C,
    ) -> Self {
        let pools = RwLock::default();
        let shared = Arc::new(Caller { config, identity, clock, metrics, connector, pools });
        Self { shared, call: |client, request, sink| Box::pin(client.measured(request, sink)) }
    }

    /// The identity that calls carry.
    pub fn identity(&self) -> &PeerIdentity {
        &self.shared.identity
    }

    /// Connects to these host addresses from now on, and looks up names only if that fails.
    pub fn learn_hosts(&self, hosts: HostAddresses) {
        self.shared.connector.learn_hosts(hosts);
    }

    /// Looks up the name in `address` (`host:port`) again, because another host has responded
    /// there.
    pub fn doubt_host(&self, address: &str) {
        self.shared.connector.doubt_host(address);
    }

    /// Number of idle connections to `address`.
    pub fn idle_connections(&self, address: &str) -> usize {
        let pools = self.shared.pools.read();
        pools.get(address).map_or(0, |pool| pool.idle_len())
    }

    /// Calls a peer and reads its whole response. A redirect is no response, nor is the refusal of
    /// a proxy.
    ///
    /// # Errors
    /// The error; it tells the outcome too ([`PeerError::outcome`]).
    pub fn call<'a>(&'a self, request: PeerRequest<'a>) -> Answering<'a> {
        (self.call)(self, request, None)
    }

    /// Like [`Self::call`], but the body of a success goes to `sink` as it arrives. The sink limits
    /// its size.
    pub fn call_into<'a>(
        &'a self,
        request: PeerRequest<'a>,
        sink: Arc<dyn BodySink>,
    ) -> Answering<'a> {
        (self.call)(self, request, Some(sink))
    }

    /// Makes a call within its deadline, and counts its result.
    async fn measured(
        &self,
        mut request: PeerRequest<'_>,
        sink: Sink,
    ) -> Result<PeerResponse, PeerError> {
        let shared = &self.shared;
        let started = shared.clock.mono();
        let deadline = Instant::now() + request.timeout;
        let mut stage = Stage::Waiting;
        let call = shared.call(&mut request, sink, started, &mut stage);
        let result = match tokio::time::timeout_at(deadline, call).await {
            Ok(result) => result.and_then(of_peer),
            Err(_) => Err(match stage {
                Stage::Waiting => PeerError::NotSent(NotSentReason::Deadline),
                Stage::Connecting => PeerError::NotSent(NotSentReason::ConnectTimeout),
                Stage::Sent => PeerError::Deadline,
            }),
        };
        match &result {
            Ok(_) => shared.metrics.answered(shared.clock.mono().since(started)),
            Err(error) => shared.metrics.calls.with_label_values(&[error.kind()]).inc(),
        }
        result
    }
}

impl<C: Connector> Caller<C> {
    async fn call(
        self: &Arc<Self>,
        request: &mut PeerRequest<'_>,
        sink: Sink,
        started: Mono,
        stage: &mut Stage,
    ) -> Result<PeerResponse, PeerError> {
        let pool = self.pool(request.address)?;
        let message = self.message(request, &pool)?;
        let hash = self.identity.auth().hash(&request.body);
        let mut call =
            Outgoing { request, pool, message, hash, sink, is_resent: false, started, stage };
        let mut signed_anew = 0;
        loop {
            let signed_for = call.pool.stream.receiver();
            let response = match self.exchange(&mut call).await {
                Ok(response) => PeerResponse { is_resent: call.is_resent, ..response },
                Err(error @ PeerError::NotSent(_)) if call.is_resent => {
                    return Err(PeerError::Unknown(error.to_string()));
                }
                Err(error) => return Err(error),
            };
            if call.hash.is_none()
                || signed_anew == SIGNED_ANEW_MAX
                || !self.identity.auth().learn(&call.pool.stream, signed_for, &response)
            {
                return Ok(response);
            }
            // Refused unread, because the message had an old receiver number or time.
            if !call.is_resent {
                *call.stage = Stage::Waiting;
            }
            signed_anew += 1;
        }
    }

    /// Sends the message through the pipe if there is one, and else over a connection of its own.
    async fn exchange(
        self: &Arc<Self>,
        call: &mut Outgoing<'_>,
    ) -> Result<PeerResponse, PeerError> {
        let (request, pool) = (call.request, Arc::clone(&call.pool));
        // Nobody has a handle that can close the semaphore.
        let _slot = pool.slots.acquire().await.map_err(|e| PeerError::Unknown(e.to_string()))?;
        call.state_deadline(self.clock.mono());
        let Some(pipe) = self.pipe(request, &pool, &call.message) else {
            // Boxed because it is rare under load: inline it would enlarge every request's future.
            return Box::pin(self.over_idle(call)).await;
        };
        *call.stage = Stage::Sent;
        let message = (&mut call.message, &request.body);
        let answer = self.ask(&pool, &pipe, message, call.hash.as_ref(), call.sink.clone()).await;
        let has_begun = || call.sink.as_ref().is_some_and(|sink| sink.has_begun());
        let maybe_sent = match answer {
            Ok(response) if is_no_answer(response.status) => {
                return Err(no_answer(response.status));
            }
            Ok(response) if !is_elsewhere(&response) => return Ok(response),
            Ok(_) => {
                self.leave(&pool, request.address);
                false
            }
            Err(PipeError::TooLarge) => {
                return Err(PeerError::TooLarge { limit: self.config.response_bytes_max });
            }
            Err(PipeError::Lost) if !request.idempotent || has_begun() => {
                return Err(PeerError::Unknown(ENDED.to_owned()));
            }
            Err(error) => {
                self.metrics.retries.inc();
                error == PipeError::Lost
            }
        };
        Box::pin(self.over_new(call, maybe_sent)).await
    }

    /// Sends the message over an idle connection, or over a new one if that fails or there is none.
    async fn over_idle(
        self: &Arc<Self>,
        call: &mut Outgoing<'_>,
    ) -> Result<PeerResponse, PeerError> {
        let mut maybe_sent = false;
        if let Some(idle) = call.pool.take(&self.clock, &self.config) {
            *call.stage = Stage::Sent;
            match self.attempt(call, idle, true).await {
                Ok(response) if !is_elsewhere(&response) => return Ok(response),
                Ok(_) => self.leave(&call.pool, call.request.address),
                Err(Attempt::Failed(error)) => return Err(error),
                Err(Attempt::Stale { is_unsent, error }) => {
                    maybe_sent = !is_unsent;
                    if maybe_sent && !call.request.idempotent {
                        return Err(PeerError::Unknown(error));
                    }
                    self.metrics.retries.inc();
                }
            }
        }
        self.over_new(call, maybe_sent).await
    }

    /// Sends the message over a new connection.
    async fn over_new(
        self: &Arc<Self>,
        call: &mut Outgoing<'_>,
        maybe_sent: bool,
    ) -> Result<PeerResponse, PeerError> {
        call.is_resent |= maybe_sent;
        if call.is_resent {
            call.sink.iter().for_each(|sink| sink.note_resent());
        } else {
            *call.stage = Stage::Connecting;
        }
        // Boxed because it is rare: inline it would enlarge every request's future.
        let connection = Box::pin(self.connect(&call.pool, call.request)).await?;
        *call.stage = Stage::Sent;
        call.state_deadline(self.clock.mono());
        match self.attempt(call, connection, false).await {
            Ok(response) if !is_elsewhere(&response) => Ok(response),
            Ok(_) => {
                self.leave(&call.pool, call.request.address);
                let reason = NotSentReason::Connect(ELSEWHERE.to_owned());
                Err(PeerError::NotSent(reason))
            }
            Err(Attempt::Failed(error)) => Err(error),
            Err(Attempt::Stale { error, .. }) => Err(PeerError::Unknown(error)),
        }
    }

    /// The pipe for a request, if there is one and the request fits. Opens it if that pays.
    fn pipe(
        self: &Arc<Self>,
        request: &PeerRequest<'_>,
        pool: &Arc<Pool>,
        message: &Message,
    ) -> Option<Arc<Pipe>> {
        if !self.config.pipes || !pipe::fits(&request.method, message.headers(), &request.body) {
            return None;
        }
        match pool.piped.choose(self.clock.mono(), self.config.connection_age_max) {
            Choice::Pipe(pipe) => Some(pipe),
            Choice::Alone => None,
            Choice::Open => {
                let address = request.address.to_owned();
                tokio::spawn(Arc::clone(self).open_pipe(Arc::clone(pool), address));
                None
            }
        }
    }

    /// Drops the connections to `address`, because another host answers there now.
    fn leave(&self, pool: &Pool, address: &str) {
        pool.clear();
        self.connector.doubt_host(address);
    }

    /// The message of all attempts. It takes the headers out of `request`.
    fn message(&self, request: &mut PeerRequest<'_>, pool: &Pool) -> Result<Message, PeerError> {
        let invalid = |text: String| PeerError::NotSent(NotSentReason::Invalid(text));
        let uri: Uri = request.path.parse().map_err(|_| invalid("path".to_owned()))?;
        let mut message = Request::new(Full::new(request.body.clone()));
        *message.method_mut() = request.method.clone();
        *message.uri_mut() = uri;
        let headers = message.headers_mut();
        *headers = std::mem::take(&mut request.headers);
        // The framing is that of this message, even if the headers of another are passed on.
        for name in [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING] {
            headers.remove(name);
        }
        headers.insert(HOST, pool.host.clone());
        self.identity.stamp(headers);
        if let Some(node) = request.receiver {
            headers.insert(X_ATOLL_RECEIVER, pool.receiver.of(node));
        }
        Ok(message)
    }

    async fn attempt(
        &self,
        call: &Outgoing<'_>,
        connection: Connection,
        pooled: bool,
    ) -> Result<PeerResponse, Attempt> {
        if pooled && !connection.is_ready().await {
            return Err(Attempt::Stale { is_unsent: true, error: ENDED.to_owned() });
        }
        let (pool, mut message) = (&call.pool, Box::new(call.message.clone()));
        self.identity.auth().sign(&mut message, call.hash.as_ref(), &pool.stream);
        let response = match connection.send(message).await {
            Ok(response) => response,
            Err(SendFailure { unsent: request, error: cause }) => {
                let error = cause.as_ref().map_or_else(|| ENDED.to_owned(), |cause| chain(cause));
                // Never written, or written to a connection that the peer had already closed.
                if pooled && (request.is_some() || cause.as_ref().is_some_and(is_closed)) {
                    return Err(Attempt::Stale { is_unsent: request.is_some(), error });
                }
                let error = match request {
                    Some(_) => PeerError::NotSent(NotSentReason::Connect(error)),
                    None => PeerError::Unknown(error),
                };
                return Err(Attempt::Failed(error));
            }
        };
        let limit = self.config.response_bytes_max;
        let answer = read(response, limit, call.sink.as_deref()).await.map_err(Attempt::Failed)?;
        pool.put(connection, &self.clock, &self.config);
        Ok(answer)
    }

    fn pool(&self, address: &str) -> Result<Arc<Pool>, PeerError> {
        {
            let pools = self.pools.read();
            if let Some(pool) = pools.get(address) {
                return Ok(Arc::clone(pool));
            }
        }
        let host = HeaderValue::from_str(address)
            .map_err(|_| PeerError::NotSent(NotSentReason::Invalid("address".to_owned())))?;
        let mut pools = self.pools.write();
        if pools.len() >= PEER_ADDRESSES_MAX {
            pools.retain(|_, pool| !pool.sweep(&self.clock, &self.config));
        }
        let pool = pools
            .entry(address.to_owned())
            .or_insert_with(|| Arc::new(Pool::new(host, &self.config)));
        Ok(Arc::clone(pool))
    }
}
