//! Attempts of one put or delete that have different ranks.
//!
//! Each attempt ranks itself above all that was acknowledged before the put began. So the lowest rank is
//! enough, and whatever follows the put is above it. A version with a higher rank is *void*: it counts only
//! with the lowest one. An attempt that has ranked itself at fallbacks proves nothing of the kind, and makes
//! no other void.
//!
//! The evidence is a version of the put in the record, or in a replica's cache of recent puts.
//!
//! Invariants:
//! - A void version is dropped only for one that wins over the lowest rank of its put. So something stays.
//! - The clock still covers it. If one replica drops it, so do all that this one meets.
//! - The write that it has outranked is still there ([`super::reserve`]).
//!
//! A CRDT is never void, because it has other changes in it. Neither is a touch, which has another put id.

use std::cmp::Reverse;

use crate::limits::DUPLICATE_SPAN_MAX;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::stored::{fingerprint, is_crdt};
use crate::versions::record::{Record, Sibling};

/// True if `version` is of a kind that can be void.
pub(crate) fn can_be_void(version: &Sibling) -> bool {
    version.provenance.is_some() && version.touched_at() == Hlc::default() && !is_crdt(version)
}

/// Removes the void versions of `record`, and makes siblings of all others. `known` returns the stamps
/// of other attempts that are known apart from the record.
pub(crate) fn without_void(record: Record, known: impl Fn(&Sibling) -> Vec<Hlc>) -> Record {
    let record = record.with_reserve_as_siblings();
    // Of two versions that count with the same rank, the one that has it wins.
    let place = |version: &Sibling| {
        (counted_rank(&record, version, known(version)), Reverse(version.stamp))
    };
    let places: Vec<_> = record.siblings().map(|version| (version, place(version))).collect();
    let best = places.iter().map(|(_, place)| *place).max();
    let is_void =
        |version: &Sibling, place: (Rank, _)| place.0 != version.rank() && Some(place) != best;
    let void = places.iter().filter(|(version, place)| is_void(version, *place));
    let void: Vec<_> = void.map(|(version, _)| version.dot).collect();
    record.without(|version| void.contains(&version.dot))
}

/// The rank with which `version` counts: that of the lowest attempt of its put.
fn counted_rank(record: &Record, version: &Sibling, mut attempts: Vec<Hlc>) -> Rank {
    if !can_be_void(version) {
        return version.rank();
    }
    let is_attempt = |other: &&Sibling| {
        other.put_id == version.put_id
            && other.dot != version.dot
            && fingerprint(&other.content).matches(fingerprint(&version.content))
    };
    attempts.extend(record.siblings().filter(is_attempt).map(Sibling::known_stamp));
    // A client may use the id again for a new write.
    let is_lower = |stamp: &Hlc| {
        *stamp != Hlc::default()
            && *stamp < version.stamp
            && version.stamp.wall().since(stamp.wall()) <= DUPLICATE_SPAN_MAX
    };
    let lowest = attempts.into_iter().filter(is_lower).min();
    // The lowest attempt knew of no generation that began after its stamp.
    lowest.map_or(version.rank(), |stamp| Rank {
        generation: version.generation.min(Generation(stamp)),
        stamp,
    })
}
