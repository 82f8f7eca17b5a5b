//! One HTTP exchange with one address: its request, its response and its errors. It does not retry,
//! and does not interpret the response.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use dynamo_core::time::WallMs;
use dynamo_core::wire::headers;
use parking_lot::RwLock;
use reqwest::header::{CONTENT_LENGTH, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};

use crate::error::{Error, Problem};
use crate::limits::{
    ANSWER_BYTES_MAX, CONNECT_TIMEOUT, IDLE_CONNECTIONS_MAX, IDLE_TIMEOUT, WATCH_PROBE_IDLE,
    WATCH_PROBE_INTERVAL, WATCH_UNACKNOWLEDGED_MAX,
};
use crate::transport::addresses::Addresses;
use crate::transport::tls;

const REQUIRE_SERVING: &str = "x-atoll-require-serving";

/// The effect of a request, which decides if it may be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Changes nothing. A refusal or a lost response has no effect on the store.
    Read,
    /// Changes something, and names the change so that a repetition is applied once.
    NamedWrite,
    /// Changes something, and a repetition might change it again. It is repeated only if it
    /// certainly did not arrive.
    Write,
}

/// How long a response may take before that is a sign of trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Single,
    /// Many operations, which may need much of the timeout.
    Batch,
    /// Waits for a change, so silence is normal.
    Watch,
}

/// The deadline header that the receiver reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadlineHeader {
    /// A router: `X-Atoll-Timeout-Ms`.
    Client,
    /// A storage node: `X-Atoll-Deadline-Ms`.
    Peer,
    /// The route reads no deadline.
    None,
}

/// A request that can be sent to any address, any number of times.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: Method,
    /// Path and query, percent-encoded.
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) kind: Kind,
    pub(crate) deadline: DeadlineHeader,
    pub(crate) pace: Pace,
    /// A longer response is refused while it arrives.
    pub(crate) answer_bytes_max: usize,
}

impl Request {
    /// A request without headers and body.
    pub(crate) fn new(method: Method, path: impl Into<String>, kind: Kind) -> Self {
        Self {
            method,
            path: path.into(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            kind,
            deadline: DeadlineHeader::None,
            pace: Pace::Single,
            answer_bytes_max: ANSWER_BYTES_MAX,
        }
    }

    /// Asks the router to refuse the request unless it meets `level`: `region` or `caught-up`.
    pub(crate) fn require_serving(&mut self, level: &'static str) {
        self.headers.insert(REQUIRE_SERVING, HeaderValue::from_static(level));
    }

    pub(crate) fn requires_serving(&self) -> bool {
        self.headers.contains_key(REQUIRE_SERVING)
    }

    /// Adds the header `name`.
    ///
    /// Fails with [`Error::Parameter`] if `value` cannot be a header value.
    pub(crate) fn header(&mut self, name: &'static str, value: &str) -> Result<(), Error> {
        let value = HeaderValue::from_str(value).map_err(|_| Error::Parameter {
            name: name.to_owned(),
            reason: "contains characters not allowed in a header".to_owned(),
        })?;
        self.headers.insert(name, value);
        Ok(())
    }
}

/// The time of the wall clock.
pub(crate) fn wall_now() -> WallMs {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// A complete response.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// True if another attempt of the same call may have applied the write.
    pub(crate) in_doubt: bool,
}

impl Answer {
    /// True if a proxy says that it cannot reach the endpoint. That is no sign of life.
    pub(crate) fn is_from_proxy(&self) -> bool {
        matches!(self.status.as_u16(), 502..=504) && Problem::document(self).is_none()
    }

    /// True if the router refused because of [`Request::require_serving`].
    pub(crate) fn is_not_serving(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
            && self.headers.contains_key("x-atoll-not-serving")
    }

