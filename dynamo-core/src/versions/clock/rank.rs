//! The order of versions in a last-write-wins bucket.

use serde::{Deserialize, Serialize};

use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;

/// The place of a version in that order: its generation, and then its stamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Rank {
    #[serde(default, skip_serializing_if = "Generation::is_first")]
    pub generation: Generation,
    pub stamp: Hlc,
}

impl Rank {
    /// The later generation with the later stamp.
    pub fn join(self, other: Self) -> Self {
        Self {
            generation: self.generation.max(other.generation),
            stamp: self.stamp.max(other.stamp),
        }
    }

    /// True for the rank of a delete that begins a generation.
    pub fn begins_generation(self) -> bool {
        self.generation.0 == self.stamp
    }

    /// True if a version may have this rank.
    pub fn is_valid(self) -> bool {
        self.stamp.is_valid() && self.generation.0 <= self.stamp
    }
}
