//! Jobs made of closures. A job that needs more control, such as a put, implements [`WriteJob`].

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use super::{WriteJob, Writer};
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};

/// The results of the methods of [`WriteJob`] with the same names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JobOptions {
    pub(crate) bytes: usize,
    pub(crate) is_durable: bool,
    pub(crate) adds_values: bool,
}

impl JobOptions {
    pub(crate) const BUFFERED: Self = Self { bytes: 0, is_durable: false, adds_values: false };
    pub(crate) const DURABLE: Self = Self { is_durable: true, ..Self::BUFFERED };
}

struct ClosureJob<A, F, T> {
    options: JobOptions,
    apply: Option<A>,
    output: Option<T>,
    finish: F,
}

impl<A, F, T: Send> WriteJob for ClosureJob<A, F, T>
where
    A: FnOnce(&mut dyn Tables) -> Result<T, EngineError> + Send,
    F: FnOnce(Result<T, StoreError>) + Send,
{
    fn bytes(&self) -> usize {
        self.options.bytes
    }

    fn is_durable(&self) -> bool {
        self.options.is_durable
    }

    fn adds_values(&self) -> bool {
        self.options.adds_values
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        self.output = self.apply.take().map(|apply| apply(tables)).transpose()?;
        Ok(())
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        (self.finish)(committed.and(self.output.ok_or(StoreError::Unavailable)));
    }
}

/// A job that runs `apply` in the transaction. `finish` gets its output after the commit, or the
/// error, even if the caller has stopped waiting.
pub(crate) fn job<T: Send + 'static>(
    options: JobOptions,
    apply: impl FnOnce(&mut dyn Tables) -> Result<T, EngineError> + Send + 'static,
    finish: impl FnOnce(Result<T, StoreError>) + Send + 'static,
) -> Box<dyn WriteJob> {
    Box::new(ClosureJob { options, apply: Some(apply), output: None, finish })
}

/// The result of a queued job. Dropping it does not cancel the job.
pub(crate) struct Queued<T>(oneshot::Receiver<Result<T, StoreError>>);

impl<T> Queued<T> {
    /// Blocks until the job has finished. Not for the async runtime.
    pub(crate) fn wait(self) -> Result<T, StoreError> {
        self.0.blocking_recv().unwrap_or(Err(StoreError::Closed))
    }

    /// True if the job has already been committed.
    pub(crate) fn succeeded(mut self) -> bool {
        matches!(self.0.try_recv(), Ok(Ok(_)))
    }
}

impl<T> Future for Queued<T> {
    type Output = Result<T, StoreError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|result| result.unwrap_or(Err(StoreError::Closed)))
    }
}

impl Writer {
    /// Queues `apply` for a transaction. If it fails, the whole batch is aborted.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        options: JobOptions,
        apply: impl FnOnce(&mut dyn Tables) -> Result<T, EngineError> + Send + 'static,
    ) -> Queued<T> {
        self.run_then(options, apply, |_| {})
    }

    /// Like [`Self::run`]. `finish` sees the result first, even if the caller has stopped waiting.
    pub(crate) fn run_then<T: Send + 'static>(
        &self,
        options: JobOptions,
        apply: impl FnOnce(&mut dyn Tables) -> Result<T, EngineError> + Send + 'static,
        finish: impl FnOnce(&Result<T, StoreError>) + Send + 'static,
    ) -> Queued<T> {
        let (reply, queued) = oneshot::channel();
        self.submit(job(options, apply, move |result| {
            finish(&result);
            reply.send(result).ok();
        }));
        Queued(queued)
    }
}
