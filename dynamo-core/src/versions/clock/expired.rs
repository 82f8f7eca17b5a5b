//! Reclaims the space of expired values. Each replica independently replaces them with a marker.
//!
//! The marker keeps the version's dot, put id and timestamp. Digests do not cover content, so a
//! replica with the marker equals a replica with the value, and nothing is repaired. A merge keeps
//! whichever is local. The record is reaped after the grace period, like a tombstone.
//!
//! A marker is a value that expired in 1970, so it reads as absent at any time and in any release.
//!
//! ```text
//! version u8 = 1 │ expiry u64 │ fingerprint u128
//! ```
//! CRDTs keep their bytes. A concurrent change may extend their life, and its join needs them.

use std::time::Duration;

use crate::binary::Writer;
use crate::limits::CLOCK_TOLERANCE_MS;
use crate::time::WallMs;
use crate::versions::clock::record::{Content, Record, Sibling, Value};
use crate::versions::dedup_cache::fingerprint;
use crate::versions::state::stored::is_state;

const MARK_FORMAT: u8 = 1;

/// The expiry that a marker shows to readers. A deleted CRDT has expiry 1.
const MARK_EXPIRY: WallMs = WallMs(2);

/// Values of up to this many bytes, with metadata, stay as they are. A mark would save less than
/// its row in the expiry index and the additional write cost.
pub const KEPT_BYTES_MAX: usize = 128;

/// Time for which an expired value keeps its bytes. Two hosts may be this far apart, each within
/// the tolerance. So no host sees a value end early.
pub const SHED_DELAY: Duration = Duration::from_millis(2 * CLOCK_TOLERANCE_MS);

/// What is left of an expired value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiredMark {
    /// The expiry of the value. The grace period counts from it.
    pub expired_at: WallMs,
    /// The exact [`fingerprint`] of the value, by which a retry of its put is known.
    pub fingerprint: u128,
}

impl ExpiredMark {
    /// The mark that `content` is, if it is one.
    pub fn of(content: &Content) -> Option<Self> {
        let Content::Value(Value { bytes, expires_at: Some(MARK_EXPIRY), .. }) = content else {
            return None;
        };
        let (at, fingerprint) = bytes.strip_prefix(&[MARK_FORMAT])?.split_first_chunk()?;
        let fingerprint = u128::from_be_bytes(fingerprint.try_into().ok()?);
        Some(Self { expired_at: WallMs(u64::from_be_bytes(*at)), fingerprint })
    }

    fn to_content(self) -> Content {
        let mut form = Writer::with_capacity(size_of::<Self>());
        form.u8(MARK_FORMAT);
        form.raw(&self.expired_at.0.to_be_bytes());
        form.raw(&self.fingerprint.to_be_bytes());
        let (bytes, expires_at) = (form.finish(), Some(MARK_EXPIRY));
        Content::Value(Value { bytes, expires_at, ..Value::default() })
    }
}

/// The expiry with which a value was written, also if only its mark is left.
pub fn written_expiry(content: &Content) -> Option<WallMs> {
    let Content::Value(value) = content else { return None };
    ExpiredMark::of(content).map(|mark| mark.expired_at).or(value.expires_at)
}

/// The expiry of a version that gives up its bytes afterwards.
fn shed_time(sibling: &Sibling) -> Option<WallMs> {
    let Content::Value(value) = &sibling.content else { return None };
    value.expires_at.filter(|_| value.payload_bytes() > KEPT_BYTES_MAX && !is_state(sibling))
}

/// The earliest `until` at which [`shed`] changes `record`.
pub fn next_shed(record: &Record) -> Option<WallMs> {
    record.siblings().filter_map(shed_time).min()
}

/// Replaces the values that have expired at `until` with markers. `until` is a [`shed_horizon`].
pub fn shed(record: &Record, until: WallMs) -> Record {
    let marked = |sibling: &Sibling| match shed_time(sibling).filter(|at| *at <= until) {
        Some(expired_at) => {
            let mark = ExpiredMark { expired_at, fingerprint: fingerprint(&sibling.content).exact };
            Sibling { content: mark.to_content(), ..*sibling }
        }
        None => sibling.clone(),
    };
    Record::new(record.clock().clone(), record.siblings().map(marked))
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
    use crate::versions::actor::Actor;
    use crate::versions::client_view::news::context_at;
    use crate::versions::clock::digest::RecordDigest;
    use crate::versions::clock::twin;
    use crate::versions::edit::Edit;
    use crate::versions::replica::{PutCommand, PutRefusal, coordinate_put, merge};

    const WRITTEN: WallMs = WallMs(1_000_000);
    const EXPIRY: WallMs = WallMs(1_001_000);
    const LATER: WallMs = WallMs(1_005_000);

    fn command(id: u128, bytes: &[u8], expires_at: Option<WallMs>) -> PutCommand {
        let value = Value { bytes: bytes.to_vec().into(), expires_at, ..Value::default() };
        PutCommand {
            put_id: PutId(id),
            context: None,
            content: Content::Value(value),
            edit: None,
            reconciliation: Reconciliation::Siblings,
            after: None,
            format: Default::default(),
            deletes: Default::default(),
        }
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
        assert_eq!(ExpiredMark::of(&command(1, golden, Some(EXPIRY)).content), None);
        assert_eq!(ExpiredMark::of(&command(1, &golden[..24], Some(WallMs(2))).content), None);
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
    fn a_retry_and_a_twin_are_still_known() {
        let marked = shed(&written(), LATER);
        let retry = |command: &PutCommand| {
            let minted = coordinate_put(&marked, command, &mut Actor::resumed(NodeId(1), 1), LATER);
            minted.map(|minted| minted.replayed)
        };
        assert_eq!(retry(&first()), Ok(true));
        assert_eq!(retry(&command(1, &[8; 200], None)), Err(PutRefusal::IdempotencyMismatch));

        // The twin was minted after the memory of puts, but while the first version was alive.
        let (late, end) = (WallMs(2_000_000), WallMs(3_000_000));
        let long = command(1, &[7; 200], Some(end));
        let [one, twin] =
            [(1, WRITTEN), (2, late)].map(|(node, at)| put(node, &Record::default(), &long, at));
        let context = context_at(&one, late, None);
        let next = put(1, &one, &PutCommand { context, ..command(2, b"next", None) }, late);
        assert_eq!(twin::join(&shed(&one, end).sync(&twin), &next).sibling_count(), 1);
    }

    #[test]
    fn a_touch_in_time_survives_the_marks_of_other_replicas() {
        let (edit, reconciliation) = (Some(Edit::Touch), Reconciliation::Lww);
        let touch = PutCommand { edit, reconciliation, ..command(2, b"", None) };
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
