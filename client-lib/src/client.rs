//! The client, its builder and request routing.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;

use crate::cluster::Cluster;
use crate::direct::Direct;
use crate::error::{Error, Outcome};
use crate::kv::batch::Batch;
use crate::kv::bucket::Bucket;
use crate::kv::get::GetResult;
use crate::kv::operation::{GetOperation, PutOperation};
use crate::kv::put::PutResult;
use crate::kv::routed;
use crate::kv::warnings::RetryWarnings;
use crate::limits::{ENDPOINTS_MAX, TIMEOUT_DEFAULT, TIMEOUT_MAX};
use crate::regions::{Regions, Target};
use crate::transport::call::{Caller, Route};
use crate::transport::endpoints::{Endpoints, Role};
use crate::transport::exchange::{Answer, Http, Request};
use crate::transport::probe::probe_suspects;

/// Scheme of endpoints that use TLS.
const HTTPS: &str = "https://";

/// Route of calls on objects (paper sections 4.5 and 6.4). Calls on the cluster and on bucket
/// properties always go to a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Mode {
    /// Through any router, which finds the coordinator. Needs nothing but HTTP to the routers.
    #[default]
    Routed,
    /// Straight to the coordinator, without a router: the client knows the ring. This saves one
    /// hop, but needs a network path to the storage nodes.
    PartitionAware,
    /// As [`Mode::PartitionAware`], and the client itself coordinates gets. It asks the replicas,
    /// counts their responses, and has stale ones repaired.
    ClientDriven,
}

/// Builder of a [`Client`].
#[derive(Clone)]
#[must_use = "a builder builds nothing until build() is called"]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    fallback: Vec<String>,
    starts_at_first: bool,
    mode: Mode,
    timeout: Duration,
    api_key: Option<String>,
    ca: Option<Vec<u8>>,
}

/// Leaves out the API key.
impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("endpoints", &self.endpoints)
            .field("fallback", &self.fallback)
            .field("mode", &self.mode)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            fallback: Vec::new(),
            starts_at_first: false,
            mode: Mode::default(),
            timeout: TIMEOUT_DEFAULT,
            api_key: None,
            ca: None,
        }
    }
}

impl ClientBuilder {
    /// The routers: `http://host:port`, `https://host:port` or `host:port` (without TLS), in any
    /// order. At least one is needed. Name several, so that calls survive the loss of a host. In
    /// the modes that know the ring, the client also asks the routers of its members, and sends
    /// them the API key.
    pub fn endpoints<S: Into<String>>(mut self, urls: impl IntoIterator<Item = S>) -> Self {
        self.endpoints = urls.into_iter().map(Into::into).collect();
        self
    }

    /// The routers of a second region, written like the [`endpoints`](Self::endpoints). Calls on
    /// objects go there when no endpoint has been able to serve for half a second. They return when
    /// the first region has caught up. Both regions must know the API key and share the cluster
    /// secret, and [`ca_pem`](Self::ca_pem) must have the CAs of both.
    pub fn fallback_endpoints<S: Into<String>>(
        mut self,
        urls: impl IntoIterator<Item = S>,
    ) -> Self {
        self.fallback = urls.into_iter().map(Into::into).collect();
        self
    }

    /// Makes the first call at the first endpoint. By default a client starts at a random one, so that
    /// many clients spread their load.
    pub fn start_at_first_endpoint(mut self) -> Self {
        self.starts_at_first = true;
        self
    }

