//! Reads the keys of a bucket for a listing.
//!
//! Invariant: a page that has begun in time returns what it has read. It examines at least one name,
//! and ends early when it has used its [`Budget`], so a slow volume only makes pages shorter.

use std::ops::Bound;

use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::limits::NAMES_EXAMINED_MAX;
use dynamo_core::requests::listing::message::Name;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::name_state::NameState;

use super::super::Store;
use super::super::tables::NAMES;
use super::row;
use crate::engine::error::StoreError;
use crate::limits::{NAMES_RECORD_BYTES_MAX, NAMES_ROWS_MIN, SCAN_BYTES_MAX};

/// The names to read.
#[derive(Debug)]
pub struct NamesRange<'a> {
    pub bucket: &'a Bucket,
    /// The least name; empty for the first one.
    pub from: &'a [u8],
    /// The end of the range, which is not part of it; `None` for the end of the bucket.
    pub to: Option<&'a [u8]>,
    /// True if the greatest name comes first.
    pub reverse: bool,
    /// The time by which values have expired.
    pub now: WallMs,
}

/// Names of a bucket, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NamesFound {
    pub names: Vec<Name>,
    /// The last name that was examined; `None` at the end of the range.
    pub end: Option<Bytes>,
}

/// What a page may still spend.
struct Budget {
    rows: usize,
    record_bytes: usize,
    /// Half of the request's time. The rest is for the response, and for the router's reads of keys.
    until: Option<Mono>,
}

impl Store {
    /// The first names of a range, with at most `living` living ones. Blocks; not for the async
    /// runtime.
    ///
    /// Returns [`StoreError::Expired`] if `deadline` has passed already.
    pub fn names(
        &self,
        range: &NamesRange<'_>,
        living: usize,
        deadline: Option<Mono>,
    ) -> Result<NamesFound, StoreError> {
        let bucket = range.bucket;
        let end = range.to.map_or_else(|| row::end_of(bucket), |to| row::row_key(bucket, to));
        let mut left = (Bound::Included(row::row_key(bucket, range.from)), Bound::Excluded(end));
        let began = self.shared.clock.mono();
        if deadline.is_some_and(|at| at <= began) {
            return Err(StoreError::Expired);
        }
        let mut budget = Budget {
            rows: NAMES_EXAMINED_MAX,
            record_bytes: NAMES_RECORD_BYTES_MAX,
            until: deadline.map(|at| began.plus(at.since(began) / 2)),
        };
        let (mut found, mut alive) = (NamesFound::default(), 0);
        'page: while alive < living {
            let rows = (living - alive).max(NAMES_ROWS_MIN).min(budget.rows);
            let rows = match range.reverse {
                true => self.engine.last_rows(NAMES, left.clone(), rows),
                false => self.engine.page(NAMES, left.clone(), rows, SCAN_BYTES_MAX),
            };
            let rows = rows.map_err(|error| self.read_failed(&error))?;
            let Some((last, _)) = rows.last() else {
                found.end = None;
                break;
            };
            *(if range.reverse { &mut left.1 } else { &mut left.0 }) =
                Bound::Excluded(last.to_vec());
            for (row_key, value) in rows {
                let key = row_key.slice(bucket.as_str().len() + 1..);
                let state = row::decode(&row_key, &value);
                budget.rows -= 1;
                found.end = Some(key.clone());
                if let Some(living) = self.is_living(range, &key, state, &mut budget)? {
                    found.names.push(Name { key, living });
                    alive += usize::from(living);
                }
                // Names that need no record take no time, so they are not left for the next page.
                let is_late = state == Some(NameState::Expires) && self.is_late(&budget);
                if alive == living || budget.rows == 0 || budget.record_bytes == 0 || is_late {
                    break 'page;
                }
            }
            if self.is_late(&budget) {
                break;
            }
        }
        self.shared.names.metrics.examined.inc_by((NAMES_EXAMINED_MAX - budget.rows) as u64);
        Ok(found)
    }

    fn is_late(&self, budget: &Budget) -> bool {
        budget.until.is_some_and(|at| at <= self.shared.clock.mono())
    }

    /// True if a key has a value now, false if it is deleted, `None` if it has no record. `state`
    /// is that of its row; `None` if the row is damaged.
    fn is_living(
        &self,
        range: &NamesRange<'_>,
        key: &Bytes,
        state: Option<NameState>,
        budget: &mut Budget,
    ) -> Result<Option<bool>, StoreError> {
        match state {
            Some(NameState::Alive) => return Ok(Some(true)),
            // The row of a fragment proves nothing.
            Some(NameState::Dead) if self.shared.corrupt.len() == 0 => return Ok(Some(false)),
            Some(NameState::Dead | NameState::Expires) => {}
            None => self.rebuild_names(),
        }
        let Ok(object) = ObjectKey::new(range.bucket.clone(), key.clone()) else { return Ok(None) };
        if state == Some(NameState::Dead) {
            return Ok(Some(self.has_fragment(&object)));
        }
        match self.read(&object) {
            Ok(None) => Ok(None),
            Ok(Some(record)) => {
                budget.record_bytes = budget.record_bytes.saturating_sub(record.payload_bytes());
                Ok(Some(!record.is_deleted(range.now)))
            }
            // The key may have a value. If another replica says that it is deleted, the reader of
            // the listing asks further.
            Err(StoreError::Corrupt) => Ok(Some(true)),
            Err(error) => Err(error),
        }
    }

    /// The next `rows` objects of a bucket after the key `after`, dead ones included. Blocks.
    ///
    /// Fails unless the index is complete.
    pub(in crate::store) fn objects_after(
        &self,
        bucket: &Bucket,
        after: &[u8],
        rows: usize,
    ) -> Result<Vec<ObjectKey>, StoreError> {
        if !self.has_names() {
            return Err(StoreError::Unavailable);
        }
        let range =
            (Bound::Excluded(row::row_key(bucket, after)), Bound::Excluded(row::end_of(bucket)));
        let rows = self.engine.page(NAMES, range, rows, SCAN_BYTES_MAX);
        let rows = rows.map_err(|error| self.read_failed(&error))?;
        let objects =
            rows.iter().map(|(key, value)| row::decode(key, value).and(row::object_of(key)));
        objects.collect::<Option<_>>().ok_or_else(|| {
            self.rebuild_names();
            StoreError::Unavailable
        })
    }

    fn rebuild_names(&self) {
        self.shared.usage.schedule_recount();
        self.shared.names.invalidate("one of its rows is damaged");
        self.shared.tree.wake.notify_one();
    }

    /// Updates the metric for the number of rows.
    pub fn show_names(&self) {
        if let Ok(rows) = self.engine.rows(NAMES) {
            self.shared.names.metrics.rows.set(i64::try_from(rows).unwrap_or(i64::MAX));
        }
    }
}
