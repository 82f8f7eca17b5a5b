//! The record that one replica stores under one key: a clock and the siblings that nothing has
//! superseded.
//!
//! `sync` is a join: commutative, associative, idempotent and monotone, so replicas that
//! exchange records in any order and any number of times become equal. A delta (one new sibling
//! with its causal past) is a record like any other and is synced the same way.
//!
//! Invariant: the clock covers the dot of every sibling.
//! Not here: minting dots (see [`crate::versions::replica`]), wire and disk forms.

use bytes::Bytes;

use crate::id::PutId;
use crate::limits::{CONTENT_TYPE_BYTES_MAX, META_BYTES_MAX, META_ENTRIES_MAX};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::expired::ExpiredMark;
use crate::versions::clock::hlc::Hlc;
use crate::versions::dedup_cache::fingerprint;
use crate::versions::edit::touched_at;
use crate::versions::generation::Generation;
use crate::versions::state::stored::{has_second_format, has_several, is_state, joined};

/// An object as the client stored it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Value {
    /// The opaque bytes; empty is a value too.
    pub bytes: Bytes,
    /// The stored `Content-Type`; `None` reads as `application/octet-stream`.
    pub content_type: Option<String>,
    /// User metadata (`X-Atoll-Meta-*`), names in lower case, sorted by name.
    pub meta: Vec<(String, String)>,
    /// Absolute time from which on the value reads as absent; the same instant everywhere.
    pub expires_at: Option<WallMs>,
}

impl Value {
    /// True if content type and metadata are within the limits of every node. Checked wherever a
    /// value comes in; the size of the value itself is a setting of the services.
    pub fn is_within_limits(&self) -> bool {
        let meta: usize = self.meta.iter().map(|(name, text)| name.len() + text.len()).sum();
        self.content_type.as_ref().is_none_or(|text| text.len() <= CONTENT_TYPE_BYTES_MAX)
            && self.meta.len() <= META_ENTRIES_MAX
            && meta <= META_BYTES_MAX
    }

    /// Bytes of the object, its content type and its metadata.
    pub fn payload_bytes(&self) -> usize {
        let meta: usize = self.meta.iter().map(|(name, text)| name.len() + text.len()).sum();
        self.bytes.len() + meta + self.content_type.as_ref().map_or(0, String::len)
    }
}

/// The content that one write event put under the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// An object.
    Value(Value),
    /// A delete, which is a version like any other until it is safe to reap.
    Tombstone,
}

impl Content {
    /// Bytes of the object; 0 for a delete.
    pub fn length(&self) -> usize {
        match self {
            Self::Value(value) => value.bytes.len(),
            Self::Tombstone => 0,
        }
    }

    /// True if two attempts of a put carry the same object. The expiry of a relative time to live
    /// differs between attempts, so it does not count.
    pub fn is_same_object(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tombstone, Self::Tombstone) => true,
            _ if ExpiredMark::of(self).or_else(|| ExpiredMark::of(other)).is_some() => {
                fingerprint(self) == fingerprint(other)
            }
            (Self::Value(a), Self::Value(b)) => {
                a.bytes == b.bytes && a.content_type == b.content_type && a.meta == b.meta
            }
            _ => false,
        }
    }
}

/// One version that no known version has superseded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sibling {
    /// The write event that made it.
    pub dot: Dot,
    /// The client put behind it, for idempotent retries.
    pub put_id: PutId,
    /// Time at which the coordinator accepted it.
    pub stamp: Hlc,
    /// Outranks the stamp in a last-write-wins bucket.
    pub generation: Generation,
    /// The value, or the delete.
    pub content: Content,
}

impl Sibling {
    /// True if both are versions of one put. One put id with two different objects is two puts.
    pub fn is_same_put(&self, other: &Self) -> bool {
        self.put_id == other.put_id && self.content.is_same_object(&other.content)
    }

    /// True if a reader at `now` sees a value here (neither deleted nor expired).
    pub fn is_live(&self, now: WallMs) -> bool {
        match &self.content {
            Content::Value(value) => value.expires_at.is_none_or(|at| at > now),
            Content::Tombstone => false,
        }
    }
}

/// A clock and its siblings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    clock: Dvv,
    /// In dot order. There is nearly always one.
    siblings: Vec<Sibling>,
}

impl Record {
    /// A record of `siblings` whose causal past is `clock`. The siblings' own dots are added to
    /// the clock, so the invariant holds by construction.
    pub fn new(clock: Dvv, siblings: impl IntoIterator<Item = Sibling>) -> Self {
        let mut record = Self { clock, siblings: siblings.into_iter().collect() };
        for sibling in &record.siblings {
            record.clock.insert(sibling.dot, sibling.stamp.wall());
        }
        record.siblings.sort_by_key(|sibling| sibling.dot);
        record.siblings.dedup_by_key(|sibling| sibling.dot);
        record
    }

    /// Everything that this record has seen, superseded versions included.
    pub fn clock(&self) -> &Dvv {
        &self.clock
    }

