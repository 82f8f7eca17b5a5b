//! Follows a snapshot that another process publishes. It long-polls with the ETag of the last
//! snapshot, and hands each new one to its subscribers. The newest is kept on disk, so that a
//! restart while the publisher is down begins with the last known one.
//!
//! It is generic over the snapshot: the parser and the publisher define its content, and which of
//! two is newer. A snapshot that does not parse is counted, and never replaces a good one.
//!
//! The time and the status of the host come with each poll. Invariant: while the host is
//! [starting](HostStatus::Starting), no snapshot is parsed or handed on, so nothing acts on it.

mod cache;
mod peers;
mod status;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::cluster_time::corrected;
use dynamo_core::limits::CLOCK_TOLERANCE_MS;
use dynamo_core::membership::host_status::{HostStatus, RingSummary};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::wire::headers::{CLOCK_SECONDED, HOST_STATUS, TIME, number};
use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, StatusCode};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

pub use self::status::{OwnStatus, doubted_clock, stated_seconded, stated_status};
use crate::limits::{WATCH_RETRY, WATCH_START_RETRY};
pub use crate::metrics::RingWatchMetrics;
use crate::peer::{Connector, PeerClient, PeerRequest};
use crate::rng::{OsEntropy, jittered};
use crate::shutdown::Shutdown;
use crate::time::Clock;

/// Extra time after the requested wait before a poll is given up.
const POLL_GRACE: Duration = Duration::from_secs(3);

/// The snapshot to watch, and its publishers.
#[derive(Debug, Clone)]
pub struct RingWatchConfig {
    /// `host:port` of each publisher; if one fails, the next one is tried.
    pub addresses: Vec<String>,
    /// Path and query without `wait_ms`, for example `/v1/ring`.
    pub path: String,
    /// Longest time for which the publisher may hold a poll open.
    pub wait: Duration,
    /// File for the newest snapshot; `None` for no cache.
    pub cache_file: Option<PathBuf>,
    /// Pause after a failed poll.
    pub retry: Duration,
}

impl RingWatchConfig {
    /// Watches `path` at `addresses` with ten-second polls and no cache.
    pub fn new(addresses: Vec<String>, path: impl Into<String>) -> Self {
        Self {
            addresses,
            path: path.into(),
            wait: Duration::from_secs(10),
            cache_file: None,
            retry: WATCH_RETRY,
        }
    }
}

impl RingWatchMetrics {
    fn count(&self, result: &str) {
        self.polls.with_label_values(&[result]).inc();
    }
}

/// The newest snapshot, updated as it changes. Clones share it. Polling ends with the given
/// `Shutdown`.
#[derive(Debug)]
pub struct RingWatch<T> {
    latest: watch::Receiver<Option<Arc<T>>>,
    /// Requests an immediate poll.
    wake: Arc<Notify>,
    confirmed: Arc<Confirmed>,
    task: Arc<JoinHandle<()>>,
}

impl<T> Clone for RingWatch<T> {
    fn clone(&self) -> Self {
        Self {
            latest: self.latest.clone(),
            wake: Arc::clone(&self.wake),
            confirmed: Arc::clone(&self.confirmed),
            task: Arc::clone(&self.task),
        }
    }
}

/// Time at which the publisher last confirmed that our snapshot is the newest; 0 for never.
#[derive(Debug)]
struct Confirmed {
    clock: Clock,
    at_us: AtomicU64,
}

impl Confirmed {
    fn now(&self) {
        self.at_us.store(self.clock.mono().0, Ordering::Relaxed);
    }

    fn age(&self) -> Option<Duration> {
        match self.at_us.load(Ordering::Relaxed) {
            0 => None,
            at => Some(self.clock.mono().since(Mono(at))),
        }
    }
}

/// Dependencies of the watch.
#[derive(Debug, Clone)]
pub struct RingWatchDeps {
    pub clock: Clock,
    pub metrics: RingWatchMetrics,
    /// The watch keeps it up to date.
    pub status: OwnStatus,
    /// Ends the polling.
    pub shutdown: Shutdown,
}

