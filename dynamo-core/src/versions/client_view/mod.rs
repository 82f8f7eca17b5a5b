//! Turns a record into the view of a client: live versions, entity tags, and the context to send
//! with the next put. Pure; signing the context is an argument.
//!
//! Invariant: a context covers only versions that its receiver was shown. The response to a put
//! shows the client's own write alone. So its context covers that write and what the client had
//! seen before, unless the resulting versions are returned too.

pub mod news;

use bytes::Bytes;

use crate::id::NodeId;
use crate::limits::TAG_CHOICES_MAX;
use crate::time::WallMs;
use crate::versions::apply::command::Action;
use crate::versions::apply::put::Minted;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::names::NamedPuts;
use crate::versions::crdt::printing::Style;
use crate::versions::crdt::stored::fingerprint;
use crate::versions::crdt::stored::{current, has_crdt, is_crdt};
use crate::versions::crdt::tombstones::tombstones_in_value;
use crate::versions::crdt::visible::distinct;
use crate::versions::idempotency::cache::{AppliedPut, PutsOf};
use crate::versions::messages::coordinate::{SiblingView, VersionsView};
use crate::versions::record::digest::Etag;
use crate::versions::record::expiry::{ExactExpiry, custom_expiry};
use crate::versions::record::provenance::KeyTag;
use crate::versions::record::{Content, Record, Sibling};

/// The entity tag of the versions that a reader at `now` is shown; `None` if there are none.
pub fn version_set_etag(record: &Record, now: WallMs) -> Option<Etag> {
    etag_of(record, &record.visible(now))
}

fn etag_of(record: &Record, visible: &[&Sibling]) -> Option<Etag> {
    let versions = visible.iter().copied().chain(tombstones_in_value(record, visible));
    (!visible.is_empty()).then(|| Etag::of(versions))
}

/// True if `tag` matches the versions that a reader sees at `now`.
///
/// If two coordinators have taken one put, its client knows the tag of one version and the replicas
/// may keep the other. So the tag of each version of a put is accepted.
pub fn is_tag_of(tag: Etag, record: &Record, puts: PutsOf<'_>, now: WallMs) -> bool {
    let visible = record.visible(now);
    if visible.is_empty() {
        return false;
    }
    if Some(tag) == etag_of(record, &visible) {
        return true;
    }
    let tombstones = tombstones_in_value(record, &visible).map(|it| (it.dot, it.key_tag()));
    let mut sets = vec![Vec::from_iter(tombstones)];
    for sibling in visible {
        let dots = dots_of(sibling, record, puts);
        if sets.len() * dots.len() > TAG_CHOICES_MAX {
            return false;
        }
        let with = |set: &Vec<TaggedDot>| {
            let set = set.clone();
            dots.iter().map(move |dot| [&set[..], &[*dot]].concat()).collect::<Vec<_>>()
        };
        sets = sets.iter().flat_map(with).collect();
    }
    sets.into_iter().any(|dots| Etag::of_dots(dots) == tag)
}

/// What an entity tag takes from a version.
type TaggedDot = (Dot, Option<KeyTag>);

/// The versions that coordinators have made of the put behind `sibling`.
fn dots_of(sibling: &Sibling, record: &Record, puts: PutsOf<'_>) -> Vec<TaggedDot> {
    let is_duplicate = |other: &&Sibling| other.is_same_put(sibling);
    let duplicates = record.siblings().filter(is_duplicate);
    let mut dots: Vec<TaggedDot> = duplicates.map(|it| (it.dot, it.key_tag())).collect();
    let is_gone = |applied: &AppliedPut| dots.iter().all(|(dot, _)| *dot != applied.dot);
    let remembered = puts.versions(sibling.put_id).filter(is_gone);
    let remembered: Vec<AppliedPut> = remembered.collect();
    if !remembered.is_empty() {
        let content = fingerprint(&sibling.content);
        let same = remembered.iter().filter(|applied| applied.content.matches(content));
        dots.extend(same.map(|applied| (applied.dot, sibling.key_tag())));
    }
    dots
}

/// True for a further attempt to delete plain values without a context.
fn is_replayed_blind_delete(before: Option<&CausalContext>, minted: &Minted) -> bool {
    minted.replayed
        && before.is_none()
        && minted.request == Action::Delete.fingerprint()
        && !minted.record.siblings().any(is_crdt)
}

