//! Returns free pages to the file system by punching holes into the file, while commits go on.
//!
//! Invariant: a page is punched only if a durable commit has saved it as free, and nothing was
//! written to it since that commit began. No snapshot and no recovery reads such a page. Every write
//! passes [`WatchedFile`], which takes its pages off the list first.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::super::error::EngineError;
use super::errors::write_error;
use super::format::{DurableCommit, bytes_of, pages_of};
use super::page_set::PageSet;
use super::suspicion::FailedRead;
use super::{Open, RedbEngine, Writing};
use crate::engine::Commit;
use crate::limits::{PUNCH_PAGES_MAX, STORE_PAGE_BYTES};

/// The pages that may be punched; `None` outside of a release.
pub(super) type Punchable = Arc<Mutex<Option<PageSet>>>;

/// The sizes of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Bytes that it takes on the disk.
    pub(crate) allocated: u64,
    /// Bytes of the pages in use.
    pub(crate) used: u64,
}

impl Usage {
    pub(crate) fn reclaimable(self) -> u64 {
        self.allocated.saturating_sub(self.used)
    }
}

impl RedbEngine {
    /// The file's sizes. They are as of the last durable commit for a large file unless
    /// `is_urgent`, and for a small file if `may_write` is false.
    pub(crate) fn usage(&self, is_urgent: bool, may_write: bool) -> Result<Usage, EngineError> {
        self.maintain(|open, writing| {
            let mut is_due = may_write && writing.is_changed && (is_urgent || !self.is_large());
            loop {
                if is_due {
                    self.save_allocator(open, writing)?;
                }
                if !writing.is_measured {
                    let used = DurableCommit::read(open.blocks.as_ref())?.free_pages(&mut drop)?;
                    if used.is_none() && may_write && !is_due {
                        is_due = true;
                        continue;
                    }
                    writing.used =
                        used.map(|pages| (1 + pages) * STORE_PAGE_BYTES).or(writing.used);
                    writing.is_measured = used.is_some();
                }
                let allocated = open.blocks.allocated().map_err(write_error)?;
                return Ok(Usage { allocated, used: writing.used.unwrap_or(allocated) });
            }
        })
    }

    /// Bytes that the file takes on the disk.
    pub(crate) fn allocated(&self) -> Option<u64> {
        self.with(|open| open.blocks.allocated().map_err(write_error)).ok()
    }

    /// An empty commit that saves the allocator's state. The pages that the previous commit has
    /// replaced are free in it.
    fn save_allocator(&self, open: &Open, writing: &mut Writing) -> Result<(), EngineError> {
        self.write(open, writing, Commit::Durable, true, |_| Ok(()))?;
        writing.is_changed = false;
        Ok(())
    }

    /// True if the file system can punch holes that free space.
    pub(crate) fn can_release(&self) -> bool {
        // No file is this long.
        let beyond = self.file.length().saturating_mul(2).max(1 << 36);
        let punch = |open: &Open| Ok(open.blocks.punch(beyond..beyond + STORE_PAGE_BYTES).is_ok());
        self.with(punch).unwrap_or(false)
    }

    /// Returns the free pages to the file system, until `goes_on` is false.
    pub(crate) fn release(&self, goes_on: &dyn Fn() -> bool) -> Result<(), EngineError> {
        let _alone = self.releasing.lock();
        let punchable = self.with(|open| Ok(Arc::clone(&open.punchable)))?;
        let released = self.list_free(&punchable).and_then(|()| {
            let mut from = Some(0);
            while let Some(page) = from.filter(|_| goes_on()) {
                // A file that was reopened meanwhile has no list.
                from = self.with(|open| punch_next(open, page).map_err(write_error))?;
            }
            Ok(())
        });
        *punchable.lock() = None;
        released
    }

    fn list_free(&self, punchable: &Punchable) -> Result<(), EngineError> {
        self.maintain(|open, writing| {
            let pages = open.blocks.length().map_err(write_error)? / STORE_PAGE_BYTES;
            let mut unwritten = PageSet::new(pages);
            unwritten.insert(&(0..pages));
            *punchable.lock() = Some(unwritten);
            self.save_allocator(open, writing)?;
            let mut free = PageSet::new(pages);
            let commit = DurableCommit::read(open.blocks.as_ref())?;
            let used = commit.free_pages(&mut |pages| free.insert(&pages))?;
            let mut punchable = punchable.lock();
            match (punchable.as_mut(), used) {
                (Some(unwritten), Some(_)) => unwritten.intersect(&free),
                _ => *punchable = None,
            }
            Ok(())
        })
    }
}

/// Punches the next run of free pages from page `from` on. Returns the page with which to go on.
fn punch_next(open: &Open, from: u64) -> io::Result<Option<u64>> {
    // Writes wait for this lock, so none gets between the list and the hole.
    let punchable = open.punchable.lock();
    let run = punchable.as_ref().and_then(|pages| pages.run(from, PUNCH_PAGES_MAX));
    let Some(run) = run else { return Ok(None) };
    let bytes = bytes_of(&run);
    let Some(data) = open.blocks.next_data(bytes.start)? else { return Ok(None) };
    if data < bytes.end {
        open.blocks.punch(bytes)?;
    }
    parking_lot::MutexGuard::unlock_fair(punchable);
    Ok(Some(run.end.max(pages_of(&(data..data)).start)))
}

/// The file as redb gets it.
#[derive(Debug)]
pub(super) struct WatchedFile {
    pub(super) file: Box<dyn StorageBackend>,
    pub(super) punchable: Punchable,
    /// Counts the bytes of all writes.
    pub(super) written: Arc<AtomicU64>,
    pub(super) failed_read: FailedRead,
}

impl StorageBackend for WatchedFile {
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if let Some(punchable) = self.punchable.lock().as_mut() {
            let bytes: Range<u64> = offset..offset + data.len() as u64;
            punchable.remove(&pages_of(&bytes));
        }
        self.written.fetch_add(data.len() as u64, Ordering::Relaxed);
        self.file.write(offset, data)
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file
            .read(offset, out)
            .inspect_err(|_| *self.failed_read.lock() = Some((offset, out.len())))
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    service_kit::forward_locks!(file);
}