impl<T: Send + Sync + 'static> RingWatch<T> {
    /// Reads the cache and starts to poll. `parse` reads a snapshot, `version` gives the value of
    /// the metric. Must be called inside the runtime.
    pub fn start<C, E>(
        config: RingWatchConfig,
        client: PeerClient<C>,
        deps: RingWatchDeps,
        parse: impl Fn(&[u8]) -> Result<T, E> + Send + Sync + 'static,
        version: impl Fn(&T) -> u64 + Send + Sync + 'static,
    ) -> Self
    where
        C: Connector,
        E: Display,
    {
        let cached = config.cache_file.as_deref().and_then(cache::read);
        let cache =
            config.cache_file.clone().map(|path| cache::start_writer(path, deps.metrics.clone()));
        let (publish, latest) = watch::channel(None);
        let wake = Arc::<Notify>::default();
        let confirmed = Arc::new(Confirmed { clock: deps.clock.clone(), at_us: AtomicU64::new(0) });
        let agents = watch::Sender::default();
        let storage_nodes = watch::Sender::default();
        let asking_agents = peers::run(client.clone(), deps.clone(), agents.subscribe());
        let comparing =
            peers::compare_clocks(client.clone(), deps.clone(), storage_nodes.subscribe());
        let asking_peers = async {
            tokio::join!(asking_agents, comparing);
        };
        let mut poller = Poller {
            config,
            client,
            deps: deps.clone(),
            parse: Box::new(move |bytes| parse(bytes).map_err(|error| error.to_string())),
            version: Box::new(version),
            publish,
            confirmed: Arc::clone(&confirmed),
            etag: None,
            address: 0,
            failures: Vec::new(),
            cache,
            agents,
            storage_nodes,
            withheld: None,
            stated: None,
            is_seconded: false,
            shown: HostStatus::Starting,
        };
        if let Some(bytes) = cached {
            poller.note_ring(&bytes);
            poller.withheld = Some(Document { bytes, is_cached: true });
        }
        poller.follow_status();
        let asked = Arc::clone(&wake);
        let shutdown = deps.shutdown;
        let task = tokio::spawn(async move {
            shutdown
                .unless_requested(async { tokio::join!(poller.run(asked), asking_peers) })
                .await;
        });
        Self { latest, wake, confirmed, task: Arc::new(task) }
    }

    /// The newest snapshot; `None` if there never was one.
    pub fn current(&self) -> Option<Arc<T>> {
        self.latest.borrow().clone()
    }

    /// Returns a receiver for every change from now on.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<T>>> {
        self.latest.clone()
    }

    /// Waits for a first snapshot; `None` if the watch ends without one.
    pub async fn first(&self) -> Option<Arc<T>> {
        let mut latest = self.latest.clone();
        latest.wait_for(Option::is_some).await.ok().and_then(|snapshot| snapshot.clone())
    }

    /// Polls again at once, without letting the publisher wait. For callers that learned from a
    /// response that our snapshot is old.
    pub fn refresh_now(&self) {
        self.wake.notify_one();
    }

    /// Time since the membership agent last confirmed the snapshot; `None` if it has not since the start.
    pub fn age(&self) -> Option<Duration> {
        self.confirmed.age()
    }

    /// True once polling has ended, which happens only with the process.
    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

/// Distinct errors that are logged in one outage.
const FAILURES_LOGGED_MAX: usize = 16;

type Parse<T> = Box<dyn Fn(&[u8]) -> Result<T, String> + Send + Sync>;

/// A snapshot before it is parsed.
struct Document {
    bytes: Bytes,
    is_cached: bool,
}

