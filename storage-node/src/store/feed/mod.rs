//! The indexes of change feeds. [`dynamo_core::replica::feed`] has their rules and their format. Their
//! timers are those of the [expiry index](super::expiries).

mod table;
mod upkeep;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::replica::feed::upkeep::{Duty, indexed_buckets};
use dynamo_core::replica::feed::{Index, IndexError, Moment};
use dynamo_core::requests::feed::message::{FeedPage, FeedRequest};
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::Record;
use service_kit::rng::OsEntropy;
use tokio::sync::Notify;

pub(super) use self::table::Committed;
use self::table::InTransaction;
use super::shared::StoreShared;
use super::{Store, expiries};
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::JobOptions;
use crate::engine::{Engine, Tables};

type Checked<T> = Result<T, IndexError<EngineError>>;

/// What a store keeps in memory of its feeds.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    /// The buckets that may have an index, so that others pay nothing. `None` if that could not be read.
    /// After the start, only the writer thread changes it.
    buckets: ArcSwapOption<BTreeSet<Bucket>>,
    /// See [`Moment::opening`].
    opening: AtomicU64,
    /// Notified when there may be upkeep to do.
    wake: Notify,
}

impl Feeds {
    /// Takes over a file that was just opened. It may have lost its last commits.
    pub(super) fn reload(&self, engine: &dyn Engine) {
        self.opening.store(OsEntropy.next_u64(), Ordering::Release);
        self.buckets.store(indexed_buckets(&Committed(engine)).ok().map(Arc::new));
        self.wake.notify_one();
    }

    pub(super) fn may_have(&self, bucket: &Bucket) -> bool {
        self.buckets.load().as_ref().is_none_or(|buckets| buckets.contains(bucket))
    }

    pub(super) fn are_none(&self) -> bool {
        self.buckets.load().as_ref().is_some_and(|buckets| buckets.is_empty())
    }

    fn opening(&self) -> u64 {
        self.opening.load(Ordering::Acquire)
    }
}

impl StoreShared {
    /// Runs `change` on the index of `bucket`, if it has one.
    pub(super) fn change_feed<T: Default>(
        &self,
        bucket: &Bucket,
        tables: &mut dyn Tables,
        change: impl FnOnce(&mut Index<'_, InTransaction<'_>>, Moment) -> Checked<T>,
    ) -> Result<T, EngineError> {
        if !self.feeds.may_have(bucket) {
            return Ok(T::default());
        }
        let mut index = Index { table: InTransaction(tables), bucket };
        match change(&mut index, Moment { opening: self.feeds.opening(), wall: self.clock.wall() })
        {
            Ok(result) => Ok(result),
            Err(IndexError::Table(error)) => Err(error),
            Err(IndexError::Damaged) => {
                tracing::error!(%bucket, "a row of the feed index is damaged; rebuilding the index");
                index.invalidate().map(|()| T::default())
            }
        }
    }

    /// Notes a changed record in its feed. Call it after [`Self::record_changed`].
    pub(super) fn note_in_feed(
        &self,
        (object, record): (&ObjectKey, &Record),
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        let expiry = self.change_feed(object.bucket(), tables, |index, now| {
            index.on_change((object.key(), record), now)
        })?;
        expiry.map_or(Ok(()), |at| {
            expiries::ensure_timer((object, record), at, self.clock.wall(), tables)
        })
    }

    /// Notes the expiries of a record up to `until` in its feed. Call it after its timer was renewed.
    pub(super) fn note_expiry_in_feed(
        &self,
        (object, record): (&ObjectKey, &Record),
        until: WallMs,
        tables: &mut dyn Tables,
    ) -> Result<(), EngineError> {
        let expiry = self.change_feed(object.bucket(), tables, |index, now| {
            index.on_timer((object.key(), record), until, now)
        })?;
        expiry.map_or(Ok(()), |at| {
            expiries::ensure_timer((object, record), at, self.clock.wall(), tables)
        })
    }
}

impl Store {
    /// Runs `read` on the index of `bucket`. Blocks; not for the async runtime.
    pub(super) fn read_feed<T>(
        &self,
        bucket: &Bucket,
        read: impl FnOnce(&Index<'_, Committed<'_>>) -> Checked<T>,
    ) -> Result<T, StoreError> {
        match read(&Index { table: Committed(self.engine.as_ref()), bucket }) {
            Ok(result) => Ok(result),
            Err(IndexError::Table(error)) => Err(self.read_failed(&error)),
            Err(IndexError::Damaged) => {
                let (shared, bucket) = (Arc::clone(&self.shared), bucket.clone());
                let invalidated = self.writer.run(JobOptions::BUFFERED, move |tables| {
                    shared.change_feed::<()>(&bucket, tables, |_, _| Err(IndexError::Damaged))
                });
                invalidated.wait().and(Err(StoreError::Unavailable))
            }
        }
    }

    /// Reads the rows that a change of `object` will need. That change reports any error. Blocks.
    pub(super) fn preload_feed(&self, object: &ObjectKey) {
        if self.shared.feeds.may_have(object.bucket()) {
            Committed(self.engine.as_ref()).preload(object);
        }
    }

    /// A page of durable rows; `None` if the index is not ready. Blocks; not for the async runtime.
    pub fn feed_page(
        &self,
        request: &FeedRequest,
        duty: &Duty,
    ) -> Result<Option<FeedPage>, StoreError> {
        let opening = self.shared.feeds.opening();
        let page = self.read_feed(&request.bucket, |index| index.page(request, duty))?;
        let Some(page) = page else { return Ok(None) };
        if request
            .after
            .is_none_or(|known| (known.run, known.head) != (page.end.run, page.end.head))
        {
            // This syncs only if writes are buffered.
            self.writer.run(JobOptions::DURABLE, |_| Ok(())).wait()?;
        }
        Ok((self.shared.feeds.opening() == opening).then_some(page))
    }
}
