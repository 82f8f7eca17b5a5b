//! Watch requests waiting for an object to change.
//!
//! Nothing is persisted. A woken request rereads the object and compares. Wake-ups may be spurious
//! but are never missed: a request registers before it reads, and a write wakes it after
//! committing.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};

use dynamo_core::id::KeyHash;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The positions that are waited for.
#[derive(Debug, Default)]
pub struct Watchers {
    /// Number of waiting requests, so that a write with nobody waiting costs one load.
    waiting: AtomicUsize,
    positions: Mutex<HashMap<KeyHash, Position>>,
    /// True once the process stops.
    closed: AtomicBool,
}

/// One position, and the number of requests that wait for it.
#[derive(Debug, Default)]
struct Position {
    notify: Arc<Notify>,
    watches: usize,
}

impl Watchers {
    /// Wakes the requests that wait for this position. Called when its commit has succeeded.
    pub fn wake(&self, position: KeyHash) {
        // With the fence in `watch`: either this load sees the request, or the request reads what
        // was committed.
        fence(Ordering::SeqCst);
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return;
        }
        if let Some(found) = self.positions().get(&position) {
            found.notify.notify_waiters();
        }
    }

    /// Begins to watch a position. Each change from now on ends a [`Watch::changed`] that was made
    /// before it.
    pub fn watch(self: &Arc<Self>, position: KeyHash) -> Watch {
        let mut positions = self.positions();
        let found = positions.entry(position).or_default();
        found.watches += 1;
        let notify = Arc::clone(&found.notify);
        drop(positions);
        self.waiting.fetch_add(1, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        Watch { watchers: Arc::clone(self), position, notify }
    }

    /// Wakes all requests, because the process stops. They and later ones find
    /// [`Self::is_closed`].
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.positions().values().for_each(|position| position.notify.notify_waiters());
    }

    /// True once the process stops.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Number of waiting requests.
    pub fn len(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// True if no caller waits.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn positions(&self) -> MutexGuard<'_, HashMap<KeyHash, Position>> {
        self.positions.lock()
    }
}

/// One waiting request; it ends when this is dropped.
#[derive(Debug)]
pub struct Watch {
    watchers: Arc<Watchers>,
    position: KeyHash,
    notify: Arc<Notify>,
}

impl Watch {
    /// Waits for a change after this call, even if nobody polls the future yet. Call it before the
    /// read, so that no change between the read and the wait is missed.
    pub fn changed(&self) -> Notified<'_> {
        self.notify.notified()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut positions = self.watchers.positions();
        if let Some(found) = positions.get_mut(&self.position) {
            found.watches -= 1;
            if found.watches == 0 {
                positions.remove(&self.position);
            }
        }
        drop(positions);
        self.watchers.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use futures_util::FutureExt;
    use test_support::wait;

    use super::*;

    const HERE: KeyHash = KeyHash(1);

    fn is_woken(changed: Notified<'_>) -> bool {
        changed.now_or_never().is_some()
    }

    #[test]
    fn a_change_wakes_every_request_for_its_position_and_no_other() {
        let watchers = Arc::new(Watchers::default());
        let watches = [watchers.watch(HERE), watchers.watch(HERE), watchers.watch(KeyHash(2))];
        let [first, second, other] = watches.each_ref().map(Watch::changed);
        watchers.wake(HERE);
        assert!(is_woken(first), "also before it is polled");
        assert!(is_woken(second));
        assert!(!is_woken(other));
        assert!(!is_woken(watches[0].changed()), "a change before the call does not count");
    }

    #[test]
    fn nothing_stays_of_requests_that_ended() {
        let watchers = Arc::new(Watchers::default());
        let (one, two) = (watchers.watch(HERE), watchers.watch(HERE));
        drop(one);
        assert_eq!((watchers.len(), watchers.positions().len()), (1, 1));
        let changed = two.changed();
        watchers.wake(HERE);
        assert!(is_woken(changed), "the other one still waits");
        drop(two);
        assert!(watchers.is_empty());
        assert!(watchers.positions().is_empty());
    }

    #[test]
    fn the_stop_wakes_all() {
        let watchers = Arc::new(Watchers::default());
        let watch = watchers.watch(HERE);
        let changed = watch.changed();
        assert!(!watchers.is_closed());
        watchers.close();
        assert!(is_woken(changed));
        assert!(watchers.is_closed());
    }

    /// A writer publishes numbers, and a reader waits for each. If a wake were lost between a read
    /// and the wait that follows it, the reader would wait forever.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_is_lost_between_a_read_and_the_wait() {
        const LAST: u64 = 20_000;
        let watchers = Arc::new(Watchers::default());
        let stored = Arc::new(AtomicU64::new(0));
        let (waker, store) = (Arc::clone(&watchers), Arc::clone(&stored));
        let seen = Arc::new(AtomicU64::new(0));
        let read = Arc::clone(&seen);
        let writer = std::thread::spawn(move || {
            for number in 1..=LAST {
                store.store(number, Ordering::Relaxed);
                waker.wake(HERE);
                // A spin meets the reader early. A yield would cost a time slice on a busy machine.
                let is_read = || read.load(Ordering::Relaxed) == number;
                while !(0..500).any(|_| is_read()) {
                    std::thread::park();
                }
            }
        });
        while seen.load(Ordering::Relaxed) < LAST {
            // As short as a request can be: it begins to watch, reads, waits and ends.
            let watch = watchers.watch(HERE);
            let changed = watch.changed();
            let found = stored.load(Ordering::Relaxed);
            if found == seen.load(Ordering::Relaxed) {
                tokio::time::timeout(wait::LIMIT, changed).await.expect("a wake was lost");
            }
            seen.store(stored.load(Ordering::Relaxed), Ordering::Relaxed);
            writer.thread().unpark();
        }
        writer.join().unwrap();
    }
}
