//! Keeps the runtime going while reads of files hang.
//!
//! A request reads on its own thread, because a switch of threads costs more than a read from the
//! page cache. But any read may hang, and nothing tells that in advance.
//!
//! Invariant: reads block at most one worker of the runtime. While one is under way, a worker that
//! reads first hands its other tasks to a new thread.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::limits::BLOCKED_WORKER_TICK;
use crate::shutdown::Shutdown;

/// True while a thread of the runtime reads without having handed its tasks over.
static IS_READING: AtomicBool = AtomicBool::new(false);

/// Runs one read of a file, or another short call that may wait for the disk.
pub fn read<T>(read: impl FnOnce() -> T) -> T {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if !matches!(flavor, Ok(RuntimeFlavor::MultiThread)) {
        return read();
    }
    if IS_READING.swap(true, Ordering::Relaxed) {
        return tokio::task::block_in_place(read);
    }
    let result = read();
    IS_READING.store(false, Ordering::Relaxed);
    result
}

/// Wakes a worker of the current runtime now and then during a read, until `stop`. Idle workers leave
/// sockets and timers to the one that polled them last, which may be the one that hangs.
///
/// Fails if its thread cannot be started.
pub fn wake_idle_workers(stop: Shutdown) -> std::io::Result<()> {
    let runtime = Handle::current();
    let wake = move || {
        while !stop.is_requested() {
            std::thread::sleep(BLOCKED_WORKER_TICK);
            if IS_READING.load(Ordering::Relaxed) {
                runtime.spawn(async {});
            }
        }
    };
    std::thread::Builder::new().name("wake-workers".to_owned()).spawn(wake).map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, RwLock, mpsc};
    use std::time::Duration;

    use super::*;

    #[test]
    fn timers_run_while_more_reads_hang_than_there_are_workers() {
        const READS: usize = 5;
        const LIMIT: Duration = Duration::from_secs(120);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().unwrap();
        let stop = Shutdown::new();
        runtime.block_on(async { wake_idle_workers(stop.clone()) }).unwrap();
        let disk = Arc::new(RwLock::new(()));
        let hung = disk.write().unwrap();
        let (sender, begun) = mpsc::channel();
        for number in 1..=READS as u32 {
            let disk = Arc::clone(&disk);
            let sender = sender.clone();
            runtime.spawn(async move {
                tokio::time::sleep(number * Duration::from_millis(10)).await;
                read(|| sender.send(()).map(|()| drop(disk.read())))
            });
        }
        assert!((0..READS).all(|_| begun.recv_timeout(LIMIT).is_ok()));
        drop(hung);
        stop.request();
    }
}
