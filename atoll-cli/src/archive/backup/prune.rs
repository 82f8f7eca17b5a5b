//! `atoll backup prune`. Snapshots are deleted first, and then the layers that no other snapshot
//! references. So an interrupted prune leaves only unused files, which the next one deletes.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use clap::{Args, value_parser};
use dynamo_core::id::ClusterId;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::archive::failed;
use crate::archive::repository::Repository;
use crate::archive::repository::lock::{Access, Lock};
use crate::archive::repository::snapshot::{READS_MAX, Summary, suggests_loss};
use crate::output::{Failure, Output};
use crate::{exit, human};

const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct Retention {
    /// Keep the newest N backups, and delete those that no --keep option keeps.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    keep_last: Option<u32>,
    /// Keep the backups of the last N days, and always the newest.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    keep_days: Option<u32>,
    /// Keep all backups for N days, and then the first of each day (UTC), until --keep-days ends.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    thin_after_days: Option<u32>,
}

impl Retention {
    pub(super) fn is_set(self) -> bool {
        self.keep_last.or(self.keep_days).or(self.thin_after_days).is_some()
    }

    /// True if a prune follows the last of `all`. Most frequent backups have nothing to delete.
    pub(super) fn is_due(self, all: &[Summary]) -> bool {
        let expired = self.expired(all, SystemTime::now());
        self.is_set() && (self.thin_after_days.is_none() || expired != protected(all, &expired))
    }

    /// Selects the backups to delete from `all`, which is sorted oldest first. Retention applies
    /// per cluster. Incomplete and misdated backups do not count, so that the last good one is kept.
    fn expired(self, all: &[Summary], now: SystemTime) -> BTreeSet<String> {
        let is_good = |backup: &Summary| {
            backup.is_complete() && !backup.is_from_future(now) && !backup.is_overtaken(all)
        };
        let day_of = |backup: &Summary| {
            let since = backup.ended().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            (backup.cluster, since.as_secs() / DAY.as_secs())
        };
        let good = all.iter().rev().filter(|backup| is_good(backup));
        let firsts: BTreeMap<_, _> = good.map(|backup| (day_of(backup), &backup.id)).collect();
        // Backups are thinned out once an hour, because a prune reads all that stay.
        let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let into_hour = Duration::from_secs(since.as_secs() % 3_600);
        let mut newer = BTreeMap::new();
        let is_expired = |backup: &&Summary| {
            let age = now.duration_since(backup.ended()).unwrap_or_default();
            let count = newer.entry(backup.cluster).or_insert(0);
            let has_no_end = self.keep_last.is_none() || self.thin_after_days.is_some();
            let is_young = self.keep_days.map_or(has_no_end, |days| age < DAY * days);
            let is_thinned = self.thin_after_days.is_some_and(|days| age >= DAY * days + into_hour)
                && firsts.get(&day_of(backup)).is_some_and(|first| **first != backup.id);
            let is_kept = *count < self.keep_last.unwrap_or(1) || (is_young && !is_thinned);
            *count += u32::from(is_good(backup));
            !is_kept
        };
        all.iter().rev().filter(is_expired).map(|backup| backup.id.clone()).collect()
    }
}

/// The `expired` backups that must stay, as each may be the last one from before a data loss. Each
/// is much larger than all later backups that stay, so there are few.
fn protected(all: &[Summary], expired: &BTreeSet<String>) -> BTreeSet<String> {
    let (mut largest, mut protected) = (BTreeMap::new(), BTreeSet::new());
    for backup in all.iter().rev().filter(|backup| !backup.partial) {
        let size = largest.entry(backup.cluster).or_insert(0);
        if !expired.contains(&backup.id) {
            *size = backup.size().max(*size);
        } else if suggests_loss(backup.size(), *size) {
            *size = backup.size();
            protected.insert(backup.id.clone());
        }
    }
    protected
}

#[derive(Debug, Args)]
#[command(group(
    clap::ArgGroup::new("which").required(true).multiple(true).args(["keep_last", "keep_days", "thin_after_days", "backup"])
))]
pub(super) struct Prune {
    #[command(flatten)]
    retention: Retention,
    /// Delete this backup, even if it is damaged or the newest. May be repeated.
    #[arg(long, value_name = "ID", conflicts_with = "Retention")]
    backup: Vec<String>,
    /// Show what would be deleted.
    #[arg(long)]
    dry_run: bool,
    /// The only cluster whose backups expire.
    #[arg(skip)]
    cluster: Option<ClusterId>,
}

