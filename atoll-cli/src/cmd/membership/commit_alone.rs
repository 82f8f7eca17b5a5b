//! Stages, plans and commits the changes of one command, and nothing else.
//!
//! A commit names its plan, and a plan covers every staged change. So a commit applies exactly the
//! plan that was checked, or nothing. All that is left to do here is to check the plan.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, Cluster, PlanDocument};
use dynamo_core::id::PartitionId;
use dynamo_core::membership::capacity::FORCE_HINT;
use dynamo_core::membership::history::Change;
use dynamo_core::ring::RingVersion;
use service_kit::rng::{OsEntropy, jittered};

use super::wish::{Wish, unmet};
use super::{Apply, check_asked};
use crate::cmd::confirm::{COMMIT, is_agreed};
use crate::cmd::obstacles::Obstacles;
use crate::cmd::plan;
use crate::exit;
use crate::output::{Failure, Output};

/// Pause before a stale plan is made again.
const AGAIN: Duration = Duration::from_millis(500);

/// The ring that has the requested changes.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) version: RingVersion,
    /// The partitions whose loss the plan has accepted.
    pub(crate) lost: BTreeSet<PartitionId>,
}

/// The changes of a plan compared with the requested changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Staged {
    /// Exactly the requested changes.
    Ours,
    /// Only some of the requested changes, and no others.
    Incomplete,
    /// Somebody else's changes are among them.
    Foreign,
}

/// Judges the changes of a plan. Several nodes may join in one plan: each of them was asked for in
/// the same way. If each join waited for the others, no node would ever join.
fn judge(wishes: &BTreeSet<Wish>, changes: &[Change]) -> Staged {
    let joining = wishes.iter().all(|wish| matches!(wish, Wish::Join { .. }));
    let mut met = BTreeSet::new();
    for change in changes {
        match wishes.iter().find(|wish| wish.is(change)) {
            Some(wish) => {
                met.insert(*wish);
            }
            None if joining && matches!(change, Change::Join { .. }) => {}
            None => return Staged::Foreign,
        }
    }
    if met == *wishes { Staged::Ours } else { Staged::Incomplete }
}

/// The reason why nothing was committed.
#[derive(Debug)]
pub(crate) enum NotCommitted {
    /// The membership has changed meanwhile: try again.
    Stale(Failure),
    /// Somebody else's changes are staged.
    Foreign,
    /// Refused, declined, or not reachable.
    Failed(Failure),
}

