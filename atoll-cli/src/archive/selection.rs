//! The backup that a command line means.
//!
//! Invariant: a restore never takes a partial or misdated backup unless it is named, and says if it
//! passes over one of another cluster.

use std::time::{Duration, SystemTime};

use atoll_client::Client;
use clap::Args;
use dynamo_core::id::ClusterId;

use super::repository::lock::{Access, Lock};
use super::repository::snapshot::{Snapshot, Summary, suggests_loss};
use super::repository::{Encryption, Location, Repository};
use super::source::Source;
use super::{failed, id_time, seconds};
use crate::output::{Done, Failure, Output, complain};
use crate::{exit, human};

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// A directory, or s3://BUCKET/PREFIX.
    location: Location,
    /// The backup, by its id in `atoll backup list`. Default: the newest.
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// The newest backup that was complete at this time, such as 2030-01-31T12:00:00Z. See the
    /// column COMPLETED of `atoll backup list`.
    #[arg(long, value_name = "TIME", conflicts_with = "backup", value_parser = time)]
    before: Option<SystemTime>,
    #[command(flatten)]
    encryption: Encryption,
}

/// Times are printed without fractions, so such a time stands for the end of its second.
pub(super) fn time(text: &str) -> Result<SystemTime, &'static str> {
    let time = human::parse_rfc3339(text)
        .ok_or("expected a time such as 2030-01-31T12:00:00Z (UTC) or 2030-01-31T13:00:00+01:00")?;
    Ok(if text.contains('.') { time } else { time + Duration::from_nanos(999_999_999) })
}

#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    Verify,
    /// Into the cluster of this client.
    Restore(&'a Client),
}

/// A backup, and what the operator should know about the choice.
#[derive(Debug)]
struct Choice<'a> {
    backup: &'a Summary,
    warnings: Vec<String>,
}

fn ambiguous(why: String) -> Failure {
    Failure::new(exit::USAGE, format!("{why}; choose one with --backup"))
}

impl Selection {
    /// True if the operator has named the backup.
    pub(super) fn is_explicit(&self) -> bool {
        self.backup.is_some()
    }

    /// True if the operator has not chosen at all.
    pub(super) fn is_default(&self) -> bool {
        self.backup.is_none() && self.before.is_none()
    }

    /// Selects the newest backup that was complete at `time`, unless one is named.
    pub(super) fn set_before(&mut self, time: SystemTime) {
        self.before = Some(time);
    }

    /// Runs `work` on the backup, and keeps a prune waiting meanwhile.
    pub(super) async fn with(
        &self,
        purpose: Purpose<'_>,
        output: Output,
        work: impl AsyncFnOnce(&Source) -> Done,
    ) -> Done {
        if let Some(source) = Source::of_first_format(&self.location)? {
            self.choose(std::slice::from_ref(&source.summary), None, SystemTime::now())?;
            return work(&source).await;
        }
        let repository = Repository::open(&self.location, &self.encryption).await?;
        // The location may be read-only. Without a lock, a prune can only make this command fail.
        let lock: Option<Lock> = repository.lock(Access::Shared, output).await.ok();
        let done = async {
            let snapshot = self.snapshot(&repository, purpose).await?;
            work(&Source::new(repository, snapshot)).await
        };
        let done = done.await;
        if let Some(lock) = lock {
            lock.release().await;
        }
        done
    }

    async fn snapshot(&self, at: &Repository, purpose: Purpose<'_>) -> Result<Snapshot, Failure> {
        if let Some(id) = &self.backup {
            return at.snapshot(id).await;
        }
        let (all, unreadable) = at.summaries().await?;
        let target = match purpose {
            Purpose::Verify => None,
            Purpose::Restore(client) => Some(client.cluster().ring().await?.cluster),
        };
        let choice = self.choose(&all, target, SystemTime::now());
        let end = self.before.map(|time| id_time(&human::rfc3339(time + Duration::from_secs(1))));
        for (id, Failure { message, .. }) in &unreadable {
            let is_older = choice.as_ref().is_ok_and(|choice| *id < choice.backup.id);
            if !is_older && end.as_ref().is_none_or(|end| id < end) {
                return Err(failed(format!("{message}; choose a backup with --backup")));
            }
            complain(message);
        }
        let Choice { backup, warnings } = choice?;
        warnings.iter().for_each(complain);
        at.snapshot(&backup.id).await
    }