/// The backups that a prune deletes, and those that it keeps beyond the retention.
struct Plan {
    deleted: BTreeSet<String>,
    protected: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Pruned {
    deleted: BTreeSet<String>,
    /// Kept beyond the retention; see [`protected`].
    protected: BTreeSet<String>,
    kept: usize,
    freed_bytes: u64,
    dry_run: bool,
}

impl Prune {
    /// The prune that follows a backup of `cluster`.
    pub(super) fn after(retention: Retention, cluster: ClusterId) -> Self {
        Self { retention, backup: Vec::new(), dry_run: false, cluster: Some(cluster) }
    }

    /// Prints the result, unless the output is JSON.
    pub(super) async fn run(&self, at: &Repository, output: Output) -> Result<Pruned, Failure> {
        let (pruned, verb) = if self.dry_run {
            (self.prune(at, &self.plan(at, output).await?, None).await?, "would delete")
        } else {
            // A second attempt finishes the plan of the first.
            let first = OnceCell::new();
            let pruned = at.locked(Access::Exclusive, output, async |lock| {
                let plan = match first.get() {
                    Some(plan) => plan,
                    None => self.plan(at, output).await.map(|plan| first.get_or_init(|| plan))?,
                };
                self.prune(at, plan, Some(lock)).await
            });
            (pruned.await?, "deleted")
        };
        for id in &pruned.protected {
            output.note(format!(
                "kept {id}: the later backups have far fewer objects. If no data was lost, delete \
                 it with `atoll backup prune {} --backup {id}`",
                at.location
            ));
        }
        if !output.is_json() {
            pruned.deleted.iter().try_for_each(|id| output.line(format!("{verb} {id}")))?;
            let count = human::counted(pruned.deleted.len() as u64, "backup");
            let bytes = human::bytes(pruned.freed_bytes);
            output.line(format!("{verb} {count} and {bytes} of data; {} kept", pruned.kept))?;
        }
        Ok(pruned)
    }

    async fn plan(&self, at: &Repository, output: Output) -> Result<Plan, Failure> {
        let ids = at.snapshot_ids().await?;
        if let Some(unknown) = self.backup.iter().find(|id| !ids.contains(*id)) {
            return Err(at.no_such_backup(unknown));
        }
        let ((mut all, _), now) = (at.summaries().await?, SystemTime::now());
        all.retain(|backup| self.cluster.is_none_or(|only| backup.cluster == only));
        let expired = self.retention.expired(&all, now);
        let protected = protected(&all, &expired);
        let mut deleted = &expired - &protected;
        deleted.extend(self.backup.iter().cloned());
        for Summary { id, .. } in all.iter().filter(|backup| backup.is_from_future(now)) {
            if !deleted.contains(id) {
                output.note(format!(
                    "kept {id}, which is from the future. If this machine's clock is right, delete \
                     it with `atoll backup prune {} --backup {id}`",
                    at.location
                ));
            }
        }
        Ok(Plan { deleted, protected })
    }

