//! Merges records from other replicas into the local one.

use crate::id::{ActorId, NodeId};
use crate::params::Reconciliation;
use crate::versions::clock::actor::lost_epoch;
use crate::versions::idempotency::cache::PutsOf;
use crate::versions::idempotency::duplicate;
use crate::versions::record::Record;

/// The result of merging a record of another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// The new local record.
    pub record: Record,
    /// True if it differs from what was stored before.
    pub changed: bool,
    /// The highest epoch of this node of which a dot arrived that the node did not hold. The node
    /// has lost data, and its epoch must end (rule c of [`crate::versions::clock::actor`]).
    pub lost_epoch: Option<u64>,
}

/// Merges a record or delta from another replica into the local record of node `me`. Every dot of
/// the node that its record lacks counts as a sign of loss; [`merge_in`] knows the current epoch.
pub fn merge(
    local: &Record,
    incoming: &Record,
    me: NodeId,
    reconciliation: Reconciliation,
) -> Merged {
    let lost_epoch = incoming.clock().unheld_epoch(me, local.clock());
    merged(local, incoming, lost_epoch, reconciliation, PutsOf::default())
}

/// Merges a record or delta from another replica into the local record of the node whose actor is
/// `present`. `puts` are the puts of the object that this node remembers.
pub fn merge_in(
    local: &Record,
    incoming: &Record,
    present: ActorId,
    reconciliation: Reconciliation,
    puts: PutsOf<'_>,
) -> Merged {
    let lost_epoch = lost_epoch(present, incoming.clock(), local.clock());
    merged(local, incoming, lost_epoch, reconciliation, puts)
}

fn merged(
    local: &Record,
    incoming: &Record,
    lost_epoch: Option<u64>,
    reconciliation: Reconciliation,
    puts: PutsOf<'_>,
) -> Merged {
    // A known record may still show that a sibling is the duplicate of a superseded version.
    if local.contains(incoming) && local.versions().nth(1).is_none() {
        return Merged { record: local.clone(), changed: false, lost_epoch };
    }
    let record = reconciled_with(joined(local, incoming, reconciliation), reconciliation, puts);
    let changed = record != *local;
    Merged { record, changed, lost_epoch }
}

/// Joins the records of two replicas in a bucket of this kind; [`reconciled`] comes after it.
pub fn joined(one: &Record, other: &Record, reconciliation: Reconciliation) -> Record {
    match reconciliation {
        Reconciliation::Siblings => duplicate::join(&one.as_siblings(), &other.as_siblings()),
        Reconciliation::Lww => one.sync(other),
    }
}

/// As [`reconciled`], and without the versions that are superseded or void according to `puts`, which a
/// replica remembers of the object. Called before the record is stored, or shown to a client.
pub fn reconciled_with(record: Record, reconciliation: Reconciliation, puts: PutsOf<'_>) -> Record {
    match reconciliation {
        Reconciliation::Siblings => duplicate::drop_remembered(record, puts),
        Reconciliation::Lww => record.last_write_knowing(|version| {
            puts.duplicates_of(version).filter_map(|it| it.stamp_as_attempt_of(version)).collect()
        }),
    }
}

/// Applies the bucket's reconciliation to a synced record.
pub fn reconciled(record: Record, reconciliation: Reconciliation) -> Record {
    match reconciliation {
        Reconciliation::Siblings => record.without_reserve(),
        Reconciliation::Lww => record.last_write(),
    }
}
