//! The losers that may win again, because the winner may turn out [void](super::void).
//!
//! Invariants:
//! - Of two attempts with different ranks, at least one [records](retry_mark) that it is a retry. So does
//!   every write that has seen such a version, until the retry has settled.
//! - A record with such a version keeps its best [`RESERVE_LEVELS`] losers. Any other record has no reserve.

use std::time::Duration;

use super::winners;
use crate::limits::{PUT_ID_MEMORY_S, RECORD_BYTES_MAX, RESERVE_LEVELS};
use crate::time::WallMs;
use crate::versions::record::{Record, Sibling};

/// The time that must settle before the retry at `retried` is forgotten. No replica can prove an attempt
/// void after that.
fn end_of_retry(retried: WallMs) -> WallMs {
    retried.plus(Duration::from_secs(PUT_ID_MEMORY_S))
}

/// The time of the retry that a new version records: its `own`, or the last one that it has `seen`.
pub(crate) fn retry_mark(
    own: Option<WallMs>,
    seen: Option<WallMs>,
    settled: WallMs,
) -> Option<WallMs> {
    seen.filter(|at| end_of_retry(*at) >= settled).max(own)
}

/// Splits the siblings into the winners and a reserve of the next best.
pub(super) fn keep_losers(record: Record) -> Record {
    let best = winners(record.clone());
    let mut rest = record;
    let mut level = best.clone();
    let mut reserve = Vec::new();
    let mut bytes = best.payload_bytes();
    for _ in 0..RESERVE_LEVELS {
        // The attempts of one round have the same rank, and are void together or not at all.
        let is_taken = |version: &Sibling| {
            let is_alike =
                |kept: &Sibling| kept.put_id == version.put_id && kept.rank() == version.rank();
            level.siblings().any(is_alike)
        };
        rest = rest.without(is_taken);
        level = winners(rest.clone());
        bytes += level.payload_bytes();
        if bytes > RECORD_BYTES_MAX {
            break;
        }
        reserve.extend(level.siblings().cloned());
    }
    best.with_reserve(reserve)
}

impl Record {
    /// The time that must settle before the reserve goes; `None` if there is none.
    pub fn reserve_until(&self) -> Option<WallMs> {
        (!self.reserve().is_empty()).then(|| end_of_retry(self.retried().unwrap_or_default()))
    }
}

/// What becomes of the reserve of a stored record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReserveStep {
    /// There is none, or its time has not come.
    Keep,
    /// It stays until this time has settled.
    WaitFor(WallMs),
    Drop,
}

/// The step for the reserve of `record` at `until`. `settled` is `None` if the disk is too full to wait.
pub fn reserve_step(record: &Record, until: WallMs, settled: Option<WallMs>) -> ReserveStep {
    match record.reserve_until().filter(|end| *end <= until) {
        None => ReserveStep::Keep,
        Some(end) if settled.is_some_and(|settled| end >= settled) => ReserveStep::WaitFor(end),
        Some(_) => ReserveStep::Drop,
    }
}
