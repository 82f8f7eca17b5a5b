//! A simulated disk that can lose power and fail. It has the main file of a store and the files of
//! its log. A power cut may lose any unsynced sectors.

mod content;
mod main_file;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::time::Mono;
use redb::{BackendError, StorageBackend};
use service_kit::disk::synced_file::Unsynced;

use self::content::Content;
use self::main_file::TestFile;
use super::aside::Place;
use super::error::EngineError;
use super::files::LOGGED_TABLES;
use super::logged::{Budget, LoggedEngine, SEGMENTS};
use super::redb_engine::RedbEngine;
use super::slow_reads::SlowReads;
use super::space::{ReservedFile, Room, Space, Volume};
use super::writer::Location;
use crate::engine::Engine;
use crate::metrics::Metrics;

const SECTOR: usize = 512;

/// Size of a file system block in bytes.
const BLOCK: usize = 4096;

/// Offsets of the blocks of `file` that have content. Most of a file is empty.
pub(crate) fn written_blocks(file: &[u8]) -> Vec<usize> {
    let empty = [0; BLOCK];
    let blocks = file.chunks(BLOCK).enumerate();
    blocks.filter(|(_, block)| !empty.starts_with(block)).map(|(at, _)| at * BLOCK).collect()
}

/// Offsets of `bytes` in the written blocks of `file`.
pub(crate) fn places(file: &[u8], bytes: &[u8]) -> Vec<usize> {
    let starts = written_blocks(file).into_iter().flat_map(|at| at..file.len().min(at + BLOCK));
    starts.filter(|at| file[*at] == bytes[0] && file[*at..].starts_with(bytes)).collect()
}

/// A disk without limit, on which files cannot be set aside.
#[derive(Debug)]
pub(crate) struct Boundless;

impl Volume for Boundless {
    fn room(&self) -> io::Result<Room> {
        Ok(Room { free: u64::MAX / 2, total: u64::MAX / 2 })
    }

    fn reserved(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn reserve(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn release(&self, _: u64) -> io::Result<bool> {
        Ok(false)
    }

    fn aside(&self) -> io::Result<usize> {
        Ok(0)
    }

    fn remove_aside(&self) -> io::Result<usize> {
        Ok(0)
    }
}

impl Place for Boundless {
    fn set_aside(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn probe(&self) -> io::Result<()> {
        Ok(())
    }

    fn settle(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The operations that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Fault {
    #[default]
    None,
    /// Syncs fail until the fault ends. The data of a failed sync is lost, as on Linux.
    Sync,
    /// Writes and growth fail for lack of space.
    Full,
    /// All reads and writes fail.
    Broken,
    /// Reads fail.
    Read,
}

/// The main file and its copy have index 0 and this one. The files of the log are between them.
const SPARE: usize = 1 + SEGMENTS;

/// The memtable is small, so that tests have many checkpoints.
const MEMTABLE_BYTES: u64 = 64 * 1024;

fn budget(bytes: u64) -> Budget {
    Budget {
        memtable_bytes: bytes,
        excess_bytes: bytes,
        long_log_bytes: 2 * bytes,
        short_log_bytes: bytes,
        carry_bytes: bytes / 2,
        stop_time: Duration::MAX,
    }
}

#[derive(Debug, Default)]
struct Disk {
    files: [Content; 1 + SPARE],
    /// Index of the main file, and the one that is synced in the directory.
    main: usize,
    durable_main: usize,
    /// The length that the main file claims.
    length: Option<u64>,
    fault: Fault,
    /// The file and the offset of a sector that cannot be read.
    bad_sector: Option<(usize, usize)>,
    /// Bytes of all blocks.
    capacity: Option<u64>,
    /// Bytes that others use.
    others: u64,
    reserve: u64,
    /// Times that the file was set aside.
    aside: usize,
    /// Number of writes until the power fails.
    writes_left: Option<u64>,
    dead: bool,
    /// Number of power cuts, without the other reasons for `cuts`.
    outages: u64,
    /// Number of power cuts so far. A database opened before one may not use the disk after it.
    cuts: u64,
    slow: Option<Arc<SlowReads>>,
}

/// The disk; clones share it. It outlives the databases on it.
#[derive(Debug, Clone, Default)]
pub(crate) struct FaultyDisk(Arc<Mutex<Disk>>);

/// An open file.
#[derive(Debug)]
struct Session {
    disk: FaultyDisk,
    file: usize,
    cuts: u64,
}

impl FaultyDisk {
    fn session(&self, file: usize) -> Session {
        Session { disk: self.clone(), file, cuts: self.0.lock().unwrap().cuts }
    }

    /// Opens a store's engine on the disk, with a log.
    pub(crate) fn open(&self) -> Result<Arc<dyn Engine>, EngineError> {
        self.open_with(LOGGED_TABLES)
    }

    /// Opens the database with other tables, as an earlier build does. The last one is for the log.
    pub(crate) fn open_with(
        &self,
        tables: &'static [&'static str],
    ) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(self.open_logged(tables, budget(MEMTABLE_BYTES))?))
    }

    /// Opens a store's engine whose checkpoints begin at this size of the memtable.
    pub(crate) fn open_with_memtable(&self, bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(self.open_logged(LOGGED_TABLES, budget(bytes))?))
    }

    pub(crate) fn open_logged(
        &self,
        tables: &'static [&'static str],
        budget: Budget,
    ) -> Result<LoggedEngine, EngineError> {
        let (disk, unsynced) = (self.clone(), <[Unsynced; SEGMENTS]>::default());
        let open = Box::new(move |segment: usize, _| -> io::Result<Box<dyn StorageBackend>> {
            let file = unsynced[segment].guard(disk.session(1 + segment))?;
            Ok(Box::new(ReservedFile { file, volume: disk.clone() }))
        });
        let base = self.open_alone(tables)?;
        LoggedEngine::open(base, tables.len() - 1, open, budget, None)
    }

