//! What a replica does when it is told to reap a record. The worker has proven that this is safe
//! ([`crate::repair::reap`]). The replica checks that nothing has changed since, and that no live data
//! would be removed.

use crate::repair::messages::reap::{ReapAction, ReapItem, ReapResult};
use crate::repair::reap::candidate::dead_since;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::reset;
use crate::versions::record::Record;

/// The change of a store that reaps a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reaped {
    /// The record that replaces it. `None` if it is removed, of which the node's actor must learn.
    pub left: Option<Record>,
    /// The time at which the forgotten versions died. The store's horizon must reach it. `None` if
    /// nothing is forgotten that a snapshot could bring back to life.
    pub died: Option<WallMs>,
}

/// Applies `item` to the `stored` record, which may be empty. `has_hint` is true if the node keeps a
/// hint for the key. An error is the response of a store that stays unchanged.
pub fn reap(
    item: &ReapItem,
    stored: &Record,
    has_hint: bool,
    now: WallMs,
) -> Result<Reaped, ReapResult> {
    match &item.action {
        ReapAction::Remove | ReapAction::RemoveExpired if has_hint => Err(ReapResult::Changed),
        _ if stored.is_empty() => Err(ReapResult::Absent),
        _ if item.query().digest(stored) != Some(item.digest) => Err(ReapResult::Changed),
        ReapAction::Remove => {
            let died = dead_since(stored, now).ok_or(ReapResult::Changed)?;
            Ok(Reaped { left: reset(stored, now), died: Some(died) })
        }
        // The lifespan is not checked again, because an equal copy may lack it.
        ReapAction::RemoveExpired if stored.has_expired(now) && stored.generation().is_first() => {
            Ok(Reaped { left: None, died: None })
        }
        ReapAction::Retire(epochs) => {
            let mut shorter = stored.clone();
            epochs.iter().for_each(|last| shorter.clock_mut().retire(*last, now));
            Ok(Reaped { left: Some(shorter), died: None })
        }
        ReapAction::RemoveExpired => Err(ReapResult::Changed),
    }
}
