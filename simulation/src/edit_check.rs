//! The checks of a history with changes and touches, on the values that are left in the end.
//!
//! A write that was acknowledged from memory and lost with all its copies counts as unknown. The
//! other exceptions are the fields of [`Edit`], and stand in docs/types.md, "Limits of the merge".

use std::collections::BTreeSet;

use crate::history::{History, PutEnd, PutEntry};
use crate::store::Key;
use dynamo_core::id::PutId;

/// All keys from this one on are sessions.
pub(super) const FIRST_SESSION: Key = 3;

/// The use that clients make of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Counter,
    Set,
    /// A map of counters. Its increments are checked as the members of a set.
    Cart,
    /// A plain value where the last write wins, else a register.
    Session,
}

impl Role {
    pub(super) fn of(key: Key) -> Self {
        [Self::Counter, Self::Set, Self::Cart, Self::Session][key.min(FIRST_SESSION)]
    }
}

/// What a write asks for. Members and sessions are named by the number of the put that made them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Adds this amount to a counter.
    Increment(u64),
    /// Adds a new member to a set, or an increment to a cart.
    Add,
    /// Stores a new session.
    Login,
    /// Sets the expiry.
    Touch,
    /// Removes members.
    Remove {
        /// The members, which the client's last read showed.
        shown: Vec<PutId>,
        /// True if the context of that read was sent.
        has_context: bool,
    },
    /// Deletes the object.
    Delete {
        /// The members or the session that the client's last read showed.
        shown: Vec<PutId>,
        /// True if the context of that read was sent.
        has_context: bool,
    },
}

/// One write. Its key and its outcome are in [`History::puts`].
#[derive(Debug, Clone)]
pub struct Edit {
    /// What it asks for.
    pub effect: Effect,
    /// Coordinators that took this increment, and 16 more before they heard that another had too.
    pub recounts: u64,
    /// The shown writes with an attempt that this removal has not seen, and that the state cannot
    /// know as one.
    pub half_seen: BTreeSet<PutId>,
    /// True for a delete whose coordinator found no state.
    pub is_tombstone: bool,
}

impl Edit {
    /// A write that has met no limit.
    #[must_use]
    pub fn new(effect: Effect) -> Self {
        Self { effect, recounts: 0, half_seen: BTreeSet::new(), is_tombstone: false }
    }
}

/// The members or the session in a value.
pub(super) fn names_in(value: Option<&str>) -> Vec<PutId> {
    let words = value.unwrap_or_default().split(|c: char| !c.is_ascii_digit());
    words.filter_map(|word| word.parse().ok().map(PutId)).collect()
}

type Write<'a> = (PutId, &'a PutEntry, &'a Edit);

fn is_promised(put: &PutEntry) -> bool {
    put.end == Some(PutEnd::Ok) && !put.volatile
}

/// Runs all checks. `strict` says that every read finds the writes that were acknowledged before.
///
/// # Errors
/// The first broken promise, with details.
pub fn check_edits(history: &History, strict: bool) -> Result<(), String> {
    for (key, value) in &history.values {
        let all = history.edits.iter().map(|(id, edit)| (*id, &history.puts[id], edit));
        let writes: Vec<Write<'_>> =
            all.filter(|(_, put, _)| put.key == *key && put.end != Some(PutEnd::Fail)).collect();
        let outcome = match Role::of(*key) {
            Role::Counter => check_count(&writes, value.as_deref()),
            role => {
                let kept = names_in(value.as_deref());
                check_removed_gone(&writes, &kept, role, strict)
                    .and_then(|()| check_added_stay(&writes, &kept))
            }
        };
        outcome.map_err(|what| format!("{what}; key {key} is {value:?}"))?;
    }
    Ok(())
}

fn check_count(writes: &[Write<'_>], value: Option<&str>) -> Result<(), String> {
    let (mut least, mut most) = (0, 0);
    for (_, put, edit) in writes {
        if let Effect::Increment(amount) = edit.effect {
            least += amount * u64::from(is_promised(put));
            most += amount * (1 + edit.recounts);
        }
    }
    match value.unwrap_or("0").parse() {
        Ok(count) if (least..=most).contains(&count) => Ok(()),
        _ => Err(format!("wrong count: {least} to {most} are due")),
    }
}

fn check_removed_gone(
    writes: &[Write<'_>],
    kept: &[PutId],
    role: Role,
    strict: bool,
) -> Result<(), String> {
    for name in kept {
        if kept.iter().filter(|other| *other == name).count() > 1 {
            return Err(format!("counted twice: {}", name.0));
        }
        let Some((_, made, origin)) = writes.iter().find(|(id, ..)| id == name) else {
            return Err(format!("invented value: {} was never written, or refused", name.0));
        };
        for (id, put, edit) in writes.iter().filter(|(_, put, _)| is_promised(put)) {
            let (Effect::Remove { shown, has_context } | Effect::Delete { shown, has_context }) =
                &edit.effect
            else {
                continue;
            };
            let must_see = *has_context || (strict && is_promised(made) && made.ended < put.began);
            // A tombstone does not hold against a change of a state. Against a plain value it does.
            let is_of_state = origin.effect == Effect::Add || made.body.is_none();
            let is_exempt = edit.half_seen.contains(name) || (edit.is_tombstone && is_of_state);
            if shown.contains(name) && must_see && !is_exempt {
                let what = if role == Role::Session { "deleted session" } else { "removed member" };
                return Err(format!("{what} is back: {}, which put {id} took", name.0));
            }
        }
    }
    Ok(())
}

fn check_added_stay(writes: &[Write<'_>], kept: &[PutId]) -> Result<(), String> {
    for (name, add, _) in writes.iter().filter(|(.., edit)| edit.effect == Effect::Add) {
        let may_take = |(_, put, edit): &Write<'_>| match &edit.effect {
            // An attempt without an answer may be applied at any later time.
            Effect::Delete { has_context: false, .. } => {
                put.ended > add.began || put.repeated || put.end == Some(PutEnd::Info)
            }
            Effect::Remove { shown, .. } | Effect::Delete { shown, .. } => shown.contains(name),
            _ => false,
        };
        if is_promised(add) && !kept.contains(name) && !writes.iter().any(may_take) {
            return Err(format!("lost member: {}, which no removal has seen", name.0));
        }
    }
    Ok(())
}
