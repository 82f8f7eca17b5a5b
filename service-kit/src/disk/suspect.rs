//! Damaged database files. An unusable file does not prevent a start: it is set aside, and replaced
//! by a new one.
//!
//! The engine may panic over a damaged file. Such a panic is caught, and the file is checked. But a
//! second panic, while the engine cleans up after the first, ends the process. After a restart the
//! process would use the damaged file again, and end in the same way. So the first panic creates a
//! mark beside the file, before anything is cleaned up. If a file has a mark when it is opened, it
//! is checked page by page, or not used.
//!
//! Not here: restoring the content, which is up to the owner of the file.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use super::damage::{Examined, Symptom, examine};

/// Suffix of the mark of a file.
const MARK: &str = ".suspect";

/// The usual suffix of a damaged file that is set aside. The next damaged one replaces it.
pub const ASIDE: &str = ".damaged";

thread_local! {
    /// The mark of the file that this thread is using.
    static IN_USE: RefCell<Option<Arc<Path>>> = const { RefCell::new(None) };
}

/// What becomes of a damaged file.
#[derive(Debug, Clone, Copy)]
pub enum IfDamaged {
    /// It is renamed with this suffix, and a new one is begun.
    SetAside(&'static str),
    /// It stays, and the opening fails with this advice.
    Fail(&'static str),
}

/// Opens the database at `path`; `open` reads all of it. If the file is set aside, `open` creates a
/// new one. Then the second part of the result has the reason.
///
/// # Errors
/// An error of `open` that is no damage, or a damaged file that was not set aside.
pub fn open_or_renew<T, E: Display>(
    path: &Path,
    if_damaged: IfDamaged,
    open: impl Fn() -> Result<T, E>,
    symptom: impl Fn(&E) -> Option<Symptom>,
    io_error: impl Fn(io::Error) -> E,
) -> Result<(T, Option<String>), E> {
    let mark = Mark::of(path);
    let has_panicked = Cell::new(false);
    let attempt = || {
        has_panicked.set(true);
        let opened = mark.attempt(&open).map_err(&io_error)?;
        has_panicked.set(false);
        opened
    };
    let symptom =
        |error: &E| if has_panicked.get() { Some(Symptom::WrongContent) } else { symptom(error) };
    let why = match examine(path, attempt, symptom)? {
        Examined::Intact(opened) => return Ok((opened, None)),
        Examined::Damaged(why) => why,
    };
    match if_damaged {
        IfDamaged::Fail(advice) => Err(io_error(io::Error::other(format!("{why}; {advice}")))),
        IfDamaged::SetAside(suffix) => {
            set_aside(path, suffix).and_then(|()| mark.remove()).map_err(io_error)?;
            open().map(|opened| (opened, Some(why)))
        }
    }
}

fn set_aside(path: &Path, suffix: &str) -> io::Result<()> {
    match std::fs::rename(path, with_suffix(path, suffix)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed,
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The mark of one file. It may exist or not.
#[derive(Debug, Clone)]
pub struct Mark(Arc<Path>);

impl Mark {
    /// The mark of the file at `path`.
    pub fn of(path: &Path) -> Self {
        Self(with_suffix(path, MARK).into())
    }

    /// True if the engine has panicked over the file since its last check, or a check has not ended.
    pub fn is_made(&self) -> bool {
        self.0.exists()
    }

    /// Creates the mark, durably.
    ///
    /// Fails if its file cannot be written.
    pub fn make(&self) -> io::Result<()> {
        File::create(&self.0)?.sync_all()
    }

    /// Removes the mark, because the file was checked or is no longer in use.
    ///
    /// Fails if the mark exists and cannot be removed.
    pub fn remove(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Runs `open`, unless the file has the mark.
    ///
    /// Fails if it has, or `open` panics.
    pub(super) fn attempt<T>(&self, open: impl FnOnce() -> T) -> io::Result<T> {
        if !self.is_made() {
            if let Ok(opened) = self.watch(|| catch_unwind(AssertUnwindSafe(open))) {
                return Ok(opened);
            }
            // The process has survived, so it can try again.
            self.remove()?;
        }
        Err(io::Error::other("the storage engine panicked while opening it"))
    }

    /// Runs `work` with the file; a panic in it creates the mark.
    pub fn watch<T>(&self, work: impl FnOnce() -> T) -> T {
        static HOOK: Once = Once::new();
        HOOK.call_once(install);
        let before = IN_USE.replace(Some(Arc::clone(&self.0)));
        let _restored = Restore(before);
        work()
    }
}

/// Restores the file that was in use before, also after a panic.
struct Restore(Option<Arc<Path>>);

impl Drop for Restore {
    fn drop(&mut self) {
        IN_USE.set(self.0.take());
    }
}

/// Makes every panic create the mark of the file in use, before the usual report.
fn install() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let mark = IN_USE.with(|mark| mark.try_borrow().ok().and_then(|mark| mark.clone()));
        if let Some(mark) = mark
            && let Err(error) = Mark(Arc::clone(&mark)).make()
        {
            tracing::error!(%error, ?mark, "a file could not be marked as suspect");
        }
        report(panic);
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_marks_the_file_in_use_and_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let (one, other) = (Mark::of(&dir.path().join("one")), Mark::of(&dir.path().join("other")));
        let caught = std::panic::catch_unwind(|| {
            other.watch(|| one.watch(|| panic!("a damaged page")));
        });
        assert!(caught.is_err());
        assert!(one.is_made() && !other.is_made());
        one.remove().unwrap();
        one.remove().unwrap();
        assert!(!one.is_made());
        assert!(std::panic::catch_unwind(|| panic!("something else")).is_err());
        assert!(!one.is_made() && !other.is_made());
    }

    #[test]
    fn a_damaged_file_is_replaced_by_a_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        let open = || match std::fs::read_to_string(&path) {
            Ok(text) if text == "panic" => panic!("a damaged page"),
            Ok(text) if text == "good" || text == "locked" => Ok(text),
            Ok(text) => Err(text),
            Err(_) => Ok("new".to_owned()),
        };
        let rows = [
            ("good", false, Ok(("good", None))),
            ("locked", true, Ok(("new", Some("the storage engine panicked while opening it")))),
            ("panic", false, Ok(("new", Some("the storage engine panicked while opening it")))),
            ("rot", false, Ok(("new", Some("rot")))),
            ("in use", false, Err("in use")),
        ];
        for (text, marked, expected) in rows {
            std::fs::write(&path, text).unwrap();
            if marked {
                File::create(with_suffix(&path, MARK)).unwrap();
            }
            let symptom = |error: &String| (error == "rot").then_some(Symptom::WrongContent);
            let opened =
                open_or_renew(&path, IfDamaged::SetAside(ASIDE), open, symptom, |e| e.to_string());
            let found = match &opened {
                Ok((text, why)) => Ok((text.as_str(), why.as_deref())),
                Err(error) => Err(error.as_str()),
            };
            assert_eq!(found, expected, "{text}");
            assert!(!Mark::of(&path).is_made(), "{text}");
            if matches!(expected, Ok((_, Some(_)))) {
                assert_eq!(std::fs::read_to_string(with_suffix(&path, ASIDE)).unwrap(), text);
            }
        }
    }
}
