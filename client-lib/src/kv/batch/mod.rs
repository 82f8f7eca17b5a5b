//! Many calls in one request.
//!
//! | module | noun |
//! |---|---|
//! | [`plan`] | groups of calls that travel together |
//! | [`mod@line`] | one call, and its answer, as a line of JSON |
//! | [`send`] | a group on its way, with its repetitions |

pub(super) mod line;
mod plan;
mod send;

use std::future::{Future, IntoFuture};
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::time::{Duration, Instant};

use dynamo_core::key::Bucket;

use crate::client::Client;
use crate::error::{Error, Outcome};
use crate::kv::get::{Get, GetResult};
use crate::kv::operation::{GetOperation, PutOperation};
use crate::kv::put::{Put, PutResult};
use crate::limits::{BATCH_TIMEOUT_FACTOR, TIMEOUT_MAX};

/// A get, put or delete of a [`Batch`].
#[derive(Debug)]
pub struct BatchCall(Result<Operation, Error>);

/// A call as a plain value.
#[derive(Debug, Clone)]
enum Operation {
    Get(GetOperation),
    Put(PutOperation),
}

impl From<Get> for BatchCall {
    fn from(get: Get) -> Self {
        Self(get.operation().map(Operation::Get))
    }
}

impl From<Put> for BatchCall {
    fn from(put: Put) -> Self {
        Self(put.operation().map(Operation::Put))
    }
}

/// The response to one call of a [`Batch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchAnswer {
    /// The result of a get.
    Get(GetResult),
    /// The result of a put or delete.
    Put(PutResult),
}

impl BatchAnswer {
    /// The result of a get. `None` for a put or delete.
    #[must_use]
    pub fn into_get(self) -> Option<GetResult> {
        if let Self::Get(read) = self { Some(read) } else { None }
    }

    /// The result of a put or delete. `None` for a get.
    #[must_use]
    pub fn into_put(self) -> Option<PutResult> {
        if let Self::Put(done) = self { Some(done) } else { None }
    }
}

type Results = Vec<Result<BatchAnswer, Error>>;

/// Responses to the calls of a batch, in their order. Use it like a `Vec`, or convert it with `into`.
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// async fn save(client: atoll_client::Client) {
///     client.batch().add(client.bucket("carts").put("alice", "{}")).await;
/// }
/// ```
#[derive(Debug, Clone, Default)]
#[must_use = "each call of a batch can fail, so check the results"]
pub struct BatchAnswers(Results);

impl Deref for BatchAnswers {
    type Target = Results;

    fn deref(&self) -> &Results {
        &self.0
    }
}

impl DerefMut for BatchAnswers {
    fn deref_mut(&mut self) -> &mut Results {
        &mut self.0
    }
}

impl From<BatchAnswers> for Results {
    fn from(answers: BatchAnswers) -> Self {
        answers.0
    }
}

impl IntoIterator for BatchAnswers {
    type Item = Result<BatchAnswer, Error>;
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a BatchAnswers {
    type Item = &'a Result<BatchAnswer, Error>;
    type IntoIter = std::slice::Iter<'a, Result<BatchAnswer, Error>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

/// Builder of a batch: add calls, then `.await` it. It gives one result for each call, in the same
/// order, as if the call had been made alone.
///
/// A batch is not atomic, and its calls run at the same time. Only calls on the same key are made
/// one after the other. A batch may have any number of calls: it is sent in several requests if
/// they are too many for one.
///
/// Puts and deletes are retried with the same [idempotency key](Put::idempotency_key) after a lost
/// response, as single ones are.
///
/// Calls with options that a batch cannot carry are made alone: conditions, `pr`, `pw`,
/// `notfound_ok`, `as_change` and `convert`.
#[derive(Debug)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct Batch {
    client: Client,
    calls: Vec<BatchCall>,
    timeout: Option<Duration>,
    answer_bytes_max: Option<usize>,
}

impl Batch {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, calls: Vec::new(), timeout: None, answer_bytes_max: None }
    }

    /// Adds a get, put or delete, made by a [`Bucket`](crate::Bucket).
    #[expect(clippy::should_implement_trait, reason = "nobody takes a batch for a number")]
    pub fn add(mut self, call: impl Into<BatchCall>) -> Self {
        self.calls.push(call.into());
        self
    }

    /// Time for each request of the batch, retries included. The default is ten times the client's
    /// timeout, at most a minute. Timeouts of the calls count only if they are made alone.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Bytes of the response to each request of the batch, to bound the memory that gets take. The
    /// calls of a request with a longer response fail with [`Error::BadAnswer`]: make them in
    /// smaller batches. It does not limit calls that are made alone.
    pub fn answer_bytes_max(mut self, bytes: usize) -> Self {
        self.answer_bytes_max = Some(bytes);
        self
    }

    async fn run(self) -> BatchAnswers {
        let timeout = self.client.timeout_or(self.timeout).map(|timeout| match self.timeout {
            Some(_) => timeout,
            None => (timeout * BATCH_TIMEOUT_FACTOR).min(TIMEOUT_MAX),
        });
        let mut answers: Vec<_> = self.calls.iter().map(|_| None).collect();
        let mut calls = Vec::with_capacity(self.calls.len());
        for (index, call) in self.calls.into_iter().enumerate() {
            match (call.0, &timeout) {
                (Ok(operation), Ok(_)) => calls.push((index, operation)),
                (Err(error), _) => answers[index] = Some(Err(error)),
                (Ok(_), Err(error)) => answers[index] = Some(Err(error.clone())),
            }
        }
        if !calls.is_empty() {
            let span = self.client.start_span("batch", common_bucket(&calls));
            span.set_batch_size(answers.len());
            let trace = span.trace();
            for group in plan::groups(calls) {
                let deadline = Instant::now() + timeout.as_ref().copied().unwrap_or_default();
                send::send(
                    &self.client,
                    group,
                    deadline,
                    self.answer_bytes_max,
                    &trace,
                    &mut answers,
                )
                .await;
            }
            // The batch has failed only if all its calls have.
            if !answers.iter().flatten().any(Result::is_ok)
                && let Some(Some(Err(error))) = answers.first()
            {
                span.set_error(error);
            }
        }
        let results = answers.into_iter().map(|answer| answer.unwrap_or_else(|| Err(unanswered())));
        BatchAnswers(results.collect())
    }
}

/// The bucket of `calls`, unless they have several.
fn common_bucket(calls: &[(usize, Operation)]) -> Option<&Bucket> {
    let mut buckets = calls.iter().map(|(_, operation)| operation.object().bucket());
    let first = buckets.next()?;
    buckets.all(|bucket| bucket == first).then_some(first)
}

fn unanswered() -> Error {
    Error::BadAnswer { reason: "the call has no response".to_owned(), outcome: Outcome::Unknown }
}

impl IntoFuture for Batch {
    type Output = BatchAnswers;
    type IntoFuture = Pin<Box<dyn Future<Output = BatchAnswers> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
