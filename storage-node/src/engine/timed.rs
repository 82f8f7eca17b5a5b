//! The reads, writes and syncs of a store's files that have not returned yet.
//!
//! Each call to the operating system is timed by itself. So a long checkpoint that advances is not
//! late, and neither is an idle file.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// The pending calls of some files. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingCalls {
    reads: Pending,
    /// With the syncs.
    writes: Pending,
}

/// The whole ticks that the oldest pending calls have lasted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ages {
    pub(crate) read: u32,
    pub(crate) write: u32,
}

impl PendingCalls {
    /// Advances the time by one tick.
    pub(crate) fn tick(&self) -> Ages {
        Ages { read: self.reads.tick(), write: self.writes.tick() }
    }
}

/// The pending calls of one kind.
#[derive(Debug, Clone, Default)]
struct Pending(Arc<Mutex<Calls>>);

#[derive(Debug, Default)]
struct Calls {
    tick: u32,
    /// The number of pending calls, by the tick in which they began.
    begun: BTreeMap<u32, usize>,
}

/// One pending call, until it is dropped.
struct Call<'a> {
    calls: &'a Pending,
    tick: u32,
}

impl Pending {
    /// Returns the age of the oldest call.
    fn tick(&self) -> u32 {
        let mut calls = self.0.lock();
        let age = calls.begun.keys().next().map_or(0, |begun| calls.tick - begun);
        calls.tick += 1;
        age
    }

    fn begin(&self) -> Call<'_> {
        let mut calls = self.0.lock();
        let tick = calls.tick;
        *calls.begun.entry(tick).or_default() += 1;
        Call { calls: self, tick }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let begun = &mut self.calls.0.lock().begun;
        if let Some(count) = begun.get_mut(&self.tick) {
            *count -= 1;
            if *count == 0 {
                begun.remove(&self.tick);
            }
        }
    }
}

/// A file whose calls are among `calls` until they return.
#[derive(Debug)]
pub(super) struct TimedFile<F> {
    pub(super) file: F,
    pub(super) calls: PendingCalls,
}

impl<F: StorageBackend> StorageBackend for TimedFile<F> {
    fn len(&self) -> Result<u64, BackendError> {
        let _call = self.calls.reads.begin();
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let _call = self.calls.reads.begin();
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _call = self.calls.writes.begin();
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let _call = self.calls.writes.begin();
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let _call = self.calls.writes.begin();
        self.file.write(offset, data)
    }

    service_kit::forward_locks!(file);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hung_call_ages_while_others_return() {
        let calls = Pending::default();
        let hung = calls.begin();
        for age in 0..5 {
            drop(calls.begin());
            assert_eq!(calls.tick(), age);
        }
        drop(hung);
        assert_eq!(calls.tick(), 0);
    }

    #[test]
    fn a_file_that_is_always_busy_does_not_age() {
        let calls = Pending::default();
        let mut running = calls.begin();
        for _ in 0..20 {
            assert_eq!(calls.tick(), 0);
            drop(std::mem::replace(&mut running, calls.begin()));
        }
    }
}
