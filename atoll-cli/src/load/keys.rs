//! Counts repeated keys, and keys with concurrent versions, exactly and in bounded memory.
//!
//! Each stored line adds a 16-byte entry. Entries are sorted in runs, which go to a temporary file
//! and are merged at the end. The result does not depend on the order in which lines were stored.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::object::KeyHash;

/// Entries in memory: 8 MiB. Shorter files need no temporary file.
const RUN_ENTRIES: usize = 1 << 19;

/// Buffer for each run while merging: 8 MiB for a billion lines.
const MERGE_BUFFER_BYTES: usize = 4096;

/// Low bits of an entry: the line, then one bit for "has concurrent versions". The other 87 bits
/// are from the hash of the key, which is enough to rule out collisions.
const LINE_BITS: u32 = 41;
const LINE_MASK: u128 = (1 << LINE_BITS) - 1;

/// The keys of the stored lines.
#[derive(Debug)]
pub(super) struct KeyLog {
    entries: Vec<u128>,
    run_entries: usize,
    directory: PathBuf,
    /// The sorted runs, once there is one. An error ends the counting, but not the load.
    file: io::Result<Option<File>>,
}

/// What the keys of a load add up to.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct KeyCounts {
    /// Lines that have the key of an earlier line.
    pub(super) repeated: u64,
    /// The first such line, and the earlier line.
    pub(super) first_repeat: Option<(u64, u64)>,
    /// Keys that had concurrent versions after their last line.
    pub(super) concurrent: u64,
}

impl Default for KeyLog {
    fn default() -> Self {
        let directory = std::env::temp_dir();
        Self { entries: Vec::new(), run_entries: RUN_ENTRIES, directory, file: Ok(None) }
    }
}

impl KeyLog {
    pub(super) fn add(&mut self, hash: KeyHash, line: u64, is_concurrent: bool) {
        if self.entries.len() == self.run_entries {
            if let Err(error) = self.write_run() {
                self.file = Err(error);
            }
            self.entries.clear();
        }
        self.entries
            .push((hash & !LINE_MASK) | (u128::from(line) << 1) | u128::from(is_concurrent));
    }

    fn write_run(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Ok(Some(file)) => file,
            Ok(none) => none.insert(temporary_file(&self.directory)?),
            Err(_) => return Ok(()),
        };
        self.entries.sort_unstable();
        let mut writer = BufWriter::new(file);
        self.entries.iter().try_for_each(|entry| writer.write_all(&entry.to_le_bytes()))?;
        writer.flush()
    }

    /// Counts the keys. Lines before `start_line` are not counted as repeats themselves.
    pub(super) fn count(mut self, start_line: u64) -> io::Result<KeyCounts> {
        let mut counts = KeyCounts::default();
        let mut previous: Option<u128> = None;
        let line = |entry: u128| ((entry & LINE_MASK) >> 1) as u64;
        let visit = |entry: u128| {
            counts.concurrent += (entry & 1) as u64;
            let earlier = previous.replace(entry);
            let Some(earlier) = earlier.filter(|it| (it ^ entry) <= LINE_MASK) else { return };
            counts.concurrent -= (earlier & 1) as u64;
            if line(entry) >= start_line {
                counts.repeated += 1;
                let repeat = (line(entry), line(earlier));
                counts.first_repeat = Some(counts.first_repeat.unwrap_or(repeat).min(repeat));
            }
        };
        if matches!(self.file, Ok(Some(_))) {
            self.write_run()?;
        }
        if let Some(file) = self.file? {
            merge(&file, self.run_entries * size_of::<u128>(), visit)?;
        } else {
            self.entries.sort_unstable();
            self.entries.into_iter().for_each(visit);
        }
        Ok(counts)
    }
}

/// A file without a name, so that it disappears however the process ends.
fn temporary_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("atoll-load-{}", Uuid::new_v4()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

/// Visits the entries of all runs in order.
fn merge(file: &File, run_bytes: usize, mut visit: impl FnMut(u128)) -> io::Result<()> {
    let run = |offset| Tail { file, offset }.take(run_bytes as u64);
    let offsets = (0..file.metadata()?.len()).step_by(run_bytes);
    let mut runs: Vec<_> =
        offsets.map(|offset| BufReader::with_capacity(MERGE_BUFFER_BYTES, run(offset))).collect();
    let mut heap = BinaryHeap::new();
    for (index, run) in runs.iter_mut().enumerate() {
        heap.extend(next_entry(run)?.map(|entry| Reverse((entry, index))));
    }
    while let Some(Reverse((entry, index))) = heap.pop() {
        visit(entry);
        heap.extend(next_entry(&mut runs[index])?.map(|entry| Reverse((entry, index))));
    }
    Ok(())
}

fn next_entry(run: &mut impl BufRead) -> io::Result<Option<u128>> {
    if run.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut bytes = [0; size_of::<u128>()];
    run.read_exact(&mut bytes)?;
    Ok(Some(u128::from_le_bytes(bytes)))
}

/// Reads a shared file from an offset of its own.
struct Tail<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for Tail<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_128;

    use super::*;

    /// Lines 1 to 1,000 with 700 keys, last line first. Lines 1 to 400 have concurrent versions.
    fn log(run_entries: usize, directory: &Path) -> KeyLog {
        let mut log = KeyLog { run_entries, directory: directory.into(), ..KeyLog::default() };
        for line in (1..=1000_u64).rev() {
            log.add(xxh3_128(&(line % 700).to_le_bytes()), line, line <= 400);
            assert!(log.entries.len() <= run_entries);
        }
        log
    }

    #[test]
    fn counts_are_exact_with_any_amount_of_memory() {
        let directory = tempfile::tempdir().unwrap();
        for run_entries in [1, 7, 500, 999, 1000, RUN_ENTRIES] {
            for (start_line, repeated, first) in [(1, 300, (701, 1)), (901, 100, (901, 201))] {
                let counts = log(run_entries, directory.path()).count(start_line).unwrap();
                let expected = KeyCounts { repeated, first_repeat: Some(first), concurrent: 100 };
                assert_eq!(counts, expected, "{run_entries}");
            }
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_missing_temporary_file_is_an_error_not_a_wrong_count() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("missing");
        assert!(log(999, &missing).count(1).is_err());
        assert!(log(1000, &missing).count(1).is_ok());
    }
}
