//! A page that reads records ends early, and the pages together have every key once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::params::Durability;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::record::{Content, Value};
use service_kit::time::{Clock, ManualClock};

use super::page::NamesRange;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::memory::MemoryEngine;
use crate::engine::{Commit, Engine, KeyRange, Look, Rows, TableId, Work};
use crate::limits::NAMES_RECORD_BYTES_MAX;
use crate::store::tables::RECORDS;
use crate::store::tests::{MAIN_TABLES, ME, command, no_home, put, store_on};

const READ_TIME: Duration = Duration::from_millis(10);

/// A volume on which each read of a record takes [`READ_TIME`].
#[derive(Debug)]
struct SlowVolume(MemoryEngine, ManualClock);

impl Engine for SlowVolume {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if table == RECORDS {
            self.1.advance(READ_TIME);
        }
        self.0.get(table, key)
    }

    fn page(
        &self,
        table: TableId,
        range: KeyRange,
        rows: usize,
        bytes: usize,
    ) -> Result<Rows, EngineError> {
        self.0.page(table, range, rows, bytes)
    }

    fn last_rows(&self, table: TableId, range: KeyRange, rows: usize) -> Result<Rows, EngineError> {
        self.0.last_rows(table, range, rows)
    }

    fn snapshot(&self, look: &mut Look<'_>) -> Result<(), EngineError> {
        self.0.snapshot(look)
    }

    fn transact(&self, commit: Commit, work: &mut Work<'_>) -> Result<(), EngineError> {
        self.0.transact(commit, work)
    }

    fn reopen(&self) -> Result<(), EngineError> {
        self.0.reopen()
    }

    fn rows(&self, table: TableId) -> Result<u64, EngineError> {
        self.0.rows(table)
    }

    fn close(&self) {}
}

/// The sizes of the pages of five sessions of `bytes`, if each page has `timeout`.
fn page_sizes(bytes: usize, timeout: Duration) -> Result<Vec<usize>, StoreError> {
    let (clock, manual) = Clock::manual(WallMs(1 << 40));
    let engine = Arc::new(SlowVolume(MemoryEngine::new(MAIN_TABLES.len()), manual));
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = store_on(clock.clone(), engine, dir.path(), Actor::restarted(ME, 0), no_home);
    let keys = ["a", "b", "c", "d", "e"];
    let expires_at = Some(WallMs(1 << 41));
    let value = Value { bytes: vec![0; bytes].into(), expires_at, ..Value::default() };
    for (id, key) in (1..).zip(keys) {
        let action = Content::Value(value.clone()).into();
        put(&store, key, PutCommand { action, ..command(id, "", None) }, Durability::Fsync)
            .unwrap();
    }
    let bucket = "b".parse().unwrap();
    let (mut from, mut sizes, mut listed) = (Vec::new(), Vec::new(), Vec::new());
    loop {
        let range = NamesRange {
            bucket: &bucket,
            from: &from,
            to: None,
            reverse: false,
            now: clock.wall(),
        };
        let found = store.names(&range, 1_000, Some(clock.deadline(timeout)))?;
        sizes.push(found.names.len());
        listed.extend(found.names.into_iter().filter(|name| name.living).map(|name| name.key));
        let Some(end) = found.end else { break };
        from = [end.as_ref(), &[0]].concat();
    }
    assert_eq!(listed, keys);
    Ok(sizes)
}

#[test]
fn a_page_ends_after_half_of_its_time() {
    assert_eq!(page_sizes(1, 100 * READ_TIME), Ok(vec![5]));
    assert_eq!(page_sizes(1, 4 * READ_TIME), Ok(vec![2, 2, 1]));
    assert_eq!(page_sizes(1, READ_TIME), Ok(vec![1, 1, 1, 1, 1, 0]));
    assert_eq!(page_sizes(1, Duration::ZERO), Err(StoreError::Expired));
}

#[test]
fn a_page_ends_when_it_has_read_enough_bytes() {
    assert_eq!(page_sizes(NAMES_RECORD_BYTES_MAX / 4, 100 * READ_TIME), Ok(vec![4, 1]));
}
