//! The destination of an export.
//!
//! Invariant: a regular file changes only if the export is complete, and no other file changes. A new
//! file is private to its owner, and a replaced one is open to nobody who could not read it before.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;

/// Links that may lead to each other, as in Linux.
const LINKS_MAX: usize = 40;

/// True if `path` stands for standard output: `-`, `/dev/stdout`, or the file that it goes to.
pub(super) fn is_stdout(path: &Path) -> bool {
    let id = |metadata: Metadata| (metadata.dev(), metadata.ino());
    let stdout = io::stdout().as_fd().try_clone_to_owned().and_then(|fd| File::from(fd).metadata());
    path == Path::new("-")
        || stdout.is_ok_and(|stdout| fs::metadata(path).is_ok_and(|named| id(named) == id(stdout)))
}

/// The file of `--out`. A regular one is written under another name, and removed unless finished.
pub(super) struct Target {
    file: File,
    /// For a name that ends with `.gz`. It packs into memory, so that an export that fails never
    /// gets the end of a whole one.
    packer: Option<GzEncoder<Vec<u8>>>,
    /// Its present name and its final one. `None` for a pipe or a device.
    names: Option<(PathBuf, PathBuf)>,
}

impl Target {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let is_packed = path.extension().is_some_and(|end| end.eq_ignore_ascii_case("gz"));
        let packer = is_packed.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
        let former = if is_stdout(path) {
            let file = io::stdout().as_fd().try_clone_to_owned()?.into();
            return Ok(Self { file, packer, names: None });
        } else {
            // Opening it also refuses a file that is protected against writing.
            match File::options().write(true).open(path) {
                Ok(file) if file.metadata()?.is_file() => Some(file.metadata()?),
                Ok(file) => return Ok(Self { file, packer, names: None }),
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(error) => return Err(error),
            }
        };
        let path = behind_links(path);
        let number = getrandom::u32().map_err(io::Error::other)?;
        let unfinished = path.with_file_name(format!(".atoll-export-{number:08x}.tmp"));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        let target = Self { file, packer, names: Some((unfinished, path)) };
        if let Some(former) = former {
            // Only root can change a file's owner. Other users can only assign their own groups.
            let keeps_group = fchown(&target.file, None, Some(former.gid())).is_ok();
            drop(fchown(&target.file, Some(former.uid()), None));
            let mode = if keeps_group { former.mode() } else { former.mode() & !0o070 };
            target.file.set_permissions(Permissions::from_mode(mode))?;
        }
        Ok(target)
    }

    /// Gives the file its name once it is on disk, so that a power cut leaves no part under it.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        if let Some(packer) = self.packer.take() {
            self.file.write_all(&packer.finish()?)?;
        }
        if let Some((unfinished, path)) = &self.names {
            self.file.sync_all()?;
            fs::rename(unfinished, path)?;
        }
        self.names = None;
        Ok(())
    }
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(packer) = &mut self.packer else { return self.file.write(bytes) };
        let taken = packer.write(bytes)?;
        self.file.write_all(&std::mem::take(packer.get_mut()))?;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some((unfinished, _)) = &self.names {
            // The failure that has left it unfinished is reported.
            drop(fs::remove_file(unfinished));
        }
    }
}

/// The name that the links at `path` lead to. No file need have it yet.
fn behind_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(next) = fs::read_link(&path) else { break };
        path.pop();
        path.push(next);
    }
    path
}