/// The context of a client that has put with `before` and is shown nothing but its own write.
pub fn write_context(
    before: Option<&CausalContext>,
    minted: &Minted,
    coordinator: NodeId,
) -> CausalContext {
    let (shown, seen) = match before {
        Some(context) => (context.clock.clone(), context.stamp),
        None => (Dvv::new(), Hlc::default()),
    };
    let own = minted.record.sibling(&minted.dot).or_else(|| minted.delta.sibling(&minted.dot));
    // If a replayed put was superseded, the latest stamp of the record is no earlier than its own.
    let stamp = own.map_or_else(|| minted.record.latest_stamp(), |sibling| sibling.stamp).max(seen);
    // The put followed the versions that the client was shown, and duplicates of them. A replayed put
    // has the whole record for its delta, which the client was not shown.
    let mut clock = if minted.replayed { shown } else { minted.delta.clock().clone() };
    if is_replayed_blind_delete(before, minted) {
        // What the first attempt has deleted is known only if the record has no other version. The dot
        // alone would let the next put replace the tombstone at a stale replica, but not those values.
        if own.is_some_and(|own| minted.record.siblings().all(|other| other.is_same_put(own))) {
            clock = minted.record.clock().clone();
        }
    } else if !minted.found_nothing() {
        clock.insert(minted.dot, stamp.wall());
    }
    // Equal values are shown as one, so the client knows them too.
    if let Some(own) = own.filter(|own| minted.replayed && own.content != Content::Tombstone) {
        for equal in minted.record.siblings().filter(|s| s.content.is_same_object(&own.content)) {
            clock.insert(equal.dot, equal.stamp.wall());
        }
    }
    // The delete of a CRDT has shown nothing, but its clock covers content that may return.
    let is_of_crdt = own.is_none_or(is_crdt) && has_crdt(&minted.record);
    let generation = own
        .map(|own| own.generation)
        .or(before.map(|context| context.generation))
        .unwrap_or_default();
    CausalContext {
        clock,
        stamp,
        generation,
        fastest: Some(coordinator),
        seen: is_of_crdt.then(Box::default),
        totals: None,
        omitted: Vec::new(),
        names: NamedPuts::of_write(own, minted.request),
        retried: minted.record.retried(),
    }
}

/// The versions that a reader of `record` sees at `now`, and the values for the frame's body, in
/// sibling order. No values if `values` is false (HEAD). `token` signs the context.
pub fn read_view<E>(
    record: &Record,
    now: WallMs,
    values: bool,
    fastest: Option<NodeId>,
    token: impl FnOnce(&CausalContext) -> Result<String, E>,
) -> Result<(VersionsView, Vec<Bytes>), E> {
    styled_view(record, now, (values, Style::default()), fastest, token)
}

/// As [`read_view`], with a CRDT in this `style`. If that is a change, the view also tells whether
/// the expiry was requested, which a copy needs.
pub fn styled_view<E>(
    record: &Record,
    now: WallMs,
    (values, style): (bool, Style<'_>),
    fastest: Option<NodeId>,
    token: impl FnOnce(&CausalContext) -> Result<String, E>,
) -> Result<(VersionsView, Vec<Bytes>), E> {
    let context = news::context_at(record, now, fastest);
    let context = context.as_ref().map(token).transpose()?;
    let style = Style { as_change: style.as_change && values, ..style };
    Ok(view(record, now, Shown { context, siblings: true, values, style }))
}

/// Adds the [`custom_expiry`] to the view of a read at `now`, in a bucket with `ttl_s`.
pub fn show_custom_expiry(record: &Record, now: WallMs, ttl_s: u64, view: &mut VersionsView) {
    if view.siblings.iter().all(|sibling| sibling.kind.is_none()) {
        let sources = record.visible(now).into_iter().map(|it| record.expiry_source(it));
        view.custom_expiry = custom_expiry(sources, ttl_s);
    } else if view.siblings.len() == 1 {
        let requested = current(record).filter(|state| state.has_requested_expiry());
        view.custom_expiry = requested.map(|state| ExactExpiry::of(state.expires_at()));
    }
}

/// The response to the client of a put. Without `return_body` it has only the context, the tag and
/// the number of the versions at the coordinator. `token` signs the context.
pub fn put_view<E>(
    minted: &Minted,
    before: Option<&CausalContext>,
    now: WallMs,
    return_body: bool,
    coordinator: NodeId,
    token: impl FnOnce(&CausalContext) -> Result<String, E>,
) -> Result<(VersionsView, Vec<Bytes>), E> {
    if return_body {
        return read_view(&minted.record, now, true, Some(coordinator), token);
    }
    if minted.found_nothing() {
        // Values that came after the first attempt are not the client's to replace.
        let absent = Record::default();
        let shown = if minted.record.is_deleted(now) { &minted.record } else { &absent };
        return read_view(shown, now, false, Some(coordinator), token);
    }
    if minted.record.sibling(&minted.dot).is_none_or(is_crdt)
        && minted.record.visible(now).into_iter().any(is_crdt)
    {
        // A delete has left entries of a CRDT, which its client has not seen.
        return edit_view(&minted.record, before, now, token);
    }
    let known = write_context(before, minted, coordinator);
    let context = Some(token(&known)?);
    let (mut versions, values) = view(&minted.record, now, Shown { context, ..Shown::default() });
    // The tag would name versions that the client has not read.
    let is_unread = |sibling: &Sibling| sibling.is_live(now) && !known.clock.covers(&sibling.dot);
    if versions.sibling_count > 1 || minted.record.siblings().any(is_unread) {
        versions.etag = None;
    }
    Ok((versions, values))
}

/// The response without a body to a change or a touch. The new version has more in it than the
/// client has seen, so the client gets no tag, and keeps the context `before`.
pub fn edit_view<E>(
    record: &Record,
    before: Option<&CausalContext>,
    now: WallMs,
    token: impl FnOnce(&CausalContext) -> Result<String, E>,
) -> Result<(VersionsView, Vec<Bytes>), E> {
    let context = before.map(token).transpose()?;
    let (versions, values) = view(record, now, Shown { context, ..Shown::default() });
    Ok((VersionsView { etag: None, ..versions }, values))
}

/// The tag for the client of a conditional put, after a check that has found `seen`. It names the
/// client's own version and those of `seen` that are still there. The client knows nothing of
/// versions that came in between, so its next condition must not name them.
pub fn tag_after(seen: &Record, minted: &Minted, now: WallMs) -> Option<Etag> {
    let is_known = |sibling: &&Sibling| {
        sibling.dot == minted.dot || seen.siblings().any(|known| known.put_id == sibling.put_id)
    };
    let visible = minted.record.visible(now).into_iter();
    etag_of(&minted.record, &Vec::from_iter(visible.filter(is_known)))
}

#[derive(Default)]
struct Shown<'s> {
    context: Option<String>,
    siblings: bool,
    values: bool,
    style: Style<'s>,
}

