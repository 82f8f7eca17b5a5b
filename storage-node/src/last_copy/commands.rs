//! An operator's decisions on damaged records. They need only the data directory, so they work beside a
//! running storage node, and without credentials.
//!
//! Invariant: the order to set a store aside counts only while its command runs, which holds a lock
//! on it. So a forgotten order cannot give up a store that fails later.

use std::fs::{File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::engine::aside::{every_file_aside, remove};
use crate::limits::{CONSENT_TICK, ORDER_WAIT};
use crate::store::RECORDS_FILE;

/// Name of the order in the data directory. It has no content.
const ORDER_FILE: &str = "set-aside.order";

/// The command may run as root, and the storage node must open the order.
const ORDER_MODE: u32 = 0o644;

/// Tells the storage node of `data_dir` to set its store aside at its next failure to open it. Blocks.
/// False if no storage node has taken the order, because none has such a store.
///
/// Fails if `data_dir` has no store, or cannot be written.
pub fn order_set_aside(data_dir: &Path) -> io::Result<bool> {
    order(data_dir, ORDER_WAIT)
}

fn order(data_dir: &Path, wait: Duration) -> io::Result<bool> {
    if !data_dir.join(RECORDS_FILE).try_exists()? {
        return Err(io::Error::new(ErrorKind::NotFound, format!("it has no {RECORDS_FILE}")));
    }
    let path = data_dir.join(ORDER_FILE);
    let order = File::create(&path)?;
    order.set_permissions(Permissions::from_mode(ORDER_MODE))?;
    order.lock()?;
    let begun = Instant::now();
    while begun.elapsed() < wait && path.try_exists()? {
        std::thread::sleep(CONSENT_TICK);
    }
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
        removed => removed.map(|()| false),
    }
}

/// True if there was an order. Removing it tells the command so.
pub(super) fn take_order(data_dir: &Path) -> bool {
    let path = data_dir.join(ORDER_FILE);
    let is_held = |order: File| matches!(order.try_lock_shared(), Err(TryLockError::WouldBlock));
    File::open(&path).is_ok_and(is_held) && std::fs::remove_file(&path).is_ok()
}

/// Deletes the files that were set aside in `data_dir`, and returns them.
///
/// Fails if the directory cannot be read, or a file cannot be removed.
pub fn delete_set_aside(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let files = every_file_aside(data_dir)?;
    remove(&files).map(|()| files)
}

#[cfg(test)]
mod tests {
    use test_support::wait;

    use super::*;

    #[test]
    fn an_order_counts_only_while_its_command_runs() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert!(order(dir, Duration::ZERO).is_err(), "another directory");
        File::create(dir.join(RECORDS_FILE)).unwrap();
        assert!(!order(dir, Duration::ZERO).unwrap() && !take_order(dir));
        File::create(dir.join(ORDER_FILE)).unwrap();
        assert!(!take_order(dir), "its command was killed");
        std::thread::scope(|scope| {
            let command = scope.spawn(|| order(dir, wait::LIMIT));
            wait::until(|| take_order(dir));
            assert!(command.join().unwrap().unwrap());
        });
    }
}