    /// Route of the calls. The default is [`Mode::Routed`].
    pub fn mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Time for one call, retries included: 1 ms to one minute. The default is five seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The API key to present (`Authorization: Bearer`). Space around it is ignored, because files
    /// and secrets end with a newline.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.api_key = Some(key.into().trim().to_owned());
        self
    }

    /// The CAs, in PEM, that issue the certificates of `https://` routers. No other CA is trusted.
    /// In the modes that ask storage nodes, these use TLS too. Their certificates are checked
    /// against the hosts of their addresses in the ring.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca = Some(pem.into());
        self
    }

    /// Builds the client. It sends nothing yet, so an unreachable cluster shows only with the first
    /// call.
    ///
    /// Fails with [`Error::Config`] for no endpoint, one that is not an HTTP URL, `https://`
    /// without a CA, a timeout out of range, or if there is no tokio runtime to run in.
    pub fn build(self) -> Result<Client, Error> {
        let runtime = tokio::runtime::Handle::try_current()
            .map_err(|_| Error::Config("must be built within a tokio runtime".to_owned()))?;
        check_timeout(self.timeout)?;
        if self.endpoints.is_empty() || self.endpoints.len() + self.fallback.len() > ENDPOINTS_MAX {
            return Err(Error::Config(format!("1 to {ENDPOINTS_MAX} endpoints are needed")));
        }
        let (bases, fallback) = (base_urls(&self.endpoints)?, base_urls(&self.fallback)?);
        if let Some(both) = fallback.iter().find(|base| bases.contains(base)) {
            return Err(Error::Config(format!("{both} is an endpoint of both regions")));
        }
        let secured = bases.iter().chain(&fallback).any(|base| base.starts_with(HTTPS));
        if self.ca.is_none() && secured {
            let reason = "https:// requires the routers' CA certificate: set ca_pem";
            return Err(Error::Config(reason.to_owned()));
        }
        let http = Http::new(self.api_key.as_deref(), self.ca.as_deref(), secured)?;
        let mut tasks = Vec::new();
        let mut routers = |bases, role| {
            let endpoints = Endpoints::new(bases).of_routers(role);
            let caller = Arc::new(Caller::new(http.clone(), Arc::new(endpoints)));
            if !self.starts_at_first {
                caller.endpoints.skip_turns(caller.dice.below(u16::MAX.into()) as usize);
            }
            tasks.push(runtime.spawn(probe_suspects(Arc::clone(&caller))).abort_handle());
            caller
        };
        let first = routers(bases, (!fallback.is_empty()).then_some(Role::First));
        let fallback = (!fallback.is_empty()).then(|| routers(fallback, Some(Role::Fallback)));
        let direct = match self.mode {
            Mode::Routed => None,
            Mode::PartitionAware | Mode::ClientDriven => {
                let (direct, more) = Direct::start(Arc::clone(&first), self.mode, &runtime);
                tasks.extend(more);
                Some(direct)
            }
        };
        let (regions, timeout) = (Arc::new(Regions::new(first, fallback)), self.timeout);
        tasks.push(runtime.spawn(Arc::clone(&regions).keep_returning()).abort_handle());
        let pings = Arc::clone(&regions).keep_pinging(direct.is_some());
        tasks.push(runtime.spawn(pings).abort_handle());
        let warnings = RetryWarnings::default();
        Ok(Client(Arc::new(ClientState {
            regions,
            direct,
            timeout,
            warnings,
            _tasks: Tasks(tasks),
        })))
    }
}

/// A client of one Atoll cluster. Cheap to clone. All clones share connections, and the knowledge
/// about endpoints that are down.
#[derive(Debug, Clone)]
pub struct Client(Arc<ClientState>);

#[derive(Debug)]
struct ClientState {
    regions: Arc<Regions>,
    direct: Option<Direct>,
    timeout: Duration,
    warnings: RetryWarnings,
    _tasks: Tasks,
}

/// The background tasks of a client. They end with it.
#[derive(Debug)]
struct Tasks(Vec<AbortHandle>);

impl Drop for Tasks {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

impl Client {
    /// Starts building a client.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), atoll_client::Error> {
    /// use std::time::Duration;
    /// use atoll_client::{Client, Mode};
    ///
    /// let client = Client::builder()
    ///     .endpoints(["http://127.0.0.1:7700", "http://127.0.0.1:7800"])
    ///     .mode(Mode::Routed)
    ///     .timeout(Duration::from_secs(1))
    ///     .build()?;
    /// let carts = client.bucket("carts");
    /// # Ok(()) }
    /// ```
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// The bucket `name`. The name is checked with the first call.
    #[must_use]
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket::new(self.clone(), name.into())
    }

