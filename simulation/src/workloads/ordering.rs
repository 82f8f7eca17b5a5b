//! Runs in which the last write wins and clocks disagree. Only the overlap of their majorities lets
//! a write win over the writes that were acknowledged before it began.

use dynamo_core::params::{Durability, Reconciliation};

use crate::config::{ClockErrors, SimConfig};

/// Behaviours that the runs of [`SimConfig::ordering`] must reach.
pub(crate) const ORDERING_MUST_COVER: &[&str] =
    &["host replaced itself", "last write made again during a move", "node joined", "node left"];

impl SimConfig {
    /// The run of a seed with such writes under one ring.
    #[must_use]
    pub fn last_write(seed: u64) -> Self {
        Self::of(seed).settled().with_majority_writes()
    }

    /// The run of a seed with such writes, while agents miss ring changes and volumes are lost.
    #[must_use]
    pub fn ordering(seed: u64) -> Self {
        Self::strict(seed).with_majority_writes()
    }

    fn with_majority_writes(self) -> Self {
        let is_far_off = self.seed.is_multiple_of(3);
        Self {
            r: 2,
            w: 2,
            strict: true,
            reconciliation: Reconciliation::Lww,
            durability: Durability::Fsync,
            amnesiac: None,
            skew: true,
            clock_errors: if is_far_off { ClockErrors::Any } else { ClockErrors::WithinTolerance },
            ..self
        }
    }

    /// True if a strict put must win over every strict put that was acknowledged before it began.
    /// The quorums of writes overlap as well then.
    #[must_use]
    pub fn orders_its_writes(&self) -> bool {
        self.reads_its_writes() && (self.copies || 2 * self.w > self.n)
    }
}
