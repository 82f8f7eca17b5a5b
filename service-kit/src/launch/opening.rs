//! Opens the files of a service at its start. That can take long, and the volume can fail meanwhile.
//! The process then stays unready, says why in `/readyz` and in its log, and obeys a request to stop.
//!
//! A stop does not wait for the work: every file must survive a crash at any point anyway.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};

use prometheus::Registry;

use super::listeners::bind;
use super::{RunError, ServiceConfig, ServiceContext};
use crate::disk::damage::{is_full, probe};
use crate::http::admin;
use crate::http::routes::Routes;
use crate::http::server::ServerLimits;
use crate::limits::{OPEN_RETRY_PAUSE, OPENING_LOG_INTERVAL, OPENING_TICK};
use crate::readiness::{Activity, report_activity};
use crate::shutdown::Shutdown;
use crate::tls::Listener;

const OPENING: &str = "opening the files";

/// True if a probe has failed for a reason that can pass without an operator.
fn is_outage(error: &io::Error) -> bool {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
    !is_full(error)
        && !matches!(error.kind(), NotADirectory | NotFound | PermissionDenied | ReadOnlyFilesystem)
}

/// Repeats `open` until it succeeds, or fails twice in a row on a working volume. An outage may have
/// ended just before the first of these probes.
fn outlast_outages<T>(
    directory: &Path,
    stop: &Shutdown,
    mut open: impl FnMut() -> Result<T, RunError>,
) -> Result<Option<T>, RunError> {
    let mut has_failed = false;
    let mut is_logged = false;
    while !stop.is_requested() {
        let error = match open() {
            Err(error @ (RunError::Io { .. } | RunError::Failed(_))) => error,
            opened => return opened.map(Some),
        };
        match probe(directory).err().filter(is_outage) {
            None if has_failed => return Err(error),
            None => has_failed = true,
            Some(outage) => {
                has_failed = false;
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::error!(%error, "the volume fails; the start waits for it");
                }
                report_activity(format!("the volume fails, retrying: {outage}"));
                std::thread::sleep(OPEN_RETRY_PAUSE);
            }
        }
    }
    Ok(None)
}

impl<C: ServiceConfig> ServiceContext<C> {
    /// Serves the metrics and health routes until `work` is done, if that takes long. Call it before
    /// [`Self::bind`]: the API refuses connections meanwhile, so that callers turn elsewhere at once.
    ///
    /// # Errors
    /// An address that the settings or the operating system refuse.
    pub async fn serve_health_during<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, RunError> {
        let mut work = pin!(work);
        if let Ok(done) = tokio::time::timeout(OPENING_TICK, &mut work).await {
            return Ok(done);
        }
        let routes = admin::router(self.registry.clone(), self.readiness.clone());
        self.serve_during(Listener::Admin, routes.into(), work).await
    }

    /// Serves `routes` in the place of the API until `work` is done, for a start that waits for its
    /// peers. Call it before [`Self::bind`].
    ///
    /// # Errors
    /// An address that the settings or the operating system refuse.
    pub async fn serve_api_during<T>(
        &self,
        routes: Routes,
        work: impl Future<Output = T>,
    ) -> Result<T, RunError> {
        let stop = self.shutdown.child();
        tokio::spawn(self.peer_auth.clone().follow(stop.clone()));
        tokio::spawn(self.tls.clone().follow(stop.clone()));
        let done = self.serve_during(Listener::Api, routes, work).await;
        stop.request();
        done
    }

    async fn serve_during<T>(
        &self,
        listener: Listener,
        routes: Routes,
        work: impl Future<Output = T>,
    ) -> Result<T, RunError> {
        let (api, admin) = self.config.base().addresses()?;
        let (address, limits) = match listener {
            Listener::Admin => (admin, ServerLimits::admin()),
            Listener::Api | Listener::Other(_) => (api, ServerLimits::peer()),
        };
        let hosts = self.config.base().hosts(address, &limits.origins);
        let limits = ServerLimits { hosts, ..limits };
        let bound = bind(address)?;
        // The server that follows registers the same metrics.
        let server = self.server(listener, limits, &Registry::new())?;
        let stop = Shutdown::new();
        let serving = server.serve(bound, routes, stop.clone(), Duration::from_secs(1));
        let working = async {
            let done = work.await;
            stop.request();
            done
        };
        Ok(tokio::join!(working, serving).0)
    }

    /// Runs the blocking function `open` on the files in `directory`, and repeats it while their
    /// volume fails. Meanwhile the readiness `condition` shows its activity. Returns `None` if the
    /// process is asked to stop.
    pub async fn open_files<T: Send + 'static>(
        &self,
        condition: &'static str,
        directory: &Path,
        open: impl FnMut() -> Result<T, RunError> + Send + 'static,
    ) -> Result<Option<T>, RunError> {
        let activity = Activity::new(OPENING);
        let reported = activity.clone();
        let directory = directory.to_owned();
        let stop = self.shutdown.clone();
        let mut opening = pin!(tokio::task::spawn_blocking(move || {
            reported.follow(|| outlast_outages(&directory, &stop, open))
        }));
        let mut logged = Instant::now();
        loop {
            let activity = activity.get();
            if logged.elapsed() >= OPENING_LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!(activity, "still starting");
            }
            self.readiness.clear(condition, activity);
            if let Ok(ended) = tokio::time::timeout(OPENING_TICK, &mut opening).await {
                self.readiness.set(condition);
                return ended.map_err(|error| RunError::Failed(format!("{OPENING}: {error}")))?;
            }
            if self.shutdown.is_requested() {
                tracing::info!("stopped during the start");
                return Ok(None);
            }
        }
    }
}
