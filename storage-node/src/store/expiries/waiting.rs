//! The rows of expired values that keep their bytes until
//! [some time](dynamo_core::versions::apply::shed::awaited_time) has settled. A reserve waits in the same way.
//!
//! ```text
//! 0xF2 │ bucket │ 0 │ time that must settle │ storage key
//! ```
//! Each bucket has a settled time of its own. Its rows are in the order in which they become due, so a
//! pass reads only the first one of a bucket that still waits.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::time::WallMs;

use super::{STEP_BYTES, WAITING};
use crate::engine::Rows;
use crate::engine::error::StoreError;
use crate::store::Store;
use crate::store::tables::EXPIRIES;

/// The [time](dynamo_core::versions::apply::shed::settled_for_shedding) from which the writes of a
/// bucket wait; `None` if none do.
pub type SettledTimes = Arc<dyn Fn(&Bucket) -> Option<WallMs> + Send + Sync>;

pub(super) fn row(object: &ObjectKey, written: WallMs) -> Vec<u8> {
    let bucket = object.bucket().as_str().as_bytes();
    [&[WAITING], bucket, &[0], &written.0.to_be_bytes(), &object.storage_key()].concat()
}

/// The part of a row before its zero byte, the time of the write, and the storage key.
pub(super) fn parts(row: &[u8]) -> Option<(&[u8], WallMs, &[u8])> {
    let (prefix, rest) = row.split_at(row.iter().position(|byte| *byte == 0)?);
    let (written, key) = rest.get(1..)?.split_first_chunk()?;
    Some((prefix, WallMs(u64::from_be_bytes(*written)), key))
}

/// The key after all rows of its bucket, if `row` still waits. A damaged row does not.
fn end_of_wait(row: &[u8], settled: &SettledTimes) -> Option<Vec<u8>> {
    let (prefix, written, _) = parts(row)?;
    let bucket = std::str::from_utf8(prefix.get(1..)?).ok()?.parse().ok()?;
    (written >= settled(&bucket)?).then(|| [prefix, &[1]].concat())
}

impl Store {
    /// Up to `count` rows after `after` that wait no longer, and at least one if there is any.
    pub(super) fn settled_rows(
        &self,
        after: Option<&Bytes>,
        settled: &SettledTimes,
        count: usize,
    ) -> Result<Rows, StoreError> {
        let mut from = after.map(|row| row.to_vec()).unwrap_or_default().max(vec![WAITING]);
        // The first row tells whether a page is worth reading.
        loop {
            let first = self.waiting_rows(&from, 1)?;
            let Some((row, _)) = first.first() else { return Ok(first) };
            match end_of_wait(row, settled) {
                Some(end) => from = end,
                None => break,
            }
        }
        let rows = self.waiting_rows(&from, count)?.into_iter();
        Ok(rows.take_while(|(row, _)| end_of_wait(row, settled).is_none()).collect())
    }

    fn waiting_rows(&self, after: &[u8], count: usize) -> Result<Rows, StoreError> {
        let range = (Bound::Excluded(after.to_vec()), Bound::Excluded(vec![WAITING + 1]));
        let rows = self.engine.page(EXPIRIES, range, count, STEP_BYTES);
        rows.map_err(|error| self.read_failed(&error))
    }
}
