//! The timestamps that detect a store restored from an old snapshot
//! ([`dynamo_core::repair::reap::age`]). Each is a text row in `meta`: format, incarnation,
//! milliseconds and checksum. The row of the [pauses](Pauses) has the format, JSON and a checksum.
//!
//! Earlier releases do not update the last-use time. That row is therefore valid only if its
//! incarnation matches the seal, and this release carries it over at each start.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::repair::reap::age::is_note_due;
use dynamo_core::repair::reap::pauses::Pauses;
use dynamo_core::repair::reap::spread::raised;
use dynamo_core::time::WallMs;

use super::Store;
use super::seal_row::life_of;
use super::tables::META;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Newest, Snapshot, Tables};

const IN_USE_KEY: &[u8] = b"in_use";
/// The last time at which the store served, while `in_use` could not advance.
const SERVED_KEY: &[u8] = b"served";
/// The last time at which the store was in use, while `in_use` was in the future.
const SET_BACK_KEY: &[u8] = b"set_back";
const HORIZON_KEY: &[u8] = b"horizon";
const SPREAD_KEY: &[u8] = b"spread_by";
const REAPED_KEY: &[u8] = b"reaped";
const PAUSES_KEY: &[u8] = b"pauses";

/// The version of the format of these rows.
const FORMAT: u8 = 1;

fn encode(life: u64, time: WallMs) -> String {
    with_checksum(&format!("{FORMAT} {life} {}", time.0))
}

fn with_checksum(text: &str) -> String {
    format!("{text} {:08x}", crc32c::crc32c(text.as_bytes()))
}

fn encode_pauses(pauses: &Pauses) -> String {
    let json = serde_json::to_string(pauses).expect("the pauses have no map");
    with_checksum(&format!("{FORMAT} {json}"))
}

fn decode_pauses(stored: &[u8]) -> Option<Pauses> {
    let json = std::str::from_utf8(stored).ok()?.split(' ').nth(1)?;
    serde_json::from_str(json).ok().filter(|pauses| encode_pauses(pauses).as_bytes() == stored)
}

fn decode(stored: &[u8]) -> Option<(u64, WallMs)> {
    let mut numbers = std::str::from_utf8(stored).ok()?.split(' ').skip(1);
    let (life, time) = (numbers.next()?.parse().ok()?, WallMs(numbers.next()?.parse().ok()?));
    (encode(life, time).as_bytes() == stored).then_some((life, time))
}

fn read(tables: &dyn Snapshot, key: &[u8]) -> Result<Option<(u64, WallMs)>, EngineError> {
    Ok(tables.get(META, key)?.and_then(|stored| decode(&stored)))
}

fn write(tables: &mut dyn Tables, key: &[u8], time: WallMs) -> Result<(), EngineError> {
    tables.put(META, key, encode(life_of(tables)?, time).as_bytes())
}

fn in_use(tables: &dyn Snapshot) -> Result<Option<WallMs>, EngineError> {
    let life = life_of(tables)?;
    Ok(read(tables, IN_USE_KEY)?.filter(|(of, _)| *of == life).map(|(_, time)| time))
}

/// Carries the time in use over a `change` of the seal.
pub(super) fn keep_in_use(
    tables: &mut dyn Tables,
    change: impl FnOnce(&mut dyn Tables) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let time = in_use(tables)?;
    change(tables)?;
    time.map_or(Ok(()), |time| write(tables, IN_USE_KEY, time))
}

/// Records the reaping of a record that was deleted or expired at `died`.
pub(super) fn note_removal(
    tables: &mut dyn Tables,
    died: WallMs,
    now: WallMs,
) -> Result<(), EngineError> {
    if is_note_due(read(tables, REAPED_KEY)?.map(|(_, at)| at).filter(|at| *at <= now), now) {
        write(tables, REAPED_KEY, now)?;
    }
    let is_later = read(tables, HORIZON_KEY)?.is_none_or(|(_, horizon)| died > horizon);
    if is_later { write(tables, HORIZON_KEY, died) } else { Ok(()) }
}

impl Store {
    /// The last time that the store noted; `None` if it is new, or an earlier release used it last.
    pub(crate) fn in_use(&self) -> Result<Option<WallMs>, StoreError> {
        in_use(&Newest(self.engine.as_ref())).map_err(|_| StoreError::Unavailable)
    }

    /// Notes durably that the store is in use at `now`, unless it has noted a later time.
    pub(crate) async fn note_in_use(&self, now: WallMs) -> Result<(), StoreError> {
        let shared = Arc::clone(&self.shared);
        let noted = self.writer.run(JobOptions::DURABLE, move |tables| {
            shared.write_recovery(tables, |_| {})?;
            let latest = in_use(tables)?.unwrap_or_default().max(now);
            tables.remove(META, SERVED_KEY)?;
            tables.remove(META, SET_BACK_KEY)?;
            write(tables, IN_USE_KEY, latest)
        });
        noted.await
    }

    /// The time from [`Self::note_set_back`], unless [`Self::in_use`] has advanced since.
    pub(crate) fn set_back(&self) -> Result<Option<WallMs>, StoreError> {
        self.time_row(SET_BACK_KEY)
    }

    /// Notes durably that the store is in use at `now`, which is before [`Self::in_use`].
    pub(crate) async fn note_set_back(&self, now: WallMs) -> Result<(), StoreError> {
        self.writer.run(JobOptions::DURABLE, move |tables| write(tables, SET_BACK_KEY, now)).await
    }

