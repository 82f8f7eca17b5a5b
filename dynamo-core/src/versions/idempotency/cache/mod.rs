//! A replica's cache of recent puts. It ensures that a put is applied once even if its attempts
//! reach several coordinators (paper section 5 omits its "retry states").
//!
//! A record names only the puts of its siblings. A superseded version is known by its dot alone,
//! and a late attempt of its put has no dot yet. Without a memory its coordinator would mint a
//! second dot, and the superseded value would be back. So a replica remembers the put of every
//! version that it has minted or been sent. If an earlier attempt may have been applied, the
//! coordinator's read asks the other replicas whether they remember it ([`crate::requests::write`]).
//!
//! Every dot of a put is cached, in whatever order they arrive. A client supersedes the version
//! that it received, which may be any of them.
//!
//! The cache survives a restart through its journal ([`DedupCache::take_journal`]).
//!
//! The cache has a limit in bytes. At the limit it forgets the oldest versions early, and
//! [`DedupCache::window`] says how early. Repairs and partition transfers bring versions that were
//! written long ago, at any rate. These have a queue of their own, so they evict no recent write.
//!
//! Not here: the consequences for a record ([`crate::versions::apply::put`],
//! [`crate::versions::idempotency::duplicate`]).

mod chunk;
mod index;
mod queue;

use std::time::Duration;

use self::index::Search;
use self::queue::{Found, Queue};
use crate::entropy::Entropy;
use crate::id::{ActorId, KeyHash, NodeId, PutId};
use crate::limits::{
    DEDUP_BYTES_DEFAULT, DEDUP_JOURNAL_PENDING_MAX, DEDUP_PART_FOR_OLD, FORWARDED_IDS_MAX,
    PUT_ID_MEMORY_S,
};
use crate::time::{Mono, WallMs};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::stored::{fingerprint, is_crdt};
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Content, Record};

const MEMORY: Duration = Duration::from_secs(PUT_ID_MEMORY_S);

/// Replaces the put id of a CRDT that was old when it arrived. A client may have used that id for a
/// new change since, which must count.
const LAPSED: PutId = PutId(u128::MAX);

/// Stands for the dot of a write that made no version. No clock covers it, and it sorts after
/// every real dot.
pub(crate) const NO_VERSION: Dot =
    Dot { actor: ActorId { node: NodeId(u128::MAX), epoch: 0 }, counter: 1 };

/// One version of a put that was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedPut {
    pub dot: Dot,
    pub content: Fingerprint,
}

impl AppliedPut {
    /// The outcome of a delete that found nothing ([`crate::versions::apply::blind_delete`]).
    pub fn nothing_to_delete() -> Self {
        Self { dot: NO_VERSION, content: fingerprint(&Content::Tombstone) }
    }

    /// True if a record with this clock reflects the put.
    pub fn is_within(&self, clock: &Dvv) -> bool {
        self.dot == NO_VERSION || clock.covers(&self.dot)
    }

    /// True if `record` reflects the put `id` without naming it: the put was superseded, or is a
    /// touch, or a delete that found nothing.
    pub fn is_hidden_in(&self, id: PutId, record: &Record) -> bool {
        self.is_within(record.clock()) && record.sibling(&self.dot).is_none_or(|it| it.put_id != id)
    }
}

/// A version of a recent write that the cache has gained or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalEntry {
    pub key: KeyHash,
    pub put: PutId,
    pub applied: AppliedPut,
    pub is_removed: bool,
}

/// The time in the queues. It is ahead, so that it can express arrivals before this process began.
fn queue_time(now: Mono) -> Mono {
    now.plus(MEMORY)
}

/// The versions of the puts of the last [`PUT_ID_MEMORY_S`] seconds, within a limit of bytes. The
/// oldest are forgotten first.
#[derive(Debug)]
pub struct DedupCache {
    /// Versions of recent writes.
    recent: Queue,
    /// Versions that were older than [`PUT_ID_MEMORY_S`] when they arrived.
    old: Queue,
    seed: u64,
    journal: Option<Vec<JournalEntry>>,
}

impl Default for DedupCache {
    /// An empty cache with a fixed seed, for tests and simulations.
    fn default() -> Self {
        let mut cache =
            Self { recent: Queue::default(), old: Queue::default(), seed: 0, journal: None };
        cache.set_bytes_max(DEDUP_BYTES_DEFAULT);
        cache
    }
}

