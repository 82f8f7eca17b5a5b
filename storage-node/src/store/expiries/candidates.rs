//! The dead records and long clocks of a partition, for the reaper.

use std::ops::Bound;

use dynamo_core::id::KeyHash;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::limits::REAP_KEYS_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::merkle::KeyEntry;
use dynamo_core::repair::messages::reap::CandidateKind;
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::repair::reap::early::EarlyRemoval;
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

use super::{
    DEAD, EXPIRED, LONG_CLOCK, STEP_BYTES, STEP_ROWS, Schedule, candidate_prefix, record_key,
};
use crate::engine::Rows;
use crate::engine::error::StoreError;
use crate::engine::readers::read_ahead;
use crate::limits::{BACKGROUND_READERS_MAX, SCAN_BYTES_MAX};
use crate::store::Store;
use crate::store::tables::{EXPIRIES, RECORDS};

/// A page of candidates.
#[derive(Debug, Default)]
pub struct Page {
    pub keys: Vec<KeyEntry>,
    /// The cursor of the next page; `None` at the end.
    pub cursor: Option<Vec<u8>>,
    /// The number of records that were left out because a feed retains them.
    pub retained: u64,
}

impl Store {
    /// A page of the candidates with positions from `first` to `last`. While the index is being built,
    /// it lacks some. Blocks; not for the async runtime.
    pub fn candidates(
        &self,
        kind: CandidateKind,
        range: (KeyHash, KeyHash),
        cursor: Option<Vec<u8>>,
        view: &ClusterView,
    ) -> Result<Page, StoreError> {
        let now = self.shared.clock.wall();
        let CandidateKind::Expired { retry_period } = kind else {
            let retains = |bucket: &Bucket, died| {
                view.feed(bucket).is_some_and(|feed| now.since(died) <= feed.retention())
            };
            return self.listed(kind, range, cursor, retains, |_, _| true);
        };
        let early = EarlyRemoval { view, retry_period };
        let skips = |bucket: &Bucket, died| !early.may_be_due(bucket, died);
        let takes = |bucket: &Bucket, record: &Record| early.is_due(bucket, record);
        Ok(Page { retained: 0, ..self.listed(kind, range, cursor, skips, takes)? })
    }

    /// A page of the listed records that it `takes`. The dead records that it `skips` are not read, and
    /// count as retained.
    pub(in crate::store) fn listed(
        &self,
        kind: CandidateKind,
        (first, last): (KeyHash, KeyHash),
        cursor: Option<Vec<u8>>,
        skips: impl Fn(&Bucket, WallMs) -> bool,
        takes: impl Fn(&Bucket, &Record) -> bool,
    ) -> Result<Page, StoreError> {
        let (kinds, before): (&[u8], _) = match kind {
            CandidateKind::DeadBefore(time) => (&[DEAD, EXPIRED], time),
            CandidateKind::Expired { .. } => (&[EXPIRED], WallMs(u64::MAX)),
            CandidateKind::LongClock => (&[LONG_CLOCK], WallMs(1)),
        };
        let (first, last) = (first.0.to_be_bytes(), last.0.to_be_bytes());
        let parts = kinds.iter().flat_map(|kind| (first[0]..=last[0]).map(|at| (*kind, at)));
        for (kind, position) in parts {
            let from = vec![kind, position].max(cursor.clone().unwrap_or_default());
            let to = candidate_prefix(kind, position, before);
            if from >= to {
                continue;
            }
            let range = (Bound::Excluded(from), Bound::Excluded(to));
            let rows = self.engine.page(EXPIRIES, range, REAP_KEYS_MAX, STEP_BYTES);
            let mut rows = rows.map_err(|error| self.read_failed(&error))?;
            let Some(end) = rows.last().map(|(row, _)| row.to_vec()) else { continue };
            rows.retain(|(row, _)| {
                record_key(row).first_chunk().is_none_or(|at| (first..=last).contains(at))
            });
            let (retained, due): (Rows, Rows) = rows.into_iter().partition(|(row, _)| {
                let died =
                    row.get(2..).and_then(<[u8]>::first_chunk).filter(|_| kind != LONG_CLOCK);
                let found = ObjectKey::from_storage_key(record_key(row)).ok().zip(died);
                found
                    .is_some_and(|(it, died)| skips(it.bucket(), WallMs(u64::from_be_bytes(*died))))
            });
            let Page { keys, cursor, .. } = self.read_candidates(&due, takes)?;
            let end = cursor.unwrap_or(end);
            let retained = retained.iter().filter(|(row, _)| *row <= end).count() as u64;
            return Ok(Page { keys, cursor: Some(end), retained });
        }
        Ok(Page::default())
    }

    /// Reads the records of `rows`, and removes stale rows. Returns a cursor if it has ended early.
    fn read_candidates(
        &self,
        rows: &Rows,
        takes: impl Fn(&Bucket, &Record) -> bool,
    ) -> Result<Page, StoreError> {
        if self.is_cold() {
            let records: Vec<_> =
                rows.iter().take(STEP_ROWS).map(|(row, _)| (RECORDS, record_key(row))).collect();
            read_ahead(self.engine.as_ref(), &records, BACKGROUND_READERS_MAX);
        }
        let (mut keys, mut stale, mut cursor, mut bytes) = (Vec::new(), Vec::new(), None, 0);
        for (count, (row, _)) in (1..).zip(rows) {
            let object = ObjectKey::from_storage_key(record_key(row)).ok();
            let record = match object.as_ref().map_or(Ok(None), |object| self.read_stored(object)) {
                Err(StoreError::Corrupt) => continue,
                read => read?,
            };
            match object.zip(record.filter(|record| Schedule::of(record).has_candidate(row))) {
                Some((object, record)) => {
                    bytes += record.payload_bytes();
                    let dead_since = dead_since(&record, self.shared.clock.wall());
                    if takes(object.bucket(), &record) {
                        keys.push(KeyEntry {
                            object,
                            digest: RecordDigest::of(&record),
                            dead_since,
                        });
                    }
                }
                None => stale.push(row.to_vec()),
            }
            if bytes >= SCAN_BYTES_MAX || count >= STEP_ROWS {
                cursor = Some(row.to_vec());
                break;
            }
        }
        self.correct_expiries(&stale)?;
        Ok(Page { keys, cursor, retained: 0 })
    }
}
