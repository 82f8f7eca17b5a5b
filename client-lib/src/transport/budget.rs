//! The budget for retries and hedges, as Atoll's `clients/README.md` defines it.

use std::time::Instant;

use dynamo_core::requests::budget::Budget;
use dynamo_core::time::Mono;
use parking_lot::Mutex;

use crate::limits::{PROMPT_MEMORY, PROMPT_TIME, RETRY_BUDGET};
use crate::transport::exchange::Kind;

#[derive(Debug)]
pub(super) struct RetryBudget {
    origin: Instant,
    budget: Mutex<Budget>,
    /// The end of the last prompt success.
    prompt_read_at: Mutex<Option<Instant>>,
    prompt_write_at: Mutex<Option<Instant>>,
}

impl RetryBudget {
    pub(super) fn new() -> Self {
        Self {
            origin: Instant::now(),
            budget: Budget::new(RETRY_BUDGET).into(),
            prompt_read_at: Mutex::default(),
            prompt_write_at: Mutex::default(),
        }
    }

    pub(super) fn note_call(&self) {
        self.budget.lock().earn();
    }

    pub(super) fn note_success(&self, kind: Kind, sent_at: Instant) {
        let now = Instant::now();
        if now - sent_at < PROMPT_TIME {
            *self.prompt_at(kind).lock() = Some(now);
        }
    }

    /// Takes one attempt. False if there is none.
    pub(super) fn spend(&self) -> bool {
        self.budget.lock().spend(Mono(0).plus(self.origin.elapsed()))
    }

    /// The attempt is free if similar calls succeed promptly, because then only a part of the cluster
    /// is in trouble.
    pub(super) fn spend_unless_served(&self, kind: Kind, began_at: Instant) -> bool {
        let prompt_at = *self.prompt_at(kind).lock();
        prompt_at.is_some_and(|at| at + PROMPT_MEMORY >= began_at) || self.spend()
    }

    fn prompt_at(&self, kind: Kind) -> &Mutex<Option<Instant>> {
        if kind == Kind::Read { &self.prompt_read_at } else { &self.prompt_write_at }
    }
}
