//! The rules by which a coordinator writes: which formats it may use, and what it may forget.

use crate::time::WallMs;

/// The rules for the writes to one bucket. Readers and merges never ask for them, because hosts learn
/// of a new cluster version one after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MergeRules {
    /// Release 0.9.0 may have to read the write, here or in a linked region.
    #[default]
    Version7,
    Version8 {
        /// Every write from before this time is at every replica in every region, and so is every write
        /// that was made without knowing it. It is only used to forget.
        settled: WallMs,
    },
}

impl MergeRules {
    /// Version 8 before anything has settled.
    pub const UNSETTLED: Self = Self::Version8 { settled: WallMs(0) };

    /// The settled time; `None` under version 7, which has none.
    pub fn settled(self) -> Option<WallMs> {
        match self {
            Self::Version7 => None,
            Self::Version8 { settled } => Some(settled),
        }
    }

    /// True if a write may use the formats of version 8.
    pub fn allows_new_formats(self) -> bool {
        self != Self::Version7
    }
}