    /// All siblings in dot order: tombstones, expired values and duplicates of one put included.
    pub fn siblings(&self) -> impl Iterator<Item = &Sibling> + '_ {
        self.siblings.iter()
    }

    /// Number of siblings as stored.
    pub fn sibling_count(&self) -> usize {
        self.siblings.len()
    }

    /// The sibling that `dot` names, if it is still there.
    pub fn sibling(&self, dot: &Dot) -> Option<&Sibling> {
        let at = self.siblings.binary_search_by_key(dot, |sibling| sibling.dot).ok()?;
        self.siblings.get(at)
    }

    /// True if nothing was ever written.
    pub fn is_empty(&self) -> bool {
        self.clock.is_empty()
    }

    /// Joins two records: a sibling stays unless the other side has seen and superseded it.
    pub fn sync(&self, other: &Self) -> Self {
        let mut siblings = Vec::with_capacity(self.siblings.len().max(other.siblings.len()));
        let mut clock = self.clock.clone();
        clock.merge(&other.clock);
        for (from, to) in [(self, other), (other, self)] {
            for sibling in &from.siblings {
                if to.supersedes(&sibling.dot) {
                    // Only its entry keeps a copy in a snapshot from coming back. So the entry is as
                    // young as this change, and is not truncated yet.
                    clock.insert(sibling.dot, to.latest_stamp().wall());
                } else {
                    siblings.push(sibling.clone());
                }
            }
        }
        siblings.sort_by_key(|sibling| sibling.dot);
        siblings.dedup_by_key(|sibling| sibling.dot);
        Self { clock, siblings }
    }

    /// True if syncing `other` into this record would change nothing.
    pub fn contains(&self, other: &Self) -> bool {
        self.clock.descends(&other.clock)
            && !self.siblings.iter().any(|sibling| other.supersedes(&sibling.dot))
    }

    /// True if the version that `dot` names was seen here and is no sibling any more.
    pub(crate) fn supersedes(&self, dot: &Dot) -> bool {
        self.clock.covers(dot) && self.sibling(dot).is_none()
    }

    /// Removes the siblings for which `is_over` is true. The clock still covers them, as after a
    /// put that supersedes them.
    pub(crate) fn without(mut self, is_over: impl Fn(&Sibling) -> bool) -> Self {
        self.siblings.retain(|sibling| !is_over(sibling));
        self
    }

    /// The versions that a reader at `now` is shown: live values in dot order, each put once. (Two
    /// coordinators may both have accepted one retried put; the smaller dot stands for it.)
    pub fn visible(&self, now: WallMs) -> Vec<&Sibling> {
        let mut visible: Vec<&Sibling> = Vec::new();
        for sibling in self.live(now) {
            if !visible.iter().any(|shown| shown.is_same_put(sibling)) {
                visible.push(sibling);
            }
        }
        visible
    }

    /// True if the key was deleted (or expired): something was written and nothing is live.
    pub fn is_deleted(&self, now: WallMs) -> bool {
        !self.clock.is_empty() && self.live(now).next().is_none()
    }

    /// The siblings that have a value at `now`. Several CRDTs live and end together.
    fn live(&self, now: WallMs) -> impl Iterator<Item = &Sibling> {
        let joined = has_several(self).then(|| joined(self)).flatten();
        let together = joined.map(|state| state.is_live(now));
        self.siblings.iter().filter(move |sibling| {
            together.filter(|_| is_state(sibling)).unwrap_or_else(|| sibling.is_live(now))
        })
    }

    /// The latest stamp of any sibling.
    pub fn latest_stamp(&self) -> Hlc {
        self.siblings.iter().map(|sibling| sibling.stamp).max().unwrap_or_default()
    }

    /// The latest generation of any sibling.
    pub fn generation(&self) -> Generation {
        self.siblings.iter().map(|sibling| sibling.generation).max().unwrap_or_default()
    }

    /// Keeps only the sibling with the greatest (generation, stamp, dot) among concurrent
    /// versions. The clock still covers the dropped ones. Stamps follow causality (see [`Hlc`]), so
    /// the outcome does not depend on the order of merges.
    ///
    /// A touch comes after the value whose stamp it has. If the winner is a CRDT, the other CRDTs
    /// of its generation stay: they merge.
    pub fn last_write(mut self) -> Self {
        let generation = self.generation();
        self.siblings.retain(|sibling| sibling.generation == generation);
        let winner = self.siblings.iter().max_by_key(|s| (s.stamp, touched_at(s), s.dot));
        if let Some((dot, merges)) = winner.map(|winner| (winner.dot, is_state(winner))) {
            self.siblings.retain(|sibling| sibling.dot == dot || (merges && is_state(sibling)));
        }
        self
    }

    /// True if releases before 0.4.0 would misread it.
    pub fn needs_finalized_upgrade(&self) -> bool {
        !self.generation().is_first() || has_second_format(self)
    }

    /// Bytes of all values and metadata, for budgets.
    pub fn payload_bytes(&self) -> usize {
        let of = |sibling: &Sibling| match &sibling.content {
            Content::Value(value) => value.payload_bytes(),
            Content::Tombstone => 0,
        };
        self.siblings.iter().map(of).sum()
    }

    pub(crate) fn clock_mut(&mut self) -> &mut Dvv {
        &mut self.clock
    }
}
