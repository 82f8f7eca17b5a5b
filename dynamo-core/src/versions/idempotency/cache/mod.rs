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
//! Invariants:
//! - Whoever stores a put, or a write that has [read it](crate::versions::clock::names), stores its id in the same
//!   commit ([`DedupCache::unsaved`]).
//! - A replica keeps an id until the end of its ten minutes has settled ([`DedupCache::follow`]), so
//!   every other attempt has arrived. If it gives up the key earlier, it
//!   [hands the id over](super::hand_over).
//! - An id counts only for attempts within ten minutes of its write, however long it is kept and however
//!   often it is passed on. After that, a client may use it for a new write.
//!
//! The age of a write is read from its stamp once, when it arrives. From then on the monotonic clock
//! counts, so a stamp that is far ahead does not keep an id young.
//!
//! The cache has a limit in bytes. At the limit it forgets the oldest versions early, and
//! [`DedupCache::window`] says how early. Repairs and partition transfers bring versions that were
//! written long ago, at any rate. These have a queue of their own, so they evict no recent write.
//!
//! Not here: the consequences for a record ([`crate::versions::apply::put`],
//! [`crate::versions::idempotency::duplicate`]).

mod chunk;
mod index;
mod puts_of;
mod queue;

use std::collections::BTreeMap;
use std::time::Duration;

use self::index::Search;
pub use self::puts_of::PutsOf;
use self::queue::{Found, Queue};
use crate::entropy::Entropy;
use crate::id::{ActorId, KeyHash, NodeId, PutId};
use crate::limits::{DEDUP_BYTES_DEFAULT, DEDUP_PART_FOR_OLD, DEDUP_UNSAVED_MAX, PUT_ID_MEMORY_S};
use crate::time::{Mono, WallMs};
use crate::versions::claims::Success;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::names::NamedPut;
use crate::versions::crdt::stored::{fingerprint, is_crdt};
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Content, Record, Sibling};

const MEMORY: Duration = Duration::from_secs(PUT_ID_MEMORY_S);

/// The lead of the time in the queues, so that it can express arrivals before this process began.
const QUEUE_LEAD: Duration = Duration::from_secs(u32::MAX as u64);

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
    /// The stamp of the version; for a touch, its time. It is the default if the write made no version,
    /// or one without a provenance. A rank that has
    /// relied on fallbacks is left out too, because it must make no other attempt void.
    pub stamp: Hlc,
}

impl AppliedPut {
    /// A version without a stamp.
    pub fn undated(dot: Dot, content: Fingerprint) -> Self {
        Self { dot, content, stamp: Hlc::default() }
    }

    /// The version `sibling`, which a write with the fingerprint `content` has made.
    pub fn of(sibling: &Sibling, content: Fingerprint) -> Self {
        Self { dot: sibling.dot, content, stamp: sibling.known_stamp() }
    }

    fn is_dated(&self) -> bool {
        self.stamp != Hlc::default()
    }

    /// The outcome of a delete that found nothing ([`crate::versions::apply::blind_delete`]).
    pub fn nothing_to_delete() -> Self {
        Self::undated(NO_VERSION, fingerprint(&Content::Tombstone))
    }

    /// Its stamp, if it has the content of `version`, whose put it is. Then it is another attempt.
    pub(crate) fn stamp_as_attempt_of(self, version: &Sibling) -> Option<Hlc> {
        self.content.matches(fingerprint(&version.content)).then_some(self.stamp)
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

/// A version that the cache has gained or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheChange {
    pub key: KeyHash,
    pub put: PutId,
    pub applied: AppliedPut,
    /// Seconds from the write to this change.
    pub age_s: u32,
    pub is_removed: bool,
}

impl CacheChange {
    fn gain(key: KeyHash, put: PutId, applied: AppliedPut, age: Duration) -> Self {
        let age_s = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
        Self { key, put, applied, age_s, is_removed: false }
    }

