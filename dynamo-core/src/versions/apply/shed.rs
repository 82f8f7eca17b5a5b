//! Reclaims the space of expired values. Each replica independently replaces them with a marker.
//!
//! The marker keeps the version's dot, put id and timestamp. Digests do not cover content, so a
//! replica with the marker equals a replica with the value, and nothing is repaired. A merge keeps
//! whichever is local. The record is reaped after the grace period, like a tombstone.
//!
//! A session that is to be [removed early](crate::repair::reap::early) keeps its bytes for some hours, because
//! a marker would cost as many disk operations as the removal.
//!
//! CRDTs keep their bytes. A concurrent change may extend their life, and its join needs them.
//!
//! Invariant: while a third of its disk is free, a replica keeps the bytes of a value as long as a
//! stale touch may arrive and extend it. Such a touch was made without knowing the value, so none is
//! under way once the write of the value has settled.

use std::time::Duration;

use crate::limits::{CLOCK_TOLERANCE_MS, EARLY_REMOVAL_PERIOD, LIFESPAN_EXCESS_MAX};
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::crdt::stored::fingerprint;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::record::expired::{ExpiredMark, written_expiry};
use crate::versions::record::{Content, Record, Sibling};

/// Values of up to this many bytes, with metadata, stay as they are. A mark would save less than
/// its row in the expiry index and the additional write cost.
pub const KEPT_BYTES_MAX: usize = 128;

/// Time for which an expired value keeps its bytes. Two hosts may be this far apart, each within
/// the tolerance. So no host sees a value end early.
pub const SHED_DELAY: Duration = Duration::from_millis(2 * CLOCK_TOLERANCE_MS);

/// The expiry of a version that gives up its bytes afterwards.
fn shed_time(record: &Record, sibling: &Sibling) -> Option<WallMs> {
    let Content::Value(value) = &sibling.content else { return None };
    let is_worth_it = value.payload_bytes() > KEPT_BYTES_MAX && !is_crdt(sibling);
    is_worth_it.then(|| record.expiry_of(sibling))?
}

/// The earliest `until` at which [`shed`] changes `record`.
pub fn next_shed(record: &Record) -> Option<WallMs> {
    record.siblings().filter_map(|sibling| shed_time(record, sibling)).min()
}

/// True if a disk of `total` bytes has too few `free` ones to keep values that wait. The sizing guide
/// leaves that part free.
pub fn is_crowded(free: u64, total: u64) -> bool {
    free < total / 3
}

/// The time from which the writes to a bucket must wait with [`shed`]; `None` if none must.
pub fn settled_for_shedding(
    settled: WallMs,
    reconciliation: Reconciliation,
    is_disk_crowded: bool,
) -> Option<WallMs> {
    (reconciliation == Reconciliation::Lww && !is_disk_crowded).then_some(settled)
}

/// The time after which an early removal of `record` is no longer awaited. `None` if it has no lifespan, or
/// if a version that it has replaced would have lived much longer.
pub fn early_removal_limit(record: &Record) -> Option<WallMs> {
    let end = record.lifespan()?;
    let expiry = record.siblings().filter_map(|sibling| written_expiry(&sibling.content)).max()?;
    (end.since(expiry) <= LIFESPAN_EXCESS_MAX).then(|| expiry.plus(EARLY_REMOVAL_PERIOD))
}

/// The time that must settle before `record` is shed at `until`; `None` if it need not wait. That is the
/// time of its write, or its [`early_removal_limit`] unless its bucket `has_feed`. `settled` is from
/// [`settled_for_shedding`].
pub fn awaited_time(
    record: &Record,
    until: WallMs,
    settled: Option<WallMs>,
    has_feed: bool,
) -> Option<WallMs> {
    let settled = settled?;
    let last = record.siblings().max_by_key(|sibling| sibling.rank())?;
    let written = last.stamp.wall();
    let is_due = shed_time(record, last).is_some_and(|at| at <= until);
    // The store lists a waiting record as dead, which it is not before its stamp.
    let is_dead = written <= until && record.is_deleted(until);
    let limit = early_removal_limit(record).filter(|_| !has_feed);
    let awaited = written.max(limit.unwrap_or_default());
    (is_due && is_dead && awaited >= settled).then_some(awaited)
}

