//! The strict quorums `pr` and `pw` that a change of a bucket implies, and those that requests use.
//!
//! Invariants, for a quorum that the change does not name:
//! - It is at least a majority once the change has turned on `delete_wins`.
//! - If it was at least a majority of the old `n`, it is at least a majority of the new one.
//! - Otherwise it stays, so a bucket with sloppy quorums remains always writeable.
//!
//! A new replica counts as a primary only once it has the data. So a quorum above the old `n` refuses
//! every request until the data has moved, and is [set afterwards](Steps).

use std::cmp::Ordering;

use super::BucketPatch;
use crate::membership::messages::ring::RingSnapshot;
use crate::params::BucketProps;

/// The smallest majority of `n` replicas.
pub fn majority(n: u8) -> u8 {
    n / 2 + 1
}

/// The strict quorum for `new_n` replicas that stands for `count` of `old_n`.
pub fn follow(count: u8, old_n: u8, new_n: u8) -> u8 {
    match count.cmp(&majority(old_n)) {
        Ordering::Less => count.min(new_n),
        Ordering::Equal => majority(new_n),
        Ordering::Greater => count.max(majority(new_n)).min(new_n),
    }
}

impl BucketPatch {
    /// The change with the quorums that it implies for a bucket with the properties `before`, which
    /// is a session bucket already if `delete_wins` is set.
    #[must_use]
    pub fn with_quorums(&self, before: &BucketProps, delete_wins: bool) -> Self {
        let n = self.n.unwrap_or(before.n);
        let begins_sessions = self.delete_wins == Some(true) && !delete_wins;
        let least = if begins_sessions { majority(n) } else { 0 };
        let implied = |count: u8| {
            Some(follow(count, before.n, n).max(least)).filter(|implied| *implied != count)
        };
        Self { pr: self.pr.or(implied(before.pr)), pw: self.pw.or(implied(before.pw)), ..*self }
    }
}

impl BucketProps {
    /// The properties that requests go by: `pr` and `pw` are majorities if they overlap. A request's own
    /// quorum replaces the result, and is never raised.
    ///
    /// A move does not wait for a replica that is cut off, which then misses new writes without knowing
    /// it. Only a majority is sure to include a replica that knows of the move.
    #[must_use]
    pub fn in_effect(self) -> Self {
        let least = if reads_overlap(&self) { majority(self.n) } else { 0 };
        Self { pr: self.pr.max(least), pw: self.pw.max(least), ..self }
    }
}

/// A change in the order in which no request fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Steps {
    /// What applies at once.
    pub first: BucketPatch,
    /// True if the rest must wait until the data has moved.
    pub waits_for_move: bool,
    /// The `pr` and `pw` that the change names or implies.
    pub quorums: BucketPatch,
}

impl Steps {
    /// The steps of `patch`; the other arguments are those of [`BucketPatch::with_quorums`]. If the steps
    /// of a session bucket were interrupted, the same change completes them.
    pub fn of(patch: &BucketPatch, before: &BucketProps, delete_wins: bool) -> Self {
        let mut wanted = patch.with_quorums(before, delete_wins);
        let was_interrupted = delete_wins
            && patch.n == Some(before.n)
            && (patch.pr, patch.pw) == (None, None)
            && awaits_quorums(before);
        if was_interrupted {
            wanted.pr = Some(before.pr.max(majority(before.n)));
            wanted.pw = Some(before.pw.max(majority(before.n)));
        }
        let after = wanted.apply(*before);
        let quorums = BucketPatch { pr: wanted.pr, pw: wanted.pw, ..BucketPatch::default() };
        if after.pr.max(after.pw) <= before.n || after.validated().is_err() {
            return Self { first: *patch, waits_for_move: was_interrupted, quorums };
        }
        let meanwhile = |count: u8, old: u8| match count > before.n {
            true => Some(old.max(majority(before.n))),
            false => Some(count),
        };
        let pr = meanwhile(after.pr, before.pr);
        let pw = meanwhile(after.pw, before.pw);
        Self { first: BucketPatch { pr, pw, ..*patch }, waits_for_move: true, quorums }
    }
}

/// True for the properties of a session bucket between its [`Steps`].
pub(crate) fn awaits_quorums(props: &BucketProps) -> bool {
    props.pr.min(props.pw) > 0 && !reads_overlap(props)
}

fn reads_overlap(props: &BucketProps) -> bool {
    props.pr.saturating_add(props.pw) > props.n
}

fn writes_overlap(props: &BucketProps) -> bool {
    props.in_effect().pw >= majority(props.n)
}

/// A warning for each session bucket whose quorums let it serve a session after the logout.
pub fn session_warnings(ring: &RingSnapshot) -> Vec<String> {
    let sessions = ring.buckets.iter().filter(|(bucket, _)| ring.delete_wins.contains(*bucket));
    sessions.filter_map(|(bucket, props)| session_warning(bucket, props)).collect()
}

/// The warning about one session bucket, if it has no strict quorums.
pub fn session_warning(bucket: &str, props: &BucketProps) -> Option<String> {
    (!reads_overlap(props) || !writes_overlap(props)).then(|| {
        format!(
            "the session bucket {bucket} has no strict quorums, so it can serve a session after its \
             logout; run: {}",
            strict_command(bucket, props)
        )
    })
}

/// The command that gives a bucket strict quorums, and lowers neither.
fn strict_command(bucket: &str, props: &BucketProps) -> String {
    let [pr, pw] = [props.pr, props.pw].map(|count| count.max(majority(props.n)));
    format!("atoll bucket set {bucket} --pr {pr} --pw {pw}")
}

/// The warning about strict quorums that do not overlap, with the command that repairs them. A bucket
/// that sets only one of them, or none, gets it only for the change that ends an overlap. Other buckets
/// get it every time, so a repeated change warns too.
pub fn strict_warning(bucket: &str, before: &BucketProps, after: &BucketProps) -> Option<String> {
    let BucketProps { n, pr, pw, .. } = *after;
    let is_meant_strict = reads_overlap(before) || (pr > 0 && pw > 0);
    if is_meant_strict && !reads_overlap(after) {
        return Some(format!(
            "pr={pr} and pw={pw} do not overlap with n={n}, so a read can miss an acknowledged write \
             or delete; for strict quorums, wait until any new replicas have their data, and run: {}",
            strict_command(bucket, after),
        ));
    }
    if pw > 0 && writes_overlap(before) && !writes_overlap(after) {
        return Some(format!(
            "pw={pw} is no majority of n={n}, so two strict writes can miss each other; for a \
             majority, run: atoll bucket set {bucket} --pw {}",
            majority(n),
        ));
    }
    None
}
