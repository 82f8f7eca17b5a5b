//! The questions that the cache answers about one object.

use std::time::Duration;

use super::queue::Found;
use super::{AppliedPut, DedupCache, LAPSED, MEMORY, NO_VERSION, QUEUE_LEAD};
use crate::id::{KeyHash, PutId};
use crate::limits::{DUPLICATE_SPAN_MAX, FORWARDED_IDS_MAX};
use crate::time::Mono;
use crate::versions::clock::dvv::Dvv;
use crate::versions::record::{Record, Sibling};

/// The remembered puts of one object; none by default.
#[derive(Debug, Clone, Copy, Default)]
pub struct PutsOf<'m> {
    memory: Option<&'m DedupCache>,
    key: KeyHash,
}

impl<'m> PutsOf<'m> {
    pub(super) fn new(memory: &'m DedupCache, key: KeyHash) -> Self {
        Self { memory: Some(memory), key }
    }

    /// The entries of a put, or of all puts, each with the time since its write. Those that arrived last
    /// come first.
    fn entries(&self, put: Option<PutId>) -> impl Iterator<Item = (Found, Duration)> + '_ {
        self.memory.into_iter().flat_map(move |memory| {
            memory.find(memory.search(self.key, put)).map(|found| (found, memory.age_of(&found)))
        })
    }

    /// True if no put of the object is remembered.
    pub fn is_empty(&self) -> bool {
        self.entries(None).next().is_none()
    }

    /// The versions of this put that an attempt would repeat now: those of the last ten minutes. They are
    /// in dot order, which is the same at every replica.
    pub fn versions(&self, put: PutId) -> impl Iterator<Item = AppliedPut> + '_ {
        let recent = self.entries(Some(put)).filter(|(_, age)| *age <= MEMORY);
        in_dot_order(recent)
    }

    /// The other versions with the put id of `sibling` that were written within
    /// [`DUPLICATE_SPAN_MAX`] of it, however long ago that was. They are in dot order.
    pub fn duplicates_of(&self, sibling: &Sibling) -> impl Iterator<Item = AppliedPut> + use<> {
        let own_age = |memory: &DedupCache| {
            let own = memory.entry(self.key, sibling.put_id, sibling.dot);
            own.map_or_else(|| memory.wall().since(sibling.stamp.wall()), |own| memory.age_of(&own))
        };
        let is_near = |age: Duration| {
            self.memory.is_some_and(|memory| own_age(memory).abs_diff(age) <= DUPLICATE_SPAN_MAX)
        };
        let all = self.entries(Some(sibling.put_id));
        in_dot_order(all.filter(|(found, age)| found.applied.dot != sibling.dot && is_near(*age)))
    }

    /// The version of this put that counts for an object with the clock `known`: one that the clock
    /// covers, or else any.
    pub fn get(&self, put: PutId, known: &Dvv) -> Option<AppliedPut> {
        self.versions(put).reduce(|one, next| if one.is_within(known) { one } else { next })
    }

    /// True if the replica first received a version of `record` less than `age` ago. Stamps do not
    /// count, as they come from the clocks of other nodes. A version that is not remembered is old.
    pub fn is_recent(&self, record: &Record, now: Mono, age: Duration) -> bool {
        let Some(memory) = self.memory else { return false };
        let mut entries = record.siblings().filter_map(|version| {
            let mut ids = [version.put_id, LAPSED].into_iter();
            ids.find_map(|put| memory.entry(self.key, put, version.dot))
        });
        entries.any(|found| now.plus(QUEUE_LEAD).since(found.arrival) < age)
    }

    /// The versions that the replica first received at most `age` ago.
    pub fn received(&self, age: Duration) -> impl Iterator<Item = AppliedPut> + '_ {
        let now = self.memory.map_or(Mono(0), |memory| memory.now);
        let recent = self.entries(None).filter(move |(found, _)| now.since(found.arrival) <= age);
        recent.map(|(found, _)| found.applied)
    }

    /// The entries that another replica can use. It would take one without a stamp for a new write.
    fn passed_on(&self) -> impl Iterator<Item = Found> + '_ {
        let retention = self.memory.map_or(MEMORY, DedupCache::retention);
        let is_useful = move |(found, age): &(Found, Duration)| {
            found.put != LAPSED && *age <= if found.applied.is_dated() { retention } else { MEMORY }
        };
        self.entries(None).filter(is_useful).map(|(found, _)| found)
    }

    /// Of the last [`FORWARDED_IDS_MAX`] puts, those that arrived at most `age` ago. Also the deletes
    /// that found nothing, which had no record to be sent with.
    pub fn unsent(&self, age: Duration, now: Mono) -> Vec<(PutId, AppliedPut)> {
        let is_new = |found: &Found| now.plus(QUEUE_LEAD).since(found.arrival) <= age;
        self.passed_on()
            .take(FORWARDED_IDS_MAX)
            .filter(|it| it.applied.dot == NO_VERSION || is_new(it))
            .map(|it| (it.put, it.applied))
            .collect()
    }

    /// Of the last [`FORWARDED_IDS_MAX`] versions, those that make another void. A new write takes them along,
    /// because its coordinator may have dropped a void version that outranks it at other replicas.
    pub(crate) fn lower_attempts(&self) -> Vec<(PutId, AppliedPut)> {
        if self.memory.is_some_and(|memory| memory.may_have_repeats(self.key)) {
            return self.find_lower_attempts();
        }
        debug_assert_eq!(self.find_lower_attempts(), []);
        Vec::new()
    }

    fn find_lower_attempts(&self) -> Vec<(PutId, AppliedPut)> {
        let dated = self.passed_on().take(FORWARDED_IDS_MAX).filter(|it| it.applied.is_dated());
        let mut all: Vec<_> = dated.map(|found| (found.put, found.applied)).collect();
        all.sort_unstable_by_key(|(put, applied)| (*put, applied.stamp));
        let attempts = all.chunk_by(|one, next| one.0 == next.0);
        let ends = attempts.filter_map(|of_put| of_put.first().zip(of_put.last()));
        ends.filter(|(low, high)| low.1.stamp != high.1.stamp).map(|(low, _)| *low).collect()
    }

    /// All puts that are hidden in `record`, the latest first.
    pub fn hidden_in<'a>(
        &'a self,
        record: &'a Record,
    ) -> impl Iterator<Item = (PutId, AppliedPut)> + 'a {
        let ids = self.passed_on().map(|found| (found.put, found.applied));
        ids.filter(|(put, applied)| applied.is_hidden_in(*put, record))
    }

    /// The last [`FORWARDED_IDS_MAX`] cached puts that are hidden in a record. They are sent with a
    /// hint, a repair or a partition, because the receiver does not know that they were applied.
    pub fn superseded(&self, record: &Record) -> Vec<(PutId, AppliedPut)> {
        self.hidden_in(record).take(FORWARDED_IDS_MAX).collect()
    }
}

fn in_dot_order(
    entries: impl Iterator<Item = (Found, Duration)>,
) -> std::vec::IntoIter<AppliedPut> {
    let mut versions: Vec<_> = entries.map(|(found, _)| found.applied).collect();
    versions.sort_unstable_by_key(|applied| applied.dot);
    versions.into_iter()
}