    /// Many gets, puts and deletes in one request, each with its own result.
    ///
    /// ```no_run
    /// # async fn example(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let carts = client.bucket("carts");
    /// let batch = client
    ///     .batch()
    ///     .add(carts.get("bill"))
    ///     .add(carts.put("bob", "{\"pen\":1}").content_type("application/json"))
    ///     .add(carts.delete("carol"));
    /// for answer in batch.await {
    ///     match answer {
    ///         Ok(answer) => println!("{answer:?}"),
    ///         Err(error) => println!("failed: {error}"),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn batch(&self) -> Batch {
        Batch::new(self.clone())
    }

    pub(crate) fn warnings(&self) -> &RetryWarnings {
        &self.0.warnings
    }

    /// The cluster: its members, ring, plans and health.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.clone())
    }

    /// Route of the calls.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.0.direct.as_ref().map_or(Mode::Routed, Direct::mode)
    }

    /// True while calls on objects go to the [fallback](ClientBuilder::fallback_endpoints).
    #[must_use]
    pub fn is_on_fallback(&self) -> bool {
        self.0.regions.target().region() == Some(Role::Fallback)
    }

    /// True if calls on objects would fail over when the routers refuse to serve.
    pub(crate) fn requires_serving(&self) -> bool {
        matches!(self.0.regions.target(), Target::Serving(_))
    }

    /// The timeout of a call after a check, or the client's timeout if the call has none.
    pub(crate) fn timeout_or(&self, of_call: Option<Duration>) -> Result<Duration, Error> {
        match of_call {
            None => Ok(self.0.timeout),
            Some(timeout) => check_timeout(timeout).map(|()| timeout),
        }
    }

    pub(crate) fn jittered(&self, time: Duration) -> Duration {
        self.0.regions.first.dice.jittered(time)
    }

    /// Waits the jittered pause before retry number `retry`.
    pub(crate) async fn pause(&self, retry: usize) {
        tokio::time::sleep(self.0.regions.first.dice.pause(retry)).await;
    }

    pub(crate) async fn get(&self, operation: GetOperation) -> Result<GetResult, Error> {
        let (direct, operation) = (self.0.direct.as_ref(), &operation);
        let is_direct = direct.is_some() && !operation.options.as_change;
        let call = self.0.regions.call(operation.timeout, is_direct, |round| async move {
            match direct.filter(|_| round.is_direct) {
                Some(direct) => round.direct(direct.get(operation), Outcome::NotApplied).await,
                None => routed::get_result(&round.routed(routed::get_request(operation)?).await?),
            }
        });
        call.await
    }

    pub(crate) async fn put(&self, operation: PutOperation) -> Result<PutResult, Error> {
        let (direct, operation) = (self.0.direct.as_ref(), &operation);
        let is_direct = direct.is_some() && !operation.content.is_edit();
        let call = self.0.regions.call(operation.timeout, is_direct, |round| async move {
            match direct.filter(|_| round.is_direct) {
                Some(direct) => round.direct(direct.put(operation), Outcome::Unknown).await,
                None => routed::put_result(&round.routed(routed::put_request(operation)?).await?),
            }
        });
        Ok(PutResult { put_id: Some(operation.put_id), ..call.await? })
    }

    /// Sends a request on objects to any router of the region in use.
    pub(crate) async fn call<T>(
        &self,
        request: &Request,
        timeout: Duration,
        parse: fn(&Answer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let call = self.0.regions.call(timeout, false, |round| async move {
            parse(&round.routed(request.clone()).await?)
        });
        call.await
    }

    /// Sends a request to any router of the first region.
    pub(crate) async fn routed(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let routers = &self.0.regions.first;
        routers.call(request, routers.any(), timeout).await
    }

    /// Sends a request to the first router that responds. Hosts learn of changes to the cluster by
    /// gossip, so only the same host is sure to know the result of the request before.
    pub(crate) async fn routed_to_first(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let routers = &self.0.regions.first;
        routers.call(request, Route::over(routers.endpoints.fixed_order()), timeout).await
    }

    /// The base URLs of the endpoints.
    pub(crate) fn endpoints(&self) -> Vec<Arc<str>> {
        self.0.regions.first.endpoints.bases()
    }

    /// Sends a request to the router at `base` and to no other.
    pub(crate) async fn routed_to(
        &self,
        base: &Arc<str>,
        request: &Request,
    ) -> Result<Answer, Error> {
        self.0.regions.first.call(request, Route::over([Arc::clone(base)]), self.0.timeout).await
    }
}