impl DedupCache {
    /// An empty cache with the limit [`DEDUP_BYTES_DEFAULT`]. Its hashes get a random seed, because
    /// clients choose keys and put ids.
    pub fn new(entropy: &mut impl Entropy) -> Self {
        Self { seed: entropy.next_u64(), ..Self::default() }
    }

    /// Sets the limit of [`Self::bytes`], at least [`crate::limits::DEDUP_BYTES_MIN`].
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        let for_old = bytes_max / DEDUP_PART_FOR_OLD;
        self.old.set_bytes_max(for_old);
        self.recent.set_bytes_max(bytes_max - for_old);
    }

    /// Forgets everything. The limit stays.
    pub fn clear(&mut self) {
        self.recent.clear();
        self.old.clear();
    }

    /// The bytes that the cache has allocated.
    pub fn bytes(&self) -> usize {
        self.recent.bytes() + self.old.bytes()
    }

    /// The age up to which no write was forgotten: [`PUT_ID_MEMORY_S`], or less if the cache has
    /// reached its limit within that time.
    pub fn window(&self, now: Mono) -> Duration {
        self.recent.evicted().map_or(MEMORY, |at| queue_time(now).since(at).min(MEMORY))
    }

    /// Forgets the versions that are too old, and frees their memory. Call it before each use: on a
    /// quiet node no new version pushes them out.
    pub fn expire(&mut self, now: Mono) {
        self.recent.expire(queue_time(now), MEMORY);
        self.old.expire(queue_time(now), MEMORY);
    }

    /// The changes since the last call. None are recorded before the first.
    pub fn take_journal(&mut self) -> Vec<JournalEntry> {
        self.journal.replace(Vec::new()).unwrap_or_default()
    }

    /// Repeats a change that an earlier process made `age` ago.
    pub fn restore(&mut self, entry: JournalEntry, age: Duration, now: Mono) {
        let JournalEntry { key, put, applied, is_removed } = entry;
        match MEMORY.checked_sub(age) {
            Some(_) if is_removed => self.remove(put, key, applied.dot),
            Some(left) => self.insert_at(put, key, applied, now.plus(left)),
            None => {}
        }
    }

    fn note(&mut self, key: KeyHash, put: PutId, applied: AppliedPut, is_removed: bool) {
        if let Some(all) = self.journal.as_mut().filter(|all| all.len() < DEDUP_JOURNAL_PENDING_MAX)
        {
            all.push(JournalEntry { key, put, applied, is_removed });
        }
    }

    /// The remembered puts of one object.
    pub fn of(&self, key: KeyHash) -> PutsOf<'_> {
        PutsOf { memory: Some(self), key }
    }

    /// Remembers a version of a put, and forgets versions that are too old or exceed the limit.
    pub fn insert(&mut self, put: PutId, key: KeyHash, applied: AppliedPut, now: Mono) {
        self.insert_at(put, key, applied, queue_time(now));
    }

    fn insert_at(&mut self, put: PutId, key: KeyHash, applied: AppliedPut, at: Mono) {
        let search = self.search(key, Some(put));
        if let Some(alias) = applied.content.alias() {
            // The version may be known from a stored CRDT, which has only the exact fingerprint.
            let known =
                AppliedPut { content: Fingerprint::exact(applied.content.exact), ..applied };
            self.recent.add_alias(search, known, alias);
            self.old.add_alias(search, known, alias);
        }
        if !self.has(search, applied.dot) {
            self.recent.expire(at, MEMORY);
            self.recent.push(search, put, applied, at);
            self.note(key, put, applied, false);
        }
    }

    /// Caches the puts of all siblings in a record from another replica, and the superseded puts
    /// that it reported ([`PutsOf::superseded`]). `wall` distinguishes recent writes from old ones.
    pub fn learn_at(
        &mut self,
        key: KeyHash,
        record: &Record,
        forwarded_ids: &[(PutId, AppliedPut)],
        now: Mono,
        wall: WallMs,
    ) {
        for (put, applied) in forwarded_ids {
            self.insert(*put, key, *applied, now);
        }
        for sibling in record.siblings() {
            let is_old = wall.since(sibling.stamp.wall()) > MEMORY;
            let put = if is_old && is_crdt(sibling) { LAPSED } else { sibling.put_id };
            let search = self.search(key, Some(put));
            if self.has(search, sibling.dot) {
                continue;
            }
            let queue = if is_old { &mut self.old } else { &mut self.recent };
            let applied = AppliedPut { dot: sibling.dot, content: fingerprint(&sibling.content) };
            queue.expire(queue_time(now), MEMORY);
            queue.push(search, put, applied, queue_time(now));
            if !is_old {
                self.note(key, put, applied, false);
            }
        }
    }

    /// Like [`Self::learn_at`], with every sibling taken for a recent write.
    pub fn learn(
        &mut self,
        key: KeyHash,
        record: &Record,
        forwarded_ids: &[(PutId, AppliedPut)],
        now: Mono,
    ) {
        self.learn_at(key, record, forwarded_ids, now, WallMs(0));
    }

    /// All remembered puts.
    pub fn puts(&self) -> impl Iterator<Item = PutId> + '_ {
        self.old.puts().chain(self.recent.puts())
    }

    /// Forgets a version whose commit failed.
    pub fn remove(&mut self, put: PutId, key: KeyHash, dot: Dot) {
        self.note(key, put, AppliedPut { dot, content: Fingerprint::exact(0) }, true);
        let search = self.search(key, Some(put));
        self.recent.remove(search, |applied| applied.dot == dot);
        self.old.remove(search, |applied| applied.dot == dot);
    }

    /// Forgets all puts of an object whose record is gone.
    pub fn forget(&mut self, key: KeyHash) {
        let search = self.search(key, None);
        self.recent.remove(search, |_| true);
        self.old.remove(search, |_| true);
    }

    fn search(&self, key: KeyHash, put: Option<PutId>) -> Search {
        Search::new(self.seed, key, put)
    }

    fn find(&self, search: Search) -> impl Iterator<Item = Found> + '_ {
        self.recent.find(search).chain(self.old.find(search))
    }

    fn has(&self, search: Search, dot: Dot) -> bool {
        self.find(search).any(|found| found.applied.dot == dot)
    }

    /// The time at which the replica first received a version.
    fn arrival(&self, key: KeyHash, put: PutId, dot: Dot) -> Option<Mono> {
        let search = self.search(key, Some(put));
        [&self.recent, &self.old].into_iter().find_map(|queue| {
            queue.arrival(queue.find(search).find(|found| found.applied.dot == dot)?.number)
        })
    }

    /// The versions of a put in dot order, which is the same at every replica.
    fn of_put(&self, key: KeyHash, put: PutId) -> Vec<AppliedPut> {
        let found = self.find(self.search(key, Some(put)));
        let mut versions: Vec<_> = found.map(|found| found.applied).collect();
        versions.sort_unstable_by_key(|applied| applied.dot);
        versions
    }
}

