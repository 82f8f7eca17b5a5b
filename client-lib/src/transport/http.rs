//! Makes exchanges over the connections of a client. It does not retry or follow redirects.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use dynamo_core::wire::headers;
use http::header::{
    ACCEPT, AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderMap, HeaderValue, USER_AGENT,
};
use http::{Method, Response, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use parking_lot::RwLock;
use tokio::time::timeout;

use crate::error::Error;
use crate::limits::{HEDGE_DELAY_MAX_DIVISOR, HEDGE_DELAY_MIN, IDLE_TIMEOUT, REUSE_WAIT};
use crate::transport::addresses::Addresses;
use crate::transport::connect::{Connection, Connector, Usage};
use crate::transport::exchange::{Answer, DeadlineHeader, ExchangeError, Pace, Request, wall_now};
use crate::transport::pool::Pool;
use crate::transport::tls;

type Message = http::Request<Full<Bytes>>;

/// Connections to all addresses. Clones share them.
#[derive(Clone)]
pub(crate) struct Http(Arc<Shared>);

struct Shared {
    default_headers: HeaderMap,
    connector: Connector,
    /// By base URL.
    pools: RwLock<HashMap<Arc<str>, Arc<Pool>>>,
}

/// The connection of an exchange.
struct Used {
    connection: Connection,
    is_new: bool,
}

/// Leaves out the API key.
impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http")
            .field("addresses", &self.0.connector.addresses)
            .finish_non_exhaustive()
    }
}

impl Http {
    /// Has no connections yet. Set `secured` if any endpoint uses TLS. Then hosts that are not named
    /// by URL are reached over TLS too, so the key and the values are never sent in plaintext.
    ///
    /// Fails with [`Error::Config`] for an invalid `bearer` or `ca`, or if TLS has no provider.
    pub(crate) fn new(
        bearer: Option<&str>,
        ca: Option<&[u8]>,
        secured: bool,
    ) -> Result<Self, Error> {
        let agent = concat!("atoll-client/", env!("CARGO_PKG_VERSION"));
        let mut default_headers = HeaderMap::new();
        default_headers.insert(USER_AGENT, HeaderValue::from_static(agent));
        default_headers.insert(ACCEPT, HeaderValue::from_static("*/*"));
        if let Some(token) = bearer {
            let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                .map_err(|_| Error::Config("the API key has invalid characters".to_owned()))?;
            value.set_sensitive(true);
            default_headers.insert(AUTHORIZATION, value);
        }
        let roots = tls::roots(ca)?;
        let tls = if secured { Some(tls::connector(roots)?) } else { None };
        let connector = Connector { addresses: Addresses::default(), tls };
        Ok(Self(Arc::new(Shared { default_headers, connector, pools: RwLock::default() })))
    }

    /// The base URL of a host that the ring knows by `address` (`host:port`).
    pub(crate) fn base_of(&self, address: &str) -> Arc<str> {
        let scheme = if self.0.connector.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{address}").into()
    }

    /// Closes the idle connections to `base`, because an attempt that was `sent` then is overdue.
    pub(crate) fn discard_idle(&self, base: &str, sent: Instant) {
        if let Some(pool) = self.0.pools.read().get(base) {
            pool.discard(sent);
        }
    }

    /// Notes an overdue call at `base` that has `begun` then. If its name has other addresses, later
    /// attempts use new connections, to the next one.
    pub(crate) fn avoid_address(&self, base: &str, begun: Instant) {
        if let Ok(url) = base.parse::<Uri>()
            && url.host().is_some_and(|name| self.0.connector.addresses.rotate(name, begun))
            && let Some(pool) = self.0.pools.write().remove(base)
        {
            // The connections in use return to this pool, and are closed with it.
            pool.discard(Instant::now());
        }
    }

