//! The counts between a clean stop and the next start: one row in `meta`.
//!
//! | part | bytes |
//! |---|---|
//! | version of the form | 1 |
//! | the incarnation of the node at whose end it was written | 8 |
//! | the tally of each bucket | JSON |
//! | CRC32C of all that | 4 |
//!
//! The row is valid only in the next incarnation. It is therefore ignored after a crash, and after
//! running an earlier build, which changes records without updating it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Tally;
use crate::engine::error::EngineError;
use crate::engine::writer::JobOptions;
use crate::engine::{Snapshot, Tables};
use crate::store::Store;
use crate::store::seal_row::life_of;
use crate::store::tables::META;

const KEY: &[u8] = b"usage";

const FORMAT: u8 = 1;

pub(super) fn encode(life: u64, tally: &Tally) -> Option<Vec<u8>> {
    let mut form = [&[FORMAT][..], &life.to_be_bytes()].concat();
    serde_json::to_writer(&mut form, &tally.buckets.iter().collect::<BTreeMap<_, _>>()).ok()?;
    form.extend(crc32c::crc32c(&form).to_be_bytes());
    Some(form)
}

/// The counts in a row of `life`; `None` for any other row.
pub(super) fn decode(life: u64, stored: &[u8]) -> Option<Tally> {
    let (form, crc) = stored.split_last_chunk()?;
    let json = form.strip_prefix(&[FORMAT])?.strip_prefix(&life.to_be_bytes())?;
    let json = (crc32c::crc32c(form).to_be_bytes() == *crc).then_some(json)?;
    Some(Tally { buckets: serde_json::from_slice(json).ok()?, truncated: false })
}

/// The counts saved by the previous incarnation.
pub(super) fn read(tables: &dyn Snapshot) -> Result<Option<Tally>, EngineError> {
    let Some(before) = life_of(tables)?.checked_sub(1) else { return Ok(None) };
    Ok(tables.get(META, KEY)?.and_then(|stored| decode(before, &stored)))
}

/// Keeps the counts that the sealed incarnation saved valid in `next`, which may skip numbers.
pub(in crate::store) fn carry_over(tables: &mut dyn Tables, next: u64) -> Result<(), EngineError> {
    let life = life_of(tables)?;
    let saved = tables.get(META, KEY)?.filter(|_| next > life + 1);
    let form = saved.and_then(|stored| encode(next - 1, &decode(life, &stored)?));
    form.map_or(Ok(()), |form| tables.put(META, KEY, &form))
}

pub(super) fn remove(tables: &mut dyn Tables) -> Result<(), EngineError> {
    tables.remove(META, KEY)
}

impl Store {
    /// Saves the counts for the next start, without waiting for the result.
    pub(in crate::store) fn save_usage(&self) {
        let shared = Arc::clone(&self.shared);
        let save = move |tables: &mut dyn Tables| {
            let life = life_of(tables)?;
            let mut counts = shared.usage.0.lock();
            let exact =
                counts.whole.as_ref().filter(|all| !all.truncated && counts.recount.is_none());
            let Some(form) = exact.and_then(|tally| encode(life, tally)) else { return Ok(()) };
            counts.is_saved = true;
            tables.put(META, KEY, &form)
        };
        // The row may have megabytes. A full disk must keep its room for the seal.
        let options = JobOptions { adds_values: true, ..JobOptions::BUFFERED };
        self.writer.run_then(options, save, |committed| {
            if let Err(error) = committed {
                tracing::info!(%error, "objects must be recounted at the next start");
            }
        });
    }
}