fn check_timeout(timeout: Duration) -> Result<(), Error> {
    if (Duration::from_millis(1)..=TIMEOUT_MAX).contains(&timeout) {
        return Ok(());
    }
    Err(Error::Config(format!("the timeout must be 1 ms to {} s", TIMEOUT_MAX.as_secs())))
}

fn base_urls(texts: &[String]) -> Result<Vec<Arc<str>>, Error> {
    texts.iter().map(|text| base_url(text).map(Arc::from)).collect()
}

/// The base URL `http://host:port` or `https://host:port` of an endpoint that a user wrote.
fn base_url(text: &str) -> Result<String, Error> {
    // Credentials stay out of the message.
    let shown = text.rsplit('@').next().unwrap_or(text);
    let bad = |reason: &str| Error::Config(format!("endpoint \"{shown}\" {reason}"));
    let full = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = reqwest::Url::parse(&full).map_err(|_| bad("is not a URL"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(bad("must start with http:// or https://"));
    }
    if url.host_str().is_none_or(str::is_empty) {
        return Err(bad("has no host"));
    }
    if url.path() != "/" || url.query().is_some() || url.fragment().is_some() {
        return Err(bad("must not have a path"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(bad("must not carry credentials; use an API key"));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_written_in_several_ways() {
        let good = [
            ("127.0.0.1:7700", "http://127.0.0.1:7700"),
            ("http://127.0.0.1:7700/", "http://127.0.0.1:7700"),
            ("http://atoll", "http://atoll"),
            ("localhost:7700", "http://localhost:7700"),
            ("[::1]:7700", "http://[::1]:7700"),
            ("https://atoll:7700", "https://atoll:7700"),
        ];
        for (text, base) in good {
            assert_eq!(base_url(text).unwrap(), base);
        }
        for text in ["", "ws://a:1", "http://", "http://a/b", "http://u:p@a", "ftp://a", "a b"] {
            assert!(matches!(base_url(text), Err(Error::Config(_))), "{text}");
        }
    }

    #[tokio::test]
    async fn a_builder_refuses_what_cannot_work() {
        let none: [&str; 0] = [];
        assert!(Client::builder().endpoints(none).build().is_err());
        let long = Client::builder().endpoints(["a:1"]).timeout(Duration::from_secs(61));
        assert!(long.build().is_err());
        assert!(Client::builder().endpoints(["https://a:1"]).build().is_err(), "without a CA");
        let with = |fallback| Client::builder().endpoints(["a:1"]).fallback_endpoints([fallback]);
        assert!(with("http://a:1/").build().is_err() && with("https://b:1").build().is_err());
        assert!(with("b:1").build().is_ok());
    }

    #[tokio::test]
    async fn secrets_are_not_printed() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = closed.local_addr().unwrap().to_string();
        let builder = Client::builder().endpoints([endpoint]).api_key("secret");
        let client = builder.clone().build().unwrap();
        let failed = client.bucket("sessions").get("secret").await.unwrap_err();
        let refused = base_url("http://user:secret@a").unwrap_err();
        let invalid = builder.clone().api_key("secret\nsecret").build().unwrap_err();
        let direct = builder.clone().mode(Mode::ClientDriven).build().unwrap();
        let batch = direct.batch().add(direct.bucket("b").get("k"));
        let printed = format!(
            "{builder:?} {client:?} {failed} {failed:?} {refused} {invalid} {invalid:?} {batch:#?}"
        );
        assert!(!printed.contains("secret"), "{printed}");
    }

    #[test]
    fn a_builder_outside_a_runtime_says_so() {
        let built = Client::builder().endpoints(["a:1"]).build();
        assert!(matches!(built, Err(Error::Config(text)) if text.contains("runtime")));
    }
}
