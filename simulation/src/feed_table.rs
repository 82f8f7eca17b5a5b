//! The feed indexes of one store in memory, for both simulators and the tests of the core.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Bound::Excluded;

use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::replica::feed::upkeep::Step;
use dynamo_core::replica::feed::{Index, Moment, Table, TableMut};
use dynamo_core::versions::record::Record;

/// Keys of one step of a walk; few, so that other events come in between.
const WALK_KEYS: usize = 4;

/// For the results of an index: the simulators damage no rows.
pub const INTACT: &str = "the feed index is intact";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedTable(pub BTreeMap<Vec<u8>, Bytes>);

impl FeedTable {
    pub fn of<'a>(&'a self, bucket: &'a Bucket) -> Index<'a, &'a Self> {
        Index { table: self, bucket }
    }

    pub fn of_mut<'a>(&'a mut self, bucket: &'a Bucket) -> Index<'a, &'a mut Self> {
        Index { table: self, bucket }
    }

    /// Takes a step of the upkeep in a store with these `records`.
    pub fn take_step(
        &mut self,
        bucket: &Bucket,
        step: Step,
        mut records: Vec<(&ObjectKey, &Record)>,
        now: Moment,
    ) {
        let mut index = self.of_mut(bucket);
        let update = match step {
            Step::Update(update) => update,
            Step::Walk(walk) => {
                records
                    .retain(|(object, _)| object.bucket() == bucket && object.key() > walk.after());
                records.sort_by_key(|(object, _)| object.key());
                records.truncate(WALK_KEYS);
                for (object, record) in records.iter().filter(|(object, _)| walk.includes(object)) {
                    index.on_change((object.key(), record), now).expect(INTACT);
                }
                walk.until(records.last().map(|(object, _)| object.key().clone()))
            }
        };
        index.apply(update, now).expect(INTACT);
    }
}

type Rows = Result<Vec<(Bytes, Bytes)>, Infallible>;

impl Table for &FeedTable {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Infallible> {
        Ok(self.0.get(key).cloned())
    }

    fn range(&self, after: Vec<u8>, before: Vec<u8>, rows: usize) -> Rows {
        let found = self.0.range((Excluded(after), Excluded(before))).take(rows);
        Ok(found.map(|(key, value)| (key.clone().into(), value.clone())).collect())
    }
}

impl Table for &mut FeedTable {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Infallible> {
        (&**self).get(key)
    }

    fn range(&self, after: Vec<u8>, before: Vec<u8>, rows: usize) -> Rows {
        (&**self).range(after, before, rows)
    }
}

impl TableMut for &mut FeedTable {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Infallible> {
        self.0.insert(key.to_vec(), Bytes::copy_from_slice(value));
        Ok(())
    }

    fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), Infallible> {
        assert!(!self.0.contains_key(key), "a number is given out twice");
        self.put(key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), Infallible> {
        self.0.remove(key);
        Ok(())
    }
}
