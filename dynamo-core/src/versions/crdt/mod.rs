//! CRDTs: counters, sets, registers and maps.
//!
//! A CRDT's *state* is stored as the value of an ordinary version, so replication, hints, Merkle
//! trees and backups need not decode it. Each entry has the dot of the change that created it, and the
//! CRDT tracks all dots it has observed. A join keeps an entry unless the other side has observed
//! it and no longer has it. A removal therefore needs no tombstone, and cancels only entries it
//! observed.
//!
//! | module | subject |
//! |---|---|
//! | [`change`] | a change as a client writes it |
//! | [`action`] | a change with its parameters |
//! | `canonical` | one text for all ways to write a change |
//! | `life` | the content of a CRDT until its expiry |
//! | `field` | one value of a type |
//! | [`printing`] | its JSON |
//! | `counter`, `share` | a counter, and the increments of one actor in it |
//! | `small` | the sets and maps inside a field |
//! | `floors` | how much a removal has taken from a counter |
//! | `receipts` | writes that several coordinators took |
//! | `removal` | removals that wait for what they have seen |
//! | `retention`, `forgetting` | what a write may forget, and how it does |
//! | `shown` | what a context says about a CRDT |
//! | `naming` | the puts that it names instead, if there is none |
//! | `codec` | the stored bytes |
//! | [`stored`] | CRDTs among the siblings of a record |
//! | `tombstones` | deletes of plain values beside a CRDT |
//! | [`visible`] | the values of a record as a reader sees them |
//! | `touches` | touches that renew a later value than they have read |
//! | `draft` | the next version of a CRDT |
//! | `restore` | the state that returns to a saved value |
//! | `history` | the times of the writes that have made it |

pub mod action;
mod canonical;
pub mod change;
mod codec;
mod counter;
pub(crate) mod draft;
mod field;
mod floors;
mod forgetting;
pub(crate) mod history;
mod life;
mod naming;
pub mod printing;
mod receipts;
mod removal;
pub(crate) mod restore;
mod retention;
mod share;
mod shown;
mod small;
pub mod stored;
#[cfg(test)]
mod tests;
pub(crate) mod tombstones;
mod touches;
pub mod visible;

use std::collections::BTreeMap;

use self::change::Kind;
pub use self::codec::CRDT_CONTENT_TYPE;
pub use self::draft::check_first_change;
// For tests/fuzz.
#[doc(hidden)]
pub use self::codec::{decode, encode};
use self::field::Fields;
use self::floors::Observed;
use self::life::Life;
use self::removal::Removal;
use self::retention::Retention;
use crate::id::NodeId;
use crate::limits::CRDT_ENTRIES_MAX;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::seen::SeenDots;
use crate::versions::record::expiry::ExpiryOrigin;

/// The node in the dots that the restore of a backup makes. No host has this id.
pub(crate) const RESTORER: NodeId = NodeId(u128::MAX - 2);

