//! A membership file that was set aside. An outage can look like damage, and can hit all hosts at
//! once, so this file may be the last copy of the cluster's history, buckets and API keys.
//!
//! Invariant: the file is neither changed nor replaced until it is restored, or peers have returned the
//! history and it has stayed unreadable for long.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use dynamo_core::membership::view::Delta;
use service_kit::disk::state_file::{self, StateFileError};
use service_kit::disk::suspect::{ASIDE, IfDamaged};

use super::node_file::NODE_FILE;
use super::{CACHE_BYTES, DATABASE_FILE, Store, read};

/// Suffix of the file until then.
const NEEDED: &str = ".damaged-needed";

const BOTH_DAMAGED: &str = "node.json is damaged too. If that lasts, empty all data directories of \
                            this host, and replace it as a lost host";

fn path(directory: &Path, suffix: &str) -> PathBuf {
    directory.join(format!("{DATABASE_FILE}{suffix}"))
}

/// What becomes of the membership file if it is damaged. `is_named` if `node.json` could be read.
pub(super) fn if_damaged(directory: &Path, is_named: bool) -> Result<IfDamaged, StateFileError> {
    let exists =
        |path: PathBuf| path.try_exists().map_err(|error| StateFileError::Io { path, error });
    // A new identity would replace files that may be readable again soon, and the storage node would
    // refuse it.
    if !is_named && exists(directory.join(NODE_FILE))? {
        return Ok(IfDamaged::Fail(BOTH_DAMAGED));
    }
    Ok(IfDamaged::SetAside(if exists(path(directory, NEEDED))? { ASIDE } else { NEEDED }))
}

impl Store {
    /// False if no file waits to be restored. Blocks.
    pub fn may_have_aside(&self) -> bool {
        path(&self.directory, NEEDED).try_exists().unwrap_or(true)
    }

    /// The content of the file that was set aside, if it is readable again. Blocks.
    pub fn read_aside(&self) -> Option<Delta> {
        let path = path(&self.directory, NEEDED);
        let found = state_file::read_aside(&path, CACHE_BYTES, |file| read(file, &self.directory));
        let found = found.ok()?;
        (found.identity?.node_id == self.named().node_id).then_some(found.everything)
    }

    /// Lets a later damaged file replace the one that was set aside.
    ///
    /// Fails if the file cannot be renamed.
    pub fn release_aside(&self) -> Result<(), StateFileError> {
        let needed = path(&self.directory, NEEDED);
        match std::fs::rename(&needed, path(&self.directory, ASIDE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed.map_err(|error| StateFileError::Io { path: needed, error }),
        }
    }
}
