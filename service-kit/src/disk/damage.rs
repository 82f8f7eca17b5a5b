//! Tells a damaged file from a volume that fails.
//!
//! Invariant: a file is given up only if successive attempts to open it have failed, and a [`probe`]
//! of its volume has succeeded after each of them. The failures must last for [`DAMAGE_TIME`]: an outage
//! can also return zeros or too few bytes. Only in a small file that peers restore within seconds is
//! wrong content believed at the second attempt. Read errors must always be those of the same block: a
//! volume that fails one read in a thousand passes most probes, while no large file on it opens.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use super::synced_file::drop_cached_pages;
use crate::limits::{DAMAGE_TIME, OPEN_RETRY_PAUSE};
use crate::readiness::report_activity;

/// Name of the probe's file in a data directory.
const PROBE_FILE: &str = "probe";

/// The unit in which a disk fails.
const BLOCK: usize = 4096;

/// A whole block, so that writing it needs no read, and replaces a bad sector.
static PROBE_CONTENT: [u8; BLOCK] = [0xa7; BLOCK];

/// A failure that may mean that a file is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    WrongContent,
    /// The disk has reported an error for a read.
    Unreadable,
}

impl Symptom {
    /// The symptom in a failed read; `None` for other causes, such as missing permissions.
    pub fn of(error: &io::Error) -> Option<Self> {
        if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) {
            return Some(Self::WrongContent);
        }
        let is_eio = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
        let is_bad_block = error.get_ref().is_some_and(|inner| inner.is::<BadBlock>());
        (is_eio || is_bad_block).then_some(Self::Unreadable)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the block at offset {offset}: {source}")]
struct BadBlock {
    offset: u64,
    source: io::Error,
}

/// Fills `out` from `offset` with `read`. After a disk error it tries once more, block by block, so
/// that the text of its error names the block.
pub fn read_naming_block(
    offset: u64,
    out: &mut [u8],
    read: impl Fn(u64, &mut [u8]) -> io::Result<()>,
) -> io::Result<()> {
    let is_unreadable = |error: &io::Error| Symptom::of(error) == Some(Symptom::Unreadable);
    match read(offset, out) {
        Err(error) if is_unreadable(&error) => {}
        read => return read,
    }
    for (block, offset) in out.chunks_mut(BLOCK).zip((offset..).step_by(BLOCK)) {
        match read(offset, block) {
            Err(source) if is_unreadable(&source) => {
                return Err(io::Error::other(BadBlock { offset, source }));
            }
            read => read?,
        }
    }
    Ok(())
}

/// True if an operation failed for lack of space.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Writes and syncs a small file in `directory`.
pub fn probe_writes(directory: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(directory.join(PROBE_FILE))?;
    file.write_all_at(&PROBE_CONTENT, 0)?;
    file.sync_data()?;
    Ok(file)
}

/// Checks that the volume of `directory` stores a block, and reads it back from the device.
pub fn probe(directory: &Path) -> io::Result<()> {
    let file = probe_writes(directory)?;
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).ok();
    let mut read = vec![0; PROBE_CONTENT.len()];
    file.read_exact_at(&mut read, 0)?;
    if read == PROBE_CONTENT { Ok(()) } else { Err(io::Error::other("it returns wrong data")) }
}

/// What the failures of a file prove.
#[derive(Debug)]
pub enum Diagnosis {
    Damaged,
    /// Another attempt is needed.
    Undecided,
    VolumeFails(io::Error),
}

/// Successive failures of one file on a working volume.
#[derive(Debug)]
pub struct Failures {
    /// The times for which wrong content and read errors must last.
    content_time: Duration,
    unreadable_time: Duration,
    since: Option<Instant>,
    /// The text of the last error.
    last: String,
}

impl Failures {
    /// For a file that is damaged if it fails for `time`, in whatever way.
    pub fn lasting(time: Duration) -> Self {
        Self { content_time: time, unreadable_time: time, since: None, last: String::new() }
    }

    /// For a file whose content can be spared.
    pub fn of_spare_file() -> Self {
        Self { content_time: Duration::ZERO, ..Self::lasting(DAMAGE_TIME) }
    }

    /// Ends the series.
    pub fn clear(&mut self) {
        self.since = None;
    }

    /// Adds a failure, with the result of the [`probe`] that followed it.
    pub fn add(
        &mut self,
        symptom: Symptom,
        error: &impl Display,
        probed: io::Result<()>,
        now: Instant,
    ) -> Diagnosis {
        let is_content = symptom == Symptom::WrongContent;
        let previous = std::mem::replace(&mut self.last, error.to_string());
        if !is_content && previous != self.last {
            self.since = None;
        }
        // A full disk explains no wrong content.
        if let Some(error) = probed.err().filter(|error| !(is_content && is_full(error))) {
            self.since = None;
            return Diagnosis::VolumeFails(error);
        }
        let time = if is_content { self.content_time } else { self.unreadable_time };
        if self.since.is_some_and(|since| now - since >= time) {
            return Diagnosis::Damaged;
        }
        self.since.get_or_insert(now);
        Diagnosis::Undecided
    }
}

