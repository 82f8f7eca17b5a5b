//! The store's part in the recovery of regions ([`dynamo_core::regions::recovery`]): one row of
//! `meta`, with the format, a checksum and JSON. It has an entry for each link that was ever made.
//!
//! Invariant: a gap reaches the disk no later than a new time in use, which would hide it.

use std::sync::Arc;

use dynamo_core::key::Bucket;
use dynamo_core::regions::recovery::{Gap, Horizon, Recovery, RecoveryUpdate};
use dynamo_core::time::WallMs;

use super::Store;
use super::shared::StoreShared;
use super::tables::META;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Newest, Snapshot, Tables};

const KEY: &[u8] = b"recovery";
const FORMAT: u8 = 1;

fn encode(recovery: &Recovery) -> String {
    let json = serde_json::to_string(recovery).expect("ids and numbers are always JSON");
    format!("{FORMAT} {:08x} {json}", crc32c::crc32c(json.as_bytes()))
}

fn decode(stored: &[u8]) -> Option<Recovery> {
    let recovery = serde_json::from_slice(stored.splitn(3, |byte| *byte == b' ').nth(2)?).ok()?;
    (encode(&recovery).as_bytes() == stored).then_some(recovery)
}

fn read(tables: &dyn Snapshot) -> Result<Recovery, EngineError> {
    Ok(tables.get(META, KEY)?.and_then(|stored| decode(&stored)).unwrap_or_default())
}

impl StoreShared {
    /// Writes the row with the gap in memory, after a `change`.
    pub(super) fn write_recovery(
        &self,
        tables: &mut dyn Tables,
        change: impl FnOnce(&mut Recovery),
    ) -> Result<(), EngineError> {
        let before = read(tables)?;
        let mut gap = self.gap.lock();
        let mut after = Recovery { gap: gap.clone(), ..before.clone() };
        change(&mut after);
        gap.clone_from(&after.gap);
        drop(gap);
        if after == before { Ok(()) } else { tables.put(META, KEY, encode(&after).as_bytes()) }
    }

    /// Records the reaping of a record in `bucket` that was deleted or expired at `died`.
    pub(super) fn note_removal(
        &self,
        tables: &mut dyn Tables,
        bucket: &Bucket,
        died: WallMs,
    ) -> Result<(), EngineError> {
        super::age::note_removal(tables, died, self.clock.wall())?;
        let Some(view) = self.outbox.linked.load_full() else { return Ok(()) };
        let removal = Horizon { died, removed: self.clock.wall() };
        self.write_recovery(tables, |recovery| recovery.note_removal(&view, bucket, removal))
    }
}

impl Store {
    pub(crate) fn gap(&self) -> Option<Gap> {
        self.shared.gap.lock().clone()
    }

    /// Changes the gap in memory. It is written with the next time in use.
    pub(crate) fn change_gap(&self, change: impl FnOnce(Option<Gap>) -> Option<Gap>) {
        let mut gap = self.shared.gap.lock();
        *gap = change(gap.take());
    }

    /// The row as it is on disk.
    pub(crate) fn stored_recovery(&self) -> Result<Recovery, StoreError> {
        read(&Newest(self.engine.as_ref())).map_err(|_| StoreError::Unavailable)
    }

    pub(crate) fn recovery(&self) -> Result<Recovery, StoreError> {
        Ok(Recovery { gap: self.gap(), ..self.stored_recovery()? })
    }

    /// Applies an update durably.
    pub(crate) async fn update_recovery(
        &self,
        update: RecoveryUpdate,
    ) -> Result<Recovery, StoreError> {
        let before = self.recovery()?;
        let mut after = before.clone();
        after.update(&update);
        if after != before {
            let (shared, on_failure) = (Arc::clone(&self.shared), Arc::clone(&self.shared));
            let closes_gap = update.closes_gap.is_some();
            let updated = self.writer.run_then(
                JobOptions::DURABLE,
                move |tables| shared.write_recovery(tables, |recovery| recovery.update(&update)),
                move |committed| {
                    if committed.is_err() && closes_gap {
                        *on_failure.gap.lock() = before.gap;
                    }
                },
            );
            updated.await?;
        }
        Ok(after)
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::ClusterId;

    use super::*;

    #[test]
    fn the_row_has_a_fixed_form() {
        let recovery = Recovery {
            gap: Some(Gap::new(WallMs(5), true)),
            grace_ms: Some(90_000),
            horizons: [(ClusterId(7), Horizon { died: WallMs(3), removed: WallMs(4) })].into(),
            ..Recovery::default()
        };
        let golden = include_str!("recovery_v1.txt").trim_end();
        assert_eq!(encode(&recovery), golden);
        assert_eq!(decode(golden.as_bytes()), Some(recovery));
        assert_eq!(decode(golden.replace(":5", ":4").as_bytes()), None);
    }
}