/// Replaces the values that have expired at `until` with markers. `until` is a [`shed_horizon`].
pub fn shed(record: &Record, until: WallMs) -> Record {
    let marked = |sibling: &Sibling| match shed_time(record, sibling).filter(|at| *at <= until) {
        Some(expired_at) => {
            let mark = ExpiredMark { expired_at, fingerprint: fingerprint(&sibling.content).exact };
            Sibling { content: mark.to_content(), ..sibling.clone() }
        }
        None => sibling.clone(),
    };
    Record::new(record.clock().clone(), record.siblings().map(marked))
        .with_reserve(record.reserve().to_vec())
        .with_lifespan(record.lifespan())
}

/// The latest expiry of the values that may release their space; `None` if too few clocks are
/// known.
///
/// No repair brings the bytes back, so one wrong clock must not decide. The time `now` of a host may
/// follow one: just after its start, or in a cluster of two. So two of the `clocks` must have passed
/// the expiry too. Each is the own clock of one of the cluster's `hosts`.
pub fn shed_horizon(now: WallMs, clocks: &[WallMs], hosts: usize) -> Option<WallMs> {
    let mut clocks = clocks.to_vec();
    clocks.sort_unstable();
    let confirmed = *clocks.iter().nth_back(usize::from(hosts > 1))?;
    let delay = u64::try_from(SHED_DELAY.as_millis()).ok()?;
    now.min(confirmed).0.checked_sub(delay).map(WallMs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{NodeId, PutId};
    use crate::params::Reconciliation;
    use crate::versions::apply::command::{Action, PutCommand};
    use crate::versions::apply::merge::merge;
    use crate::versions::apply::put::{PutRefusal, coordinate_put};
    use crate::versions::client_view::news::context_at;
    use crate::versions::clock::actor::Actor;
    use crate::versions::idempotency::duplicate;
    use crate::versions::record::Value;
    use crate::versions::record::digest::RecordDigest;

    const WRITTEN: WallMs = WallMs(1_000_000);
    const EXPIRY: WallMs = WallMs(1_001_000);
    const LATER: WallMs = WallMs(1_005_000);

    fn command(id: u128, bytes: &[u8], expires_at: Option<WallMs>) -> PutCommand {
        let value = Value { bytes: bytes.to_vec().into(), expires_at, ..Value::default() };
        PutCommand::new(PutId(id), Content::Value(value))
    }

    fn first() -> PutCommand {
        command(1, &[7; 200], Some(EXPIRY))
    }

    fn put(node: u128, local: &Record, command: &PutCommand, now: WallMs) -> Record {
        coordinate_put(local, command, &mut Actor::resumed(NodeId(node), 1), now).unwrap().record
    }

    fn written() -> Record {
        put(1, &Record::default(), &first(), WRITTEN)
    }

    #[test]
    fn the_form_is_the_golden_one() {
        let mark = ExpiredMark { expired_at: WallMs(0x0203), fingerprint: 0x0405 };
        let Content::Value(value) = mark.to_content() else { panic!("a mark is a value") };
        let golden = b"\x01\0\0\0\0\0\0\x02\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x04\x05";
        assert_eq!((&value.bytes[..], value.expires_at), (&golden[..], Some(WallMs(2))));
        assert_eq!(ExpiredMark::of(&mark.to_content()), Some(mark));
        assert_eq!(
            ExpiredMark::of(&command(1, golden, Some(EXPIRY)).action.content().unwrap()),
            None
        );
        assert_eq!(
            ExpiredMark::of(&command(1, &golden[..24], Some(WallMs(2))).action.content().unwrap()),
            None
        );
    }

    #[test]
    fn only_large_expired_plain_values_are_shed() {
        let others = [
            command(2, &[1; 200], None),
            command(3, &[2; 200], Some(LATER)),
            command(4, &[3; KEPT_BYTES_MAX], Some(EXPIRY)),
        ];
        let record = others.iter().fold(written(), |all, next| put(1, &all, next, WRITTEN));
        assert_eq!(next_shed(&record), Some(EXPIRY));
        assert_eq!(shed(&record, WallMs(EXPIRY.0 - 1)), record);
        let less = shed(&record, EXPIRY);
        let lengths: Vec<usize> = less.siblings().map(|s| s.content.length()).collect();
        assert_eq!(lengths, [25, 200, 200, KEPT_BYTES_MAX]);
        assert_eq!(next_shed(&less), Some(LATER));
        assert_eq!(shed(&less, EXPIRY), less);
    }

    #[test]
    fn replicas_readers_and_the_reaper_see_no_difference() {
        let (whole, marked) = (written(), shed(&written(), LATER));
        assert_eq!(RecordDigest::of(&marked), RecordDigest::of(&whole));
        assert_eq!(context_at(&marked, LATER, None), context_at(&whole, LATER, None));
        assert_eq!(marked.siblings().find_map(|s| written_expiry(&s.content)), Some(EXPIRY));
        assert!(marked.visible(WRITTEN).is_empty(), "a slow clock is not shown the mark");
        let beside = |record| put(2, record, &command(2, b"other", None), WRITTEN);
        for (one, other) in [(beside(&whole), beside(&marked)), (whole.clone(), marked.clone())] {
            for rule in [Reconciliation::Siblings, Reconciliation::Lww] {
                let settled = |record: &Record| merge(record, record, NodeId(3), rule).record;
                assert!(!merge(&settled(&one), &other, NodeId(3), rule).changed);
                assert!(!merge(&settled(&other), &one, NodeId(3), rule).changed);
            }
        }
    }

    #[test]
    fn a_retry_and_a_duplicate_are_still_known() {
        let marked = shed(&written(), LATER);
        let retry = |command: &PutCommand| {
            let minted = coordinate_put(&marked, command, &mut Actor::resumed(NodeId(1), 1), LATER);
            minted.map(|minted| minted.replayed)
        };
        assert_eq!(retry(&first()), Ok(true));
        assert_eq!(retry(&command(1, &[8; 200], None)), Err(PutRefusal::IdempotencyMismatch));

        // The duplicate was minted after the memory of puts, but while the first version was alive.
        let (late, end) = (WallMs(2_000_000), WallMs(3_000_000));
        let long = command(1, &[7; 200], Some(end));
        let [one, duplicate] =
            [(1, WRITTEN), (2, late)].map(|(node, at)| put(node, &Record::default(), &long, at));
        let context = context_at(&one, late, None);
        let next = PutCommand { context, ..command(2, b"next", None) };
        let both = shed(&one, end).sync(&duplicate);
        assert_eq!(put(1, &both, &next, late).sibling_count(), 1);
        // A merge cannot tell it from a new write that has followed `next`.
        assert_eq!(duplicate::join(&both, &put(1, &one, &next, late)).sibling_count(), 2);
    }

    #[test]
    fn a_touch_in_time_survives_the_marks_of_other_replicas() {
        let (action, reconciliation) = (Action::Touch { expires_at: None }, Reconciliation::Lww);
        let touch = PutCommand { action, reconciliation, ..command(2, b"", None) };
        let touched = put(2, &written(), &touch, WRITTEN);
        let merged = merge(&shed(&written(), LATER), &touched, NodeId(3), reconciliation).record;
        assert_eq!(merged.visible(LATER)[0].content.length(), 200);
    }

    #[test]
    fn one_wrong_clock_sheds_nothing_early() {
        let (right, ahead, behind) = (WallMs(50_000), WallMs(90_000), WallMs(10_000));
        let (due, late) = (Some(WallMs(48_000)), Some(WallMs(8_000)));
        let cases: [(WallMs, &[WallMs], usize, Option<WallMs>); 8] = [
            (right, &[right], 1, due),
            (right, &[right, right], 3, due),
            (ahead, &[ahead], 3, None),
            (ahead, &[ahead, right, right], 3, due),
            (ahead, &[right, ahead], 2, due),
            (right, &[behind, right, right], 3, due),
            (right, &[behind, right], 2, late),
            (behind, &[behind, right, right], 3, late),
        ];
        for (now, clocks, hosts, expected) in cases {
            assert_eq!(shed_horizon(now, clocks, hosts), expected, "{now:?} {clocks:?} {hosts}");
        }
    }
}
