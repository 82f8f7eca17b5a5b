//! Removes records that every owner has and nobody needs, and shortens long clocks. The worker
//! proves that this is safe ([`dynamo_core::repair::reap`]). The store only checks that the record
//! has not changed since, and that no live data would be removed.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TOMBSTONE_GRACE_MS_MIN;
use dynamo_core::repair::messages::reap::{ReapAction, ReapItem, ReapPresence, ReapResult};
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::versions::apply::delete_wins::retired;
use dynamo_core::versions::record::codec::encode_record;
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::truncate::{may_truncate, superseded_at, truncate};

use super::Store;
use super::preload::{Access, Urgency};
use super::shared::{Derived, StoreShared};
use super::tables::RECORDS;
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;

/// Removes a deleted or expired record, or shortens its clock.
fn reap_one(
    shared: &StoreShared,
    item: &ReapItem,
    tables: &mut dyn Tables,
) -> Result<ReapResult, EngineError> {
    let key = item.object.storage_key();
    let Some(stored) = tables.get(RECORDS, &key)? else { return Ok(ReapResult::Absent) };
    let Ok(record) = shared.decode(&key, stored) else { return Ok(ReapResult::Changed) };
    if RecordDigest::of(&record) != item.digest {
        return Ok(ReapResult::Changed);
    }
    let before = Some(Derived::of(&record));
    let left = match &item.action {
        ReapAction::Remove => {
            let Some(since) = dead_since(&record, shared.clock.wall()) else {
                return Ok(ReapResult::Changed);
            };
            shared.note_removal(tables, item.object.bucket(), since)?;
            let Some(tombstone) = retired(&record, shared.clock.wall()) else {
                shared.epochs.on_reaped(&record);
                shared.remove_row(&item.object, before, tables)?;
                shared.metrics.partitions.reaped.inc();
                return Ok(ReapResult::Done);
            };
            tombstone
        }
        ReapAction::Truncate(actors) => {
            if !may_truncate(&record, actors, shared.epochs.actor()) {
                return Ok(ReapResult::Changed);
            }
            let superseded = superseded_at(&record, actors).unwrap_or_default();
            shared.note_removal(tables, item.object.bucket(), superseded)?;
            let mut shorter = record;
            truncate(&mut shorter, actors);
            shared.metrics.partitions.truncated.inc();
            shorter
        }
    };
    tables.put(RECORDS, &key, &encode_record(&key, &left))?;
    shared.record_changed(&item.object, &key, before, Some(Derived::of(&left)), tables)?;
    Ok(ReapResult::Done)
}

impl Store {
    /// Durably reaps the items, each only if the record still has the given digest.
    ///
    /// On error, nothing was changed, unless the commit itself failed.
    pub async fn reap(&self, items: Vec<ReapItem>) -> Result<Vec<ReapResult>, StoreError> {
        let objects: Vec<_> = items.iter().map(|item| (&item.object, Access::Remove)).collect();
        self.preload(Urgency::Background, objects).await;
        let shared = Arc::clone(&self.shared);
        let bytes = items.iter().map(|item| item.object.key().len()).sum();
        let reaped = self.writer.run(JobOptions { bytes, ..JobOptions::DURABLE }, move |tables| {
            let mut results = Vec::with_capacity(items.len());
            for item in &items {
                let result = reap_one(&shared, item, tables)?;
                if result == ReapResult::Changed {
                    shared.metrics.partitions.reap_changed.inc();
                }
                results.push(result);
            }
            Ok(results)
        });
        reaped.await
    }

    /// Removes records that do not belong here and of which other nodes have a durable copy. Each
    /// is removed only if it still has the given digest. Returns the number of removed records.
    pub async fn clear_away(
        &self,
        records: Vec<(ObjectKey, RecordDigest)>,
    ) -> Result<u64, StoreError> {
        let objects: Vec<_> = records.iter().map(|(object, _)| (object, Access::Remove)).collect();
        self.preload(Urgency::Background, objects).await;
        let shared = Arc::clone(&self.shared);
        let bytes = records.iter().map(|(object, _)| object.key().len()).sum();
        let cleared =
            self.writer.run(JobOptions { bytes, ..JobOptions::BUFFERED }, move |tables| {
                let mut removed = 0;
                for (object, digest) in &records {
                    let key = object.storage_key();
                    let stored = tables.get(RECORDS, &key)?;
                    let record = stored.and_then(|stored| shared.decode(&key, stored).ok());
                    if record.as_ref().map(RecordDigest::of) == Some(*digest) {
                        removed += u64::from(shared.remove(object, tables)?);
                    }
                }
                Ok(removed)
            });
        cleared.await
    }

    /// The digest of the record of `object`, without hints. An unreadable record has the digest 0,
    /// which no other record has.
    pub fn presence(&self, object: &ObjectKey) -> Result<ReapPresence, StoreError> {
        let record = match self.read(object) {
            Ok(Some(record)) => record,
            Ok(None) => return Ok(ReapPresence::default()),
            Err(StoreError::Corrupt) => {
                return Ok(ReapPresence {
                    digest: Some(RecordDigest(0)),
                    ..ReapPresence::default()
                });
            }
            Err(error) => return Err(error),
        };
        let (now, age) = (self.shared.clock.mono(), Duration::from_millis(TOMBSTONE_GRACE_MS_MIN));
        let recent = self.shared.dedup_cache().of(object.position()).is_recent(&record, now, age);
        Ok(ReapPresence { digest: Some(RecordDigest::of(&record)), hint: false, recent })
    }
}
