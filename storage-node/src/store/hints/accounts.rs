//! Number and size of the hints per target. Counted when the file is opened, and updated with every
//! hint.
//!
//! Not here: the hints themselves ([`super`]), and the jobs that change them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dynamo_core::id::NodeId;
use parking_lot::Mutex;
use service_kit::time::Clock;

use super::{HintCaps, HintTotal};
use crate::engine::writer::{ReplacementPolicy, SuspectedDamage};
use crate::metrics::HintMetrics;

/// Accounts shared with the jobs on the writer thread.
#[derive(Debug)]
pub(crate) struct Accounts {
    pub(crate) clock: Clock,
    pub(crate) caps: HintCaps,
    pub(crate) generation: AtomicU64,
    pub(crate) metrics: HintMetrics,
    by_target: Mutex<BTreeMap<NodeId, HintTotal>>,
    hints: AtomicU64,
    bytes: AtomicU64,
    /// True if a read has found a damaged page.
    damaged: AtomicBool,
    /// True if the file comes from an old snapshot and must be replaced.
    pub(super) outdated: AtomicBool,
}

/// The replacement policy of the hint file. Anti-entropy makes up for the hints that are lost with
/// it.
pub(super) struct HintsSuccessor(pub(super) Arc<Accounts>);

impl ReplacementPolicy for HintsSuccessor {
    fn doubts(&mut self) -> Option<SuspectedDamage> {
        if self.0.outdated.swap(false, Ordering::AcqRel) {
            return Some(SuspectedDamage::Outdated);
        }
        self.0.damaged.swap(false, Ordering::AcqRel).then_some(SuspectedDamage::Structure)
    }

    fn forget(&mut self) {
        self.0.clear();
    }
}

impl Accounts {
    /// The accounts of a newly opened file.
    pub(super) fn new(
        clock: Clock,
        caps: HintCaps,
        generation: u64,
        by_target: BTreeMap<NodeId, HintTotal>,
        metrics: HintMetrics,
    ) -> Self {
        let hints = by_target.values().map(|total| total.hints).sum::<u64>();
        let bytes = by_target.values().map(|total| total.bytes).sum::<u64>();
        metrics.held.set(i64::try_from(hints).unwrap_or(i64::MAX));
        metrics.held_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        Self {
            clock,
            caps,
            generation: AtomicU64::new(generation),
            metrics,
            by_target: Mutex::new(by_target),
            hints: AtomicU64::new(hints),
            bytes: AtomicU64::new(bytes),
            damaged: AtomicBool::new(false),
            outdated: AtomicBool::new(false),
        }
    }

    /// Number and size of the hints, by target.
    pub(super) fn by_target(&self) -> BTreeMap<NodeId, HintTotal> {
        self.by_target.lock().clone()
    }

    /// Notes that a read has found a damaged page.
    pub(super) fn note_damage(&self) {
        self.damaged.store(true, Ordering::Release);
    }

    /// Forgets all hints.
    fn clear(&self) {
        let mut by_target = self.by_target.lock();
        by_target.clear();
        self.metrics.dropped_corrupt.inc_by(self.hints.swap(0, Ordering::Relaxed));
        self.bytes.store(0, Ordering::Relaxed);
        self.metrics.held.set(0);
        self.metrics.held_bytes.set(0);
    }

    pub(crate) fn total(&self) -> HintTotal {
        HintTotal {
            hints: self.hints.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }

    /// Replaces a hint of `before` bytes by one of `after` bytes; 0 stands for no hint.
    pub(crate) fn change(&self, target: NodeId, before: u64, after: u64) {
        let replace = |total: &mut HintTotal| {
            total.hints = total.hints.saturating_sub(u64::from(before > 0)) + u64::from(after > 0);
            total.bytes = total.bytes.saturating_sub(before) + after;
        };
        let mut by_target = self.by_target.lock();
        let entry = by_target.entry(target).or_default();
        replace(entry);
        if entry.hints == 0 {
            by_target.remove(&target);
        }
        let mut total = self.total();
        replace(&mut total);
        self.hints.store(total.hints, Ordering::Relaxed);
        self.bytes.store(total.bytes, Ordering::Relaxed);
        self.metrics.held.set(i64::try_from(total.hints).unwrap_or(i64::MAX));
        self.metrics.held_bytes.set(i64::try_from(total.bytes).unwrap_or(i64::MAX));
    }

    pub(crate) fn next_generation(&self) -> u64 {
        self.generation.fetch_add(1, Ordering::Relaxed)
    }
}
