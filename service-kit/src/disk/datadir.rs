//! Private files: directories that nobody else may enter (0700), and files that nobody else may
//! read (0600). After a crash a reader sees the old content or the new, never a part.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

/// Creates `path` and its missing parents, each with mode 0700. An existing directory is kept as
/// it is.
///
/// Fails if it cannot be created, or the path is no directory.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// The first `bytes_max` bytes of `path`; `None` if there is no such file.
pub fn read_bounded(path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut content = Vec::new();
    file.take(bytes_max).read_to_end(&mut content)?;
    Ok(Some(content))
}

/// Replaces the content of `path` (mode 0600): writes a temporary file beside it, syncs it,
/// renames it over `path`, and syncs the directory.
///
/// # Errors
/// Any failure of these steps; `path` then has its old content, or the new if the last step failed.
pub fn write_atomic(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, None)
}

/// As [`write_atomic`], for a command that changes a file of a service. An existing file keeps its
/// owner and mode, also under `sudo`, and a link stays a link.
///
/// # Errors
/// Also if this user cannot give a file to that owner.
pub fn rewrite_atomic(path: &Path, content: &[u8]) -> io::Result<()> {
    match path.canonicalize() {
        Ok(path) => replace(&path, content, Some(&path.metadata()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => write_atomic(path, content),
        Err(error) => Err(error),
    }
}

fn replace(path: &Path, content: &[u8], former: Option<&Metadata>) -> io::Result<()> {
    let name = path
        .file_name()
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the path names no file"))?;
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let mut temporary_name = std::ffi::OsString::from(".");
    temporary_name.push(name);
    temporary_name.push(format!(".{}.tmp", std::process::id()));
    let temporary = directory.join(temporary_name);
    let written = write_synced(&temporary, content, former)
        .and_then(|()| std::fs::rename(&temporary, path))
        .and_then(|()| File::open(directory)?.sync_all());
    if written.is_err()
        && let Err(error) = std::fs::remove_file(&temporary)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "a temporary file could not be removed");
    }
    written
}

fn write_synced(path: &Path, content: &[u8], former: Option<&Metadata>) -> io::Result<()> {
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    if let Some(former) = former {
        fchown(&file, Some(former.uid()), Some(former.gid()))?;
        file.set_permissions(former.permissions())?;
    }
    file.write_all(content)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_rewritten_file_keeps_its_owner_mode_and_links() {
        let root = tempfile::tempdir().unwrap();
        let [file, link] = ["keys.json", "link"].map(|name| root.path().join(name));
        rewrite_atomic(&file, b"first").unwrap();
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
        // Only root can do this. Others check that the file stays theirs.
        std::os::unix::fs::chown(&file, Some(4_321), Some(4_322)).ok();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let access = || file.metadata().map(|it| (it.uid(), it.gid(), it.mode())).unwrap();
        let before = access();
        rewrite_atomic(&link, b"second").unwrap();
        assert_eq!((access(), std::fs::read(&file).unwrap()), (before, b"second".to_vec()));
    }

    #[test]
    fn files_are_private_and_replaced_whole() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("a/b");
        create_private_dir(&dir).unwrap();
        create_private_dir(&dir).unwrap();
        let file = dir.join("state.json");
        write_atomic(&file, b"first").unwrap();
        write_atomic(&file, b"second, longer").unwrap();
        assert_eq!(read_bounded(&file, 100).unwrap().unwrap(), b"second, longer");
        assert_eq!(read_bounded(&file, 6).unwrap().unwrap(), b"second");
        assert_eq!(read_bounded(&dir.join("missing"), 6).unwrap(), None);
        assert!(read_bounded(&dir, 6).is_err());
        let mode = |p: &Path| std::fs::metadata(p).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&dir), mode(&file)), (0o700, 0o600));
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1, "no temporary file is left");
        assert!(write_atomic(&dir.join("missing/state"), b"x").is_err());
    }
}
