//! Delivery of hints, target by target.
//!
//! A target is due if there are hints for it, the failure detector finds it reachable, and its
//! backoff is over. Only one delivery to a target runs at a time. A target that left the ring never
//! comes back, as a removed node stays removed. So its hints go to the current owners of each key
//! instead.
//!
//! A hint is deleted only after the target acknowledged the record durably, and only if the stored
//! hint is still the one that was sent. A newer put may have been merged into it meanwhile.
//! Delivering twice is harmless, as merging is idempotent.
//!
//! Invariant: a hint waits only for the node under which it is stored ([`after_delivery`]). The
//! schedule relies on that, and so does a replacement, which ignores the hints for the lost node.
//!
//! Not here: storing hints, and reading them in order.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::entropy::Entropy;
use crate::id::NodeId;
use crate::limits::{
    HINT_BACKOFF_MS_MAX, HINT_BACKOFF_MS_MIN, HINT_BATCH_BYTES_MAX, HINT_BATCH_MAX,
};
use crate::ring::ReplicaSets;
use crate::time::Mono;
use crate::versions::record::digest::RecordDigest;

/// The next step for the hints of one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HintWork {
    /// Send it a batch.
    Deliver(NodeId),
    /// The target left the ring: hand a batch of its hints to the current owners of each key.
    Retarget(NodeId),
}

/// Result of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchEnd {
    /// All hints of the target are delivered.
    Drained,
    /// The batch was delivered; there are more.
    More,
    /// It failed in part or in whole.
    Failed,
}

#[derive(Debug)]
struct Target {
    due: Mono,
    backoff: Duration,
    /// True if a delivery is in flight. `noted_since` is true if a hint was stored since it began.
    running: bool,
    noted_since: bool,
}

/// The times of the next deliveries. Bounded by the number of targets that have hints.
#[derive(Debug, Default)]
pub struct HintSchedule {
    targets: BTreeMap<NodeId, Target>,
}

impl HintSchedule {
    /// A schedule without any hints.
    pub fn new() -> Self {
        Self::default()
    }

    /// A hint for `target` was stored, or found in the file at the start.
    pub fn noted(&mut self, target: NodeId, now: Mono) {
        let backoff = Duration::from_millis(HINT_BACKOFF_MS_MIN);
        let entry = self.targets.entry(target).or_insert(Target {
            due: now.plus(backoff),
            backoff,
            running: false,
            noted_since: false,
        });
        entry.noted_since = true;
    }

    /// `target` became reachable: its hints are due now.
    pub fn on_recovered(&mut self, target: NodeId, now: Mono) {
        if let Some(entry) = self.targets.get_mut(&target) {
            entry.due = now;
            entry.backoff = Duration::from_millis(HINT_BACKOFF_MS_MIN);
        }
    }