fn view(record: &Record, now: WallMs, shown: Shown<'_>) -> (VersionsView, Vec<Bytes>) {
    let visible = record.visible(now);
    let etag = etag_of(record, &visible).map(|etag| etag.to_string());
    let distinct = distinct(visible);
    let mut siblings = Vec::new();
    let mut values = Vec::new();
    for sibling in distinct.iter().filter(|_| shown.siblings) {
        // A single value has one tag, even if it stands for several equal siblings.
        let tag = match (&etag, distinct.len()) {
            (Some(etag), 1) => etag.clone(),
            _ => Etag::of([*sibling]).to_string(),
        };
        let Some((mut view, bytes)) = sibling_view(sibling, tag, record, shown.style) else {
            continue;
        };
        if view.kind.is_some() && !shown.values {
            let states = record.siblings().filter(|other| is_crdt(other));
            view.stored_len = states.map(|state| state.content.length()).max();
        }
        siblings.push(view);
        if shown.values {
            values.push(bytes);
        }
    }
    let versions = VersionsView {
        context: shown.context,
        etag,
        deleted: record.is_deleted(now),
        expired: distinct.is_empty() && record.has_expired(now),
        values: shown.values,
        siblings,
        sibling_count: distinct.len(),
        custom_expiry: None,
    };
    (versions, values)
}

/// A sibling as clients see it, and its bytes; `None` for a tombstone, which no client is shown. A
/// CRDT is shown as the JSON of all CRDTs of `record`.
fn sibling_view(
    sibling: &Sibling,
    etag: String,
    record: &Record,
    style: Style<'_>,
) -> Option<(SiblingView, Bytes)> {
    let Content::Value(value) = &sibling.content else { return None };
    let view = SiblingView {
        etag,
        last_modified: sibling.stamp.wall(),
        len: value.bytes.len(),
        content_type: value.content_type.clone(),
        meta: value.meta.clone(),
        expires_at: record.expiry_of(sibling),
        is_expiry_requested: false,
        kind: None,
        stored_len: None,
    };
    let Some(state) = is_crdt(sibling).then(|| current(record)).flatten() else {
        let mut sources = record.siblings().map(|it| record.expiry_source(it));
        let is_expiry_requested = style.as_change && sources.all(Sibling::has_requested_expiry);
        return Some((SiblingView { is_expiry_requested, ..view }, value.bytes.clone()));
    };
    let json = state.print(style);
    let stamps = record.siblings().filter(|other| is_crdt(other)).map(|other| other.stamp);
    let view = SiblingView {
        last_modified: stamps.max().unwrap_or_default().wall(),
        len: json.len(),
        content_type: Some("application/json".to_owned()),
        expires_at: state.expires_at(),
        is_expiry_requested: style.as_change && state.has_requested_expiry(),
        kind: state.kind(),
        ..view
    };
    Some((view, json))
}

#[cfg(test)]
mod tests;
