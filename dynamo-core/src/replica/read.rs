//! The reply of a replica to a read.

use crate::params::Reconciliation;
use crate::requests::quorum::ReplicaReply;
use crate::versions::apply::merge::{joined, reconciled};
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// Joins the stored record with the hints that the node keeps for the same key. They serve reads
/// while their owners are down (paper section 4.6).
pub fn with_hints<'a>(
    stored: Record,
    hints: impl IntoIterator<Item = &'a Record>,
    rule: Reconciliation,
) -> Record {
    let mut hints = hints.into_iter().peekable();
    if hints.peek().is_none() {
        return stored;
    }
    reconciled(hints.fold(stored, |all, hint| joined(&all, hint, rule)), rule)
}

/// The reply of a replica with `record`, which may be empty. `applied` is what it remembers of the put
/// that the reader looks for, and `unless` is the digest of the reader's own record.
pub fn reply(
    record: Record,
    holds: bool,
    applied: Option<AppliedPut>,
    unless: Option<RecordDigest>,
) -> ReplicaReply {
    match applied {
        Some(put) => ReplicaReply::Applied { record, put, holds },
        None if record.is_empty() => ReplicaReply::Absent { holds },
        None if unless.is_some_and(|digest| digest == RecordDigest::of(&record)) => {
            ReplicaReply::Same { holds }
        }
        None => ReplicaReply::Record { record, holds },
    }
}