    /// Like [`Self::in_use`], but includes the times from [`Self::note_served`].
    pub(crate) fn last_served(&self) -> Result<Option<WallMs>, StoreError> {
        let served = self.time_row(SERVED_KEY)?.unwrap_or_default();
        Ok(self.in_use()?.map(|in_use| in_use.max(served)))
    }

    /// Notes durably that the store serves at `now`, although its age check is incomplete.
    pub(crate) async fn note_served(&self, now: WallMs) -> Result<(), StoreError> {
        let shared = Arc::clone(&self.shared);
        let noted = self.writer.run(JobOptions::DURABLE, move |tables| {
            shared.write_recovery(tables, |_| {})?;
            write(tables, SERVED_KEY, now)
        });
        noted.await
    }

    /// Notes durably that the store serves at `now`, with records from stores that were last used at `in_use`.
    pub(crate) async fn note_inherited_last_use(
        &self,
        in_use: WallMs,
        now: WallMs,
    ) -> Result<(), StoreError> {
        let noted = self.writer.run(JobOptions::DURABLE, move |tables| {
            write(tables, IN_USE_KEY, in_use)?;
            write(tables, SERVED_KEY, now)
        });
        noted.await
    }

    pub(crate) fn pauses(&self) -> Result<Pauses, StoreError> {
        let row = Newest(self.engine.as_ref()).get(META, PAUSES_KEY);
        let row = row.map_err(|_| StoreError::Unavailable)?;
        Ok(row.and_then(|stored| decode_pauses(&stored)).unwrap_or_default())
    }

    /// Replaces [`Self::pauses`] durably.
    pub(crate) async fn note_pauses(&self, pauses: Pauses) -> Result<(), StoreError> {
        if pauses == self.pauses()? {
            return Ok(());
        }
        let row = encode_pauses(&pauses);
        let put = move |tables: &mut dyn Tables| tables.put(META, PAUSES_KEY, row.as_bytes());
        self.writer.run(JobOptions::DURABLE, put).await
    }

    /// The latest deletion or expiry time among the records that the store has reaped.
    pub(crate) fn horizon(&self) -> Result<Option<WallMs>, StoreError> {
        self.time_row(HORIZON_KEY)
    }

    /// The time by which all reaped records had [spread](dynamo_core::repair::reap::spread).
    pub(crate) fn spread_by(&self) -> Result<Option<WallMs>, StoreError> {
        self.time_row(SPREAD_KEY)
    }

    /// Raises [`Self::spread_by`] durably.
    pub(crate) async fn note_spread(&self, told: WallMs) -> Result<(), StoreError> {
        let now = self.shared.clock.wall();
        let stored = self.spread_by()?;
        if stored == Some(raised(stored, told, now)) {
            return Ok(());
        }
        let noted = self.writer.run(JobOptions::DURABLE, move |tables| {
            let stored = read(tables, SPREAD_KEY)?.map(|(_, time)| time);
            write(tables, SPREAD_KEY, raised(stored, told, now))
        });
        noted.await
    }

    /// The approximate time at which the store last reaped a record.
    pub(crate) fn reaped_at(&self) -> Result<Option<WallMs>, StoreError> {
        self.time_row(REAPED_KEY)
    }

    fn time_row(&self, key: &[u8]) -> Result<Option<WallMs>, StoreError> {
        let row = read(&Newest(self.engine.as_ref()), key);
        Ok(row.map_err(|_| StoreError::Unavailable)?.map(|(_, time)| time))
    }

    /// Has the file set aside and replaced by an empty one.
    pub(crate) fn discard_outdated(&self) {
        self.shared.outdated.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::{Incarnation, NodeId};
    use dynamo_core::repair::reap::pauses::Pause;

    use super::super::seal::{Seal, seal_open, write_seal_of};
    use super::*;
    use crate::engine::memory::MemoryEngine;
    use crate::engine::{Commit, Engine};
    use crate::node_file::NodeFile;

    #[test]
    fn the_form_is_the_golden_one() {
        let golden = "1 7 1800000000000 fe65fc80";
        assert_eq!(encode(7, WallMs(1_800_000_000_000)), golden);
        assert_eq!(decode(golden.as_bytes()), Some((7, WallMs(1_800_000_000_000))));
        assert_eq!(decode(golden.replace("18", "19").as_bytes()), None);
    }

    #[test]
    fn the_form_of_the_pauses_is_the_golden_one() {
        let golden = r#"1 {"list":[{"from":5,"until":900000}],"compared":["00000000000000000000000000000007"]} 36be777c"#;
        let mut pauses = Pauses::default();
        pauses.add(Pause { from: WallMs(5), until: WallMs(900_000) }, [NodeId(7)].into());
        assert_eq!(encode_pauses(&pauses), golden);
        assert_eq!(decode_pauses(golden.as_bytes()), Some(pauses));
        assert_eq!(decode_pauses(golden.replace("900", "901").as_bytes()), None);
    }

    #[test]
    fn the_time_in_use_is_unknown_after_an_earlier_release_has_used_the_store() {
        let engine = MemoryEngine::new(2);
        let life = |number| NodeFile { incarnation: Incarnation(number), ..NodeFile::sample() };
        seal_open(&engine, &life(1)).unwrap();
        engine.transact(Commit::Durable, &mut |t| write(t, IN_USE_KEY, WallMs(5))).unwrap();
        seal_open(&engine, &life(2)).unwrap();
        assert_eq!(in_use(&Newest(&engine)), Ok(Some(WallMs(5))));
        write_seal_of(&engine, Seal::new(life(3).store_id, Incarnation(3), true)).unwrap();
        seal_open(&engine, &life(4)).unwrap();
        assert_eq!(in_use(&Newest(&engine)), Ok(None));
    }
}
