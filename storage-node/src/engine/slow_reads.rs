//! A simulated disk on which first reads take a millisecond. It records which threads waited.

use std::collections::BTreeSet;
use std::thread::{self, Thread};
use std::time::Duration;

use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

#[derive(Debug, Default)]
pub(crate) struct SlowReads {
    notes: Mutex<Notes>,
    gate: RwLock<()>,
}

#[derive(Debug, Default)]
struct Notes {
    threads: Vec<Thread>,
    /// The page cache of the operating system.
    cached: BTreeSet<u64>,
    under_way: usize,
    most: usize,
}

impl SlowReads {
    /// The time of one read.
    pub(super) fn wait(&self, offset: u64) {
        let mut notes = self.notes.lock();
        if notes.cached.contains(&offset) {
            return;
        }
        notes.threads.push(thread::current());
        notes.under_way += 1;
        notes.most = notes.most.max(notes.under_way);
        drop(notes);
        drop(self.gate.read());
        thread::sleep(Duration::from_millis(1));
        let mut notes = self.notes.lock();
        notes.under_way -= 1;
        notes.cached.insert(offset);
    }

    /// No read ends until the result is dropped.
    pub(crate) fn hold(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write()
    }

    pub(crate) fn forget(&self) {
        self.notes.lock().threads.clear();
    }

    pub(crate) fn all(&self) -> usize {
        self.by(|_| true)
    }

    pub(crate) fn by_this_thread(&self) -> usize {
        self.by(|thread| thread.id() == thread::current().id())
    }

    pub(crate) fn by(&self, is_meant: impl Fn(&Thread) -> bool) -> usize {
        self.notes.lock().threads.iter().filter(|thread| is_meant(thread)).count()
    }

    pub(crate) fn most_at_once(&self) -> usize {
        self.notes.lock().most
    }
}
