//! The queue for permits: round robin between the kinds of work, the oldest request of a kind
//! first.
//!
//! The queue of each kind is bounded, and each request has a deadline. So a worker always learns
//! soon if it may go on.
//!
//! Invariants: the number of running tickets never exceeds the number of permits, unless that was
//! just lowered: running work is not interrupted. A kind that waits is served before another kind
//! is served twice.

use std::collections::{BTreeMap, VecDeque};

use super::kind::Kind;
use crate::limits::{SLICE_WAITERS_MAX, SLICES_MIN};
use crate::time::Mono;

/// One request for a permit. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(u64);

/// The queue of this kind is full: it has [`SLICE_WAITERS_MAX`] requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too much background work of kind {0} is waiting")]
pub struct QueueFull(pub Kind);

#[derive(Debug, Clone, Copy)]
struct Waiter {
    ticket: Ticket,
    deadline: Mono,
}

/// The permits, and the requests that wait for them.
#[derive(Debug)]
pub struct SliceQueue {
    slices: u32,
    /// The kind that is served next, as an index into [`Kind::ALL`].
    turn: usize,
    minted: u64,
    running: BTreeMap<Ticket, Kind>,
    waiting: [VecDeque<Waiter>; Kind::ALL.len()],
}

impl SliceQueue {
    /// A queue with this number of permits, at least one.
    pub fn new(slices: u32) -> Self {
        Self {
            slices: slices.max(SLICES_MIN),
            turn: 0,
            minted: 0,
            running: BTreeMap::new(),
            waiting: Default::default(),
        }
    }

    /// Changes the number of permits. Running work goes on. Call [`SliceQueue::grant`] afterwards.
    pub fn set_slices(&mut self, slices: u32) {
        self.slices = slices.max(SLICES_MIN);
    }

    /// Asks for a permit until `deadline`. Call [`SliceQueue::grant`] afterwards.
    ///
    /// If the queue is full, the work is rejected with 503 `overloaded`.
    pub fn ask(&mut self, kind: Kind, deadline: Mono) -> Result<Ticket, QueueFull> {
        let queue = self.waiting.get_mut(kind.index()).ok_or(QueueFull(kind))?;
        if queue.len() >= SLICE_WAITERS_MAX {
            return Err(QueueFull(kind));
        }
        self.minted += 1;
        let ticket = Ticket(self.minted);
        queue.push_back(Waiter { ticket, deadline });
        Ok(ticket)
    }

    /// Takes a permit at once, for work that is skipped rather than delayed. `None` if no permit is
    /// free, or another request waits.
    pub fn take_free(&mut self, kind: Kind) -> Option<Ticket> {
        let is_free = self.running.len() < self.slices as usize;
        if !is_free || self.waiting.iter().any(|queue| !queue.is_empty()) {
            return None;
        }
        self.minted += 1;
        let ticket = Ticket(self.minted);
        self.running.insert(ticket, kind);
        Some(ticket)
    }

    /// Hands out free permits. The returned tickets may run now.
    pub fn grant(&mut self) -> Vec<Ticket> {
        let mut granted = Vec::new();
        while self.running.len() < self.slices as usize {
            let Some((kind, ticket)) = self.next_waiter() else { break };
            self.running.insert(ticket, kind);
            granted.push(ticket);
        }
        granted
    }

    /// Takes back the permit of a ticket that ran, or removes a ticket that still waits. An unknown
    /// ticket changes nothing. Call [`SliceQueue::grant`] afterwards.
    pub fn finish(&mut self, ticket: Ticket) {
        if self.running.remove(&ticket).is_none() {
            for queue in &mut self.waiting {
                queue.retain(|waiter| waiter.ticket != ticket);
            }
        }
    }

    /// Removes the requests that have waited until their deadline. Their work is refused.
    pub fn expire(&mut self, now: Mono) -> Vec<Ticket> {
        let mut expired = Vec::new();
        for queue in &mut self.waiting {
            queue.retain(|waiter| {
                let over = waiter.deadline <= now;
                if over {
                    expired.push(waiter.ticket);
                }
                !over
            });
        }
        expired
    }

    /// The next deadline of a waiting request; `None` if none waits.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.waiting.iter().flatten().map(|waiter| waiter.deadline).min()
    }

    /// Permits in use.
    pub fn running(&self) -> usize {
        self.running.len()
    }

    /// Requests of a kind that wait.
    pub fn waiting(&self, kind: Kind) -> usize {
        self.waiting.get(kind.index()).map_or(0, VecDeque::len)
    }

    fn next_waiter(&mut self) -> Option<(Kind, Ticket)> {
        let kinds = Kind::ALL.len();
        for step in 0..kinds {
            let index = (self.turn + step) % kinds;
            let waiter = self.waiting.get_mut(index).and_then(VecDeque::pop_front);
            if let (Some(waiter), Some(kind)) = (waiter, Kind::ALL.get(index)) {
                self.turn = (index + 1) % kinds;
                return Some((*kind, waiter.ticket));
            }
        }
        None
    }
}
