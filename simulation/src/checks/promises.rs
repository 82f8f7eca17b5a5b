//! What a run with given settings promises, beyond what every run does.

use dynamo_core::params::{Durability, Reconciliation};

use crate::config::SimConfig;

impl SimConfig {
    /// True if stored data may be lost again.
    #[must_use]
    pub fn loses_data(&self) -> bool {
        self.crashes || self.amnesiac.is_some()
    }

    /// True if every message arrives, and every process keeps running.
    #[must_use]
    pub fn stays_connected(&self) -> bool {
        let stops = self.loses_data() || self.restarts || self.freezes || self.lost_volumes > 0;
        !stops && !self.cuts && self.loss == 0
    }

    /// True if a read or write without fallbacks meets every acknowledged write without fallbacks.
    #[must_use]
    pub fn has_overlapping_quorums(&self) -> bool {
        let has_one_ring = self.changes == 0 && self.lost_volumes == 0;
        (self.strict || has_one_ring)
            && (self.copies || 2 * self.w > self.n)
            && self.durability == Durability::Fsync
            && self.amnesiac.is_none()
    }

    /// True if the quorums of reads and writes overlap, and no member loses its whole disk.
    #[must_use]
    pub fn reads_meet_writes(&self) -> bool {
        (self.copies || self.r + self.w > self.n)
            && self.durability == Durability::Fsync
            && (self.amnesiac.is_none() || self.only_rots)
    }

    /// True if a strict read must show every strict write that was acknowledged before it.
    #[must_use]
    pub fn reads_its_writes(&self) -> bool {
        self.strict && self.reads_meet_writes()
    }

    /// True if a write must win over those that were acknowledged before it began.
    #[must_use]
    pub fn orders_its_writes(&self) -> bool {
        self.reconciliation == Reconciliation::Lww && self.has_overlapping_quorums()
    }
}
