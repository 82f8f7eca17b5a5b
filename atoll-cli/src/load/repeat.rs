//! Retries puts whose outcome is unknown, or that were shed.
//!
//! The client's immediate retries do not outlast a host restart, so these attempts span several
//! seconds. Each put keeps its idempotency key, so it is applied once.

use std::time::Duration;

use atoll_client::{Client, Error, Outcome, Put, PutId, PutResult};
use uuid::Uuid;

use crate::retry::admitted_batch;

/// Pauses before the further attempts of a put.
const PAUSES_MS: [u64; 5] = [250, 500, 1000, 2000, 4000];

/// Makes the put of each of `items`, and gives the results in their order. A put that may have been
/// applied and never succeeds keeps the outcome `unknown`.
pub(super) async fn put_all<T>(
    client: &Client,
    items: &[T],
    put: impl Fn(&T) -> Put,
) -> Vec<Result<PutResult, Error>> {
    let names: Vec<_> = items.iter().map(|_| PutId(Uuid::new_v4().as_u128())).collect();
    let batch = |indexes: Vec<usize>| {
        let puts = indexes.iter().map(|&at| put(&items[at]).idempotency_key(names[at]));
        let batch = puts.fold(client.batch(), |batch, put| batch.add(put));
        async {
            let answers = batch.await.into_iter();
            answers.map(|answer| Ok(answer?.into_put().unwrap_or_default())).collect::<Vec<_>>()
        }
    };
    let mut open: Vec<usize> = (0..items.len()).collect();
    let mut results = admitted_batch(open.clone(), &batch).await;
    let is_in_doubt = |error: &Error| error.retryable() && error.outcome() == Outcome::Unknown;
    for pause_ms in PAUSES_MS {
        open.retain(|&at| results[at].as_ref().is_err_and(is_in_doubt));
        if open.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        for (&at, result) in open.iter().zip(admitted_batch(open.clone(), &batch).await) {
            if result.is_ok() {
                results[at] = result;
            }
        }
    }
    results
}
