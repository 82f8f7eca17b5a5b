//! The scrub compares the tree with the records. A tree that only adds and subtracts never notices
//! a vanished record, and a record that nobody reads is never verified. So the scrub slowly reads
//! all records again and verifies every checksum. It also restores candidates that the expiry index has
//! lost through damage.
//!
//! One step reads the records and sums of some leaves in one snapshot. A job on the writer then
//! corrects wrong sums. This is right even if the leaf changed meanwhile (see [`super::tree`]). If
//! the tree was complete and no unreadable record explains the difference, a record has vanished.
//! The actor's epoch then ends.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::class::Class;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::{Leaf, entry_digest};
use dynamo_core::repair::messages::tree::TreeState;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::digest::RecordDigest;

use super::Store;
use super::expiries::{Schedule, missing};
use super::tables::RECORDS;
use super::tree::disk::{TreeReadError, read_head, read_sums};
use super::tree::form::{Head, LEAVES, Pass};
use super::tree::jobs::TreeChange;
use super::tree::{Suspicion, leaf_of};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{KeyRange, Snapshot, Tables};
use crate::limits::{
    BUILD_STEP_LEAVES, SCAN_BYTES_MAX, SCAN_ROWS_MAX, SCRUB_STEP_BYTES, SCRUB_STEP_LEAVES,
};

/// The next step of the scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScrubStep {
    /// A suspect leaf, at once.
    Suspect(Leaf),
    /// The next leaves of the pass that builds the tree, at once.
    Build(Leaf),
    /// The next page of the pass that builds the key index, at once.
    Names,
    /// The next leaves of the regular pass, when they are due.
    Regular(Leaf),
}

/// The result of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubReport {
    /// Leaves compared.
    pub leaves: u32,
    /// Records verified.
    pub records: u64,
    pub bytes: u64,
    /// Leaves whose sum was wrong, in any class.
    pub differences: usize,
    /// True if a full pass ended with this step.
    pub pass_ended: bool,
}

/// The content of some leaves in one snapshot.
#[derive(Debug)]
struct LeafContent {
    head: Head,
    /// The last leaf that was read to its end.
    last: Leaf,
    sums: BTreeMap<(Class, Leaf), u128>,
    truth: BTreeMap<(Class, Leaf), u128>,
    /// Keys of records that cannot be read.
    unreadable: Vec<(Vec<u8>, String)>,
    /// Rows that the expiry index lacks.
    unindexed: Vec<Vec<u8>>,
    records: u64,
    bytes: u64,
}

impl Store {
    /// The next step of the scrub; `None` while there is nothing to do, because the tree has no
    /// rows yet or is disabled.
    pub fn next_scrub(&self) -> Option<ScrubStep> {
        let tree = &self.shared.tree;
        let head = tree.head();
        let names = (!self.has_names()).then_some(ScrubStep::Names);
        if head.generation == 0 || !tree.is_enabled() {
            return names;
        }
        let next = if head.pass.next >= LEAVES { 0 } else { head.pass.next };
        let next = Leaf(u16::try_from(next).unwrap_or(0));
        if tree.state() == TreeState::Building {
            return Some(ScrubStep::Build(next));
        }
        let suspect = tree.first_suspect().map(ScrubStep::Suspect);
        Some(suspect.or(names).unwrap_or(ScrubStep::Regular(next)))
    }

    /// Waits until there may be a suspect leaf to scrub.
    pub async fn scrub_wanted(&self) {
        self.shared.tree.wake.notified().await;
    }

