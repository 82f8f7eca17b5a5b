//! A replica's index for the [feed](crate::requests::feed) of a bucket: its keys, numbered in the order
//! of their last change. The store provides an ordered [`Table`].
//!
//! Invariants:
//! - A record has one row. A put or merge that changes the record moves its row to the next number, in
//!   the same commit. So does an expiry, once all hosts see it.
//! - A partition counts for polls only after a *walk* has moved all its rows. That follows when the feed
//!   is enabled, the partition becomes held, or the number of owners falls: earlier reads may have
//!   missed what only this replica has. Another reconciliation changes what reads show, so it starts one too.
//! - Numbers may be given out again after a crash or a restore, but only in another *run*. One begins with
//!   the first change after the file is opened.
//! - A dead record stays until its last row is older than any valid cursor.
//!
//! | module | subject |
//! |---|---|
//! | `form` | the rows |
//! | `page` | the rows after a position |
//! | [`upkeep`] | creating, walking and clearing an index |

mod form;
mod page;
pub mod upkeep;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::form::{Change, Entry, Form, Head, Runs, Walks};
use crate::key::{Bucket, ObjectKey};
use crate::limits::FEED_RUNS_MAX;
use crate::requests::feed::message::{INDEX_BITS, Layout};
use crate::time::WallMs;
use crate::versions::apply::shed::SHED_DELAY;
use crate::versions::crdt::visible::expiries;
use crate::versions::record::Record;

/// The rows of all feeds of a store. Commits may come between two calls.
pub trait Table {
    type Error;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Self::Error>;

    /// Up to `rows` of the first rows after `after` and before `before`, and at least one if any exists.
    fn range(
        &self,
        after: Vec<u8>,
        before: Vec<u8>,
        rows: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, Self::Error>;
}

/// The same inside the transaction that changes the records.
pub trait TableMut: Table {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Self::Error>;

    /// As [`Self::put`], for a key that has no row.
    fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<(), Self::Error> {
        self.put(key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), Self::Error>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexError<E> {
    Table(E),
    /// The store must call [`Index::invalidate`]. In a transaction, it must do so before the commit.
    Damaged,
}

impl<E> From<E> for IndexError<E> {
    fn from(error: E) -> Self {
        Self::Table(error)
    }
}

pub type IndexResult<V, T> = Result<V, IndexError<<T as Table>::Error>>;

/// When an index changes.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    /// A random number that is drawn whenever the file is opened.
    pub opening: u64,
    pub wall: WallMs,
}

impl Moment {
    fn begin_run(self, number: u64) -> Head {
        let run = xxh3_64_with_seed(&self.wall.0.to_be_bytes(), self.opening);
        Head { opening: self.opening, run, number }
    }
}

/// The index of one bucket. Changes of records do nothing to one that does not exist.
#[derive(Debug)]
pub struct Index<'b, T> {
    pub table: T,
    pub bucket: &'b Bucket,
}

/// The first expiry in `record` that a read may not see yet, if it follows a row of the time `noted`.
fn next_expiry(record: &Record, noted: WallMs) -> Option<WallMs> {
    expiries(record).filter(|at| at.plus(SHED_DELAY) > noted).min()
}

impl<T: Table> Index<'_, T> {
    fn load<F: Form>(&self, suffix: &[u8]) -> IndexResult<Option<F>, T> {
        let key = F::key(self.bucket, suffix);
        let value = self.table.get(&key)?;
        value.map(|value| F::decode(&key, &value).ok_or(IndexError::Damaged)).transpose()
    }

    /// `None` if the index does not exist.
    fn walks(&self) -> IndexResult<Option<Walks>, T> {
        self.load::<Head>(&[])?.map_or(Ok(None), |_| self.load(&[]))
    }

    /// Reads the rows that a change of `key` will need, so that they are in memory then.
    pub fn preload(&self, key: &[u8]) -> IndexResult<(), T> {
        let Some(Entry { number, .. }) = self.load(key)? else { return Ok(()) };
        self.load::<Change>(&number.to_be_bytes()).map(drop)
    }

