//! A replica's memory of the puts of the last minutes. With it each put is applied once, although
//! its attempts reach several coordinators (paper section 5 leaves its "retry states" out).
//!
//! A record names only the puts of its siblings. A superseded version is known by its dot alone,
//! and a late attempt of its put has no dot yet. Without a memory its coordinator would mint a
//! second dot, and the superseded value would be back. So a replica remembers the put of every
//! version that it has minted or been sent. If an earlier attempt may have been applied, the
//! coordinator asks the other replicas for the puts that they remember
//! ([`crate::requests::quorum::catch_up`]).
//!
//! Every dot of a put is remembered, in whatever order the replica hears of them. A client
//! supersedes the version that it was told of, and that may be any of them.
//!
//! The memory is not on disk: after a restart the other replicas still remember. If all have
//! forgotten, a retry of a superseded put is a new write.
//!
//! Not here: the consequences for a record ([`crate::versions::replica`],
//! [`crate::versions::clock::twin`]).

mod identity;
mod queue;

use std::time::Duration;

pub use self::identity::{Fingerprint, fingerprint};
use self::queue::{HeardQueue, RememberedPut, Search};
use crate::entropy::Entropy;
use crate::id::{ActorId, KeyHash, NodeId, PutId};
use crate::limits::{PUT_ID_MEMORY_MAX, PUT_ID_MEMORY_S, TOLD_PUTS_MAX};
use crate::time::Mono;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::record::{Content, Record};

const MEMORY: Duration = Duration::from_secs(PUT_ID_MEMORY_S);

/// Stands for the dot of a write that made no version. No clock covers it, so a release that does
/// not know it ignores the write. It sorts after every real dot.
pub(crate) const NO_VERSION: Dot =
    Dot { actor: ActorId { node: NodeId(u128::MAX), epoch: 0 }, counter: 1 };

/// One version of a put that was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedPut {
    pub dot: Dot,
    pub content: Fingerprint,
}

impl AppliedPut {
    /// The outcome of a delete that found nothing ([`crate::versions::blind_delete`]).
    pub fn nothing_to_delete() -> Self {
        Self { dot: NO_VERSION, content: fingerprint(&Content::Tombstone) }
    }

    /// True if a record with this clock reflects the put.
    pub fn is_within(&self, clock: &Dvv) -> bool {
        self.dot == NO_VERSION || clock.covers(&self.dot)
    }
}

/// The versions of recent puts: at most [`PUT_ID_MEMORY_MAX`], of the last [`PUT_ID_MEMORY_S`]
/// seconds. The oldest are forgotten first.
#[derive(Debug, Default)]
pub struct DedupCache {
    versions: HeardQueue,
    /// Time of the first [`Self::expire`]. Nothing earlier is remembered.
    began: Option<Mono>,
}

impl DedupCache {
    /// An empty cache. Its hash tables get a random seed, because clients choose the ids of puts.
    pub fn new(entropy: &mut impl Entropy) -> Self {
        Self { versions: HeardQueue::new(entropy.next_u64()), began: None }
    }

    /// Forgets the versions that are too old. Call it before each use: on a quiet node no new
    /// version pushes them out.
    pub fn expire(&mut self, now: Mono) {
        self.began.get_or_insert(now);
        self.versions.trim(PUT_ID_MEMORY_MAX, |at| now.since(at) > MEMORY);
    }

    /// The age of this cache, while other replicas may remember puts from before it.
    pub fn age_if_young(&self, now: Mono) -> Option<Duration> {
        Some(now.since(self.began.unwrap_or(now))).filter(|age| *age < MEMORY)
    }