struct Poller<T, C: Connector> {
    config: RingWatchConfig,
    client: PeerClient<C>,
    deps: RingWatchDeps,
    parse: Parse<T>,
    version: Box<dyn Fn(&T) -> u64 + Send + Sync>,
    publish: watch::Sender<Option<Arc<T>>>,
    confirmed: Arc<Confirmed>,
    /// ETag of the snapshot that the current publisher gave us.
    etag: Option<HeaderValue>,
    address: usize,
    /// The distinct errors of the present outage that were logged.
    failures: Vec<String>,
    agents: watch::Sender<peers::Members>,
    storage_nodes: watch::Sender<peers::Members>,
    cache: Option<watch::Sender<Bytes>>,
    /// The newest snapshot while the host is starting.
    withheld: Option<Document>,
    /// The status that the publisher last stated.
    stated: Option<HostStatus>,
    /// The agent's last [`CLOCK_SECONDED`].
    is_seconded: bool,
    /// The status in the log and the metric.
    shown: HostStatus,
}

impl<T: Send + Sync + 'static, C: Connector> Poller<T, C> {
    async fn run(mut self, wake: Arc<Notify>) {
        // The first poll must not wait for a change, because nothing is confirmed yet.
        let mut wait = Duration::ZERO;
        loop {
            let is_starting = self.shown == HostStatus::Starting;
            let start_left = self.deps.clock.remaining(self.deps.status.known().start_deadline());
            let polled = tokio::select! {
                polled = self.poll(wait) => Some(polled),
                () = wake.notified() => None,
                () = tokio::time::sleep(start_left), if is_starting => None,
            };
            if matches!(polled, Some(Err(_))) {
                self.deps.status.known().on_agent_silent();
            }
            self.follow_status();
            let Some(polled) = polled else {
                wait = Duration::ZERO;
                continue;
            };
            let age = self
                .confirmed
                .age()
                .map_or(-1, |age| i64::try_from(age.as_secs()).unwrap_or(i64::MAX));
            self.deps.metrics.age_s.set(age);
            match polled {
                Ok(next_wait) => {
                    wait = next_wait;
                    if !std::mem::take(&mut self.failures).is_empty() {
                        tracing::info!("the ring is confirmed again");
                    }
                }
                Err(error) => {
                    wait = Duration::ZERO;
                    self.deps.metrics.count("failed");
                    if self.failures.len() < FAILURES_LOGGED_MAX && !self.failures.contains(&error)
                    {
                        tracing::warn!(%error, "the ring could not be polled");
                        self.failures.push(error);
                    }
                    self.etag = None;
                    self.address = self.address.wrapping_add(1);
                    let retry = if is_starting { WATCH_START_RETRY } else { self.config.retry };
                    let pause = jittered(retry, 50, &mut OsEntropy);
                    tokio::select! {
                        () = tokio::time::sleep(pause) => {}
                        () = wake.notified() => {}
                    }
                }
            }
        }
    }

    /// Returns the time for which the next poll may wait.
    async fn poll(&mut self, wait: Duration) -> Result<Duration, String> {
        let count = self.config.addresses.len().max(1);
        let address =
            self.config.addresses.get(self.address % count).ok_or("no address to poll")?.clone();
        let joint = if self.config.path.contains('?') { '&' } else { '?' };
        let path = format!("{}{joint}wait_ms={}", self.config.path, wait.as_millis());
        let mut headers = HeaderMap::new();
        if let Some(etag) = &self.etag {
            headers.insert(IF_NONE_MATCH, etag.clone());
        }
        if let Some(stated) = self.stated {
            headers.insert(HOST_STATUS, HeaderValue::from_static(stated.as_str()));
            headers.insert(CLOCK_SECONDED, HeaderValue::from(u16::from(self.is_seconded)));
        }
        let request =
            PeerRequest { headers, ..PeerRequest::get(&address, &path, wait + POLL_GRACE) };
        let asked = self.deps.clock.mono();
        let response = self.client.call(request).await.map_err(|error| error.to_string())?;
        let stated = stated_status(&response.headers).unwrap_or(HostStatus::Current);
        let is_seconded = stated_seconded(&response.headers).unwrap_or(false);
        let takes_time = self.deps.status.known().takes_time(stated);
        let time = stated_time(&response.headers, TIME).filter(|_| takes_time);
        // Only a poll that does not wait tells the time exactly.
        let is_inexact = time.is_some_and(|time| self.follow_time(time, asked)) && !wait.is_zero();
        let is_changed = response.status != StatusCode::NOT_MODIFIED;
        if is_changed {
            let response = response.into_success().map_err(|problem| problem.to_string())?;
            self.receive(response.body)?;
            self.etag = response.headers.get(ETAG).cloned();
        }
        self.confirmed.now();
        self.deps.metrics.count(if is_changed { "changed" } else { "unchanged" });
        if is_inexact {
            return Ok(Duration::ZERO);
        }
        self.stated = Some(stated);
        self.is_seconded = is_seconded;
        self.deps.status.known().on_seconded(self.is_seconded);
        self.deps.status.known().on_agent(stated);
        // Without an ETag a long poll would be answered immediately, again and again.
        if is_changed && self.etag.is_none() {
            self.follow_status();
            tokio::time::sleep(self.config.retry).await;
        }
        Ok(self.config.wait)
    }

    fn receive(&mut self, bytes: Bytes) -> Result<(), String> {
        self.client.learn_hosts(serde_json::from_slice(&bytes).unwrap_or_default());
        let document = Document { bytes, is_cached: false };
        if self.shown != HostStatus::Starting {
            return self.hand_on(document);
        }
        self.withheld = Some(document);
        Ok(())
    }

    fn note_ring(&self, bytes: &[u8]) {
        if let Ok(ring) = serde_json::from_slice::<RingSummary>(bytes) {
            self.deps.status.known().on_ring(ring.members(), ring.settings());
            self.storage_nodes.send_replace(ring.storage_nodes());
            self.agents.send_replace(ring.agents());
        }
    }

    fn hand_on(&self, Document { bytes, is_cached }: Document) -> Result<(), String> {
        let snapshot = (self.parse)(&bytes)?;
        let version = (self.version)(&snapshot);
        self.note_ring(&bytes);
        self.publish.send_replace(Some(Arc::new(snapshot)));
        self.deps.metrics.version.set(i64::try_from(version).unwrap_or(i64::MAX));
        if let Some(cache) = self.cache.as_ref().filter(|_| !is_cached) {
            cache.send_replace(bytes);
        }
        Ok(())
    }

    /// Shows the status, and hands on the withheld snapshot at the end of the start.
    fn follow_status(&mut self) {
        let status = self.deps.status.get();
        if let Some(document) = self.withheld.take_if(|_| status != HostStatus::Starting)
            && let Err(error) = self.hand_on(document)
        {
            tracing::warn!(%error, "the first ring is not readable and is ignored");
            self.etag = None;
        }
        for known in HostStatus::ALL {
            let gauge = self.deps.metrics.host_status.with_label_values(&[known.as_str()]);
            gauge.set((known == status).into());
        }
        if std::mem::replace(&mut self.shown, status) == status {
            return;
        }
        match status {
            HostStatus::Starting => {}
            HostStatus::Unchecked => tracing::warn!(
                "this host is unchecked: it has reached too few others to check its clock, and \
                 goes by that clock until it does"
            ),
            HostStatus::Outdated => tracing::warn!(
                "this host is outdated: it cannot apply a change of the ring, a bucket or an API \
                 key; check its disk and its membership agent"
            ),
            HostStatus::Current => tracing::info!("this host is current"),
        }
    }

    /// Corrects the time of this process. Returns true if the `stated` time was far from it.
    fn follow_time(&self, stated: WallMs, asked: Mono) -> bool {
        let clock = &self.deps.clock;
        let in_use = clock.wall();
        clock.follow(corrected(in_use, stated, clock.mono().since(asked)));
        in_use.0.abs_diff(stated.0) > CLOCK_TOLERANCE_MS
    }
}

/// The time that a header of a response states.
pub fn stated_time(headers: &HeaderMap, name: &str) -> Option<WallMs> {
    headers.get(name).and_then(|time| number(time.to_str().ok()?)).map(WallMs)
}