    /// Regularly closes expired connections, and forgets the endpoints that are no longer used.
    pub(crate) async fn keep_expiring(self) {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            self.0.pools.write().retain(|_, pool| pool.expire() || Arc::strong_count(pool) > 1);
        }
    }

    fn pool(&self, base: &Arc<str>) -> Arc<Pool> {
        if let Some(pool) = self.0.pools.read().get(base) {
            return Arc::clone(pool);
        }
        Arc::clone(self.0.pools.write().entry(Arc::clone(base)).or_default())
    }

    /// An exchange that is no attempt of a call. `None` if it takes longer than `limit`.
    pub(crate) async fn exchange_within(
        &self,
        base: &Arc<str>,
        request: &Request,
        limit: Duration,
    ) -> Option<Result<Answer, ExchangeError>> {
        let sent = Instant::now();
        let overdue_after = HEDGE_DELAY_MIN.min(limit / HEDGE_DELAY_MAX_DIVISOR);
        let mut exchange =
            std::pin::pin!(timeout(limit, self.exchange(base, request, false, limit)));
        if let Ok(result) = timeout(overdue_after, &mut exchange).await {
            return result.ok();
        }
        self.discard_idle(base, sent);
        exchange.await.ok()
    }

    /// Sends `request` to `base` (`http://host:port` or `https://host:port`) and reads the whole
    /// response. `remaining` is the time left until the deadline. The caller must enforce it.
    pub(crate) async fn exchange(
        &self,
        base: &Arc<str>,
        request: &Request,
        repeated: bool,
        remaining: Duration,
    ) -> Result<Answer, ExchangeError> {
        let url = base.parse::<Uri>().map_err(|error| ExchangeError::Url(error.into()))?;
        let message =
            self.message(&url, request, repeated, remaining).map_err(ExchangeError::Url)?;
        let usage = if request.pace == Pace::Watch { Usage::Watches } else { Usage::Requests };
        let pool = self.pool(base);
        let sent = Instant::now();
        request.trace.note_attempt(&url);
        let exchange = async {
            let (connection, response) = self.send(&pool, &url, usage, message, remaining).await?;
            request.trace.note_response(response.status());
            Ok::<_, ExchangeError>((connection, read(response, request.answer_bytes_max).await?))
        };
        let (Used { mut connection, is_new }, answer) = exchange.await.inspect_err(|error| {
            if matches!(error, ExchangeError::Connect(_) | ExchangeError::Broken(_)) {
                pool.discard(sent);
            }
        })?;
        if matches!(timeout(REUSE_WAIT, connection.ready()).await, Ok(Ok(()))) {
            // A distant host can make the attempt overdue by connecting alone, which replaces the pool.
            let pool = if is_new { self.pool(base) } else { pool };
            pool.put(usage, connection);
        }
        Ok(answer)
    }

    /// Sends `message` over an idle connection or a new one, and waits for the head of the response.
    async fn send(
        &self,
        pool: &Pool,
        url: &Uri,
        usage: Usage,
        mut message: Message,
        remaining: Duration,
    ) -> Result<(Used, Response<Incoming>), ExchangeError> {
        while let Some(mut connection) = pool.take(usage) {
            let mut error = match connection.try_send_request(message).await {
                Ok(response) => return Ok((Used { connection, is_new: false }, response)),
                Err(error) => error,
            };
            // The message comes back if the server closed the connection before any of it was sent.
            message =
                error.take_message().ok_or_else(|| ExchangeError::Broken(error.into_error()))?;
        }
        // Boxed, because the state of a TLS handshake would make the future of every call large.
        let connecting = Box::pin(self.0.connector.connect(url, usage, remaining));
        let mut connection = connecting.await.map_err(ExchangeError::Connect)?;
        let response = connection.send_request(message).await.map_err(ExchangeError::Broken)?;
        Ok((Used { connection, is_new: true }, response))
    }

    /// The HTTP message of one attempt.
    fn message(
        &self,
        url: &Uri,
        request: &Request,
        repeated: bool,
        remaining: Duration,
    ) -> Result<Message, http::Error> {
        let mut fields = self.0.default_headers.clone();
        fields.extend(request.headers.clone());
        let authority = url.authority().map_or("", |authority| authority.as_str());
        fields.insert(HOST, HeaderValue::from_str(authority)?);
        request.trace.add_headers(&mut fields);
        // A deadline below one millisecond must not become 0, which would mean "none".
        let remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX).max(1);
        match request.deadline {
            DeadlineHeader::Client => {
                fields.insert(headers::TIMEOUT_MS, remaining_ms.into());
            }
            DeadlineHeader::Peer => {
                fields.insert(headers::DEADLINE_MS, remaining_ms.into());
                fields.insert(headers::SENT, wall_now().0.into());
            }
            DeadlineHeader::None => {}
        }
        if repeated {
            fields.insert(headers::REPEATED, HeaderValue::from_static("true"));
        }
        if request.body.is_empty() && matches!(request.method, Method::PUT | Method::POST) {
            // An empty value is a value, so send its length 0 explicitly.
            fields.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        let mut message = Message::new(Full::new(request.body.clone()));
        *message.method_mut() = request.method.clone();
        *message.uri_mut() = request.path.parse()?;
        *message.headers_mut() = fields;
        Ok(message)
    }
}

/// Reads the body to its end, so that the connection can be used again.
async fn read(response: Response<Incoming>, bytes_max: usize) -> Result<Answer, ExchangeError> {
    let (head, mut incoming) = response.into_parts();
    if incoming.size_hint().lower() > bytes_max as u64 {
        return Err(ExchangeError::TooLarge(bytes_max));
    }
    // Most bodies are one chunk, which becomes the response's body without a copy.
    let mut body = Bytes::new();
    let mut joined = BytesMut::new();
    while let Some(frame) = incoming.frame().await {
        let Ok(chunk) = frame.map_err(ExchangeError::Broken)?.into_data() else { continue };
        if body.len() + joined.len() + chunk.len() > bytes_max {
            return Err(ExchangeError::TooLarge(bytes_max));
        }
        if body.is_empty() && joined.is_empty() {
            body = chunk;
        } else {
            joined.extend_from_slice(&std::mem::take(&mut body));
            joined.extend_from_slice(&chunk);
        }
    }
    if !joined.is_empty() {
        body = joined.freeze();
    }
    Ok(Answer { status: head.status, headers: head.headers, body, in_doubt: false })
}
