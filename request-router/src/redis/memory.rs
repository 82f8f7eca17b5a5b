//! The share of `limits.body_bytes` of a command that is arriving. While there is none, its
//! connection is not read.

use futures_util::future::BoxFuture;
use service_kit::http::body::{ByteBudget, ByteReservation};
use tokio::time::timeout;

use super::failure::Failure;
use crate::limits::{REDIS_MEMORY_TIMEOUT, REDIS_SMALL_COMMAND_BYTES};

pub(super) struct CommandMemory<'r> {
    budget: &'r ByteBudget,
    shares: Vec<ByteReservation>,
    bytes: usize,
    /// The size that the command needs, and the wait for what it lacks.
    waiting: Option<(usize, BoxFuture<'r, Option<ByteReservation>>)>,
    has_timed_out: bool,
}

impl<'r> CommandMemory<'r> {
    pub(super) fn new(budget: &'r ByteBudget) -> Self {
        Self { budget, shares: Vec::new(), bytes: 0, waiting: None, has_timed_out: false }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Grows the share to `bytes`, or begins to wait for that. Fails if the wait has timed out.
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Failure> {
        if bytes <= self.bytes.max(REDIS_SMALL_COMMAND_BYTES) {
            return Ok(());
        }
        let (budget, more) = (self.budget, bytes - self.bytes);
        match budget.reserve(more) {
            Ok(share) => self.add(share, bytes),
            Err(problem) if self.has_timed_out => return Err(problem.into()),
            Err(_) => {
                let wait = timeout(REDIS_MEMORY_TIMEOUT, budget.wait(more));
                self.waiting = Some((bytes, Box::pin(async { wait.await.ok() })));
            }
        }
        Ok(())
    }

    /// Returns when the wait is over. Safe to cancel.
    pub(super) async fn wait(&mut self) {
        let Some((bytes, wait)) = &mut self.waiting else { return };
        match (*bytes, wait.await) {
            (bytes, Some(share)) => self.add(share, bytes),
            (_, None) => self.has_timed_out = true,
        }
        self.waiting = None;
    }

    /// Takes the shares of the command, and begins the next.
    pub(super) fn take(&mut self) -> Vec<ByteReservation> {
        std::mem::replace(self, Self::new(self.budget)).shares
    }

    fn add(&mut self, share: ByteReservation, bytes: usize) {
        self.shares.push(share);
        self.bytes = bytes;
    }
}