/// The remembered puts of one object; none by default.
#[derive(Debug, Clone, Copy, Default)]
pub struct PutsOf<'m> {
    memory: Option<&'m DedupCache>,
    key: KeyHash,
}

impl PutsOf<'_> {
    /// The versions of this put that are remembered.
    pub fn versions(&self, put: PutId) -> impl Iterator<Item = AppliedPut> + '_ {
        self.memory.into_iter().flat_map(move |memory| memory.of_put(self.key, put))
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
        let mut arrivals = record.siblings().filter_map(|version| {
            [version.put_id, LAPSED]
                .into_iter()
                .find_map(|put| memory.arrival(self.key, put, version.dot))
        });
        arrivals.any(|at| queue_time(now).since(at) < age)
    }

    /// Of the last [`FORWARDED_IDS_MAX`] puts, those that arrived at most `age` ago. Also the deletes
    /// that found nothing, which had no record to be sent with.
    pub fn unsent(&self, age: Duration, now: Mono) -> Vec<(PutId, AppliedPut)> {
        let Some(memory) = self.memory else { return Vec::new() };
        let now = queue_time(now);
        let is_new = |number| memory.recent.arrival(number).is_some_and(|at| now.since(at) <= age);
        let newest = memory.recent.find(memory.search(self.key, None)).take(FORWARDED_IDS_MAX);
        newest
            .filter(|it| it.applied.dot == NO_VERSION || is_new(it.number))
            .map(|it| (it.put, it.applied))
            .collect()
    }

    /// The last [`FORWARDED_IDS_MAX`] cached puts that are hidden in a record. They are sent with a
    /// hint, a repair or a partition, because the receiver does not know that they were applied.
    pub fn superseded(&self, record: &Record) -> Vec<(PutId, AppliedPut)> {
        let Some(memory) = self.memory else { return Vec::new() };
        memory
            .find(memory.search(self.key, None))
            .map(|found| (found.put, found.applied))
            .filter(|(put, applied)| *put != LAPSED && applied.is_hidden_in(*put, record))
            .take(FORWARDED_IDS_MAX)
            .collect()
    }
}
