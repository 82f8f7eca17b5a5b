//! The record that one replica stores under one key: a clock and the siblings that nothing has
//! superseded.
//!
//! `sync` is a join: commutative, associative, idempotent and monotone, so replicas that
//! exchange records in any order and any number of times become equal. A delta (one new sibling
//! with its causal past) is a record like any other and is synced the same way.
//!
//! Invariant: the clock covers the dot of every sibling.
//!
//! | module | content |
//! |---|---|
//! | [`codec`] | the stored form; golden files make sure that later builds read it |
//! | [`digest`] | canonical digests of records and version sets |
//! | [`fingerprint`] | the identity of a write's content |
//! | [`provenance`] | what a version records about its write |
//! | [`reserve`] | the place of the losers that may win again |
//! | [`lifespan`] | the time by which all versions of a session have expired |
//! | `siblings` | the list of the siblings, which remembers the join of their CRDTs |
//! | [`expiry`] | the time at which a written value expires |
//! | [`expired`] | the marker that is left of an expired value |
//!
//! Not here: minting dots ([`crate::versions::apply`]), and the methods that depend on CRDTs
//! ([`crate::versions::crdt::visible`]).

pub mod codec;
pub mod digest;
pub mod expired;
pub mod expiry;
pub mod fingerprint;
pub mod lifespan;
pub mod provenance;
pub mod reserve;
mod siblings;

use bytes::Bytes;

use self::fingerprint::Fingerprint;
use self::lifespan::Lifespan;
use self::provenance::Provenance;
use self::siblings::Siblings;
use crate::id::PutId;
use crate::limits::{CONTENT_TYPE_BYTES_MAX, META_BYTES_MAX, META_ENTRIES_MAX};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::record::expired::ExpiredMark;

/// The upper half of the put id of a touched value. The lower half is the time of the touch.
const TOUCHED: u128 = u64::from_be_bytes(*b"\0touched") as u128;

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
                Fingerprint::of_plain(self) == Fingerprint::of_plain(other)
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
    /// Time at which it was written.
    pub stamp: Hlc,
    /// Outranks the stamp in a last-write-wins bucket.
    pub generation: Generation,
    /// `None` if it was written before cluster version 8.
    pub provenance: Option<Provenance>,
    /// The value, or the delete.
    pub content: Content,
}

impl Sibling {
    pub fn rank(&self) -> Rank {
        Rank { generation: self.generation, stamp: self.stamp }
    }

    /// True if both are versions of one put. One put id with two different objects is two puts.
    pub fn is_same_put(&self, other: &Self) -> bool {
        self.put_id == other.put_id && self.content.is_same_object(&other.content)
    }

    /// The time of the touch that made this version; the least one if none did.
    pub(crate) fn touched_at(&self) -> Hlc {
        let time = u64::try_from(self.put_id.0 ^ TOUCHED << 64).map(Hlc);
        time.ok().filter(|time| time.is_valid()).unwrap_or_default()
    }

    /// The copy of a plain value that a touch makes.
    pub(crate) fn touched(mut self, expires_at: Option<WallMs>, dot: Dot, at: Hlc) -> Self {
        if let Content::Value(value) = &mut self.content {
            value.expires_at = expires_at;
        }
        let time = self.touched_at().next().max(at);
        Self { dot, put_id: PutId(TOUCHED << 64 | u128::from(time.0)), ..self }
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
    siblings: Siblings,
    /// In dot order, see [`reserve`]. It is nearly always empty.
    reserve: Box<[Sibling]>,
    lifespan: Lifespan,
}

impl Record {
    /// A record of `siblings` whose causal past is `clock`. The siblings' own dots are added to
    /// the clock, so the invariant holds by construction.
    pub fn new(mut clock: Dvv, siblings: impl IntoIterator<Item = Sibling>) -> Self {
        let mut siblings = Vec::from_iter(siblings);
        for sibling in &siblings {
            clock.insert(sibling.dot, sibling.stamp.wall());
        }
        siblings.sort_by_key(|sibling| sibling.dot);
        siblings.dedup_by_key(|sibling| sibling.dot);
        Self { clock, siblings: siblings.into(), ..Self::default() }
    }

    /// Everything that this record has seen, superseded versions included.
    pub fn clock(&self) -> &Dvv {
        &self.clock
    }

    /// The clock for the context of a reader. If that is shortened, it still lists the siblings.
    pub(crate) fn shown_clock(&self) -> Dvv {
        let mut clock = self.clock.clone();
        self.siblings.iter().for_each(|sibling| clock.prefer(sibling.dot));
        clock
    }

    /// All siblings in dot order: tombstones, expired values and duplicates of one put included.
    pub fn siblings(&self) -> impl Iterator<Item = &Sibling> + '_ {
        self.siblings.iter()
    }