    /// Compares the leaves of `step` and corrects wrong sums, or builds the key index. Reads on the
    /// calling thread; not for the async runtime.
    ///
    /// On error, the step must be retried.
    pub fn scrub(&self, step: ScrubStep) -> Result<ScrubReport, StoreError> {
        let (first, leaves) = match step {
            ScrubStep::Suspect(leaf) => (leaf, 1),
            ScrubStep::Build(leaf) => (leaf, BUILD_STEP_LEAVES),
            ScrubStep::Regular(leaf) => (leaf, SCRUB_STEP_LEAVES),
            ScrubStep::Names => return self.build_names().map(|()| ScrubReport::default()),
        };
        if self.shared.tree.head().generation == 0 {
            // The tree is written with the first commit, which has not happened yet.
            return Err(StoreError::Unavailable);
        }
        let last = Leaf(first.0.saturating_add(leaves - 1));
        let mut explained = self.shared.tree.take_suspects(first, last);
        let clears = self.shared.tree.clears();
        let found = self.compare(first, last)?;
        // Suspect leaves after the last one that was read remain suspect.
        explained.retain(|leaf, why| {
            let read = *leaf <= found.last;
            if !read {
                self.shared.tree.suspect(*leaf, *why);
            }
            read
        });
        for (key, why) in &found.unreadable {
            self.shared.lost(key, why);
            explained.insert(leaf_of(key), Suspicion::Unreadable);
        }
        let keys = found.unreadable.iter().map(|(key, _)| key.clone());
        let keys = keys.filter(|key| ObjectKey::from_storage_key(key).is_ok());
        self.save_unreadable(first, found.last, keys.collect())?;
        let has_strays = self.remove_strays(&found);
        let differences = differences(&found);
        let vanished = found.head.built && self.judge(&differences, &explained);
        if vanished || has_strays {
            // The index still has the names of the missing records.
            self.shared.usage.schedule_recount();
            self.shared.names.invalidate("records are missing");
        }
        // The tree may have been reset since the step was chosen. A build must not skip leaves.
        let skips = !found.head.built && found.head.pass.next % LEAVES != u32::from(first.0);
        let pass = match step {
            _ if skips => None,
            ScrubStep::Suspect(_) | ScrubStep::Names => None,
            ScrubStep::Build(_) | ScrubStep::Regular(_) => {
                let started = if first == Leaf(0) {
                    self.shared.clock.wall()
                } else {
                    found.head.pass.started
                };
                Some(Pass { next: u32::from(found.last.0) + 1, started })
            }
        };
        let pass_ended = pass.is_some_and(|pass| pass.next >= LEAVES);
        let report = ScrubReport {
            leaves: u32::from(found.last.0 - first.0) + 1,
            records: found.records,
            bytes: found.bytes,
            differences: differences.len(),
            pass_ended,
        };
        self.count(&report, found.head.built);
        if !differences.is_empty() || pass.is_some() {
            let generation = found.head.generation;
            let finished = pass_ended;
            let change = TreeChange::Mend { generation, clears, differences, pass, finished };
            // If the tree was reset or cleared meanwhile, this has no effect.
            self.change_tree(change).wait()?;
        }
        if vanished {
            // Set this only after the correction. Otherwise the check of the file would lead to
            // another check.
            self.shared.vanished.store(true, Ordering::Release);
        }
        if pass_ended {
            self.shared.tree.metrics.passes.inc();
            tracing::info!(was_built = found.head.built, "a full scrub pass completed");
        }
        self.correct_expiries(&found.unindexed).map(|()| report)
    }

    /// Removes rows with invalid keys. Their records are repaired under the right key, and nothing
    /// would ever replace these rows. True if there are any.
    fn remove_strays(&self, found: &LeafContent) -> bool {
        let is_stray = |key: &&Vec<u8>| ObjectKey::from_storage_key(key).is_err();
        let keys: Vec<_> =
            found.unreadable.iter().map(|(key, _)| key).filter(is_stray).cloned().collect();
        if keys.is_empty() {
            return false;
        }
        let remove = move |tables: &mut dyn Tables| {
            keys.iter().try_for_each(|key| tables.remove(RECORDS, key))?;
            Ok(keys)
        };
        let shared = Arc::clone(&self.shared);
        self.writer.run_then(JobOptions::DURABLE, remove, move |removed| match removed {
            Ok(keys) => {
                keys.iter().for_each(|key| shared.corrupt.heal(key));
                shared.metrics.corrupt_keys.set(shared.corrupt.len() as i64);
                tracing::warn!(rows = keys.len(), "rows with damaged keys were removed");
            }
            Err(error) => tracing::warn!(%error, "rows with damaged keys could not be removed"),
        });
        true
    }

    /// Ends the epoch if a record vanished although the tree was complete. Returns true if so.
    fn judge(
        &self,
        differences: &[(Class, Leaf, u128)],
        explained: &BTreeMap<Leaf, Suspicion>,
    ) -> bool {
        let mut vanished = false;
        for (class, leaf, _) in differences {
            let known = explained.get(leaf) == Some(&Suspicion::Unreadable);
            let unreadable = known || self.shared.tree.is_suspect(*leaf);
            tracing::error!(
                leaf = leaf.0,
                class = class.number(),
                unreadable,
                "records and tree differ; repairing the tree"
            );
            if !unreadable {
                self.shared.epochs.end(0, "records differ from the tree");
                vanished = true;
            }
        }
        vanished
    }

    fn count(&self, report: &ScrubReport, was_built: bool) {
        let metrics = &self.shared.tree.metrics;
        metrics.scrubbed_leaves.inc_by(u64::from(report.leaves));
        metrics.scrubbed_records.inc_by(report.records);
        metrics.scrubbed_bytes.inc_by(report.bytes);
        if was_built {
            metrics.mismatches.inc_by(report.differences as u64);
        }
    }