    /// The text of a header. `None` if it is missing or not text.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

/// The reason why there is no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    /// No connection: the request certainly did not arrive.
    #[error("cannot connect")]
    Connect(#[source] reqwest::Error),
    /// The connection broke after it was made: the request may have arrived.
    #[error("connection lost")]
    Broken(#[source] reqwest::Error),
    /// The response is larger than allowed.
    #[error("the response is longer than {0} bytes")]
    TooLarge(usize),
    /// The address and path are not a URL.
    #[error("not a valid URL")]
    Url(#[source] reqwest::Error),
}

#[derive(Debug)]
struct Pools {
    requests: reqwest::Client,
    /// The connections of watches. The kernel probes them, as silence is no sign of a failure there.
    watches: reqwest::Client,
}

struct PoolSettings {
    default_headers: HeaderMap,
    tls: rustls::ClientConfig,
    addresses: Addresses,
}

/// The TLS settings would fill a page.
impl std::fmt::Debug for PoolSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PoolSettings").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl PoolSettings {
    /// Empty pools.
    fn pools(&self) -> Result<Pools, Error> {
        let builder = || {
            reqwest::Client::builder()
                .user_agent(concat!("atoll-client/", env!("CARGO_PKG_VERSION")))
                .default_headers(self.default_headers.clone())
                .tls_backend_preconfigured(self.tls.clone())
                .dns_resolver(self.addresses.clone())
                .no_proxy()
                .redirect(reqwest::redirect::Policy::none())
                .retry(reqwest::retry::never())
                .tcp_nodelay(true)
                .connect_timeout(CONNECT_TIMEOUT)
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
                .http1_only()
        };
        let probed =
            builder().tcp_keepalive(WATCH_PROBE_IDLE).tcp_keepalive_interval(WATCH_PROBE_INTERVAL);
        #[cfg(target_os = "linux")]
        let probed = probed.tcp_user_timeout(WATCH_UNACKNOWLEDGED_MAX);
        let failed = |error| Error::Config(format!("cannot create the HTTP client: {error}"));
        Ok(Pools {
            requests: builder().build().map_err(failed)?,
            watches: probed.build().map_err(failed)?,
        })
    }
}

/// Connections to all addresses.
#[derive(Debug, Clone)]
pub(crate) struct Http {
    pools: Arc<RwLock<Pools>>,
    settings: Arc<PoolSettings>,
    /// True if hosts that are not named by URL are reached over TLS.
    secured: bool,
}

impl Http {
    /// An empty pool. It ignores proxies of the environment and does not follow redirects: neither
    /// belongs between a store and its clients. Set `secured` if any endpoint uses TLS. Then the
    /// key and the values are never sent in plaintext.
    ///
    /// Fails with [`Error::Config`] if `ca` has no valid CA, or the HTTP library does not start.
    pub(crate) fn new(
        bearer: Option<&str>,
        ca: Option<&[u8]>,
        secured: bool,
    ) -> Result<Self, Error> {
        let mut default_headers = HeaderMap::new();
        if let Some(token) = bearer {
            let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                .map_err(|_| Error::Config("the API key has invalid characters".to_owned()))?;
            value.set_sensitive(true);
            default_headers.insert(reqwest::header::AUTHORIZATION, value);
        }
        let tls = tls::config(ca)?;
        let settings = PoolSettings { default_headers, tls, addresses: Addresses::default() };
        let pools = Arc::new(RwLock::new(settings.pools()?));
        Ok(Self { pools, settings: Arc::new(settings), secured })
    }

    /// Notes an overdue attempt at `base` that has `begun` then. If its name has other addresses, later
    /// attempts use new connections, to the next one.
    pub(crate) fn avoid_address(&self, base: &str, begun: Instant) {
        if let Ok(url) = reqwest::Url::parse(base)
            && url.domain().is_some_and(|name| self.settings.addresses.rotate(name, begun))
            && let Ok(pools) = self.settings.pools()
        {
            *self.pools.write() = pools;
        }
    }

    /// The base URL of a host that the ring knows by `address` (`host:port`).
    pub(crate) fn base_of(&self, address: &str) -> Arc<str> {
        let scheme = if self.secured { "https" } else { "http" };
        format!("{scheme}://{address}").into()
    }

    /// Sends `request` to `base` (`http://host:port` or `https://host:port`) and reads the whole
    /// response. `remaining` is the time left until the deadline. The caller must enforce it.
    pub(crate) async fn exchange(
        &self,
        base: Arc<str>,
        request: &Request,
        repeated: bool,
        remaining: Duration,
    ) -> Result<Answer, ExchangeError> {
        let url = format!("{base}{}", request.path);
        let pool = match request.pace {
            Pace::Watch => self.pools.read().watches.clone(),
            _ => self.pools.read().requests.clone(),
        };
        let mut builder =
            pool.request(request.method.clone(), url).headers(request.headers.clone());
        // A deadline below one millisecond must not become 0, which would mean "none".
        let remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX).max(1);
        match request.deadline {
            DeadlineHeader::Client => builder = builder.header(headers::TIMEOUT_MS, remaining_ms),
            DeadlineHeader::Peer => {
                builder = builder
                    .header(headers::DEADLINE_MS, remaining_ms)
                    .header(headers::SENT, wall_now().0);
            }
            DeadlineHeader::None => {}
        }
        if repeated && !request.headers.contains_key(headers::REPEATED) {
            builder = builder.header(headers::REPEATED, "true");
        }
        if !request.body.is_empty() {
            builder = builder.body(request.body.clone());
        } else if matches!(request.method, Method::PUT | Method::POST) {
            // An empty value is a value, so send its length 0 explicitly.
            builder = builder.header(CONTENT_LENGTH, 0);
        }
        let mut response = builder.send().await.map_err(classify)?;
        let announced = response.content_length().unwrap_or(0);
        if announced > request.answer_bytes_max as u64 {
            return Err(ExchangeError::TooLarge(request.answer_bytes_max));
        }
        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        // Most bodies are one chunk, which becomes the response's body without a copy. The body is
        // always read to its end, so that the connection can be used again.
        let mut body = Bytes::new();
        let mut joined = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(classify)? {
            if body.len() + joined.len() + chunk.len() > request.answer_bytes_max {
                return Err(ExchangeError::TooLarge(request.answer_bytes_max));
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
        Ok(Answer { status, headers, body, in_doubt: false })
    }
}

fn classify(error: reqwest::Error) -> ExchangeError {
    // The URL has the object's key, which may be a secret such as a session id.
    let error = error.without_url();
    if error.is_builder() {
        ExchangeError::Url(error)
    } else if error.is_connect() {
        ExchangeError::Connect(error)
    } else {
        ExchangeError::Broken(error)
    }
}
