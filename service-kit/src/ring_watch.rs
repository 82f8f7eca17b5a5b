//! Follows a snapshot that another process publishes. It long-polls with the ETag of the last
//! snapshot, and hands each new one to its subscribers. The newest is kept on disk, so that a
//! restart while the publisher is down begins with the last known one.
//!
//! It is generic over the snapshot: the parser and the publisher define its content, and which of
//! two is newer. Only the addresses of hosts that come with it are used here, for calls to peers. A
//! snapshot that does not parse is counted, and never replaces a good one.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::cluster_time::corrected;
use dynamo_core::limits::{CLOCK_TOLERANCE_MS, PEER_MESSAGE_BYTES_MAX};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::wire::headers::{TIME, number};
use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, StatusCode};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::disk::datadir::{read_bounded, write_atomic};
use crate::limits::WATCH_RETRY;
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
        let cached =
            config.cache_file.as_deref().and_then(read_cache).and_then(|bytes| {
                match parse(&bytes) {
                    Ok(snapshot) => Some(Arc::new(snapshot)),
                    Err(error) => {
                        tracing::warn!(%error, "the cached ring is not readable and is ignored");
                        None
                    }
                }
            });
        if let Some(snapshot) = &cached {
            deps.metrics.version.set(i64::try_from(version(snapshot)).unwrap_or(i64::MAX));
        }
        let (publish, latest) = watch::channel(cached);
        let wake = Arc::<Notify>::default();
        let confirmed = Arc::new(Confirmed { clock: deps.clock.clone(), at_us: AtomicU64::new(0) });
        let poller = Poller {
            config,
            client,
            deps: deps.clone(),
            parse: Box::new(move |bytes| parse(bytes).map_err(|error| error.to_string())),
            version: Box::new(version),
            publish,
            confirmed: Arc::clone(&confirmed),
            etag: None,
            address: 0,
            healthy: true,
        };
        let asked = Arc::clone(&wake);
        let shutdown = deps.shutdown;
        let task = tokio::spawn(async move {
            shutdown.unless_requested(poller.run(asked)).await;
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

type Parse<T> = Box<dyn Fn(&[u8]) -> Result<T, String> + Send + Sync>;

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
    healthy: bool,
}

impl<T: Send + Sync + 'static, C: Connector> Poller<T, C> {
    async fn run(mut self, wake: Arc<Notify>) {
        // The first poll must not wait for a change, because nothing is confirmed yet.
        let mut wait = Duration::ZERO;
        loop {
            let polled = tokio::select! {
                polled = self.poll(wait) => polled,
                () = wake.notified() => {
                    wait = Duration::ZERO;
                    continue;
                }
            };
            let age = self
                .confirmed
                .age()
                .map_or(-1, |age| i64::try_from(age.as_secs()).unwrap_or(i64::MAX));
            self.deps.metrics.age_s.set(age);
            match polled {
                Ok(next_wait) => {
                    wait = next_wait;
                    if !std::mem::replace(&mut self.healthy, true) {
                        tracing::info!("the ring is confirmed again");
                    }
                }
                Err(error) => {
                    wait = Duration::ZERO;
                    self.deps.metrics.count("failed");
                    // Log once per outage, not per poll.
                    if std::mem::replace(&mut self.healthy, false) {
                        tracing::warn!(%error, "the ring could not be polled");
                    }
                    self.etag = None;
                    self.address = self.address.wrapping_add(1);
                    let pause = jittered(self.config.retry, 50, &mut OsEntropy);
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
        let request =
            PeerRequest { headers, ..PeerRequest::get(&address, &path, wait + POLL_GRACE) };
        let asked = self.deps.clock.mono();
        let response = self.client.call(request).await.map_err(|error| error.to_string())?;
        let differed =
            stated_time(&response.headers, TIME).is_some_and(|time| self.follow_time(time, asked));
        // Only a poll that does not wait tells the time exactly.
        let next_wait = if differed && !wait.is_zero() { Duration::ZERO } else { self.config.wait };
        if response.status == StatusCode::NOT_MODIFIED {
            self.deps.metrics.count("unchanged");
            self.confirmed.now();
            return Ok(next_wait);
        }
        let response = response.into_success().map_err(|problem| problem.to_string())?;
        let snapshot = (self.parse)(&response.body)?;
        self.client.learn_hosts(serde_json::from_slice(&response.body).unwrap_or_default());
        let version = (self.version)(&snapshot);
        self.publish.send_replace(Some(Arc::new(snapshot)));
        self.etag = response.headers.get(ETAG).cloned();
        self.confirmed.now();
        self.deps.metrics.count("changed");
        self.deps.metrics.version.set(i64::try_from(version).unwrap_or(i64::MAX));
        self.cache(response.body).await;
        // Without an ETag a long poll would be answered immediately, again and again.
        if self.etag.is_none() {
            tokio::time::sleep(self.config.retry).await;
        }
        Ok(next_wait)
    }

    /// Corrects the time of this process. Returns true if the `stated` time was far from it.
    fn follow_time(&self, stated: WallMs, asked: Mono) -> bool {
        let clock = &self.deps.clock;
        let in_use = clock.wall();
        clock.follow(corrected(in_use, stated, clock.mono().since(asked)));
        in_use.0.abs_diff(stated.0) > CLOCK_TOLERANCE_MS
    }

    /// Writes the snapshot to the cache. A failure has no effect now: it shows when the next start
    /// has no ring.
    async fn cache(&self, bytes: Bytes) {
        let Some(path) = self.config.cache_file.clone() else { return };
        let written = tokio::task::spawn_blocking(move || write_atomic(&path, &bytes)).await;
        let error = match written {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        self.deps.metrics.count("cache_failed");
        tracing::warn!(%error, "the ring could not be cached");
    }
}

/// The time that a header of a response states.
pub fn stated_time(headers: &HeaderMap, name: &str) -> Option<WallMs> {
    headers.get(name).and_then(|time| number(time.to_str().ok()?)).map(WallMs)
}

fn read_cache(path: &Path) -> Option<Vec<u8>> {
    read_bounded(path, PEER_MESSAGE_BYTES_MAX as u64).unwrap_or_else(|error| {
        tracing::warn!(%error, "the cached ring cannot be read");
        None
    })
}
