//! The import outcome of each key.

use std::collections::BTreeMap;

use serde::Serialize;
use service_kit::text::escape_echo;

use crate::exit;
use crate::output::{Done, Failure, Output};

/// Keys that are named for each reason to skip.
const EXAMPLES_MAX: usize = 5;

/// Reasons that are listed apart. Those from a router may all differ.
const REASONS_MAX: usize = 32;

#[derive(Debug)]
pub(super) enum Fate {
    Stored,
    /// An earlier run has handled it.
    Earlier,
    /// The same, but its value or expiry in the source has changed since.
    Differs,
    /// Atoll has a value or a tombstone for it.
    Kept,
    /// It expired or was deleted in the source during this run.
    Expired,
    /// `--sync-deletes` has deleted it.
    Deleted,
    /// Atoll cannot store it, for this reason.
    Skipped(String),
}

#[derive(Debug, Default, Serialize)]
struct Skipped {
    count: u64,
    examples: Vec<String>,
}

impl Skipped {
    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn add(&mut self, key: &[u8]) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(escape_echo(key));
        }
    }
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    stored: u64,
    imported_earlier: u64,
    /// Those of them that have changed in the source.
    #[serde(skip_serializing_if = "Skipped::is_empty")]
    differing: Skipped,
    kept: u64,
    expired: u64,
    deleted: u64,
    skipped: BTreeMap<String, Skipped>,
    pub(super) warnings: Vec<String>,
}

impl Report {
    pub(super) fn add(&mut self, key: &[u8], fate: Fate) {
        match fate {
            Fate::Stored => self.stored += 1,
            Fate::Earlier => self.imported_earlier += 1,
            Fate::Differs => {
                self.imported_earlier += 1;
                self.differing.add(key);
            }
            Fate::Kept => self.kept += 1,
            Fate::Expired => self.expired += 1,
            Fate::Deleted => self.deleted += 1,
            Fate::Skipped(reason) => {
                let fits = self.skipped.len() < REASONS_MAX || self.skipped.contains_key(&reason);
                let reason = if fits { reason } else { "other reasons".to_owned() };
                self.skipped.entry(reason).or_default().add(key);
            }
        }
    }

    /// Prints the counts. The command succeeds only if it has ended and has skipped nothing.
    pub(super) fn print(mut self, ending: Result<(), Failure>, output: Output) -> Done {
        let others = [
            (self.imported_earlier, "left alone: handled by an earlier import"),
            (self.kept, "left alone: already written or deleted in Atoll"),
            (self.expired, "expired or deleted in the source during the import"),
            (self.deleted, "deleted, as they were deleted in the source"),
        ];
        let others: Vec<_> = others.into_iter().filter(|(count, _)| *count > 0).collect();
        if ending.is_ok() && self.stored == 0 && others.is_empty() && self.skipped.is_empty() {
            self.warnings
                .push("no key was found: check --match, and the database in the URL".into());
        }
        if let Skipped { count: count @ 1.., examples } = &self.differing {
            self.warnings.push(format!(
                "{count} keys differ: their value or expiry has changed in the source since they \
                 were imported, and updates are not copied ({})",
                examples.join(", ")
            ));
        }
        if !output.is_json() {
            output.line(format_args!("{} stored", self.stored))?;
            for (count, what) in others {
                output.line(format_args!("{count} {what}"))?;
            }
            for (reason, Skipped { count, examples }) in &self.skipped {
                output.line(format_args!("{count} skipped: {reason} ({})", examples.join(", ")))?;
            }
            for warning in &self.warnings {
                output.note(format_args!("warning: {warning}"));
            }
        } else if ending.is_ok() {
            output.document(&self)?;
        }
        ending.map_err(|failure| Failure {
            message: format!("{}; the import is incomplete: run it again", failure.message),
            ..failure
        })?;
        Ok(if self.skipped.is_empty() { exit::OK } else { exit::FAILURE })
    }
}
