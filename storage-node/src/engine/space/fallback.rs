//! Writes that fall back on the reserve. A write that finds the disk full releases a part of the
//! reserve and is repeated. So redb sees no error, after which it would refuse reads too. The parts
//! are small, because the program that has filled the disk may take whatever is left over.

use std::io;

use redb::{BackendError, StorageBackend};
pub(crate) use service_kit::disk::damage::is_full;

use super::volume::Volume;
use crate::limits::SPACE_RELEASE_BYTES;

/// Runs `write`, which needs about `bytes`, until it finds room or the reserve is empty.
pub(crate) fn with_reserve(
    volume: &impl Volume,
    bytes: u64,
    write: impl Fn() -> io::Result<()>,
) -> io::Result<()> {
    let part = bytes.max(SPACE_RELEASE_BYTES);
    loop {
        match write() {
            Err(error) if is_full(&error) && volume.release(part)? => {}
            written => return written,
        }
    }
}

/// A file whose writes fall back on the reserve of `volume`. A failed sync of `file` must be
/// repeatable, see [`service_kit::disk::synced_file`].
#[derive(Debug)]
pub(crate) struct ReservedFile<F, V> {
    pub(crate) file: F,
    pub(crate) volume: V,
}

impl<F: StorageBackend, V: Volume + 'static> StorageBackend for ReservedFile<F, V> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(with_reserve(&self.volume, 0, || Ok(self.file.set_len(len)?))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(with_reserve(&self.volume, 0, || Ok(self.file.sync_data()?))?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(with_reserve(&self.volume, data.len() as u64, || Ok(self.file.write(offset, data)?))?)
    }

    service_kit::forward_locks!(file);
}