/// Why a change or a touch is not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditRefusal {
    /// The object or a field has another type.
    #[error("{subject} is a {present}; this change is for a {asked}{hint}")]
    OtherType {
        /// The object, or the field by its name.
        subject: String,
        /// The type that it has.
        present: Kind,
        /// The type of the change.
        asked: Kind,
        /// What the client may have meant, if that is known.
        hint: &'static str,
    },
    /// The object was stored by a put.
    #[error(
        "the key has a plain value from a PUT; delete it first, or turn it into a CRDT with the \
         parameter convert"
    )]
    Plain,
    /// The plain value cannot become a CRDT.
    #[error("convert needs JSON: an integer, an array of strings or an object")]
    Inconvertible,
    /// A plain value is one of several versions.
    #[error(
        "the key has siblings from a put; read it, put the value to keep with the context of that \
         read, and send the change with the parameter convert"
    )]
    Siblings,
    /// A touch of a plain value in a bucket of siblings.
    #[error(
        "a plain value can be touched only in a bucket with reconciliation=lww; with siblings a \
         touch could bring a deleted value back. For sessions, run: atoll bucket set BUCKET --delete-wins"
    )]
    PlainSibling,
    /// The change would create the object or a field. The other replicas may have it with another
    /// type, or with a later expiry. Or a later write has overtaken a put, and they may have another
    /// attempt of that put. The caller asks them, and tries again.
    #[error("the other replicas must be queried first")]
    Unasked,
    /// The write has not seen a delete that wins over it.
    #[error(
        "the key was deleted, and this write did not observe the delete; if it is a session, it \
         has ended"
    )]
    Deleted,
    /// A touch found no value.
    #[error("the key has no value")]
    Absent,
    /// A counter would leave its range.
    #[error("a counter must stay between {} and {}", i64::MIN, i64::MAX)]
    Overflow,
    /// The CRDT would have too many entries.
    #[error("an object has at most {CRDT_ENTRIES_MAX} fields and members")]
    TooManyEntries,
    /// The CRDT would have more bytes than this.
    #[error("an object has at most {0} bytes as it is stored")]
    TooLarge(usize),
    /// A put without a context would become a sibling of the CRDT.
    #[error(
        "the key has a {0}; change it with POST, or replace it by a PUT with the context of a read"
    )]
    BlindPut(Kind),
    /// A sum has increments that the removal has seen, and others, and the context lacks its total. Or
    /// the context cannot tell, or is from before a rollback that has kept the sum.
    #[error(
        "this context does not tell exactly what to remove; read again. If a counter is always too \
         busy, subtract the amount instead"
    )]
    PartlySeen,
    /// A restore that the context has not seen has written what the removal is for.
    #[error("the object was restored from a backup after this context was read; read again")]
    Restored,
    /// The removal would have to wait, and too many others do.
    #[error(
        "this host has not received all writes that the context covers, and too many removals are \
         already pending; read again, and use the new context"
    )]
    TooManyRemovals,
}

impl EditRefusal {
    /// Refuses a removal that was not exact.
    fn unless_exact(is_exact: bool) -> Result<(), Self> {
        if is_exact { Ok(()) } else { Err(Self::PartlySeen) }
    }
}

/// The format in which a CRDT was stored. Every write stores the third.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Format {
    /// Releases before 0.4.0 wrote it. It has one life, and no time of creation.
    First,
    /// Adds lives, waiting removals, retired epochs, assigned numbers and nested maps.
    Second,
    /// Adds running totals, floors, the ids of retries and more times, since release 0.10.0.
    #[default]
    Third,
}

/// One of several settings that were made at the same time. The greatest counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Mark<T> {
    stamp: Hlc,
    dot: Dot,
    value: T,
}

/// The part of a CRDT in a join, with all that the CRDT has seen.
type Side<'a, T> = (&'a T, &'a SeenDots);

/// Joins entries, which ascend: each stays unless the other side has seen it and lacks it.
fn join_entries<'e, T: Ord + Clone + 'e, C: FromIterator<T>>(
    (ours, we_saw): (impl Iterator<Item = &'e T>, &SeenDots),
    (theirs, they_saw): (impl Iterator<Item = &'e T>, &SeenDots),
    dot: impl Fn(&T) -> Dot,
) -> C {
    let mut theirs = theirs.peekable();
    let is_new = |entry: &&T| !we_saw.covers(dot(entry));
    let mut kept: Vec<&T> = Vec::new();
    for entry in ours {
        kept.extend(std::iter::from_fn(|| theirs.next_if(|other| *other < entry)).filter(is_new));
        if theirs.next_if_eq(&entry).is_some() || !they_saw.covers(dot(entry)) {
            kept.push(entry);
        }
    }
    kept.into_iter().chain(theirs.filter(is_new)).cloned().collect()
}

/// The write that applies a change.
#[derive(Clone, Copy)]
struct Event<'a> {
    dot: Dot,
    /// The first dot of its run, see [`SeenDots`].
    run: Dot,
    stamp: Hlc,
    /// Seconds on the clock of its coordinator. The stamp may be far ahead of that.
    at_s: u64,
    /// Equal for all attempts of the write.
    name: u64,
    /// True if another coordinator may have taken the write too.
    is_retry: bool,
    /// True if the client supplied an idempotency key.
    has_idempotency_key: bool,
    /// True if its coordinator has merged the records of the replicas that respond.
    has_read: bool,
    /// True if it states the initial value of the object, so that its increments are assignments.
    is_initial: bool,
    /// True if it may increment a whole number that is stored as a string.
    converts: bool,
    /// What its client has seen of the field that it is applied to.
    observed: Observed<'a>,
    retention: Retention<'a>,
}

/// A counter, set, register or map, with all that is needed to join it with another.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Crdt {
    format: Format,
    life: Life,
    /// The earlier lives, oldest first. Each may turn out to have been extended, and then its
    /// removals still count.
    past: Vec<Life>,
    /// By the dots of their writes.
    waiting: BTreeMap<Dot, Removal>,
}