    fn age(&self) -> Duration {
        Duration::from_secs(self.age_s.into())
    }
}

/// The versions of recent puts, within a limit of bytes. The oldest are forgotten first.
#[derive(Debug)]
pub struct DedupCache {
    /// Versions of recent writes.
    recent: Queue,
    /// Versions that were older than [`PUT_ID_MEMORY_S`] when they arrived.
    old: Queue,
    seed: u64,
    /// The latest time that it was given, as a time of the queues.
    now: Mono,
    /// A time of the queues, and the wall time at that moment.
    reading: (Mono, WallMs),
    /// The settled time, as a time of the queues. `None` until it is [given one](Self::follow).
    settled: Option<Mono>,
    unsaved: Option<Vec<CacheChange>>,
    /// The last time at which a put gained a second version, by the [class](class_of) of its object.
    repeated: BTreeMap<u16, Mono>,
}

impl Default for DedupCache {
    /// An empty cache with a fixed seed, for tests and simulations.
    fn default() -> Self {
        let mut cache = Self {
            recent: Queue::default(),
            old: Queue::default(),
            seed: 0,
            now: Mono(0).plus(QUEUE_LEAD),
            reading: (Mono(0).plus(QUEUE_LEAD), WallMs(0)),
            settled: None,
            unsaved: None,
            repeated: BTreeMap::new(),
        };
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

    /// Forgets all versions. The limit stays.
    pub fn clear(&mut self) {
        self.recent.clear();
        self.old.clear();
        self.mark_saved(usize::MAX);
    }

    /// The bytes that the cache has allocated.
    pub fn bytes(&self) -> usize {
        self.recent.bytes() + self.old.bytes()
    }

    /// The age up to which no write was forgotten: [`PUT_ID_MEMORY_S`], or less if the cache has
    /// reached its limit within that time.
    pub fn window(&self, now: Mono) -> Duration {
        self.recent.evicted().map_or(MEMORY, |at| now.plus(QUEUE_LEAD).since(at).min(MEMORY))
    }

    /// The number of versions that it has forgotten at its limit, before they had settled.
    pub fn evictions(&self) -> u64 {
        self.recent.evictions + self.old.evictions
    }

    /// Takes the settled time of all buckets, and forgets the versions that it no longer needs.
    pub fn follow(&mut self, settled: WallMs, now: Mono, wall: WallMs) {
        self.settled = Some(before(now.plus(QUEUE_LEAD), wall.since(settled)));
        self.set_time(now, wall);
    }

    fn set_time(&mut self, now: Mono, wall: WallMs) {
        self.reading = (now.plus(QUEUE_LEAD), wall);
        self.expire(now);
    }

    /// The time for which a version is kept, unless the cache is full.
    pub fn retention(&self) -> Duration {
        MEMORY + self.settled.map_or(Duration::ZERO, |settled| self.now.since(settled))
    }

    /// Forgets the versions that are too old, and frees their memory. Call it before each use: it also
    /// sets the time from which ages are counted.
    pub fn expire(&mut self, now: Mono) {
        self.now = self.now.max(now.plus(QUEUE_LEAD));
        let retention = self.retention();
        self.recent.expire(self.now, retention);
        self.old.expire(self.now, retention);
    }

    /// From now on, changes are listed until they are saved.
    pub fn list_changes(&mut self) {
        self.unsaved.get_or_insert_default();
    }

    /// The changes that the next commit must store, oldest first.
    pub fn unsaved(&self) -> &[CacheChange] {
        self.unsaved.as_deref().unwrap_or_default()
    }

    /// Notes that the first `count` of [`Self::unsaved`] are stored.
    pub fn mark_saved(&mut self, count: usize) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.drain(..count.min(unsaved.len()));
        }
    }

    /// Repeats a change that an earlier process made `ago`. Changes must come in their order.
    pub fn restore(&mut self, change: CacheChange, ago: Duration, now: Mono) {
        self.expire(now);
        let search = self.search(change.key, Some(change.put));
        if change.is_removed {
            self.discard(search, |applied| applied.dot == change.applied.dot);
        } else if ago <= self.retention() && !self.has(search, change.applied.dot) {
            self.push(search, change, before(self.now, ago));
        }
    }

    fn note(&mut self, change: CacheChange) {
        if let Some(all) = self.unsaved.as_mut().filter(|all| all.len() < DEDUP_UNSAVED_MAX) {
            all.push(change);
        }
    }

