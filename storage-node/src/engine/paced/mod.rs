//! A file that leaves the disk to the commit log.
//!
//! A sync of the log waits for all writes that the disk has been given before. So this file keeps its
//! writes in memory until it is synced. It then writes and syncs them in *slices*, in the order of their
//! offsets, so that neighbours stay one operation of the disk.
//!
//! Invariants: the kernel has at most one unsynced slice, which the disk writes in about
//! [`SYNC_SLICE_TIME`](crate::limits::SYNC_SLICE_TIME). Reads see all writes. A crash keeps some of the
//! unsynced writes, as with any file.

mod pace;
mod pending;

use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use service_kit::limits::UNSYNCED_BYTES_MAX;

use self::pace::Pace;
use self::pending::Pending;

#[derive(Debug)]
pub(super) struct PacedFile {
    file: Box<dyn StorageBackend>,
    /// Never held during I/O, because readers need it.
    pending: Mutex<Pending>,
    /// Held while `file` is changed.
    pace: Mutex<Pace>,
}

impl PacedFile {
    pub(super) fn new(file: Box<dyn StorageBackend>) -> Self {
        Self { file, pending: Mutex::default(), pace: Mutex::default() }
    }

    /// Writes and syncs one slice. Returns true if no write was left.
    fn sync_slice(&self) -> Result<bool, BackendError> {
        let mut pace = self.pace.lock();
        let (slice, cost) = self.pending.lock().slice(pace.budget(Instant::now()));
        slice.iter().try_for_each(|(offset, data)| self.file.write(*offset, data))?;
        let is_last = self.pending.lock().remove_written(slice);
        let begun = Instant::now();
        self.file.sync_data()?;
        pace.record(cost, begun, Instant::now());
        Ok(is_last)
    }
}

impl StorageBackend for PacedFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let newer = self.pending.lock().within(offset..offset + out.len() as u64);
        if newer.iter().map(|(_, data)| data.len()).sum::<usize>() < out.len() {
            self.file.read(offset, out)?;
        }
        for (at, data) in newer {
            out[(at - offset) as usize..][..data.len()].copy_from_slice(&data);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _alone = self.pace.lock();
        self.file.set_len(len)?;
        self.pending.lock().cut(len..u64::MAX);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        while !self.sync_slice()? {}
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let data = Bytes::copy_from_slice(data);
        self.pending.lock().insert(offset, data);
        while self.pending.lock().bytes() > UNSYNCED_BYTES_MAX {
            self.sync_slice()?;
        }
        Ok(())
    }

    service_kit::forward_locks!(file);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use redb::backends::InMemoryBackend;

    use super::*;

    fn file_of(length: usize) -> PacedFile {
        let file = PacedFile::new(Box::new(InMemoryBackend::new()));
        file.set_len(length as u64).unwrap();
        file
    }

    fn read(file: &dyn StorageBackend, at: usize, length: usize) -> Vec<u8> {
        let mut out = vec![0xff; length];
        file.read(at as u64, &mut out).unwrap();
        out
    }

    proptest! {
        #[test]
        fn reads_see_all_writes_and_a_sync_leaves_none(
            steps in prop::collection::vec((0..10u8, 0..200usize, 1..56usize), 1..60),
        ) {
            let (file, mut model) = (file_of(256), [0; 256]);
            for (byte, (step, at, length)) in (1..).zip(steps) {
                prop_assert_eq!(read(&file, at, length), &model[at..at + length]);
                match step {
                    0 => drop(file.sync_slice().unwrap()),
                    1 => {
                        file.set_len(at as u64).and_then(|()| file.set_len(256)).unwrap();
                        model[at..].fill(0);
                    }
                    _ => {
                        file.write(at as u64, &vec![byte; length]).unwrap();
                        model[at..at + length].fill(byte);
                    }
                }
            }
            file.sync_data().unwrap();
            prop_assert_eq!(read(file.file.as_ref(), 0, 256), model);
            prop_assert_eq!(file.pending.lock().bytes(), 0);
        }
    }

    #[test]
    fn memory_is_bounded() {
        let (file, chunk) = (file_of(UNSYNCED_BYTES_MAX + (4 << 20)), vec![1; 1 << 20]);
        for offset in (0..file.len().unwrap()).step_by(chunk.len()) {
            file.write(offset, &chunk).unwrap();
            assert!(file.pending.lock().bytes() <= UNSYNCED_BYTES_MAX);
        }
    }
}