/// The result of [`examine`].
#[derive(Debug)]
pub enum Examined<T> {
    Intact(T),
    /// With the reason.
    Damaged(String),
}

/// Repeats `open` until the spare file at `path` is known to be intact or damaged. Blocks.
///
/// # Errors
/// An error of `open` that has no `symptom`, or that came while the volume was failing.
pub fn examine<T, E: Display>(
    path: &Path,
    open: impl Fn() -> Result<T, E>,
    symptom: impl Fn(&E) -> Option<Symptom>,
) -> Result<Examined<T>, E> {
    let directory = path.parent().unwrap_or(path);
    let mut failures = Failures::of_spare_file();
    loop {
        let error = match open() {
            Ok(opened) => return Ok(Examined::Intact(opened)),
            Err(error) => error,
        };
        let Some(symptom) = symptom(&error) else { return Err(error) };
        // Only what the device returns counts.
        drop_cached_pages(path);
        match failures.add(symptom, &error, probe(directory), Instant::now()) {
            Diagnosis::Damaged => return Ok(Examined::Damaged(error.to_string())),
            Diagnosis::VolumeFails(_) => return Err(error),
            Diagnosis::Undecided if symptom == Symptom::WrongContent => {}
            Diagnosis::Undecided => {
                report_activity(format!("retrying {}: {error}", path.display()));
                std::thread::sleep(OPEN_RETRY_PAUSE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::Symptom::{Unreadable, WrongContent};
    use super::*;

    /// The second at which the file counts as damaged, if it fails once a second. The probe fails
    /// with `error` while `is_down`.
    fn damaged_at(symptom: Symptom, error: ErrorKind, is_down: fn(u64) -> bool) -> Option<u64> {
        let begun = Instant::now();
        let mut failures = Failures::lasting(DAMAGE_TIME);
        (0..1_000).find(|second| {
            let probed = if is_down(*second) { Err(error.into()) } else { Ok(()) };
            let now = begun + Duration::from_secs(*second);
            matches!(failures.add(symptom, &"the same", probed, now), Diagnosis::Damaged)
        })
    }

    #[test]
    fn only_failures_on_a_working_volume_count() {
        use ErrorKind::{Other, StorageFull};
        assert_eq!(damaged_at(WrongContent, Other, |_| false), Some(45));
        assert_eq!(damaged_at(WrongContent, Other, |second| second < 30), Some(75));
        assert_eq!(damaged_at(WrongContent, StorageFull, |_| true), Some(45));
        assert_eq!(damaged_at(Unreadable, Other, |_| false), Some(45));
        assert_eq!(damaged_at(Unreadable, Other, |second| second < 30), Some(75));
        assert_eq!(damaged_at(Unreadable, Other, |second| second % 40 == 0), None);
        assert_eq!(damaged_at(Unreadable, StorageFull, |_| true), None);
    }

    #[test]
    fn read_errors_in_changing_blocks_prove_nothing() {
        for (blocks, expected) in [(1, Some(45)), (7, None)] {
            let begun = Instant::now();
            let mut failures = Failures::lasting(DAMAGE_TIME);
            let damaged_at = (0..1_000).find(|second| {
                let bad = second % blocks * BLOCK as u64;
                let read = |at: u64, out: &mut [u8]| {
                    let is_hit = (at..at + out.len() as u64).contains(&bad);
                    if is_hit { Err(rustix::io::Errno::IO.into()) } else { Ok(()) }
                };
                let error = read_naming_block(0, &mut [0; 8 * BLOCK], read).unwrap_err();
                let now = begun + Duration::from_secs(*second);
                matches!(
                    failures.add(Symptom::of(&error).unwrap(), &error, Ok(()), now),
                    Diagnosis::Damaged
                )
            });
            assert_eq!(damaged_at, expected);
        }
    }

    #[test]
    fn a_file_is_kept_if_its_error_passes_or_its_volume_fails() {
        let dir = tempfile::tempdir().unwrap();
        let examine_after = |errors: u32| {
            let attempts = Cell::new(0);
            let open =
                || if attempts.replace(attempts.get() + 1) < errors { Err("bad") } else { Ok(()) };
            examine(&dir.path().join("file"), open, |_| Some(WrongContent))
        };
        assert!(matches!(examine_after(1), Ok(Examined::Intact(()))));
        assert!(matches!(examine_after(2), Ok(Examined::Damaged(_))));
        std::fs::remove_dir_all(dir.path()).unwrap();
        assert!(matches!(examine_after(2), Err("bad")));
    }
}
