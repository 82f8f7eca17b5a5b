//! Quarantine for damaged files. The file is renamed with a timestamp so that an operator can
//! inspect it, and an empty file replaces it. Nothing else records this: a missing file is created
//! at startup.
//!
//! Invariant: the commit log gets the timestamp of its main file, and is renamed first. So no new
//! store overwrites it, and an operator can move both back.
//!
//! Not here: the decision to delete a store of records, see [`crate::last_copy`].

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use dynamo_core::time::WallMs;
use service_kit::disk::damage::probe;
use service_kit::disk::suspect::Mark;
use service_kit::disk::synced_file::drop_cached_pages;
use service_kit::time::Clock;

use super::files::{RECORDS_FILE, log_paths};
use crate::limits::SET_ASIDE_MAX;

/// Separates the original name of a file from the time at which it was set aside.
const MARK: &str = ".damaged-";

/// The location of a file, and the operations on the file as a whole.
pub(crate) trait Place: std::fmt::Debug + Send + Sync {
    /// Sets the closed file aside, durably. Does nothing if there is no file.
    fn set_aside(&self, why: &str) -> io::Result<()>;

    /// Makes a file that was created here durable in its directory.
    fn settle(&self) -> io::Result<()>;

    /// Checks that the volume works.
    fn probe(&self) -> io::Result<()>;

    /// Makes the next reads go to the device: the page cache may keep what an outage has returned.
    fn drop_cached_pages(&self) {}
}

/// A file of a data directory.
#[derive(Debug)]
pub struct FilePlace {
    pub path: PathBuf,
    /// The clock for the time in the new name.
    pub clock: Clock,
}

impl Place for FilePlace {
    fn set_aside(&self, why: &str) -> io::Result<()> {
        set_aside(&self.path, self.clock.wall(), why)
    }

    fn settle(&self) -> io::Result<()> {
        sync_dir(directory_of(&self.path))
    }

    fn probe(&self) -> io::Result<()> {
        probe(directory_of(&self.path))
    }

    fn drop_cached_pages(&self) {
        drop_cached_pages(&self.path);
        if self.path.ends_with(RECORDS_FILE) {
            log_paths(directory_of(&self.path)).for_each(|log| drop_cached_pages(&log));
        }
    }
}

/// Renames the closed file at `path` and its log, durably, and removes its mark as suspect. Then
/// removes copies beyond [`SET_ASIDE_MAX`], unless they have records. Does nothing if there is no file.
///
/// Fails if the file cannot be renamed; it then keeps its name.
pub(crate) fn set_aside(path: &Path, now: WallMs, why: &str) -> io::Result<()> {
    if !path.try_exists()? {
        return Ok(());
    }
    let directory = directory_of(path);
    let at = timestamp(path, now)?;
    if path.ends_with(RECORDS_FILE) {
        for log in log_paths(directory) {
            if has_content(&log)? {
                std::fs::rename(&log, with_suffix(&log, at))?;
            }
        }
        sync_dir(directory)?;
    }
    let aside = with_suffix(path, at);
    std::fs::rename(path, &aside)?;
    Mark::of(path).remove()?;
    sync_dir(directory)?;
    tracing::error!(why, ?aside, "a damaged file was set aside; a new one takes its place");
    // The damaged file is renamed already. One old file too many does no harm.
    if !path.ends_with(RECORDS_FILE)
        && let Err(error) = surplus(path).and_then(|files| remove(&files))
    {
        tracing::warn!(%error, "older files that were set aside could not be removed");
    }
    Ok(())
}

fn with_suffix(path: &Path, at: u64) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!("{MARK}{at}"));
    PathBuf::from(name)
}

fn has_content(path: &Path) -> io::Result<bool> {
    Ok(path.try_exists()? && path.metadata()?.len() > 0)
}

/// A timestamp above that of all copies of `path`, or that of an attempt which a crash has interrupted.
fn timestamp(path: &Path, now: WallMs) -> io::Result<u64> {
    let Some((last, files)) = copies_of(path)?.pop() else { return Ok(now.0) };
    for file in files {
        if has_content(&file.with_extension(""))? || file == with_suffix(path, last) {
            return Ok(now.0.max(last + 1));
        }
    }
    Ok(last)
}

/// The files of the copies of `path` beyond [`SET_ASIDE_MAX`]. A failing disk also damages the empty
/// stores that follow. They must not displace the full one.
pub(crate) fn surplus(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut copies = copies_of(path)?;
    let surplus = copies.len().saturating_sub(SET_ASIDE_MAX);
    copies.pop();
    let length = |file: &PathBuf| file.metadata().map_or(0, |file| file.len());
    copies.sort_by_cached_key(|(_, files)| files.iter().map(length).sum::<u64>());
    Ok(copies.into_iter().take(surplus).flat_map(|(_, files)| files).collect())
}

