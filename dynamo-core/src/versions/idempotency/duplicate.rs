//! Duplicates: versions of one put that several coordinators have minted, each without knowing of the
//! other. While both are there, readers see them as one. A write that supersedes one of them has
//! seen the put, so the other is superseded as well, although the clock of that write does not show
//! it.
//!
//! These rules only remove siblings from a record whose clock still covers them, as after a put
//! that supersedes them. So a record still grows in the order of [`Record::sync`]. If one replica
//! drops a sibling, so do all that it meets, and replicas may learn of duplicates in any order. A
//! sibling is removed only if a version that supersedes its put is among those left, so the last
//! sibling is never removed.
//!
//! A duplicate stays while another put of the same value is beside it. A put replaces equal values
//! ([`crate::versions::apply::growth`]), so each of two puts may have superseded a version of the other.
//!
//! Not for last-write-wins records. Their siblings are dropped for the stamp of another one, so
//! each of two replicas could drop the version that the other keeps. See [`crate::versions::lww::void`].

use crate::limits::DUPLICATE_SPAN_MAX;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::crdt::stored::fingerprint;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::idempotency::cache::PutsOf;
use crate::versions::idempotency::retry::has_lapsed;
use crate::versions::record::{Content, Record, Sibling};

/// Joins two records, and removes the duplicates of versions that one of them supersedes in the other.
pub fn join(a: &Record, b: &Record) -> Record {
    let joined = a.sync(b);
    if joined.sibling_count() < 2 {
        return joined;
    }
    let superseded: Vec<&Sibling> = a
        .siblings()
        .chain(b.siblings())
        .filter(|sibling| joined.sibling(&sibling.dot).is_none())
        .collect();
    let repeats =
        |gone: &Sibling, alive: &Sibling| are_duplicates(gone, alive) && !reuses_id(gone, alive);
    let over = droppable(&joined, |alive| superseded.iter().any(|gone| repeats(gone, alive)));
    joined.without(|sibling| over.contains(&sibling.dot))
}

/// Removes the siblings that have a superseded duplicate among the remembered `puts`.
pub fn drop_remembered(record: Record, puts: PutsOf<'_>) -> Record {
    if record.sibling_count() < 2 {
        return record;
    }
    let over =
        droppable(&record, |alive| remembered_duplicate(alive, puts, |dot| record.supersedes(dot)));
    record.without(|sibling| over.contains(&sibling.dot))
}

/// The siblings of a record whose put a client with the causal past `past` has seen, though under
/// another dot.
pub fn seen_by_duplicate<'r>(record: &'r Record, past: &Dvv, puts: PutsOf<'_>) -> Vec<&'r Sibling> {
    let is_seen = |alive: &&Sibling| {
        let seen = |other: &Sibling| past.covers(&other.dot) && are_duplicates(other, alive);
        !past.covers(&alive.dot)
            && (record.siblings().any(seen)
                || remembered_duplicate(alive, puts, |dot| past.covers(dot)))
    };
    record.siblings().filter(is_seen).collect()
}

/// The siblings to remove, of those that have a superseded duplicate.
fn droppable(record: &Record, has_superseded_duplicate: impl Fn(&Sibling) -> bool) -> Vec<Dot> {
    let has_equal = |alive: &Sibling| {
        let is_equal = |other: &Sibling| {
            other.put_id != alive.put_id && other.content.is_same_object(&alive.content)
        };
        alive.content != Content::Tombstone && record.siblings().any(is_equal)
    };
    let over =
        record.siblings().filter(|alive| has_superseded_duplicate(alive) && !has_equal(alive));
    over.map(|sibling| sibling.dot).collect()
}

fn are_duplicates(one: &Sibling, other: &Sibling) -> bool {
    // A value that took over the put id of an expired one is a new write.
    let follows = |old: &Sibling, new: &Sibling| {
        old.content != Content::Tombstone && has_lapsed(old, new.stamp.wall())
    };
    one.dot != other.dot && one.is_same_put(other) && !follows(one, other) && !follows(other, one)
}

/// True if `new` may be a new write with the id of `old`, which its coordinator knew to be replaced. A
/// stale replica can show `old` at any later time.
fn reuses_id(old: &Sibling, new: &Sibling) -> bool {
    new.stamp.wall().since(old.stamp.wall()) > DUPLICATE_SPAN_MAX
}

fn remembered_duplicate(alive: &Sibling, puts: PutsOf<'_>, is_gone: impl Fn(&Dot) -> bool) -> bool {
    // The version of a change is a whole CRDT, with other changes in it.
    !is_crdt(alive)
        && puts
            .duplicates_of(alive)
            .any(|applied| is_gone(&applied.dot) && applied.content == fingerprint(&alive.content))
}