    /// The remembered puts of one object.
    pub fn of(&self, key: KeyHash) -> PutsOf<'_> {
        PutsOf::new(self, key)
    }

    /// Remembers a version that is written now, and forgets versions that are too old or exceed the
    /// limit.
    pub fn insert(&mut self, put: PutId, key: KeyHash, applied: AppliedPut, now: Mono) {
        self.expire(now);
        self.add(CacheChange::gain(key, put, applied, Duration::ZERO));
    }

    fn add(&mut self, change: CacheChange) {
        let CacheChange { key, put, applied, .. } = change;
        let search = self.search(key, Some(put));
        if let Some(alias) = applied.content.alias() {
            // The version may be known from a stored CRDT, which has only the exact fingerprint.
            self.recent.add_alias(search, applied, alias);
            self.old.add_alias(search, applied, alias);
        }
        if !self.has(search, applied.dot) {
            self.push(search, change, self.now);
            self.note(change);
        }
    }

    fn push(&mut self, search: Search, change: CacheChange, arrival: Mono) {
        if self.find(search).next().is_some() {
            self.repeated.insert(class_of(change.key), self.now);
        }
        let queue = if change.age() > MEMORY { &mut self.old } else { &mut self.recent };
        queue.push(search, change.put, change.applied, change.age_s, arrival);
    }

    /// Caches the puts that `context` names, and returns them, unless they have settled.
    pub fn learn_names(
        &mut self,
        key: KeyHash,
        context: &CausalContext,
        now: Mono,
        wall: WallMs,
    ) -> Vec<(PutId, AppliedPut)> {
        self.set_time(now, wall);
        let is_recent = wall.since(context.stamp.wall()) <= MEMORY;
        let named = |&NamedPut { stamp, dot, put, content }| {
            (put, AppliedPut { dot, content: Fingerprint::exact(content), stamp })
        };
        let names = context.names.ids().iter().map(named);
        let names = names.filter(|(_, it)| it.is_dated() || is_recent);
        names.filter(|(put, it)| self.learn_id(key, *put, *it, wall)).collect()
    }

    /// Caches a put of which this node is told. False if it has settled. One without a stamp is passed on
    /// only while it is recent.
    fn learn_id(&mut self, key: KeyHash, put: PutId, applied: AppliedPut, wall: WallMs) -> bool {
        let age =
            if applied.is_dated() { wall.since(applied.stamp.wall()) } else { Duration::ZERO };
        let is_unsettled = age <= self.retention();
        if is_unsettled {
            self.add(CacheChange::gain(key, put, applied, age));
        }
        is_unsettled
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
        self.set_time(now, wall);
        for (put, applied) in forwarded_ids {
            self.learn_id(key, *put, *applied, wall);
        }
        for sibling in record.versions() {
            let age = wall.since(sibling.stamp.wall());
            let put = if age > MEMORY && is_crdt(sibling) { LAPSED } else { sibling.put_id };
            let search = self.search(key, Some(put));
            if self.has(search, sibling.dot) {
                continue;
            }
            let applied = AppliedPut::of(sibling, fingerprint(&sibling.content));
            let change = CacheChange::gain(key, put, applied, age);
            self.push(search, change, self.now);
            if put != LAPSED && age <= self.retention() {
                self.note(change);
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

    /// Notes that this node has acknowledged the conditional write `put`. That is not stored.
    pub fn note_success(&mut self, key: KeyHash, put: PutId, is_hinted: bool) {
        let success = if is_hinted { Success::Hinted } else { Success::Exclusive };
        self.recent.add_success(self.search(key, Some(put)), success);
    }

    /// What [`Self::note_success`] has noted in the last ten minutes.
    pub fn success(&self, key: KeyHash, put: PutId) -> Option<Success> {
        let versions = self.recent.find(self.search(key, Some(put)));
        let recent = versions.filter(|found| self.age_of(found) <= MEMORY);
        recent.filter_map(|found| self.recent.success(&found)).max()
    }

    /// All remembered puts.
    pub fn puts(&self) -> impl Iterator<Item = PutId> + '_ {
        self.old.puts().chain(self.recent.puts())
    }

    /// Forgets a version whose commit failed.
    pub fn remove(&mut self, put: PutId, key: KeyHash, dot: Dot) {
        let applied = AppliedPut::undated(dot, Fingerprint::exact(0));
        self.note(CacheChange { key, put, applied, age_s: 0, is_removed: true });
        self.forget_ids(key, &[(put, applied)]);
    }

    /// Forgets versions that an owner has taken over. They return with a restart.
    pub fn forget_ids(&mut self, key: KeyHash, ids: &[(PutId, AppliedPut)]) {
        for (put, gone) in ids {
            self.discard(self.search(key, Some(*put)), |applied| applied.dot == gone.dot);
        }
    }

    /// Forgets all puts of an object whose record is gone.
    pub fn forget(&mut self, key: KeyHash) {
        self.discard(self.search(key, None), |_| true);
    }

    fn discard(&mut self, search: Search, is_gone: impl Fn(AppliedPut) -> bool) {
        self.recent.remove(search, &is_gone);
        self.old.remove(search, &is_gone);
    }

    fn search(&self, key: KeyHash, put: Option<PutId>) -> Search {
        Search::new(self.seed, key, put)
    }

    fn find(&self, search: Search) -> impl Iterator<Item = Found> + '_ {
        self.recent.find(search).chain(self.old.find(search))
    }

    fn has(&self, search: Search, dot: Dot) -> bool {
        // All deletes that found nothing share a dot. An old one does not stand for a new one.
        let counts = |found: &Found| dot != NO_VERSION || self.age_of(found) <= MEMORY;
        self.find(search).any(|found| found.applied.dot == dot && counts(&found))
    }

    /// False if no put of the object has two versions that are still passed on. That is the usual case, and
    /// spares a write the search through all its object's puts.
    fn may_have_repeats(&self, key: KeyHash) -> bool {
        // The time of an arrival is rounded, by far less than this margin.
        let is_recent = |at: &Mono| self.now.since(*at) <= self.retention() + MEMORY;
        self.repeated.get(&class_of(key)).is_some_and(is_recent)
    }

    fn entry(&self, key: KeyHash, put: PutId, dot: Dot) -> Option<Found> {
        self.find(self.search(key, Some(put))).find(|found| found.applied.dot == dot)
    }

    fn wall(&self) -> WallMs {
        self.reading.1.plus(self.now.since(self.reading.0))
    }

    /// The time since the write of a version.
    fn age_of(&self, found: &Found) -> Duration {
        self.now.since(found.arrival) + found.delay
    }
}

/// One of 4,096 classes of objects. Their number bounds the memory of what is kept for each.
fn class_of(key: KeyHash) -> u16 {
    key.0 as u16 & 0xfff
}

fn before(time: Mono, by: Duration) -> Mono {
    Mono(time.0.saturating_sub(Mono(0).plus(by).0))
}
