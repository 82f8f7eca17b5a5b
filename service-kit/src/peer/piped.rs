//! Calls through a pipe. An address that is called often gets one. Until it is open, and wherever it
//! is unusable, calls have connections of their own.

use std::sync::Arc;

use dynamo_core::time::Mono;
use parking_lot::Mutex;

use crate::limits::PIPE_PAYS_FROM;
use crate::pipe::Pipe;

/// The pipe to one address.
#[derive(Debug, Default)]
pub(super) struct Piped(Mutex<State>);

#[derive(Debug)]
enum State {
    /// There is none.
    Closed {
        /// Time from which one may be opened.
        from: Mono,
        /// The second in which calls were counted, and their number.
        counted: (u64, u32),
    },
    Opening,
    Open(Arc<Pipe>),
}

impl Default for State {
    fn default() -> Self {
        Self::Closed { from: Mono(0), counted: (0, 0) }
    }
}

/// Which connection a request uses.
pub(super) enum Choice {
    /// Through the pipe.
    Pipe(Arc<Pipe>),
    /// On its own. The caller opens a pipe for later calls.
    Open,
    /// On its own.
    Alone,
}

impl Piped {
    /// Chooses the way of a call, and counts it.
    pub(super) fn choose(&self, now: Mono, age_max: std::time::Duration) -> Choice {
        let mut state = self.0.lock();
        match &mut *state {
            State::Opening => Choice::Alone,
            State::Open(pipe) if pipe.is_usable(now) && now.since(pipe.opened()) < age_max => {
                Choice::Pipe(Arc::clone(pipe))
            }
            // Requests in it still get their responses.
            State::Open(_) => {
                *state = State::Closed { from: now, counted: (0, 0) };
                Choice::Alone
            }
            State::Closed { from, counted } => {
                let second = now.0 / 1_000_000;
                let calls = if counted.0 == second { counted.1 + 1 } else { 1 };
                *counted = (second, calls);
                if calls < PIPE_PAYS_FROM || now < *from {
                    return Choice::Alone;
                }
                *state = State::Opening;
                Choice::Open
            }
        }
    }

    /// Leaves the pipe, because another host has the address now.
    pub(super) fn close(&self) {
        self.set(State::default());
    }

    pub(super) fn opened(&self, pipe: Pipe) {
        self.set(State::Open(Arc::new(pipe)));
    }

    /// Ends an attempt to open a pipe that has failed.
    pub(super) fn retry_from(&self, from: Mono) {
        self.set(State::Closed { from, counted: (0, 0) });
    }

    fn set(&self, state: State) {
        *self.0.lock() = state;
    }
}
