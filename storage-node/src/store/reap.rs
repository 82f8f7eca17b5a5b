//! Removes records that every owner has and nobody needs, and shortens long clocks, as
//! [`dynamo_core::replica::reap`] decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TOMBSTONE_GRACE_MS_MIN;
use dynamo_core::repair::messages::reap::{ReapAction, ReapItem, ReapPresence, ReapResult};
use dynamo_core::replica::reap::{Reaped, reap};
use dynamo_core::requests::feed::message::Layout;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::codec::encode_record;
use dynamo_core::versions::record::digest::RecordDigest;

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
    has_hint: bool,
    tables: &mut dyn Tables,
) -> Result<ReapResult, EngineError> {
    let key = item.object.storage_key();
    let stored = tables.get(RECORDS, &key)?.map(|stored| shared.decode(&key, stored));
    let Ok(record) = stored.transpose().map(Option::unwrap_or_default) else {
        return Ok(ReapResult::Changed);
    };
    if shared.corrupt.has_fragment(&key) {
        return Ok(ReapResult::Changed);
    }
    let Reaped { left, died } = match reap(item, &record, has_hint, shared.clock.wall()) {
        Ok(reaped) => reaped,
        Err(result) => return Ok(result),
    };
    if let Some(died) = died {
        shared.note_removal(tables, item.object.bucket(), died)?;
    }
    let before = Some(Derived::of(&record));
    let Some(left) = left else {
        shared.epochs.on_reaped(&record);
        shared.remove_row(&item.object, before, tables)?;
        shared.metrics.partitions.reaped.inc();
        return Ok(ReapResult::Done);
    };
    if item.action != ReapAction::Remove {
        shared.metrics.partitions.truncated.inc();
    }
    tables.put(RECORDS, &key, &encode_record(&key, &left))?;
    shared.record_changed(&item.object, &key, before, Some(Derived::of(&left)), tables)?;
    // Its row in a feed stays, but its timer may have gone.
    shared.note_expiry_in_feed((&item.object, &left), WallMs(0), tables)?;
    Ok(ReapResult::Done)
}

impl Store {
    /// Durably reaps the items. `hinted` are the objects for which this node keeps a hint.
    ///
    /// On error, nothing was changed, unless the commit itself failed.
    pub async fn reap(
        &self,
        items: Vec<ReapItem>,
        hinted: BTreeSet<ObjectKey>,
    ) -> Result<Vec<ReapResult>, StoreError> {
        let objects: Vec<_> = items.iter().map(|item| (&item.object, Access::Remove)).collect();
        self.preload(Urgency::Background, objects).await;
        let shared = Arc::clone(&self.shared);
        let bytes = items.iter().map(|item| item.object.key().len()).sum();
        let reaped = self.writer.run(JobOptions { bytes, ..JobOptions::DURABLE }, move |tables| {
            let mut results = Vec::with_capacity(items.len());
            for item in &items {
                let result = reap_one(&shared, item, hinted.contains(&item.object), tables)?;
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

    /// The digest of the record of `object`, without hints. A lost record has the digest 0,
    /// which no other record has. `feed` is that of its bucket. Blocks.
    pub fn presence(
        &self,
        object: &ObjectKey,
        feed: Option<Layout>,
    ) -> Result<ReapPresence, StoreError> {
        let record = match self.read(object) {
            Ok(Some(record)) => record,
            Ok(None) => return Ok(ReapPresence::default()),
            Err(StoreError::Corrupt) => {
                return Ok(ReapPresence {
                    digest: Some(RecordDigest::UNREADABLE),
                    ..ReapPresence::default()
                });
            }
            Err(error) => return Err(error),
        };
        let (now, age) = (self.shared.clock.mono(), Duration::from_millis(TOMBSTONE_GRACE_MS_MIN));
        let recent = self.shared.dedup_cache().of(object.position()).is_recent(&record, now, age);
        let retained = feed.map_or(Ok(false), |layout| {
            let now = self.shared.clock.wall();
            self.read_feed(object.bucket(), |index| index.retains(layout, (object, &record), now))
        })?;
        let digest = Some(RecordDigest::of(&record));
        Ok(ReapPresence { digest, hint: false, recent: recent || retained, retained })
    }
}
