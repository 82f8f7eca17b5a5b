//! Finds the CRDTs among a record's siblings, and merges them for a reader.
//!
//! Invariant: a join is never stored under an old dot.
//!
//! A record and its copies decode and join their states once, however often a request asks for
//! [`current`].

use bytes::Bytes;

use super::codec::{self, CRDT_CONTENT_TYPE};
use super::field::Fields;
use super::receipts::Attempt;
use super::tombstones::joins_crdts;
use super::{Crdt, Format};
use crate::binary::DecodeError;
use crate::id::PutId;
use crate::time::WallMs;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Content, Record, Sibling};

/// The expiry of a deleted state. It reads as absent, and is reaped like a tombstone. Unlike one, it
/// still knows what the delete has seen.
pub(super) const DELETED: WallMs = WallMs(1);

/// The exact fingerprint of the write that made a CRDT; `None` for other content.
pub(crate) fn request_of(content: &Content) -> Option<u128> {
    match content {
        Content::Value(value) if value.content_type.as_deref() == Some(CRDT_CONTENT_TYPE) => {
            codec::request_of(&value.bytes)
        }
        _ => None,
    }
}

/// The fingerprint of stored content. A CRDT has the exact fingerprint of the write that made it.
pub fn fingerprint(content: &Content) -> Fingerprint {
    request_of(content).map_or_else(|| Fingerprint::of_plain(content), Fingerprint::exact)
}

/// True if the sibling is a CRDT.
pub fn is_crdt(sibling: &Sibling) -> bool {
    request_of(&sibling.content).is_some()
}

/// True for a tombstone or a deleted state.
pub fn is_delete(sibling: &Sibling) -> bool {
    match &sibling.content {
        Content::Value(value) => value.expires_at == Some(DELETED) && is_crdt(sibling),
        Content::Tombstone => true,
    }
}

/// True if a delete has made this version. If it had not seen all entries of a CRDT, the version is
/// a CRDT with the rest. A full disk still takes these.
pub fn is_made_by_delete(sibling: &Sibling) -> bool {
    let is_of_delete = |request| request == fingerprint(&Content::Tombstone).exact;
    is_delete(sibling) || request_of(&sibling.content).is_some_and(is_of_delete)
}

/// True if a sibling is a CRDT.
pub(crate) fn has_crdt(record: &Record) -> bool {
    record.siblings().any(is_crdt)
}

/// True if a CRDT merges with other siblings. Then only their join tells if there is a value.
pub(crate) fn has_several(record: &Record) -> bool {
    record.sibling_count() > 1
        && has_crdt(record)
        && record.siblings().filter(|version| is_joined(record, version)).count() > 1
}

/// True if `version` would be part of the join of the CRDTs in `record`.
pub(crate) fn is_joined(record: &Record, version: &Sibling) -> bool {
    joins_crdts(version) || (record.is_stale_touch(version) && has_crdt(record))
}

/// The CRDTs of a record with their dots; none if one cannot be read.
pub(super) fn crdts(record: &Record) -> Vec<(Dot, Crdt)> {
    let read = |sibling: &Sibling| match &sibling.content {
        Content::Value(value) => Some((sibling.dot, codec::decode(value.bytes.clone()).ok()?)),
        Content::Tombstone => None,
    };
    let all: Option<_> = record.siblings().filter(|sibling| is_crdt(sibling)).map(read).collect();
    all.unwrap_or_default()
}

/// The join of the CRDTs of a record, without what its tombstones remove; `None` if it has none.
pub fn joined(record: &Record) -> Option<Crdt> {
    // Of a single state, only the current life is remembered.
    let has_several_states = record.siblings().filter(|it| is_crdt(it)).nth(1).is_some();
    match record.sibling_list().remembered::<Option<Crdt>>() {
        Some(state) if has_several_states => state.clone(),
        _ => join_with(record, codec::decode),
    }
}

/// As [`joined`], for a reader. It may lack the earlier lives and the waiting removals, so no write
/// may begin with it.
pub(crate) fn current(record: &Record) -> Option<&Crdt> {
    let derive = || join_with(record, codec::decode_current);
    has_crdt(record).then(|| record.sibling_list().remember(derive).as_ref()).flatten()
}

/// The join, with `decode_single` for a state that is alone.
fn join_with(
    record: &Record,
    decode_single: fn(Bytes) -> Result<Crdt, DecodeError>,
) -> Option<Crdt> {
    let bytes_of = |sibling: &Sibling| match &sibling.content {
        Content::Value(value) if is_crdt(sibling) => Some(value.bytes.clone()),
        _ => None,
    };
    let mut stored: Vec<Bytes> = record.siblings().filter_map(bytes_of).collect();
    let mut state = match stored.len() {
        0 | 1 => decode_single(stored.pop()?).ok()?,
        _ => {
            let (states, common) = codec::decode_together(&stored).ok()?;
            join_of_states(states, common)
        }
    };
    state.add_tombstones(record);
    state.add_renewal(record);
    Some(state)
}

/// The join of several states, and of the fields that they have in `common`.
pub(super) fn join_of_states(states: Vec<Crdt>, common: Fields) -> Crdt {
    // The first format has one life. It leaves out a CRDT that had expired before another began:
    // the coordinator of the other may not have known it.
    let latest = states.iter().filter_map(|state| state.life.began()).max();
    let is_first = states.iter().all(|state| state.format == Format::First);
    let (over, alive): (Vec<Crdt>, Vec<Crdt>) = states.into_iter().partition(|state| {
        let has_expired = latest.is_some_and(|latest| state.life.has_expired(latest));
        is_first && has_expired && state.life.began() != latest
    });
    let mut joined = Crdt::join_all(alive, common);
    joined.life.settle();
    over.iter().for_each(|state| joined.life.seen.merge(&state.life.seen));
    joined
}

/// True if a CRDT of `record` has a receipt that this write made the version `dot`.
pub(crate) fn has_receipt(record: &Record, dot: Dot, put: PutId, request: Fingerprint) -> bool {
    let attempt = Attempt::new(put, request, WallMs::default());
    let states = crdts(record);
    let mut receipts = states.iter().filter_map(|(_, state)| state.life.receipts.0.get(&dot));
    receipts.any(|receipt| receipt.attempt.is_same_change(attempt))
}

/// True if a delete makes a CRDT, not a tombstone. It must have seen the plain values, if any.
/// Without a context it deletes all that `local` has.
pub(crate) fn is_deleted_as_crdt(
    local: &Record,
    context: Option<&CausalContext>,
    now: WallMs,
) -> bool {
    let Some(context) = context else { return has_crdt(local) };
    let is_unseen =
        |s: &Sibling| !is_joined(local, s) && s.is_live(now) && !context.clock.covers(&s.dot);
    !local.siblings().any(is_unseen) && (context.seen.is_some() || current(local).is_some())
}