    /// Opens the main file without a log.
    pub(crate) fn open_alone(
        &self,
        tables: &'static [&'static str],
    ) -> Result<RedbEngine, EngineError> {
        RedbEngine::open(Box::new(TestFile::new(self)), 4 * 1024 * 1024, tables, None, None)
    }

    /// Makes the engine treat the main file as one of this length.
    pub(crate) fn claim_length(&self, length: u64) {
        self.0.lock().unwrap().length = Some(length);
    }

    /// Makes all reads slow from now on.
    pub(crate) fn slow_down(&self) -> Arc<SlowReads> {
        Arc::clone(self.0.lock().unwrap().slow.get_or_insert_default())
    }

    /// The location of the database.
    pub(crate) fn home(&self, metrics: &Metrics) -> Location {
        let space = Space::new(Box::new(self.clone()), metrics.space.clone(), Mono(0));
        Location { place: Arc::new(self.clone()), space: Arc::new(space), custody: None }
    }

    /// Sets the size of the disk in bytes, and the part that other files use.
    pub(crate) fn set_capacity(&self, capacity: u64, others: u64) {
        let mut disk = self.0.lock().unwrap();
        (disk.capacity, disk.others) = (Some(capacity), others);
    }

    /// Lets another program take all free space.
    pub(crate) fn fill_up(&self) {
        let mut disk = self.0.lock().unwrap();
        disk.others += disk.free();
    }

    /// Times that the file was set aside.
    pub(crate) fn times_aside(&self) -> usize {
        self.0.lock().unwrap().aside
    }

    pub(crate) fn set_fault(&self, fault: Fault) {
        self.0.lock().unwrap().fault = fault;
    }

    /// The power fails at the write after `writes` more.
    pub(crate) fn fail_power_after(&self, writes: u64) {
        self.0.lock().unwrap().writes_left = Some(writes);
    }

    /// The power fails now. Of what was not synced, a random part survives.
    pub(crate) fn lose_power(&self, random: &mut SplitMix) {
        let mut disk = self.0.lock().unwrap();
        let cuts = disk.cuts + 1;
        let (capacity, others, reserve) = (disk.capacity, disk.others, disk.reserve);
        let files = std::mem::take(&mut disk.files).map(|file| file.after_power_cut(random));
        let is_undone = disk.main != disk.durable_main && random.chance(1, 2);
        let (main, length) = (if is_undone { disk.durable_main } else { disk.main }, disk.length);
        let kept =
            Disk { main, durable_main: main, length, outages: disk.outages + 1, ..Disk::default() };
        *disk = Disk { files, cuts, capacity, others, reserve, ..kept };
    }

    /// Makes a sector in a file of the log unreadable, until the next power cut.
    pub(crate) fn break_log_sector(&self, segment: usize, offset: usize) {
        self.0.lock().unwrap().bad_sector = Some((1 + segment, offset));
    }

    /// The same for the first sector of the main file that has these `bytes`.
    pub(crate) fn break_sector_with(&self, bytes: &[u8]) {
        let mut disk = self.0.lock().unwrap();
        disk.bad_sector = Some((disk.main, places(&disk.files[disk.main].current, bytes)[0]));
    }

    /// Changes the durable content of a file of the log.
    pub(crate) fn change_log(&self, segment: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let file = &mut self.0.lock().unwrap().files[1 + segment];
        change(&mut file.current);
        file.durable = file.current.clone();
    }

    /// Replaces the bytes `from` by `to` everywhere in the main file, and returns the number of
    /// places.
    pub(crate) fn replace(&self, from: &[u8], to: &[u8]) -> usize {
        let disk = &mut *self.0.lock().unwrap();
        let file = &mut disk.files[disk.main];
        let places = places(&file.current, from);
        for place in &places {
            file.current[*place..*place + to.len()].copy_from_slice(to);
        }
        file.durable = file.current.clone();
        places.len()
    }
}

impl Place for FaultyDisk {
    fn probe(&self) -> io::Result<()> {
        self.0.lock().unwrap().check(&[Fault::Sync, Fault::Full, Fault::Read])
    }

