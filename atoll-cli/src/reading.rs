//! Reads many objects within a memory budget.
//!
//! Value sizes are unknown in advance, so each batch is sized from earlier responses, and is
//! retried with fewer gets if its response is too large.

use std::sync::atomic::{AtomicUsize, Ordering};

use atoll_client::{Client, Error, Get, GetResult};

/// Bytes of the response to a batch. Only an object that is read alone may have more.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of values that a batch aims at. The rest is for base64, and for values that grow.
const VALUES_BYTES: usize = ANSWER_BYTES_MAX / 2;

/// Gets of one batch. More save nothing.
pub(crate) const GETS_MAX: usize = 64;

/// The number of gets that a batch may have at present.
#[derive(Debug)]
pub(crate) struct BatchReader {
    client: Client,
    width: AtomicUsize,
}

impl BatchReader {
    pub(crate) fn new(client: &Client) -> Self {
        Self { client: client.clone(), width: AtomicUsize::new(1) }
    }

    /// The results for the first of `items`: at least for one, if there is any.
    pub(crate) async fn read_first<T>(
        &self,
        items: &[T],
        get: impl Fn(&T) -> Get,
    ) -> Vec<Result<GetResult, Error>> {
        let mut width = self.width.load(Ordering::Relaxed);
        loop {
            let count = width.min(items.len());
            let mut batch = self.client.batch();
            if count > 1 {
                batch = batch.answer_bytes_max(ANSWER_BYTES_MAX);
            }
            let batch = items[..count].iter().fold(batch, |batch, item| batch.add(get(item)));
            let answers = batch.await;
            let is_too_long =
                |answer: &Result<_, _>| matches!(answer, Err(Error::BadAnswer { .. }));
            if count > 1 && answers.iter().any(is_too_long) {
                width = count.div_ceil(8);
                self.width.store(width, Ordering::Relaxed);
                continue;
            }
            let results: Vec<_> = answers
                .into_iter()
                .map(|answer| Ok(answer?.into_get().unwrap_or_default()))
                .collect();
            let versions = results.iter().flatten().flat_map(|read| read.versions.iter());
            let bytes: usize = versions.map(|version| version.value.len()).sum();
            let fitting = (VALUES_BYTES * count).checked_div(bytes).unwrap_or(GETS_MAX);
            self.width.store(fitting.clamp(1, GETS_MAX.min(4 * width)), Ordering::Relaxed);
            return results;
        }
    }
}
