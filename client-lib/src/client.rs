//! The client, and the routing of its calls.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::key::Bucket as BucketName;

use crate::background::Background;
use crate::builder::ClientBuilder;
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
use crate::limits::TIMEOUT_MAX;
use crate::regions::{Regions, Target};
use crate::trace::{CallSpan, Tracer};
use crate::transport::call::Route;
use crate::transport::endpoints::Role;
use crate::transport::exchange::{Answer, Request};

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
    tracer: Tracer,
    background: Background,
}

impl Client {
    pub(crate) fn new(
        regions: Regions,
        direct: Option<Direct>,
        timeout: Duration,
        tracer: Tracer,
    ) -> Self {
        let client = Self(Arc::new(ClientState {
            regions: Arc::new(regions),
            direct,
            timeout,
            warnings: RetryWarnings::default(),
            tracer,
            background: Background::default(),
        }));
        client.ensure_background();
        client
    }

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

    fn ensure_background(&self) {
        self.0.background.ensure_running(&self.0.regions, self.0.direct.as_ref());
    }

    /// The regions, for a call.
    fn regions(&self) -> &Regions {
        self.ensure_background();
        &self.0.regions
    }

    pub(crate) fn start_span(
        &self,
        operation: &'static str,
        bucket: Option<&BucketName>,
    ) -> CallSpan {
        self.0.tracer.start(operation, bucket)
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
        self.regions().target().region() == Some(Role::Fallback)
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
        let call = self.regions().call(operation.timeout, is_direct, |round| async move {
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
        let call = self.regions().call(operation.timeout, is_direct, |round| async move {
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
        let call = self.regions().call(timeout, false, |round| async move {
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
        self.call_cluster(request, self.0.regions.first.any(), timeout).await
    }

    /// Sends a request to the first router that responds. Hosts learn of changes to the cluster by
    /// gossip, so only the same host is sure to know the result of the request before.
    pub(crate) async fn routed_to_first(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let order = self.0.regions.first.endpoints.fixed_order();
        self.call_cluster(request, Route::over(order), timeout).await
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
        self.call_cluster(request, Route::over([Arc::clone(base)]), self.0.timeout).await
    }

    /// Makes a call of [`Cluster`]. In a trace, these all have one name.
    async fn call_cluster(
        &self,
        request: &Request,
        route: Route<'_>,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let span = self.start_span("cluster", None);
        let request = Request { trace: span.trace(), ..request.clone() };
        let result = self.regions().first.call(&request, route, timeout).await;
        if let Ok(answer) = &result
            && !answer.status.is_success()
        {
            span.set_error(&Error::refused(answer, request.kind));
        }
        span.end(result)
    }
}

pub(crate) fn check_timeout(timeout: Duration) -> Result<(), Error> {
    if (Duration::from_millis(1)..=TIMEOUT_MAX).contains(&timeout) {
        return Ok(());
    }
    Err(Error::Config(format!("the timeout must be 1 ms to {} s", TIMEOUT_MAX.as_secs())))
}
