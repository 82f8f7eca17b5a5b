//! Hybrid logical clock: a wall-clock time that is never behind the stamps it has seen. It orders
//! *concurrent* writes in last-write-wins buckets. Causally related writes are ordered by their
//! clocks, and a later write always has the higher [rank](super::rank), so both orders agree.
//!
//! A stamp is never refused for being ahead of a clock: a later write gets a stamp that is later
//! still.

use serde::{Deserialize, Serialize};

use crate::limits::STAMP_MS_MAX;
use crate::time::WallMs;

/// Bits of the stamp that count events within one millisecond.
const LOGICAL_BITS: u32 = 16;

/// A hybrid timestamp: milliseconds since the Unix epoch in the upper 48 bits, a counter below.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Hlc(pub u64);

impl Hlc {
    /// The first stamp of the millisecond `wall`.
    pub fn at(wall: WallMs) -> Self {
        Self(wall.0 << LOGICAL_BITS)
    }

    /// The wall-clock part.
    pub fn wall(self) -> WallMs {
        WallMs(self.0 >> LOGICAL_BITS)
    }

    /// A stamp for an event at `now` that follows everything up to `seen`.
    pub fn after(seen: Self, now: WallMs) -> Self {
        Self::at(now).max(seen.next())
    }

    /// The stamp that just follows this one.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// True if there is room for later stamps.
    pub fn is_valid(self) -> bool {
        self.wall().0 <= STAMP_MS_MAX
    }
}
