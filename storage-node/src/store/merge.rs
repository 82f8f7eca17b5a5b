//! Merges records and deltas from other replicas into the stored records, many in one job.

use std::sync::Arc;

use dynamo_core::id::KeyHash;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::replica::accept::has_values;
use dynamo_core::replica::damage::Fragment;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::merge::merge_in;
use dynamo_core::versions::clock::actor::{Completeness, may_have_vanished};
use dynamo_core::versions::name_state::NameState;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::encode_record;
use tokio::sync::oneshot;

use super::preload::Access;
use super::shared::{Derived, StoreShared};
use super::tables::RECORDS;
use super::tree::{Suspicion, leaf_of};
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::WriteJob;

/// One record to merge.
#[derive(Debug, Clone)]
pub struct MergeRequest {
    pub object: ObjectKey,
    /// The record or delta from another replica.
    pub record: Record,
    /// Tells who reconciles versions in the object's bucket: the application or the store.
    pub reconciliation: Reconciliation,
    /// Tells if the node holds the object's partition.
    pub custody: Completeness,
}

impl MergeRequest {
    /// True if the record holds values. A full disk refuses such records.
    pub fn adds_values(&self) -> bool {
        has_values(&self.record)
    }

    pub(super) fn access(&self) -> (&ObjectKey, Access) {
        (&self.object, Access::Write(NameState::of(&self.record)))
    }
}

/// The reason for a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeCause {
    Replication,
    /// A delete of the merged versions follows, so that a full disk takes them.
    Delete,
    /// The records come from a backup or another region.
    Import,
}

/// Receives the result of a merge job. It has merged all of its records, or none.
pub type MergeReply = oneshot::Sender<Result<(), StoreError>>;

/// Merges on their way through the writer.
pub(crate) struct MergeJob {
    shared: Arc<StoreShared>,
    merges: Vec<MergeRequest>,
    durability: Durability,
    deadline: Option<Mono>,
    reply: MergeReply,
    pub(super) cause: MergeCause,
}

impl MergeJob {
    pub(crate) fn new(
        shared: Arc<StoreShared>,
        merges: Vec<MergeRequest>,
        durability: Durability,
        deadline: Option<Mono>,
        reply: MergeReply,
    ) -> Self {
        Self { shared, merges, durability, deadline, reply, cause: MergeCause::Replication }
    }

    fn apply_one(
        &self,
        request: &MergeRequest,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        let shared = &*self.shared;
        let key = request.object.storage_key();
        let stored = tables.get(RECORDS, &key)?;
        // If the stored record is unreadable, `decode` has just ended the epoch. The record of the
        // other replica then replaces it, as a fragment. The share of the bad record in the tree's
        // sum is unknown. The scrub corrects it.
        let stored = stored.map(|bytes| shared.decode(&key, bytes).ok());
        let is_unreadable = matches!(stored, Some(None));
        if is_unreadable {
            shared.corrupt.note_lost_fragment(&key);
            shared.tree.suspect(leaf_of(&key), Suspicion::Unreadable);
        }
        let stored = stored.flatten();
        let before = stored.as_ref().map(Derived::of);
        let local = stored.unwrap_or_default();
        let position = request.object.position();
        let mut memory = shared.dedup_cache();
        let (me, puts) = (shared.epochs.actor(), memory.of(position));
        let merged = merge_in(&local, &request.record, me, request.reconciliation, puts);
        let now = shared.clock.mono();
        memory.learn_at(position, &request.record, &[], now, shared.clock.wall());
        drop(memory);
        if let Some(seen) = merged.lost_epoch {
            let why = "another replica has a write that this node created and lost";
            shared.epochs.end_for_missing_dot(seen, Some(request.record.clock()), why);
        }
        if may_have_vanished(me.node, request.custody, request.record.clock(), local.clock()) {
            shared.tree.suspect(leaf_of(&key), Suspicion::Sum);
        }
        if merged.changed {
            tables.put_owned(RECORDS, &key, encode_record(&key, &merged.record))?;
            let after = Some(Derived::of(&merged.record));
            shared.record_changed(&request.object, &key, before, after, tables)?;
            shared.note_in_feed((&request.object, &merged.record), tables)?;
        }
        let overwrites = is_unreadable && merged.changed;
        let is_import = self.cause == MergeCause::Import && !request.record.is_empty();
        if is_import && (overwrites || shared.corrupt.has_fragment(&key)) {
            shared.save_fragment(&key, Fragment::Restored, tables)?;
        } else if overwrites {
            shared.save_fragment(&key, Fragment::Partial, tables)?;
        }
        Ok(())
    }
}

impl WriteJob for MergeJob {
    fn bytes(&self) -> usize {
        self.merges.iter().map(|merge| merge.record.payload_bytes()).sum()
    }

    fn is_durable(&self) -> bool {
        self.durability == Durability::Fsync
    }

    fn adds_values(&self) -> bool {
        self.cause != MergeCause::Delete && self.merges.iter().any(MergeRequest::adds_values)
    }

    fn keys(&self) -> Vec<KeyHash> {
        self.merges.iter().map(|merge| merge.object.position()).collect()
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        self.merges.iter().try_for_each(|request| self.apply_one(request, tables))
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        let Self { shared, merges, reply, .. } = *self;
        if committed.is_ok() {
            merges.iter().for_each(|merge| shared.watchers.wake(merge.object.position()));
        }
        // The caller may have given up meanwhile. The merge is still valid.
        if reply.send(committed).is_err() {
            tracing::trace!("the caller stopped waiting for a merge");
        }
    }
}
