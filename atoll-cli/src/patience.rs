//! Retries of bulk calls. Admission control for background work occasionally rejects them, and all
//! are safe to retry.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_client::Error;

use crate::output::complain;

/// Maximum attempts of one call. With the pauses between them they take about a minute.
const ATTEMPTS_MAX: u32 = 10;

/// Pause after the first attempt. It doubles after each further one.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// Longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The pause before which a command says, once, why it waits. Brief refusals are normal.
const PAUSE_REPORTED: Duration = Duration::from_secs(4);
static HAS_REPORTED: AtomicBool = AtomicBool::new(false);

/// Repeats a call until it succeeds, fails permanently, or all attempts are made.
pub(crate) async fn patiently<T, F>(mut call: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut pause = PAUSE_MIN;
    for _ in 1..ATTEMPTS_MAX {
        let error = match call().await {
            Ok(value) => return Ok(value),
            Err(error) if error.retryable() => error,
            Err(error) => return Err(error),
        };
        if pause == PAUSE_REPORTED && !HAS_REPORTED.swap(true, Ordering::Relaxed) {
            complain(format!("{error}; trying again for up to a minute, see `atoll health`"));
        }
        let asked = error.problem().and_then(|problem| problem.retry_after).unwrap_or_default();
        tokio::time::sleep(pause.max(asked).min(PAUSE_MAX)).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
    call().await
}
