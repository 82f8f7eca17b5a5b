//! Names a difference by the cause that the history has for it.

use dynamo_core::limits::SHARE_INCREMENTS_MAX;

use super::objects::{BASE_LANE, Kind};
use super::reference::{Difference, Effect, Entry, Knowledge, Reference, Version};
use super::{Anomaly, Bug};

impl Reference {
    pub(super) fn anomaly(&self, difference: &Difference, known: &Knowledge) -> Anomaly {
        let entries = self.entries.iter().filter(|entry| entry.slot == difference.slot);
        let entries: Vec<&Entry> = entries.collect();
        // One base is no more than another.
        let is_base = !self.expires && difference.slot.lane == BASE_LANE;
        let is_loss =
            if is_base { difference.shown == 0 } else { difference.shown < difference.due };
        let bug = if is_loss {
            self.cause_of_loss(&entries, known)
        } else {
            self.cause_of_excess(&entries, difference, known)
        };
        Anomaly { bug, is_loss }
    }

    fn cause_of_loss(&self, entries: &[&Entry], known: &Knowledge) -> Option<Bug> {
        let attempts = || entries.iter().flat_map(|entry| self.attempts(entry));
        let mut deletes = self.removals().filter(|(removal, seen)| {
            self.is_lww
                && removal.effect == Effect::Delete
                && removal.index >= self.rested
                && (seen.is_plain || !seen.is_live)
                && attempts().any(|attempt| !seen.known.has(attempt))
        });
        if self.fresh().iter().any(|version| known.has(version) && self.is_late(version)) {
            return Some(Bug::ChangeMissesExpiry);
        }
        let (_, seen) = deletes.next()?;
        Some(if seen.is_plain { Bug::ConversionUndoesDelete } else { Bug::DeleteOfAbsentKeyWins })
    }

    fn cause_of_excess(
        &self,
        entries: &[&Entry],
        difference: &Difference,
        known: &Knowledge,
    ) -> Option<Bug> {
        let is_removed = |entry: &&Entry| self.removals_of(entry, known).next().is_some();
        let (removed, kept): (Vec<&Entry>, Vec<&Entry>) =
            entries.iter().copied().partition(is_removed);
        let duplicates = |entries: &[&Entry]| -> u64 {
            entries.iter().map(|entry| entry.attempts.len() as u64 - 1).sum()
        };
        let is_put = |entry: &&Entry| {
            self.attempts(entry).any(|version| matches!(version.effect, Effect::Put(_)))
        };
        let outlives_removal = |entry: &&Entry| {
            self.removals_of(entry, known).any(|(removal, _)| self.has_life_after(removal))
        };
        let excess = difference.shown.saturating_sub(difference.due);
        let removed_attempts = removed.len() as u64 + duplicates(&removed);
        let is_busy = self.kind != Kind::Set && self.entries.len() > SHARE_INCREMENTS_MAX;
        if removed.iter().any(is_put) {
            Some(Bug::ConversionUndoesDelete)
        } else if excess == 0 {
            None
        } else if removed.iter().any(outlives_removal) {
            Some(Bug::RenewalUndoesRemoval)
        } else if self.kind != Kind::Set && excess <= duplicates(&kept) {
            Some(Bug::IncrementCountsTwice)
        } else if excess <= duplicates(entries) {
            Some(Bug::RemovedChangeReturns)
        } else {
            (is_busy && excess <= removed_attempts + duplicates(&kept))
                .then_some(Bug::ResetOfBusyCounter)
        }
    }

    /// True if a coordinator that knew `removal` has found no value, and has begun a new life.
    fn has_life_after(&self, removal: &Version) -> bool {
        let begins_life = |it: &&Version| it.lease.as_ref().is_some_and(|lease| lease.begins_life);
        self.versions.iter().filter(begins_life).any(|version| version.known.has(removal))
    }
}