impl From<atoll_client::Error> for NotCommitted {
    fn from(error: atoll_client::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<NotCommitted> for Failure {
    fn from(not: NotCommitted) -> Self {
        match not {
            NotCommitted::Stale(failure) | NotCommitted::Failed(failure) => failure,
            NotCommitted::Foreign => {
                let message = "other changes are already staged: see `atoll plan`, then `atoll \
                               commit` them or drop them with `atoll stage clear`";
                Self::new(exit::CONFLICT, message)
            }
        }
    }
}

/// Commits exactly those `wishes` that are not committed yet. Starts again while others change the
/// cluster in between.
///
/// Exit 4 if a wish is impossible, if the plan is refused, would leave too few nodes or is declined, or if somebody else's
/// changes are staged. Exit 75 if the commit does not succeed in time.
pub(crate) async fn commit_alone(
    client: &Client,
    wishes: &BTreeSet<Wish>,
    apply: &Apply,
    output: Output,
) -> Result<Committed, NotCommitted> {
    let cluster = client.cluster();
    let mut obstacles = Obstacles::of_hosts(client, output);
    let deadline = Instant::now() + apply.timeout();
    let mut said = None;
    loop {
        let is_retry = said.is_some();
        match attempt(&cluster, wishes, is_retry, apply, output).await {
            Err(NotCommitted::Stale(why)) if Instant::now() < deadline => {
                // The wait may take an hour, and may need the operator.
                if said.as_ref() != Some(&why.message) {
                    output.note(format!("{}; trying again", why.message));
                    said = Some(why.message);
                }
                obstacles.report(&indicatif::ProgressBar::hidden()).await;
                // Two commands that have blocked each other must not retry together.
                tokio::time::sleep(jittered(AGAIN, 50, &mut OsEntropy)).await;
            }
            Err(NotCommitted::Stale(why)) => {
                unstage_own(&cluster, wishes).await;
                return Err(NotCommitted::Stale(why));
            }
            ended => return ended,
        }
    }
}

/// Drops what an attempt has left staged, because it would block the next command. A plan omits the
/// changes that have become impossible.
async fn unstage_own(cluster: &Cluster, wishes: &BTreeSet<Wish>) {
    let is_own = |change: &Change| wishes.iter().any(|wish| wish.is(change));
    let Ok(plan) = cluster.plan().await else { return };
    if plan.changes.iter().all(is_own) {
        cluster.unstage().await.ok();
    }
}

async fn attempt(
    cluster: &Cluster,
    requested: &BTreeSet<Wish>,
    is_retry: bool,
    apply: &Apply,
    output: Output,
) -> Result<Committed, NotCommitted> {
    let seen = cluster.status().await.map_err(not_now)?;
    let open = unmet(requested, &seen);
    let mut staged = seen.staged;
    if is_retry && staged > 0 && !open.as_ref().is_ok_and(|open| open == requested) {
        unstage_own(cluster, requested).await;
        staged = cluster.status().await.map_err(not_now)?.staged;
    }
    if open.as_ref().is_ok_and(BTreeSet::is_empty) {
        output.note(format!("already committed: ring {}", seen.version));
        return Ok(Committed { version: seen.version, lost: BTreeSet::new() });
    }
    check_asked(&seen).map_err(NotCommitted::Failed)?;
    let wishes = &open.map_err(NotCommitted::Failed)?;
    let mut plan = if staged > 0 { Some(cluster.plan().await.map_err(not_now)?) } else { None };
    if plan.as_ref().is_some_and(|plan| judge(wishes, &plan.changes) == Staged::Foreign) {
        return Err(NotCommitted::Foreign);
    }
    if plan.as_ref().is_none_or(|plan| judge(wishes, &plan.changes) == Staged::Incomplete) {
        for wish in wishes {
            // Staging a change again changes nothing.
            cluster.stage(&wish.request()).await.map_err(not_now)?;
        }
        plan = None;
    }
    let plan = match plan {
        Some(plan) => plan,
        None => cluster.plan().await.map_err(not_now)?,
    };
    match judge(wishes, &plan.changes) {
        Staged::Ours => {}
        Staged::Foreign => return Err(NotCommitted::Foreign),
        Staged::Incomplete => {
            let message = "another client discarded the staged changes";
            return Err(NotCommitted::Stale(Failure::new(exit::CONFLICT, message)));
        }
    }
    if let Err(failure) = check(&plan, apply, output) {
        // Only our own changes are staged, so this drops nobody else's.
        cluster.unstage().await?;
        return Err(NotCommitted::Failed(failure));
    }
    let committed = plan::commit(cluster, &plan.plan, apply.force).await.map_err(classify_error)?;
    output.note(format!("committed: ring {}", committed.version));
    Ok(Committed { version: committed.version, lost: plan.lost_partitions.into_iter().collect() })
}

/// A refusal because the membership has changed meanwhile is worth another attempt.
fn classify_error(error: atoll_client::Error) -> NotCommitted {
    match error.code() {
        // Only `--force` ends this refusal.
        Some("conflict") if error.to_string().contains(FORCE_HINT) => {
            NotCommitted::Failed(error.into())
        }
        Some("stale_plan" | "conflict") => NotCommitted::Stale(error.into()),
        _ => NotCommitted::Failed(error.into()),
    }
}

/// The steps before the commit may be repeated. They take time on a busy host, most of all the plan
/// of a large ring.
fn not_now(error: atoll_client::Error) -> NotCommitted {
    if error.retryable() { NotCommitted::Stale(error.into()) } else { classify_error(error) }
}

/// Checks that the plan may be committed.
fn check(planned: &PlanDocument, apply: &Apply, output: Output) -> Result<(), Failure> {
    if !output.is_json() {
        plan::print(planned, output)?;
    }
    plan::check(planned, apply.force)?;
    if apply.yes || is_agreed(COMMIT)? {
        return Ok(());
    }
    Err(Failure::new(exit::CONFLICT, "not committed"))
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::NodeId;

    use super::*;

    #[test]
    fn only_requested_changes_are_committed() {
        let id = NodeId;
        let leave = |node| Change::Leave { node: id(node), forced: false };
        let wish = |node| Wish::Leave { node: id(node) };
        let removed = Change::Leave { node: id(1), forced: true };
        let weight = Change::SetWeight { node: id(9), weight: 1 };
        let rows: [(&[Wish], Vec<Change>, Staged); 7] = [
            (&[wish(1)], vec![leave(1)], Staged::Ours),
            (&[wish(1), wish(2)], vec![leave(2), leave(1)], Staged::Ours),
            (&[wish(1), wish(2)], vec![leave(2)], Staged::Incomplete),
            (&[wish(1)], vec![], Staged::Incomplete),
            (&[wish(1)], vec![leave(1), leave(2)], Staged::Foreign),
            (&[wish(1)], vec![removed], Staged::Foreign),
            (&[wish(1)], vec![leave(1), weight], Staged::Foreign),
        ];
        for (wishes, changes, expected) in rows {
            let wishes = wishes.iter().copied().collect();
            assert_eq!(judge(&wishes, &changes), expected, "{wishes:?} {changes:?}");
        }
    }
}
