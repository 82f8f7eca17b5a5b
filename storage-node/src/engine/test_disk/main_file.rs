//! The main file of the simulated disk, with its copy and its holes. The two take turns in two
//! slots. A rename that is not synced may be undone by a power cut.

use std::io;
use std::ops::Range;
use std::sync::Mutex;

use redb::{DatabaseError, StorageBackend};
use service_kit::disk::synced_file::{IfMissing, Unsynced};

use super::super::redb_engine::file::{Blocks, DataFile, OpenFile};
use super::super::space::{ReservedFile, Volume};
use super::{BLOCK, Content, Fault, FaultyDisk, SECTOR, SPARE, Session};

/// The lengths that the file claims, by turns after each power cut. So cuts hit files with and
/// without quick repair, with and without buffered checkpoints, and files that switch between them.
const LENGTHS: [u64; 3] = [0, 2 << 30, 128 << 20];

pub(super) struct TestFile {
    disk: FaultyDisk,
    outages: u64,
    /// Of the file, and of its copy.
    unsynced: Mutex<(Unsynced, Unsynced)>,
}

impl TestFile {
    pub(super) fn new(disk: &FaultyDisk) -> Self {
        let outages = disk.0.lock().unwrap().outages;
        Self { disk: disk.clone(), outages, unsynced: Mutex::default() }
    }

    fn open_slot(&self, slot: usize, unsynced: &Unsynced) -> Result<OpenFile, DatabaseError> {
        let file = unsynced.guard(self.disk.session(slot))?;
        let backend = Box::new(ReservedFile { file, volume: self.disk.clone() });
        Ok(OpenFile { backend, blocks: Box::new(self.disk.session(slot)) }.paced())
    }

    fn main(&self) -> usize {
        self.disk.0.lock().unwrap().main
    }

    /// Changes the directory, unless the power has failed since this was created.
    fn change(&self, change: impl FnOnce(&mut super::Disk)) -> io::Result<()> {
        let mut disk = self.disk.0.lock().unwrap();
        if disk.outages != self.outages {
            return Err(io::Error::other("no power"));
        }
        disk.check(&[])?;
        change(&mut disk);
        Ok(())
    }
}

impl DataFile for TestFile {
    fn open(&self, _: IfMissing) -> Result<OpenFile, DatabaseError> {
        self.open_slot(self.main(), &self.unsynced.lock().unwrap().0)
    }

    fn length(&self) -> u64 {
        let disk = self.disk.0.lock().unwrap();
        disk.length.unwrap_or(LENGTHS[disk.cuts as usize % LENGTHS.len()])
    }

    fn room(&self) -> u64 {
        self.disk.available()
    }

    fn create_copy(&self) -> Result<OpenFile, DatabaseError> {
        self.settle()?;
        self.remove_copy()?;
        self.open_slot(SPARE - self.main(), &self.unsynced.lock().unwrap().1)
    }

    fn adopt_copy(&self) -> io::Result<()> {
        self.change(|disk| disk.main = SPARE - disk.main)?;
        let mut unsynced = self.unsynced.lock().unwrap();
        unsynced.0 = std::mem::take(&mut unsynced.1);
        Ok(())
    }

    fn remove_copy(&self) -> io::Result<()> {
        self.unsynced.lock().unwrap().1 = Unsynced::default();
        self.change(|disk| {
            if disk.main == disk.durable_main {
                disk.files[SPARE - disk.main] = Content::default();
            }
        })
    }

    fn settle(&self) -> io::Result<()> {
        let mut disk = self.disk.0.lock().unwrap();
        if disk.main != disk.durable_main {
            disk.check(&[Fault::Sync])?;
            disk.spend_write()?;
        }
        drop(disk);
        self.change(|disk| disk.durable_main = disk.main)
    }
}

impl Blocks for Session {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(StorageBackend::read(self, offset, out)?)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.len()?)
    }

    fn allocated(&self) -> io::Result<u64> {
        Ok((self.lock()?.files[self.file].blocks.len() * BLOCK) as u64)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        let disk = self.lock()?;
        let next = disk.files[self.file].blocks.range(offset as usize / BLOCK..).next();
        Ok(next.map(|block| (block * BLOCK) as u64))
    }

    fn punch(&self, bytes: Range<u64>) -> io::Result<()> {
        let mut disk = self.lock()?;
        disk.check(&[])?;
        let within = |at: u64| (at as usize).min(disk.files[self.file].current.len());
        let (from, to) = (within(bytes.start), within(bytes.end));
        if from < to {
            disk.spend_write()?;
        }
        let file = &mut disk.files[self.file];
        file.current[from..to].copy_from_slice(&vec![0; to - from]);
        file.dirty.push(from / SECTOR..to / SECTOR);
        for block in from / BLOCK..to / BLOCK {
            file.blocks.remove(&block);
        }
        Ok(())
    }
}