    /// The remembered puts of one object.
    pub fn of(&self, key: KeyHash) -> PutsOf<'_> {
        PutsOf { memory: Some(self), key }
    }

    /// Remembers a version of a put, and forgets versions that are too old or too many.
    pub fn insert(&mut self, put: PutId, key: KeyHash, applied: AppliedPut, now: Mono) {
        if applied.content.alias().is_some() {
            // The version may be known from a stored state, which has only the exact fingerprint.
            let known =
                AppliedPut { content: Fingerprint::exact(applied.content.exact), ..applied };
            self.versions.replace(Search(key, Some(put)), known, applied);
        }
        self.insert_with((key, put, applied.dot), || applied.content, now);
    }

    fn insert_with(
        &mut self,
        (key, put, dot): (KeyHash, PutId, Dot),
        content: impl FnOnce() -> Fingerprint,
        now: Mono,
    ) {
        if self.heard(key, put, dot).is_some() {
            return;
        }
        self.versions.trim(PUT_ID_MEMORY_MAX - 1, |at| now.since(at) > MEMORY);
        self.versions.push(RememberedPut {
            key,
            put,
            applied: AppliedPut { dot, content: content() },
            at: now,
        });
    }

    /// Remembers the puts of all siblings of a record that another replica has sent, and the
    /// superseded puts that it has told of ([`PutsOf::superseded`]).
    pub fn learn(
        &mut self,
        key: KeyHash,
        record: &Record,
        told: &[(PutId, AppliedPut)],
        now: Mono,
    ) {
        for (put, applied) in told {
            self.insert(*put, key, *applied, now);
        }
        for sibling in record.siblings() {
            let name = (key, sibling.put_id, sibling.dot);
            self.insert_with(name, || fingerprint(&sibling.content), now);
        }
    }

    /// All remembered puts.
    pub fn puts(&self) -> impl Iterator<Item = PutId> + '_ {
        self.versions.all().map(|heard| heard.put)
    }

    /// Forgets a version whose commit failed.
    pub fn remove(&mut self, put: PutId, key: KeyHash, dot: Dot) {
        self.versions.remove(Search(key, Some(put)), |heard| heard.applied.dot == dot);
    }

    /// Forgets all puts of an object whose record is gone.
    pub fn forget(&mut self, key: KeyHash) {
        self.versions.remove(Search(key, None), |_| true);
    }

    fn heard(&self, key: KeyHash, put: PutId, dot: Dot) -> Option<&RememberedPut> {
        self.versions.find(Search(key, Some(put))).find(|heard| heard.applied.dot == dot)
    }

    /// The versions of a put in dot order, which is the same at every replica.
    fn of_put(&self, key: KeyHash, put: PutId) -> Vec<AppliedPut> {
        let found = self.versions.find(Search(key, Some(put)));
        let mut versions: Vec<_> = found.map(|heard| heard.applied).collect();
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

    /// True if the replica first heard of a version of `record` less than `age` ago. Stamps do not
    /// count, as they come from the clocks of other nodes. A version that is not remembered is old.
    pub fn is_recent(&self, record: &Record, now: Mono, age: Duration) -> bool {
        let Some(memory) = self.memory else { return false };
        let mut heard = record
            .siblings()
            .filter_map(|version| memory.heard(self.key, version.put_id, version.dot));
        heard.any(|heard| now.since(heard.at) < age)
    }

    /// The remembered puts that a record has superseded: the last [`TOLD_PUTS_MAX`]. A replica that
    /// was away while they came and went does not know that they were applied; it is told with the
    /// hint.
    pub fn superseded(&self, record: &Record) -> Vec<(PutId, AppliedPut)> {
        let Some(memory) = self.memory else { return Vec::new() };
        memory
            .versions
            .find(Search(self.key, None))
            .map(|heard| (heard.put, heard.applied))
            .filter(|(_, applied)| record.supersedes(&applied.dot))
            .take(TOLD_PUTS_MAX)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::Reconciliation;
    use crate::time::WallMs;
    use crate::versions::actor::Actor;
    use crate::versions::clock::record::Content;
    use crate::versions::replica::{PutCommand, coordinate_put};

    fn applied(counter: u64) -> AppliedPut {
        let actor = ActorId { node: NodeId(1), epoch: 1 };
        AppliedPut { dot: Dot { actor, counter }, content: Fingerprint::exact(0) }
    }

    /// A coordinator whose clock is behind stamps its tombstones as if they were old.
    #[test]
    fn a_version_heard_of_lately_is_recent_despite_an_old_stamp() {
        let (age, key) = (Duration::from_secs(60), KeyHash(5));
        let mut actor = Actor::resumed(NodeId(1), 1);
        let delete = PutCommand {
            put_id: PutId(1),
            context: None,
            content: Content::Tombstone,
            reconciliation: Reconciliation::Siblings,
            after: None,
            edit: None,
        };
        let minted = coordinate_put(&Record::default(), &delete, &mut actor, WallMs(1));
        let record = minted.expect("a legal put").record;
        let is_recent = |memory: &DedupCache, now| memory.of(key).is_recent(&record, now, age);
        let mut memory = DedupCache::default();
        assert!(!is_recent(&memory, Mono(0)), "what is not remembered is old");
        memory.learn(key, &record, &[], Mono(1));
        memory.learn(key, &record, &[], Mono(1).plus(age));
        assert!(is_recent(&memory, Mono(0).plus(age)));
        assert!(!is_recent(&memory, Mono(1).plus(age)), "the first time counts");
    }

    #[test]
    fn every_version_of_a_put_is_remembered() {
        let (key, put) = (KeyHash(5), PutId(1));
        let mut memory = DedupCache::default();
        for (counter, at) in [(2, 0), (1, 1), (2, 2)] {
            memory.insert(put, key, applied(counter), Mono(at));
        }
        // Another put of this object, and the same put id for another object.
        memory.insert(PutId(2), key, applied(3), Mono(0));
        memory.insert(put, KeyHash(6), applied(4), Mono(0));
        let puts = memory.of(key);
        assert_eq!(puts.versions(put).collect::<Vec<_>>(), [applied(1), applied(2)]);
        for known in [1, 2] {
            let mut clock = Dvv::new();
            clock.insert(applied(known).dot, WallMs(0));
            assert_eq!(puts.get(put, &clock), Some(applied(known)));
        }
        assert!(puts.get(put, &Dvv::new()).is_some(), "it was applied, wherever that is known");
    }

    #[test]
    fn age_and_number_are_bounded() {
        let (key, known) = (KeyHash(5), Dvv::new());
        let get = |memory: &DedupCache, put| memory.of(key).get(PutId(put), &known);
        let mut memory = DedupCache::default();
        memory.insert(PutId(1), key, applied(1), Mono(0));
        assert_eq!(get(&memory, 1), Some(applied(1)));
        let later = Mono(0).plus(Duration::from_secs(PUT_ID_MEMORY_S + 1));
        memory.insert(PutId(2), key, applied(2), later);
        assert_eq!(get(&memory, 1), None);
        for id in 0..PUT_ID_MEMORY_MAX as u128 {
            memory.insert(PutId(100 + id), key, applied(3), later);
        }
        assert_eq!(get(&memory, 2), None);
        assert_eq!(memory.puts().count(), PUT_ID_MEMORY_MAX);
        memory.remove(PutId(100), key, applied(3).dot);
        assert_eq!(get(&memory, 100), None);
        memory.insert(PutId(7), KeyHash(6), applied(4), later);
        memory.forget(key);
        assert_eq!(memory.puts().count(), 1);
        assert_eq!(memory.of(KeyHash(6)).get(PutId(7), &known), Some(applied(4)));
        assert_eq!(PutsOf::default().get(PutId(7), &known), None);
    }
}