    /// The siblings, with what is remembered about them.
    pub(crate) fn sibling_list(&self) -> &Siblings {
        &self.siblings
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

    /// Joins two records: a version stays unless the other side has seen and superseded it.
    pub fn sync(&self, other: &Self) -> Self {
        let mut siblings = Vec::with_capacity(self.siblings.len().max(other.siblings.len()));
        let mut reserve = Vec::new();
        let mut clock = self.clock.clone();
        clock.merge(&other.clock);
        for (from, to) in [(self, other), (other, self)] {
            let mut is_whole = true;
            for sibling in from.siblings() {
                if to.supersedes(&sibling.dot) {
                    // Only its entry keeps a copy in a snapshot from coming back. So the entry is as
                    // young as this change, and is not retired yet.
                    clock.insert(sibling.dot, to.latest_stamp().wall());
                    is_whole = false;
                } else {
                    siblings.push(sibling.clone());
                }
            }
            // The losers may win now that a sibling is gone.
            let losers = from.reserve.iter().filter(|loser| !to.supersedes(&loser.dot)).cloned();
            if is_whole { reserve.extend(losers) } else { siblings.extend(losers) }
        }
        if siblings.is_empty() {
            let sides = [(self, other), (other, self)].into_iter();
            let stronger = sides.filter(|(one, other)| one.outlasts(other));
            siblings.extend(stronger.flat_map(|(one, _)| one.siblings.iter().cloned()));
        }
        for versions in [&mut siblings, &mut reserve] {
            versions.sort_by_key(|version| version.dot);
            versions.dedup_by_key(|version| version.dot);
        }
        reserve.retain(|loser| siblings.iter().all(|sibling| sibling.dot != loser.dot));
        // The copy keeps the join of the CRDTs.
        let is_unchanged = siblings.len() > 1 && siblings == *self.siblings;
        let siblings = if is_unchanged { self.siblings.clone() } else { siblings.into() };
        Self { clock, siblings, reserve: reserve.into(), lifespan: Lifespan::default() }
            .with_lifespan(self.joint_lifespan(other))
    }

    /// True if each record supersedes all of the other, and this one has the higher rank. That happens when
    /// one has dropped a void version, and the other no longer has the reserve. A join must leave something.
    fn outlasts(&self, other: &Self) -> bool {
        let best = |record: &Self| record.siblings().map(|it| (it.rank(), it.dot)).max();
        let is_gone = |one: &Self, other: &Self| one.versions().all(|it| other.supersedes(&it.dot));
        self.siblings().any(|sibling| sibling.provenance.is_some())
            && !other.siblings.is_empty()
            && best(self) > best(other)
            && is_gone(self, other)
            && is_gone(other, self)
    }

    /// True if syncing `other` into this record would change nothing but its reserve.
    pub fn contains(&self, other: &Self) -> bool {
        let loses_sibling = || self.siblings.iter().any(|sibling| other.supersedes(&sibling.dot));
        self.clock.descends(&other.clock) && (!loses_sibling() || self.outlasts(other))
    }

    /// True if the version that `dot` names was seen here and is gone.
    pub(crate) fn supersedes(&self, dot: &Dot) -> bool {
        self.clock.covers(dot)
            && self.sibling(dot).is_none()
            && self.reserve.iter().all(|loser| loser.dot != *dot)
    }

    /// Removes the versions for which `is_over` is true. The clock still covers them, as after a
    /// put that supersedes them.
    pub(crate) fn without(mut self, is_over: impl Fn(&Sibling) -> bool) -> Self {
        self.siblings.retain(|sibling| !is_over(sibling));
        self.reserve = self.reserve.into_iter().filter(|loser| !is_over(loser)).collect();
        if self.siblings.is_empty() { self.with_reserve_as_siblings() } else { self }
    }

    /// The latest stamp of any sibling.
    pub fn latest_stamp(&self) -> Hlc {
        self.siblings.iter().map(|sibling| sibling.stamp).max().unwrap_or_default()
    }

    /// The latest generation of any sibling.
    pub fn generation(&self) -> Generation {
        self.siblings.iter().map(|sibling| sibling.generation).max().unwrap_or_default()
    }

    /// The highest rank of any sibling.
    pub fn rank(&self) -> Rank {
        self.siblings.iter().map(Sibling::rank).max().unwrap_or_default()
    }

    /// Bytes of all values and metadata, for budgets.
    pub fn payload_bytes(&self) -> usize {
        let of = |sibling: &Sibling| match &sibling.content {
            Content::Value(value) => value.payload_bytes(),
            Content::Tombstone => 0,
        };
        self.versions().map(of).sum()
    }

    /// The clock may cover other versions afterwards, so the record loses its lifespan.
    pub(crate) fn clock_mut(&mut self) -> &mut Dvv {
        self.lifespan = Lifespan::default();
        &mut self.clock
    }
}
