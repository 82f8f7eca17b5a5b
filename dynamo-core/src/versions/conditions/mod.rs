//! `If-Match` and `If-None-Match`: preconditions on the current version set. The coordinator checks
//! them against its read quorum. A [claim](super::claims) keeps other conditional writes away until its own is stored.
//!
//! A condition is about the first attempt of a put. A retry of an applied put passes, whatever
//! versions are there by now. The put has changed the very state that its condition is about, and a
//! 412 would tell its client that the write did not happen.
//!
//! Not here: parsing the headers, and reading the record.

use std::collections::BTreeSet;

use crate::id::PutId;
use crate::limits::DOUBTED_PUTS_MAX;
use crate::time::WallMs;
use crate::versions::client_view::{is_tag_of, version_set_etag};
use crate::versions::idempotency::cache::PutsOf;
use crate::versions::idempotency::retry::is_applied;
use crate::versions::messages::coordinate::Condition;
use crate::versions::record::Record;
use crate::versions::record::digest::Etag;

/// The condition of a put does not hold (412 `precondition_failed`). Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the object has other versions than the condition requires")]
pub struct ConditionFailed {
    /// The tag of the versions that are there; `None` if there are none.
    pub present: Option<Etag>,
}

/// Checks `condition` against `record` as a reader at `now` sees it: deleted and expired versions
/// are not there. `puts` are the remembered puts of the object. If a put was superseded, only they
/// show that it was applied.
pub fn check_condition(
    condition: &Condition,
    record: &Record,
    put_id: PutId,
    puts: PutsOf<'_>,
    now: WallMs,
) -> Result<(), ConditionFailed> {
    if is_applied(record, put_id, puts, now) {
        return Ok(());
    }
    let present = version_set_etag(record, now);
    let is_named = |tags: &[String]| {
        tags.iter().filter_map(|tag| tag.parse().ok()).any(|tag| is_tag_of(tag, record, puts, now))
    };
    let holds = match condition {
        Condition::Exists => present.is_some(),
        Condition::Absent => present.is_none(),
        Condition::Matches(tags) => is_named(tags),
        Condition::MatchesNone(tags) => !is_named(tags),
    };
    if holds { Ok(()) } else { Err(ConditionFailed { present }) }
}

/// The puts to ask the other replicas about before a put is refused because
/// `record` does not meet its condition.
///
/// A late coordinator may have made one more version of a put that was superseded long ago. A
/// replica that has not received the first version takes the other for a sibling, of which the only
/// writer of the object knows nothing.
pub fn doubted_puts(record: &Record) -> Vec<PutId> {
    if record.sibling_count() < 2 {
        return Vec::new();
    }
    let puts: BTreeSet<PutId> = record.siblings().map(|sibling| sibling.put_id).collect();
    puts.into_iter().take(DOUBTED_PUTS_MAX).collect()
}

#[cfg(test)]
mod tests;