    /// Deletes nothing without the lock.
    async fn prune(
        &self,
        at: &Repository,
        plan: &Plan,
        lock: Option<&Lock>,
    ) -> Result<Pruned, Failure> {
        let (deleted, protected) = (plan.deleted.clone(), plan.protected.clone());
        let mut kept = at.snapshot_ids().await?;
        kept.retain(|id| !deleted.contains(id));
        let mut unused: BTreeSet<_> = at.layer_ids().await?.into_iter().collect();
        let mut snapshots =
            stream::iter(&kept).map(async |id| (id, at.snapshot(id).await)).buffered(READS_MAX);
        // Copies that a prune of release 0.4.0 has left.
        let mut leftovers = Vec::new();
        while let Some((id, snapshot)) = snapshots.next().await {
            if snapshot.as_ref().is_err_and(|failure| failure.exit == exit::NOT_FOUND) {
                leftovers.push(id);
                continue;
            }
            let snapshot = snapshot.map_err(|Failure { message, .. }| {
                failed(format!("{message}; nothing was pruned. `prune --backup ID` deletes it"))
            })?;
            for layer in snapshot.shards.iter().flatten() {
                unused.remove(&layer.id);
            }
        }
        if let Some(lock) = lock {
            for id in deleted.iter().chain(leftovers.iter().copied()) {
                at.delete_snapshot(id, lock).await?;
            }
        }
        let free = async |layer| {
            let bytes = at.layer_bytes(layer).await?;
            if let Some(lock) = lock {
                at.delete_layer(layer, lock).await?;
            }
            Ok::<_, Failure>(bytes)
        };
        let freed = stream::iter(unused).map(free).buffer_unordered(READS_MAX);
        let freed_bytes = freed.try_fold(0, async |sum, bytes| Ok(sum + bytes)).await?;
        Ok(Pruned {
            deleted,
            protected,
            kept: kept.len() - leftovers.len(),
            freed_bytes,
            dry_run: self.dry_run,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::selection::tests::{backup, day};

    #[test]
    fn a_misdated_backup_displaces_none() {
        let keep_one = Retention { keep_last: Some(1), keep_days: None, thin_after_days: None };
        let mut all = [(1, 1, false), (2, 1, false), (400, 1, false)].map(backup);
        assert_eq!(String::from_iter(keep_one.expired(&all, day(2))), "1");
        all[1].follows.insert("400".to_owned());
        assert_eq!(String::from_iter(keep_one.expired(&all, day(401))), "1");
    }

    #[test]
    fn thinning_keeps_the_first_complete_backup_of_each_day() {
        let at = |(id, hours): (char, u64)| Summary {
            id: id.to_string(),
            ended_at: human::rfc3339(day(0) + Duration::from_hours(hours)),
            ..backup((0, 1, id == 'c'))
        };
        let all: Vec<_> = ('a'..).zip([1, 9, 25, 30, 40, 50, 55, 70, 100]).map(at).collect();
        for (keep_last, keep_days, expected) in [
            (None, None, "bceg"),
            (Some(1), Some(4), "abceg"),
            (Some(3), Some(30), "bce"),
            (Some(2), None, "bceg"),
        ] {
            let retention = Retention { keep_last, keep_days, thin_after_days: Some(2) };
            let expired = retention.expired(&all, day(4) + Duration::from_hours(14));
            assert_eq!(String::from_iter(expired), expected, "{keep_last:?} {keep_days:?}");
        }
    }

    #[test]
    fn tombstones_do_not_hide_a_large_delete() {
        for (before, after, expected) in [(Some(100), 0, "1"), (None, 0, "1"), (Some(10), 9, "")] {
            let sized = |(at, objects)| Summary { records: 100, objects, ..backup((at, 1, false)) };
            let all = [(1, before), (2, Some(after))].map(sized);
            assert_eq!(String::from_iter(protected(&all, &["1".to_owned()].into())), expected);
        }
    }

    #[test]
    fn the_last_backup_before_a_loss_stays() {
        for (records, keep_last, expected) in [
            ([100, 100, 0, 1], 1, "2"),
            ([100, 100, 50, 50], 1, ""),
            ([100, 30, 30, 0], 1, "13"),
            ([100, 100, 100, 0], 2, ""),
            ([100, 0, 0, 100], 1, ""),
        ] {
            let sized = |(at, records)| Summary { records, ..backup((at, 1, false)) };
            let all: Vec<_> = (1..).zip(records).map(sized).collect();
            let retention =
                Retention { keep_last: Some(keep_last), keep_days: None, thin_after_days: None };
            let protected = protected(&all, &retention.expired(&all, day(9)));
            assert_eq!(String::from_iter(protected), expected, "{records:?}");
        }
    }

    #[test]
    fn the_last_complete_backup_of_each_cluster_stays() {
        let all = [(1, 1, false), (2, 2, false), (3, 2, false), (4, 2, false), (5, 2, true)];
        for (keep_last, keep_days, expected) in [
            (None, None, ""),
            (Some(1), None, "23"),
            (None, Some(1), "23"),
            (Some(2), Some(1), "2"),
            (Some(1), Some(7), "2"),
        ] {
            let expired = Retention { keep_last, keep_days, thin_after_days: None }
                .expired(&all.map(backup), day(9));
            assert_eq!(String::from_iter(expired), expected, "{keep_last:?} {keep_days:?}");
        }
    }
}