    /// The deliveries that are due, longest due first, at most `room` of them. Each counts as
    /// running until [`HintSchedule::finished`].
    pub fn due(
        &mut self,
        now: Mono,
        room: usize,
        reachable: impl Fn(NodeId) -> bool,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Vec<HintWork> {
        let mut due: Vec<(Mono, NodeId)> = self
            .targets
            .iter()
            .filter(|(node, target)| {
                let wanted = !is_member(**node) || reachable(**node);
                wanted && !target.running && target.due <= now
            })
            .map(|(node, target)| (target.due, *node))
            .collect();
        due.sort_unstable();
        due.truncate(room);
        for (_, node) in &due {
            if let Some(target) = self.targets.get_mut(node) {
                target.running = true;
                target.noted_since = false;
            }
        }
        let work = |(_, node)| {
            if is_member(node) { HintWork::Deliver(node) } else { HintWork::Retarget(node) }
        };
        due.into_iter().map(work).collect()
    }

    /// The delivery to `target` ended.
    pub fn finished(
        &mut self,
        target: NodeId,
        now: Mono,
        end: BatchEnd,
        entropy: &mut impl Entropy,
    ) {
        let Some(entry) = self.targets.get_mut(&target) else { return };
        entry.running = false;
        match end {
            // A hint stored while the last batch ran may have been missed by its scan.
            BatchEnd::Drained if !entry.noted_since => {
                self.targets.remove(&target);
            }
            BatchEnd::Drained | BatchEnd::More => {
                entry.due = now;
                entry.backoff = Duration::from_millis(HINT_BACKOFF_MS_MIN);
            }
            BatchEnd::Failed => {
                // Between a half and the whole, so that the senders do not all retry at once.
                let half = entry.backoff / 2;
                let micros = u64::try_from(half.as_micros()).unwrap_or(u64::MAX);
                let jitter = Duration::from_micros(entropy.below(micros.saturating_add(1)));
                entry.due = now.plus(half + jitter);
                let most = Duration::from_millis(HINT_BACKOFF_MS_MAX);
                entry.backoff = entry.backoff.saturating_mul(2).min(most);
            }
        }
    }

    /// The next time at which a delivery to a reachable target is due; `None` if there is none.
    /// Unreachable targets become due with [`HintSchedule::on_recovered`].
    pub fn next_due(&self, reachable: impl Fn(NodeId) -> bool) -> Option<Mono> {
        let idle = self.targets.iter().filter(|(node, t)| !t.running && reachable(**node));
        idle.map(|(_, target)| target.due).min()
    }

    /// True if there are hints for `target`.
    pub fn is_owed(&self, target: NodeId) -> bool {
        self.targets.contains_key(&target)
    }

    /// The targets that have hints.
    pub fn targets(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.targets.keys().copied()
    }
}

/// The room that is left in one delivery.
#[derive(Debug, Clone, Copy)]
pub struct HintBatchBudget {
    hints: usize,
    bytes: usize,
}

impl Default for HintBatchBudget {
    fn default() -> Self {
        Self { hints: HINT_BATCH_MAX, bytes: HINT_BATCH_BYTES_MAX }
    }
}

impl HintBatchBudget {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes a record of `bytes` into the batch if it fits. The first one always does. Otherwise a
    /// record larger than the budget would never be delivered.
    pub fn admit(&mut self, bytes: usize) -> bool {
        let is_first = self.hints == HINT_BATCH_MAX;
        let fits = self.hints > 0 && (is_first || bytes <= self.bytes);
        if fits {
            self.hints -= 1;
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        fits
    }
}

/// What becomes of a hint after an attempt to deliver it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AfterDelivery {
    Delete,
    Keep,
    /// Store it for each of these nodes instead, in one transaction.
    Redirect(Vec<NodeId>),
}

/// Decides on a hint for `target`. `missing` are its receivers that have not acknowledged it.
pub fn after_delivery(target: NodeId, missing: Vec<NodeId>) -> AfterDelivery {
    if missing.is_empty() {
        AfterDelivery::Delete
    } else if missing.contains(&target) {
        AfterDelivery::Keep
    } else {
        AfterDelivery::Redirect(missing)
    }
}

/// True if a hint may be deleted after its record `sent` was acknowledged durably. `stored` is the
/// record that the hint file has now.
pub fn may_delete(sent: RecordDigest, stored: Option<RecordDigest>) -> bool {
    stored == Some(sent)
}

/// The replicas to which `me` offers a hint that is too old to wait for its target; none if too few
/// are reachable. It is dropped once [`heirs_needed`] of them have it durably, and otherwise stays:
/// fallbacks may have the only copies of a write, and anti-entropy compares only replicas.
pub fn heirs(me: NodeId, sets: &ReplicaSets, is_reachable: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    if sets.owners.contains(&me) {
        return vec![me];
    }
    let reachable: Vec<_> =
        sets.owners.iter().copied().filter(|node| is_reachable(*node)).collect();
    if reachable.len() < heirs_needed(me, sets) { Vec::new() } else { reachable }
}

/// The number of [`heirs`] that must store an expired hint of `me`.
///
/// Invariant: expiry removes a copy of a write only if a majority of the owners has it. Otherwise all
/// fallbacks could leave it to the same owner, and one lost disk would lose it. An owner removes no
/// copy, since it is its own heir.
pub fn heirs_needed(me: NodeId, sets: &ReplicaSets) -> usize {
    if sets.owners.contains(&me) { 1 } else { sets.owners.len() / 2 + 1 }
}

#[cfg(test)]
mod tests;