    /// `all` are sorted by their times. `target` is the cluster of a restore.
    fn choose<'a>(
        &self,
        all: &'a [Summary],
        target: Option<ClusterId>,
        now: SystemTime,
    ) -> Result<Choice<'a>, Failure> {
        let fits = |it: &&Summary| {
            self.before.is_none_or(|time| it.ended() <= time)
                && self.backup.as_ref().is_none_or(|id| *id == it.id)
        };
        let fitting: Vec<_> = all.iter().filter(fits).collect();
        let is_own = |it: &&&Summary| Some(it.cluster) == target;
        let Some(&dated_last) = fitting.iter().rfind(is_own).or(fitting.last()) else {
            let which = self.before.map_or("such backup".to_owned(), |time| {
                format!("backup that was complete by {}", seconds(&human::rfc3339(time)))
            });
            let message = format!("{} has no {which}; see `atoll backup list`", self.location);
            return Err(Failure::new(exit::NOT_FOUND, message));
        };
        let (own, others): (Vec<&Summary>, Vec<_>) =
            fitting.iter().partition(|it| it.cluster == dated_last.cluster);
        let made_last = own.iter().rfind(|it| !it.is_overtaken(own.iter().copied()));
        let (backup, mut warnings) = (*made_last.unwrap_or(&dated_last), Vec::new());
        let id = &backup.id;
        if let Some(other) = others.last() {
            let why = format!(
                "{} has backups of several clusters: {id} is of {}, and {} of {}",
                self.location, backup.cluster, other.id, other.cluster
            );
            if target.is_some_and(|target| target != backup.cluster) {
                return Err(ambiguous(why));
            }
            warnings.push(format!("{why}. Without --backup, the first is used"));
        }
        if *id != dated_last.id {
            let why = format!("a clock was wrong: {id} was made after {}", dated_last.id);
            if self.before.is_some() {
                return Err(ambiguous(why));
            }
            warnings.push(why);
        }
        match (self.doubt(backup, &own, all, now), target) {
            (Some(why), Some(_)) => Err(ambiguous(why)),
            _ => Ok(Choice { backup, warnings }),
        }
    }

    /// A reason to think that the operator does not mean `backup`, the newest of `own`.
    fn doubt(
        &self,
        backup: &Summary,
        own: &[&Summary],
        all: &[Summary],
        now: SystemTime,
    ) -> Option<String> {
        let Summary { id, records, ended_at, .. } = backup;
        let good = own.iter().rfind(|it| !it.partial && !it.is_from_future(now));
        let good =
            good.map_or(String::new(), |it| format!(", and the last regular one is {}", it.id));
        if backup.partial {
            return Some(format!("the newest backup, {id}, is partial{good}"));
        }
        if backup.is_from_future(now) {
            let time = seconds(ended_at);
            return Some(format!("the newest backup, {id}, is from the future ({time}){good}"));
        }
        // It was probably made after the loss. Live objects would also shrink by ordinary expiry.
        let larger =
            all.iter().rfind(|it| self.before.is_none() && suggests_loss(it.records, *records))?;
        let Summary { id: other, records: more, .. } = larger;
        Some(format!("the newest backup, {id}, has {records} records, and {other} has {more}"))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn day(day: u32) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_hours(24) * day
    }

    pub(crate) fn backup((at, cluster, partial): (u32, u128, bool)) -> Summary {
        Summary {
            id: at.to_string(),
            cluster: ClusterId(cluster),
            cluster_version: Default::default(),
            began_at: String::new(),
            ended_at: human::rfc3339(day(at)),
            written_by: String::new(),
            partitions: 8,
            records: 0,
            objects: None,
            bytes: 0,
            new_bytes: 0,
            hints: None,
            unreadable: 0,
            expired_until_ms: None,
            unreadable_keys: Default::default(),
            partial,
            run: 0,
            follows: [].into(),
        }
    }

    /// The id, or the refusal.
    fn chosen(all: &[Summary], before: Option<&Summary>, target: Option<u128>) -> String {
        let before = before.map(|backup| time(&seconds(&backup.ended_at)).unwrap());
        let (location, encryption) = ("b".parse().unwrap(), Encryption::default());
        let selection = Selection { location, backup: None, before, encryption };
        let choice = selection.choose(all, target.map(ClusterId), day(9));
        choice.map_or_else(|failure| failure.message, |choice| choice.backup.id.clone())
    }

    #[test]
    fn a_printed_time_selects_its_backup() {
        let mut all = [(1, 1, false), (2, 1, false), (3, 1, false)].map(backup);
        all[1].ended_at = human::rfc3339(day(2) + Duration::from_millis(700));
        assert_eq!(chosen(&all, Some(&all[1]), Some(1)), "2");
    }

    #[test]
    fn a_partial_or_misdated_backup_must_be_named() {
        let partial = [(1, 1, false), (2, 1, true)].map(backup);
        assert!(
            chosen(&partial, None, Some(1)).contains("is partial, and the last regular one is 1")
        );
        assert_eq!(chosen(&partial, None, None), "2");
        let mut all = [(1, 1, false), (2, 1, false), (400, 1, false)].map(backup);
        assert!(chosen(&all, None, Some(1)).contains("from the future"));
        all[1].follows.insert("400".to_owned());
        assert_eq!(chosen(&all, None, Some(1)), "2");
        // It may have been made after the time that it claims.
        all[0].follows = ["2", "400"].map(str::to_owned).into();
        assert!(chosen(&all, Some(&all[1]), Some(1)).contains("a clock was wrong"));
    }

    #[test]
    fn a_cluster_prefers_its_own_backups() {
        let all = [(1, 1, false), (2, 2, false), (3, 1, false)].map(backup);
        assert_eq!([Some(1), Some(2), None].map(|it| chosen(&all, None, it)), ["3", "2", "3"]);
        assert!(chosen(&all, None, Some(3)).contains("several clusters"));
        assert_eq!(chosen(&all, Some(&all[0]), Some(3)), "1");
    }
}
