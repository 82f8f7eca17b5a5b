//! Replacing a file that is damaged beyond use by an empty one, while the process runs.
//!
//! The process may crash after any step. The next start then finds:
//!
//! | last step | the file | `node.json` names | the start |
//! |---|---|---|---|
//! | none | damaged | the old store | opens it, or sets it aside |
//! | set aside | none | the old store | begins empty, under a new name |
//! | named | none | the new store | begins empty, under yet another name |
//! | created | empty, unnamed | the new store | the same |
//! | stamped | empty, named | the new store | goes on with it |
//!
//! In each case a new epoch begins, as the process did not shut down cleanly.

use super::super::aside::Place;
use super::super::error::EngineError;
use super::WriteJob;
use crate::engine::Engine;

/// Suspected damage: the reason to reopen a file although no commit failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SuspectedDamage {
    /// A read or a compaction found a damaged page.
    Structure,
    /// Too many records are unreadable to repair them one by one.
    Records,
    /// Records that the Merkle tree contains are missing. If an inner page of the file is damaged,
    /// new writes may get lost too.
    Vanished,
    /// The file comes from an old snapshot. It is replaced without a check.
    Outdated,
}

/// The replacement policy: the owner's part in checking and replacing its file.
pub(crate) trait ReplacementPolicy: Send {
    /// Damage suspected since the last call.
    fn doubts(&mut self) -> Option<SuspectedDamage> {
        None
    }

    /// Reads the suspected data from the reopened file, and fails if that is not possible.
    fn confirm(&mut self, _: &dyn Engine) -> Result<(), EngineError> {
        Ok(())
    }

    /// Forgets all that is known of the file, so that the node no longer claims to hold its data.
    /// Called before the empty file can be read.
    fn forget(&mut self);

    /// Writes the identity of the new store to `node.json`, before its file exists. May be called
    /// several times.
    fn name(&mut self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Writes the identity into the empty file.
    fn stamp(&mut self, _: &dyn Engine) -> Result<(), EngineError> {
        Ok(())
    }

    /// Jobs that are committed before all others.
    fn first_jobs(&mut self) -> Vec<Box<dyn WriteJob>> {
        Vec::new()
    }
}

/// One step of the replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RenewStep {
    /// Rename the damaged file.
    SetAside,
    /// Give the new store an identity.
    Name,
    /// Create an empty file.
    Create,
    /// Write the identity into the file.
    Stamp,
}

impl RenewStep {
    /// All steps, in order.
    pub(crate) const ALL: [Self; 4] = [Self::SetAside, Self::Name, Self::Create, Self::Stamp];

    /// Performs the step. The file must be closed before the first one.
    pub(crate) fn perform(
        self,
        engine: &dyn Engine,
        place: &dyn Place,
        replacement: &mut dyn ReplacementPolicy,
        why: &str,
    ) -> Result<(), EngineError> {
        let io = |error: std::io::Error| EngineError::Io(error.to_string());
        match self {
            Self::SetAside => place.set_aside(why).map_err(io),
            Self::Name => replacement.name(),
            Self::Create => {
                engine.create()?;
                place.settle().map_err(io)
            }
            Self::Stamp => replacement.stamp(engine),
        }
    }
}
