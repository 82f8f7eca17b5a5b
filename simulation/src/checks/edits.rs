//! The checks of a history with changes and touches, on the values that are left in the end.
//!
//! A write that was acknowledged from memory and lost with all its copies counts as unknown. The
//! fields of [`Edit`] record the causes of known issues, so that a violation can be given its name.

use std::collections::BTreeSet;

use crate::checks::history::{History, PutEnd, PutEntry};
use crate::checks::invariants::Promises;
use crate::checks::known::{Findings, KnownIssue};
use crate::checks::order::cause_of_second_rank;
use crate::cluster::store::Key;
use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::versions::clock::generation::Generation;
use dynamo_core::versions::clock::hlc::Hlc;

/// All keys from this one on are sessions.
pub(crate) const FIRST_SESSION: Key = 3;

/// The use that clients make of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Counter,
    Set,
    /// A map of counters. Its increments are checked as the members of a set.
    Cart,
    /// A plain value where the last write wins, else a register.
    Session,
}

impl Role {
    pub(crate) fn of(key: Key) -> Self {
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
    /// Coordinators that took this increment, and may have forgotten it before they heard that another
    /// had too, or whose clocks made its idempotency key look reused.
    pub recounts: u64,
    /// The shown writes with an attempt that this removal has not seen, and that the state cannot
    /// know as one.
    pub half_seen: BTreeSet<PutId>,
    /// The shown writes that the only attempt of this removal has found at its coordinator.
    pub found: BTreeSet<PutId>,
    /// The place of its last version in the order of last-write-wins; `None` if it has made none.
    pub rank: Option<(Generation, Hlc)>,
}

impl Edit {
    /// A write that has met the cause of no known issue.
    #[must_use]
    pub fn new(effect: Effect) -> Self {
        let (half_seen, found) = (BTreeSet::new(), BTreeSet::new());
        Self { effect, recounts: 0, half_seen, found, rank: None }
    }
}

/// The members or the session in a value.
pub(crate) fn names_in(value: Option<&str>) -> Vec<PutId> {
    let words = value.unwrap_or_default().split(|c: char| !c.is_ascii_digit());
    words.filter_map(|word| word.parse().ok().map(PutId)).collect()
}

type Write<'a> = (PutId, &'a PutEntry, &'a Edit);

fn is_promised(put: &PutEntry) -> bool {
    put.end == Some(PutEnd::Ok) && !put.volatile
}

/// True if the quorums of two writes have had a replica in common.
fn meet(one: &PutEntry, other: &PutEntry, promises: Promises) -> bool {
    promises.strict || (promises.overlapping && !one.is_hinted && !other.is_hinted)
}

/// Runs all checks, and returns the known issues that the history shows.
pub fn check_edits(history: &History, promises: Promises) -> Result<Findings, String> {
    let mut findings = Findings::new();
    for (key, value) in &history.values {
        let all = history.edits.iter().map(|(id, edit)| (*id, &history.puts[id], edit));
        let writes: Vec<Write<'_>> =
            all.filter(|(_, put, _)| put.key == *key && put.end != Some(PutEnd::Fail)).collect();
        // A wrong clock explains only missing content.
        let by_clock = history
            .served_with_wrong_clock
            .contains(key)
            .then_some(KnownIssue::WrongExpiryAfterStart);
        let violations = match Role::of(*key) {
            Role::Counter => Vec::from_iter(check_count(&writes, value.as_deref(), by_clock)),
            role => {
                let kept = names_in(value.as_deref());
                let gone =
                    kept.iter().flat_map(|name| check_kept(&writes, &kept, *name, role, promises));
                let was_misread = history.read_with_wrong_clock.contains(key);
                let lost =
                    check_added_stay(&writes, &kept, role, promises, was_misread).into_iter();
                gone.chain(lost.map(|(issue, what)| (issue.or(by_clock), what))).collect()
            }
        };
        for (issue, what) in violations {
            let what = format!("{what}; key {key} is {value:?}");
            let Some(issue) = issue else { return Err(what) };
            findings.entry(issue).or_insert(what);
        }
    }
    Ok(findings)
}

/// A broken promise, with the known issue that explains it.
type Violation = (Option<KnownIssue>, String);

fn check_count(
    writes: &[Write<'_>],
    value: Option<&str>,
    by_clock: Option<KnownIssue>,
) -> Option<Violation> {
    let (mut least, mut most, mut recounted) = (0, 0, 0);
    for (_, put, edit) in writes {
        if let Effect::Increment(amount) = edit.effect {
            least += amount * u64::from(is_promised(put));
            most += amount;
            recounted += amount * edit.recounts;
        }
    }
    let issue = match value.unwrap_or("0").parse() {
        Ok(count) if (least..=most).contains(&count) => return None,
        Ok(count) if (most..=most + recounted).contains(&count) => {
            Some(KnownIssue::IncrementCountsTwice)
        }
        Ok(count) if count < least => by_clock,
        _ => None,
    };
    Some((issue, format!("wrong count: {least} to {most} are due")))
}

/// Checks that a member or session that is left was written, counts once, and was not removed.
fn check_kept(
    writes: &[Write<'_>],
    kept: &[PutId],
    name: PutId,
    role: Role,
    promises: Promises,
) -> Vec<Violation> {
    let Some((_, made, login)) = writes.iter().find(|(id, ..)| *id == name) else {
        return vec![(None, format!("invented value: {} was never written, or refused", name.0))];
    };
    let count = kept.iter().filter(|other| **other == name).count() as u64;
    let recount = (count > 1).then(|| {
        let issue = (count <= 1 + login.recounts).then_some(KnownIssue::IncrementCountsTwice);
        (issue, format!("counted twice: {}", name.0))
    });
    let is_plain = made.body.is_some();
    let of_removal = |(id, put, edit): &Write<'_>| {
        let (Effect::Remove { shown, has_context } | Effect::Delete { shown, has_context }) =
            &edit.effect
        else {
            return None;
        };
        if !is_promised(put) || !shown.contains(&name) {
            return None;
        }
        let is_fresh = meet(made, put, promises) && is_promised(made) && made.ended < put.began;
        let has_seen = *has_context || is_fresh || edit.found.contains(&name);
        let issue = match (has_seen, edit.half_seen.contains(&name), is_plain) {
            // Without a context, a removal from a CRDT takes what its read finds.
            (false, _, false) => return None,
            (false, _, true) if edit.rank.is_none() || edit.rank > login.rank => None,
            // Clocks order a login and a logout that know nothing of each other.
            (false, _, true) => return None,
            (true, true, true) => cause_of_second_rank(made),
            (true, true, false) => Some(KnownIssue::RemovedChangeReturns),
            (true, false, _) => None,
        };
        let what = if role == Role::Session { "deleted session" } else { "removed member" };
        Some((issue, format!("{what} is back: {}, which put {id} took", name.0)))
    };
    writes.iter().filter_map(of_removal).chain(recount).collect()
}

fn check_added_stay(
    writes: &[Write<'_>],
    kept: &[PutId],
    role: Role,
    promises: Promises,
    was_misread: bool,
) -> Vec<Violation> {
    // A remove from a set names its member. A drop takes all increments that it finds in its field.
    let takes_all_found = |edit: &Edit| match edit.effect {
        Effect::Delete { has_context, .. } => !has_context,
        Effect::Remove { has_context, .. } => !has_context && role == Role::Cart,
        _ => false,
    };
    let of_add = |(name, add, _): &Write<'_>| {
        let may_take = |(_, put, edit): &Write<'_>| match &edit.effect {
            // A write of unknown outcome may be applied at any later time.
            _ if takes_all_found(edit) => put.ended > add.began || put.end == Some(PutEnd::Info),
            Effect::Remove { shown, .. } | Effect::Delete { shown, .. } => shown.contains(name),
            _ => false,
        };
        if !is_promised(add) || kept.contains(name) || writes.iter().any(may_take) {
            return None;
        }
        let cause_of_late = |(_, put, edit): &Write<'_>| {
            if !takes_all_found(edit) || put.attempts < 2 || put.last_minted <= add.began {
                None
            } else if promises.rule == Reconciliation::Lww {
                let may_be_missed = !meet(put, add, promises);
                (put.has_several_proposers() || may_be_missed)
                    .then_some(KnownIssue::RetryAppliedTwice)
            } else {
                let has_missed_first = !promises.connected && !put.is_made_knowingly;
                has_missed_first.then_some(KnownIssue::RetryAppliedTwice)
            }
        };
        // The context of a read that found only expired content covers that content.
        let follows_empty_read = |(_, put, edit): &Write<'_>| {
            matches!(&edit.effect, Effect::Delete { shown, has_context: true } if shown.is_empty())
                && put.began > add.began
        };
        let issue = if let Some(issue) = writes.iter().find_map(cause_of_late) {
            Some(issue)
        } else if was_misread && writes.iter().any(follows_empty_read) {
            Some(KnownIssue::WrongExpiryAfterStart)
        } else {
            None
        };
        Some((issue, format!("lost member: {}, which no removal has seen", name.0)))
    };
    writes.iter().filter(|(.., edit)| edit.effect == Effect::Add).filter_map(of_add).collect()
}