/// The files of all copies of `path`.
pub(crate) fn files_aside(path: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(copies_of(path)?.into_iter().flat_map(|(_, files)| files).collect())
}

/// Removes files of one directory that were set aside, durably.
pub(crate) fn remove(files: &[PathBuf]) -> io::Result<()> {
    for path in files {
        std::fs::remove_file(path)?;
        tracing::warn!(?path, "a file that was set aside was removed");
    }
    files.first().map_or(Ok(()), |path| sync_dir(directory_of(path)))
}

/// The timestamps and files of the copies of `path`, the oldest first.
fn copies_of(path: &Path) -> io::Result<Vec<(u64, Vec<PathBuf>)>> {
    let all = all_aside(directory_of(path))?.into_iter();
    Ok(all.filter(|((of, _), _)| path.ends_with(of)).map(|((_, at), files)| (at, files)).collect())
}

/// Files set aside in a directory, by original name and timestamp. A log is listed with its main file.
fn all_aside(directory: &Path) -> io::Result<BTreeMap<(String, u64), Vec<PathBuf>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((of, at)) = name.rsplit_once(MARK) else { continue };
        let Ok(at) = at.parse() else { continue };
        let is_log = log_paths(directory).any(|log| log.ends_with(of));
        let of = if is_log { RECORDS_FILE } else { of };
        all.entry((of.to_owned(), at)).or_default().push(entry.path());
    }
    Ok(all)
}

/// All files that were set aside in a directory.
pub(crate) fn every_file_aside(directory: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(all_aside(directory)?.into_values().flatten().collect())
}

/// Number of files set aside in a directory. A main file and its log count as one.
pub(crate) fn count_aside(directory: &Path) -> io::Result<usize> {
    Ok(all_aside(directory)?.len())
}

/// Removes the files set aside in a directory that have no records, and returns their number.
pub(crate) fn remove_spare(directory: &Path) -> io::Result<usize> {
    let spare = all_aside(directory)?.into_iter().filter(|((of, _), _)| of != RECORDS_FILE);
    let files: Vec<_> = spare.flat_map(|(_, files)| files).collect();
    remove(&files).map(|()| files.len())
}

/// Syncs a directory, so that created, renamed and removed files in it are durable.
pub(crate) fn sync_dir(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

pub(super) fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_stays_with_its_main_file_also_after_a_crash() {
        for renamed in 0..=2 {
            let dir = tempfile::tempdir().unwrap();
            let records = dir.path().join(RECORDS_FILE);
            let files: Vec<_> = log_paths(dir.path()).chain([records.clone()]).collect();
            files.iter().for_each(|file| std::fs::write(file, "data").unwrap());
            for log in &files[..renamed] {
                std::fs::rename(log, with_suffix(log, 5)).unwrap();
                // The next start creates it again.
                File::create(log).unwrap();
            }
            set_aside(&records, WallMs(9), "test").unwrap();
            for file in &files {
                let aside = with_suffix(file, if renamed == 0 { 9 } else { 5 });
                assert_eq!(std::fs::read(aside).unwrap(), b"data");
            }
            assert_eq!(count_aside(dir.path()).unwrap(), 1);
        }
    }

    #[test]
    fn the_newest_and_the_largest_are_kept_per_file() {
        let dir = tempfile::tempdir().unwrap();
        let (records, hints) = (dir.path().join("records.redb"), dir.path().join("hints.redb"));
        set_aside(&records, WallMs(1), "nothing is there").unwrap();
        assert_eq!(count_aside(dir.path()).unwrap(), 0);
        for at in [5, 100, 20, 100] {
            std::fs::write(&records, format!("{at}")).unwrap();
            set_aside(&records, WallMs(at), "test").unwrap();
            assert!(!records.exists());
        }
        std::fs::write(&hints, "h").unwrap();
        set_aside(&hints, WallMs(1), "test").unwrap();
        assert_eq!(count_aside(dir.path()).unwrap(), 5, "records are not removed unasked");
        remove(&surplus(&records).unwrap()).unwrap();
        let names = all_aside(dir.path()).unwrap();
        let times: Vec<_> = names.keys().map(|(of, at)| (of.as_str(), *at)).collect();
        assert_eq!(times, [("hints.redb", 1), ("records.redb", 100), ("records.redb", 102)]);
        assert_eq!(remove_spare(dir.path()).unwrap(), 1);
        assert_eq!(count_aside(dir.path()).unwrap(), 2);
        remove(&files_aside(&records).unwrap()).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