    fn compare(&self, first: Leaf, last: Leaf) -> Result<LeafContent, StoreError> {
        let mut found = Err(TreeReadError::NoHead);
        let looked = self.engine.snapshot(&mut |snapshot| {
            found = look(snapshot, first, last, self.shared.clock.wall());
            Ok(())
        });
        match looked.map_err(TreeReadError::from).and(found) {
            Ok(found) => Ok(found),
            Err(TreeReadError::Engine(error)) => {
                if matches!(error, EngineError::Damaged(_)) {
                    self.meet_damage(first, last);
                }
                Err(self.read_failed(&error))
            }
            Err(error) => {
                tracing::error!(%error, "the Merkle tree is unreadable; rebuilding it");
                self.shared.epochs.end(0, "the store's Merkle tree is unreadable");
                self.reset_tree();
                Err(StoreError::Corrupt)
            }
        }
    }

    /// Lets the writer read these leaves. If a page is really damaged, the writer reopens the file
    /// and replaces it if that does not help. The node then refills from its peers.
    fn meet_damage(&self, first: Leaf, last: Leaf) {
        let read = move |tables: &mut dyn Tables| {
            let (mut from, to) = records_of(first, last);
            loop {
                let range = (from, to.clone());
                let rows = tables.page(RECORDS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
                let Some((last, _)) = rows.last() else { return Ok(()) };
                from = Bound::Excluded(last.to_vec());
            }
        };
        self.writer.run_then(JobOptions::DURABLE, read, |committed| {
            if let Err(error) = committed {
                tracing::error!(%error, "some records cannot be read");
            }
        });
    }
}

/// Reads records and sums of the leaves from `first`, up to `last` or until the step has read
/// enough bytes.
fn look(
    snapshot: &dyn Snapshot,
    first: Leaf,
    last: Leaf,
    now: WallMs,
) -> Result<LeafContent, TreeReadError> {
    let head = read_head(snapshot)?.ok_or(TreeReadError::NoHead)?;
    let mut found = LeafContent {
        head,
        last: first,
        sums: BTreeMap::new(),
        truth: BTreeMap::new(),
        unreadable: Vec::new(),
        unindexed: Vec::new(),
        records: 0,
        bytes: 0,
    };
    for leaf in (first.0..=last.0).map(Leaf) {
        add_leaf(snapshot, leaf, now, &mut found)?;
        found.last = leaf;
        if found.bytes >= SCRUB_STEP_BYTES {
            break;
        }
    }
    found.sums = read_sums(snapshot, first, found.last)?;
    Ok(found)
}

fn add_leaf(
    snapshot: &dyn Snapshot,
    leaf: Leaf,
    now: WallMs,
    found: &mut LeafContent,
) -> Result<(), EngineError> {
    let (mut from, to) = records_of(leaf, leaf);
    loop {
        let range = (from, to.clone());
        let rows = snapshot.page(RECORDS, range, SCAN_ROWS_MAX, SCAN_BYTES_MAX)?;
        let Some((end, _)) = rows.last() else { return Ok(()) };
        from = Bound::Excluded(end.to_vec());
        for (key, stored) in rows {
            found.records += 1;
            found.bytes += (key.len() + stored.len()) as u64;
            let read = ObjectKey::from_storage_key(&key).and_then(|object| {
                let record = dynamo_core::versions::record::codec::decode_record(&key, stored)?;
                Ok((object, RecordDigest::of(&record), Schedule::of(&record)))
            });
            match read {
                Ok((object, digest, schedule)) => {
                    found.unindexed.extend(missing(schedule.candidates(&key, now), snapshot)?);
                    let class = found.head.classes.of(object.bucket().as_str());
                    let sum = found.truth.entry((class, leaf)).or_default();
                    *sum = sum.wrapping_add(entry_digest(&key, digest));
                }
                Err(error) => found.unreadable.push((key.to_vec(), error.to_string())),
            }
        }
    }
}

/// The amounts to add to the sums.
fn differences(found: &LeafContent) -> Vec<(Class, Leaf, u128)> {
    let places = found.sums.keys().chain(found.truth.keys());
    let places: std::collections::BTreeSet<_> = places.copied().collect();
    let lacks = |(class, leaf): (Class, Leaf)| {
        let of = |sums: &BTreeMap<(Class, Leaf), u128>| sums.get(&(class, leaf)).copied();
        let lack = of(&found.truth).unwrap_or(0).wrapping_sub(of(&found.sums).unwrap_or(0));
        (lack != 0).then_some((class, leaf, lack))
    };
    places.into_iter().filter_map(lacks).collect()
}

/// The keys of the records of some leaves.
pub(crate) fn records_of(first: Leaf, last: Leaf) -> KeyRange {
    let from = Bound::Included(first.range().0.0.to_be_bytes().to_vec());
    let to = match last.range().1.0.checked_add(1) {
        Some(end) => Bound::Excluded(end.to_be_bytes().to_vec()),
        None => Bound::Unbounded,
    };
    (from, to)
}