    /// The next expiry in the stored `record` that has not moved its row. The store needs a timer for it.
    pub fn pending_expiry(&self, key: &[u8], record: &Record) -> IndexResult<Option<WallMs>, T> {
        Ok(self.load(key)?.and_then(|Entry { at, .. }| next_expiry(record, at)))
    }

    /// True if the stored `record` must not be removed yet, because a consumer may need to learn that it
    /// is dead.
    pub fn retains(
        &self,
        layout: Layout,
        (object, record): (&ObjectKey, &Record),
        now: WallMs,
    ) -> IndexResult<bool, T> {
        let is_walked = self.walks()?.filter(|walks| walks.are_for(layout)).is_some_and(
            |Walks { walked, .. }| walked.contains(walked.partitions().of(object.position())),
        );
        let is_recent = |Entry { at, .. }| {
            now.since(at) <= layout.feed.retention() || next_expiry(record, at).is_some()
        };
        Ok(!is_walked || self.load(object.key())?.is_some_and(is_recent))
    }
}

impl<T: TableMut> Index<'_, T> {
    fn save<F: Form>(&mut self, suffix: &[u8], row: &F) -> IndexResult<(), T> {
        let key = F::key(self.bucket, suffix);
        Ok(self.table.put(&key, row.encode(&key).as_slice())?)
    }

    fn erase<F: Form>(&mut self, suffix: &[u8]) -> IndexResult<(), T> {
        Ok(self.table.remove(&F::key(self.bucket, suffix))?)
    }

    /// Makes all rows void. The [`upkeep`] then clears them, and builds the index again if it is wanted.
    pub fn invalidate(&mut self) -> Result<(), T::Error> {
        self.table.remove(&Head::key(self.bucket, &[]))
    }

    /// Moves the row of a record that was changed, or that a walk has reached. Returns the expiry for
    /// which the store must call [`Self::on_timer`].
    pub fn on_change(
        &mut self,
        (key, record): (&Bytes, &Record),
        now: Moment,
    ) -> IndexResult<Option<WallMs>, T> {
        let Some(number) = self.next_number(now)? else { return Ok(None) };
        let before = self.load::<Entry>(key)?;
        self.save(key, &Entry { number, at: now.wall })?;
        if let Some(before) = before {
            self.erase::<Change>(&before.number.to_be_bytes())?;
        }
        let row = Change::key(self.bucket, &number.to_be_bytes());
        self.table
            .insert(&row, Change { at: now.wall, key: key.clone() }.encode(&row).as_slice())?;
        Ok(next_expiry(record, now.wall))
    }

    /// Moves the row of a record in which something has expired by `until`, which is a
    /// [shed horizon](crate::versions::apply::shed::shed_horizon). Returns the next expiry, as
    /// [`Self::on_change`].
    pub fn on_timer(
        &mut self,
        (key, record): (&Bytes, &Record),
        until: WallMs,
        now: Moment,
    ) -> IndexResult<Option<WallMs>, T> {
        match self.pending_expiry(key, record)? {
            Some(expiry) if expiry <= until => {
                let wall = now.wall.max(until.plus(SHED_DELAY));
                self.on_change((key, record), Moment { wall, ..now })
            }
            later => Ok(later),
        }
    }

    /// Removes the row of a record that is removed.
    pub fn on_removal(&mut self, key: &[u8]) -> IndexResult<(), T> {
        let Some(Entry { number, .. }) = self.load(key)? else { return Ok(()) };
        self.erase::<Entry>(key)?;
        self.erase::<Change>(&number.to_be_bytes())
    }

    fn next_number(&mut self, now: Moment) -> IndexResult<Option<u64>, T> {
        let Some(mut head) = self.load::<Head>(&[])? else { return Ok(None) };
        if head.opening != now.opening {
            let mut runs: Runs = self.load(&[])?.unwrap_or_default();
            runs.0.insert(0, (head.run, head.number));
            runs.0.truncate(FEED_RUNS_MAX);
            self.save(&[], &runs)?;
            let next = now.begin_run(head.number);
            head = Head { run: head.run & INDEX_BITS | next.run & !INDEX_BITS, ..next };
        }
        head.number += 1;
        self.save(&[], &head).map(|()| Some(head.number))
    }
}
