//! The engine's table `feed`, as the core uses it.

use std::ops::Bound::Excluded;

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::replica::feed::{Index, Table, TableMut};

use crate::engine::error::EngineError;
use crate::engine::{Engine, Rows, Tables};
use crate::limits::SCAN_BYTES_MAX;
use crate::store::tables::FEED;

pub(in crate::store) struct Committed<'a>(pub(in crate::store) &'a dyn Engine);

pub(in crate::store) struct InTransaction<'a>(pub(super) &'a mut dyn Tables);

impl Committed<'_> {
    pub(in crate::store) fn preload(self, object: &ObjectKey) {
        Index { table: self, bucket: object.bucket() }.preload(object.key()).ok();
    }
}

impl Table for Committed<'_> {
    type Error = EngineError;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(FEED, key)
    }

    fn range(&self, after: Vec<u8>, before: Vec<u8>, rows: usize) -> Result<Rows, EngineError> {
        self.0.page(FEED, (Excluded(after), Excluded(before)), rows, SCAN_BYTES_MAX)
    }
}

impl Table for InTransaction<'_> {
    type Error = EngineError;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(FEED, key)
    }

    fn range(&self, after: Vec<u8>, before: Vec<u8>, rows: usize) -> Result<Rows, EngineError> {
        self.0.page(FEED, (Excluded(after), Excluded(before)), rows, SCAN_BYTES_MAX)
    }
}

impl TableMut for InTransaction<'_> {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.0.put(FEED, key, value)
    }

    fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.0.insert(FEED, key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), EngineError> {
        self.0.remove(FEED, key)
    }
}