    fn set_aside(&self, _: &str) -> io::Result<()> {
        let mut disk = self.0.lock().unwrap();
        disk.check(&[])?;
        // A database that still has the old file open must not touch the new one.
        disk.cuts += 1;
        disk.aside += 1;
        let main = disk.main;
        disk.files[main] = Content::default();
        Ok(())
    }

    fn settle(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Volume for FaultyDisk {
    fn room(&self) -> io::Result<Room> {
        let disk = self.0.lock().unwrap();
        Ok(Room { free: disk.free(), total: disk.capacity.unwrap_or(u64::MAX / 2) })
    }

    fn reserved(&self) -> io::Result<u64> {
        Ok(self.0.lock().unwrap().reserve)
    }

    fn reserve(&self, bytes: u64) -> io::Result<()> {
        let mut disk = self.0.lock().unwrap();
        if bytes > disk.reserve + disk.free() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        disk.reserve = bytes;
        Ok(())
    }

    fn release(&self, bytes: u64) -> io::Result<bool> {
        let mut disk = self.0.lock().unwrap();
        let before = disk.reserve;
        disk.reserve = before.saturating_sub(bytes);
        Ok(before > 0)
    }

    fn aside(&self) -> io::Result<usize> {
        Ok(0)
    }

    fn remove_aside(&self) -> io::Result<usize> {
        Ok(0)
    }
}

impl Disk {
    fn free(&self) -> u64 {
        let blocks: usize = self.files.iter().map(|file| file.blocks.len()).sum();
        let used = (blocks * BLOCK) as u64 + self.others + self.reserve;
        self.capacity.unwrap_or(u64::MAX / 2).saturating_sub(used)
    }

    /// Allocates the blocks of a write. A sparse file takes space only where it is written.
    fn allocate(&mut self, file: usize, from: usize, to: usize) -> io::Result<()> {
        let blocks = from / BLOCK..=to.saturating_sub(1) / BLOCK;
        let has = &self.files[file].blocks;
        let new: Vec<usize> = blocks.filter(|block| !has.contains(block)).collect();
        if (new.len() * BLOCK) as u64 > self.free() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.files[file].blocks.extend(new);
        Ok(())
    }

    fn check(&mut self, fails: &[Fault]) -> io::Result<()> {
        if self.dead {
            return Err(io::Error::other("no power"));
        }
        if self.fault == Fault::Broken {
            return Err(io::Error::from_raw_os_error(5));
        }
        if fails.contains(&self.fault) {
            return Err(match self.fault {
                Fault::Full => io::ErrorKind::StorageFull.into(),
                Fault::Sync => rustix::io::Errno::IO.into(),
                _ => io::Error::other("injected"),
            });
        }
        Ok(())
    }

    fn spend_write(&mut self) -> io::Result<()> {
        if let Some(left) = &mut self.writes_left {
            if *left == 0 {
                self.dead = true;
                return Err(io::Error::other("no power"));
            }
            *left -= 1;
        }
        Ok(())
    }
}

impl Session {
    fn lock(&self) -> io::Result<MutexGuard<'_, Disk>> {
        let disk = self.disk.0.lock().unwrap();
        if disk.cuts == self.cuts { Ok(disk) } else { Err(io::Error::other("no power")) }
    }
}

impl StorageBackend for Session {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.lock()?.files[self.file].current.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let slow = self.lock()?.slow.clone();
        slow.iter().for_each(|slow| slow.wait(offset));
        let mut disk = self.lock()?;
        disk.check(&[Fault::Read])?;
        let from = usize::try_from(offset).unwrap();
        let is_hit = |(file, at)| file == self.file && (from..from + out.len()).contains(&at);
        if disk.bad_sector.is_some_and(is_hit) {
            return Err(io::Error::from(rustix::io::Errno::IO).into());
        }
        let bytes = disk.files[self.file].current.get(from..from + out.len());
        out.copy_from_slice(bytes.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut disk = self.lock()?;
        disk.check(&[Fault::Full])?;
        disk.spend_write()?;
        disk.files[self.file].set_len(usize::try_from(len).unwrap());
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut disk = self.lock()?;
        if let Err(error) = disk.check(&[Fault::Sync]) {
            disk.files[self.file].dirty.clear();
            return Err(error.into());
        }
        disk.files[self.file].keep_dirty();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut disk = self.lock()?;
        disk.check(&[Fault::Full])?;
        let from = usize::try_from(offset).unwrap();
        let to = from + data.len();
        let torn = disk.spend_write();
        if torn.is_err() {
            // The last write before the power cut reaches the disk in part.
            let part = data.len() / 2 / SECTOR * SECTOR;
            let file = &mut disk.files[self.file];
            if file.current.len() >= from + part {
                file.current[from..from + part].copy_from_slice(&data[..part]);
                file.dirty.push(from / SECTOR..(from + part) / SECTOR + 1);
            }
            return Ok(torn?);
        }
        if disk.files[self.file].current.len() < to {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        disk.allocate(self.file, from, to)?;
        let file = &mut disk.files[self.file];
        file.current[from..to].copy_from_slice(data);
        file.dirty.push(from / SECTOR..to.div_ceil(SECTOR));
        Ok(())
    }
}
