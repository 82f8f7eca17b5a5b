//! Opens the files of a service at its start. That can take long, and the volume can fail meanwhile.
//! The process then stays unready, says why in `/readyz` and in its log, and obeys a request to stop.
//!
//! A stop does not wait for the work: every file must survive a crash at any point anyway.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::pin::pin;
use std::time::Instant;

use super::{RunError, ServiceConfig, ServiceContext};
use crate::disk::damage::{is_full, probe};
use crate::limits::{OPEN_RETRY_PAUSE, OPENING_LOG_INTERVAL, OPENING_TICK};
use crate::readiness::{Activity, report_activity};
use crate::shutdown::Shutdown;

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