impl Crdt {
    /// Joins two CRDTs. Commutative and idempotent.
    pub fn join(&self, other: &Self) -> Self {
        Self::join_all(vec![self.clone(), other.clone()], Fields::new())
    }

    /// Joins `states`. If they are versions of one life, they may lack the fields that they have in `common`.
    fn join_all(mut states: Vec<Self>, mut common: Fields) -> Self {
        if states.iter().all(|state| state.format == Format::First) {
            let lives = states.into_iter().map(|state| state.life);
            let life = lives.reduce(|all, life| all.join(&life)).unwrap_or_default();
            return Self { format: Format::First, life, ..Self::default() };
        }
        let mut waiting = BTreeMap::new();
        for state in &mut states {
            state.upgrade(Format::Second);
            waiting.append(&mut state.waiting);
        }
        let format = states.iter().map(|state| state.format).max().unwrap_or_default();
        let lives = states.into_iter().flat_map(|state| state.past.into_iter().chain([state.life]));
        let mut lives = Life::join_overlapping(lives.collect());
        if let Some(life) = lives.last_mut().filter(|_| !common.is_empty()) {
            common.extend(std::mem::take(&mut life.root.fields));
            life.root.fields = common;
        }
        for life in &mut lives {
            waiting.values().for_each(|removal| removal.apply(life));
        }
        let life = lives.pop().unwrap_or_default();
        Self { format, life, past: lives, waiting }
    }

    /// True if every life has seen the dots of its entries, and those of each share ascend. The laws of a join
    /// rest on that. It holds for every state that a replica makes, so the decoder spends no time on it.
    pub fn is_consistent(&self) -> bool {
        self.lives().all(|life| {
            life.root.is_consistent(&life.seen)
                && life.expiry.iter().all(|mark| life.seen.covers(mark.dot))
                && life.receipts.0.keys().all(|dot| life.seen.covers(*dot))
        })
    }

    /// Converts it to `format`, unless it has a later one.
    fn upgrade(&mut self, format: Format) {
        self.life.since = self.since().unwrap_or_default();
        self.format = self.format.max(format);
    }

    /// The time at which its current life began. An empty CRDT of the first format has none.
    fn since(&self) -> Option<WallMs> {
        if self.format == Format::First { self.life.began() } else { Some(self.life.since) }
    }

    /// All lives, oldest first.
    fn lives(&self) -> impl Iterator<Item = &Life> {
        self.past.iter().chain([&self.life])
    }

    /// True if the CRDT has received all that a removal has seen.
    fn has_arrived(&self, removal: &Removal) -> bool {
        removal.seen.is_within(&self.lives().map(|life| &life.seen).collect::<Vec<_>>())
    }

    /// Its type; `None` if it is deleted.
    pub fn kind(&self) -> Option<Kind> {
        self.life.root.kind()
    }

    /// The time at which it expires.
    pub fn expires_at(&self) -> Option<WallMs> {
        self.life.expires_at()
    }

    /// True if a client has requested its expiry, or that it has none.
    pub fn has_requested_expiry(&self) -> bool {
        self.life.has_requested_expiry()
    }

    pub(crate) fn expiry_origin(&self) -> ExpiryOrigin {
        if self.has_requested_expiry() { ExpiryOrigin::Request } else { ExpiryOrigin::Bucket }
    }

    /// The expiry of the version that stores it.
    fn version_expiry(&self) -> Option<WallMs> {
        self.kind().map_or(Some(stored::DELETED), |_| self.expires_at())
    }

    /// True if it is neither deleted nor expired.
    pub fn is_live(&self, now: WallMs) -> bool {
        self.kind().is_some() && !self.life.has_expired(now)
    }
}
