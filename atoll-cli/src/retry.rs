//! Retries of bulk calls, which are all safe to retry. A bulk command waits for as long as the
//! cluster is overloaded, and for about a minute after other transient errors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_client::{Entries, Entry, Error, Keys, Outcome};
use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use service_kit::rng::OsEntropy;

use crate::output::complain;

/// Maximum attempts of one call. With the pauses between them they take about a minute.
const ATTEMPTS_MAX: u32 = 10;

/// Pause after the first attempt. It doubles after each further one.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// Longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Keeps the parallel calls of a command from returning together.
const JITTER_MS: u64 = 1_000;

/// The pause before which a command says, once, why it waits. Brief refusals are normal.
const PAUSE_REPORTED: Duration = Duration::from_secs(4);
static HAS_REPORTED: AtomicBool = AtomicBool::new(false);

/// Repeats a call until it succeeds, fails permanently, or all attempts are made.
pub(crate) async fn with_retries<T, F>(mut call: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut pause = PAUSE_MIN;
    for _ in 1..ATTEMPTS_MAX {
        let error = match admitted(&mut call).await {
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
    admitted(&mut call).await
}

async fn admitted<T, F>(call: &mut impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match call().await {
            Err(error) if is_shed(&error) => wait_for_capacity(&error).await,
            result => return result,
        }
    }
}

/// The next key of a listing.
pub(crate) async fn next_key(keys: &mut Keys) -> Result<Option<Bytes>, Error> {
    loop {
        match keys.next().await {
            Err(error) if is_shed(&error) => wait_for_capacity(&error).await,
            result => return result,
        }
    }
}

/// The same with its values.
pub(crate) async fn next_entry(entries: &mut Entries) -> Result<Option<Entry>, Error> {
    loop {
        match entries.next().await {
            Err(error) if is_shed(&error) => wait_for_capacity(&error).await,
            result => return result,
        }
    }
}

/// The results of the items at `indexes`. `batch` makes those at the indexes that it is given, and is
/// called again for the ones that were shed.
pub(crate) async fn admitted_batch<T, F>(
    indexes: Vec<usize>,
    batch: impl Fn(Vec<usize>) -> F,
) -> Vec<Result<T, Error>>
where
    F: Future<Output = Vec<Result<T, Error>>>,
{
    let mut results = batch(indexes.clone()).await;
    let mut open: Vec<usize> = (0..results.len()).collect();
    loop {
        open.retain(|&at| results[at].as_ref().is_err_and(is_shed));
        let Some(Err(error)) = open.first().map(|&at| &results[at]) else { return results };
        wait_for_capacity(error).await;
        let again = batch(open.iter().map(|&at| indexes[at]).collect()).await;
        for (&at, mut result) in open.iter().zip(again) {
            if results[at].as_ref().is_err_and(|earlier| earlier.outcome() == Outcome::Unknown)
                && let Err(
                    Error::Refused { outcome, .. }
                    | Error::Unreachable { outcome, .. }
                    | Error::Timeout { outcome, .. },
                ) = &mut result
            {
                *outcome = Outcome::Unknown;
            }
            results[at] = result;
        }
    }
}

fn is_shed(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.status == 429 && problem.code == "overloaded")
}

async fn wait_for_capacity(error: &Error) {
    static HAS_REPORTED: AtomicBool = AtomicBool::new(false);
    if !HAS_REPORTED.swap(true, Ordering::Relaxed) {
        complain("the cluster is overloaded; waiting until it has capacity".to_owned());
    }
    let asked = error.problem().and_then(|problem| problem.retry_after).unwrap_or(PAUSE_MIN);
    let jitter = Duration::from_millis(OsEntropy.below(JITTER_MS));
    tokio::time::sleep(asked.min(PAUSE_MAX) + jitter).await;
}
