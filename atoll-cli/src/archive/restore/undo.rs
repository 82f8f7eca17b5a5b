//! The span of `--undo-between`, and the backups around it.
//!
//! An undo is a rollback to the last backup before the span, of what
//! [`dynamo_core::repair::survey::restore::undo`] selects. Two later backups are its *witnesses*: they
//! show when an object was written. Without them it leaves more objects alone.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::repair::merkle::scan_order;
use dynamo_core::repair::survey::restore::rollback::Rollback;
use dynamo_core::repair::survey::restore::undo::evidence::{self, BackupRun};
use dynamo_core::repair::survey::restore::undo::{Undo, Witness};
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt};

use super::clock::{Clock, wall};
use super::{Job, with_age};
use crate::archive::repository::is_damage;
use crate::archive::repository::snapshot::Summary;
use crate::archive::source::{Records, Source};
use crate::archive::{seconds, selection};
use crate::exit;
use crate::human::{parse_rfc3339, rfc3339};
use crate::output::{Failure, complain};

/// The time by which the end of a span may be ahead: the operator's clock may be.
const AHEAD_MAX: Duration = Duration::from_secs(5);

/// A time on the command line. Without a fraction, it stands for a whole second.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) first: SystemTime,
    last: SystemTime,
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let last = selection::time(text)?;
        Ok(Self { first: parse_rfc3339(text).unwrap_or(last), last })
    }
}

fn shown(time: SystemTime) -> String {
    seconds(&rfc3339(time))
}

/// Checks the times, and waits until the span is over. It must not have the writes of the undo.
pub(super) async fn await_end(from: Moment, to: Moment, clock: &Clock) -> Result<(), Failure> {
    let ahead = to.last.duration_since(clock.time()).unwrap_or_default();
    let why = if from.first > to.last {
        format!("FROM, {}, is after TO, {}", shown(from.first), shown(to.last))
    } else if ahead > AHEAD_MAX {
        let (to, now) = (shown(to.last), shown(clock.time()));
        format!("TO, {to}, is in the future: the cluster's time is {now}. Z means UTC")
    } else {
        tokio::time::sleep(ahead + Duration::from_millis(1)).await;
        return Ok(());
    };
    Err(Failure::new(exit::USAGE, format!("--undo-between: {why}")))
}

pub(super) struct Span {
    from: Moment,
    to: Moment,
    times: evidence::Span,
    witnesses: Vec<Source>,
}

fn run_of(backup: &Summary) -> BackupRun {
    BackupRun { began: wall(backup.began()), ended: wall(backup.ended()), hints: backup.hints }
}

impl Span {
    /// Chooses the witnesses, and checks their files.
    pub(super) async fn new(
        job: &Job<'_>,
        from: Moment,
        to: Moment,
        may_lag: bool,
    ) -> Result<Self, Failure> {
        let (earlier, repository) = (&job.source.summary, &job.source.repository);
        if earlier.ended() > from.first {
            let message =
                format!("backup {} was completed after {}", earlier.id, shown(from.first));
            return Err(Failure::new(exit::USAGE, message));
        }
        let (all, now) = (repository.summaries().await?.0, job.clock.time());
        let is_usable = |it: &&Summary| {
            (it.cluster, it.partitions) == (earlier.cluster, earlier.partitions)
                && it.began() > earlier.ended()
                && it.is_complete()
                && !it.is_from_future(now)
                && !it.is_overtaken(&all)
        };
        let stated_to = wall(to.first);
        let times =
            evidence::Span { from: wall(from.first), to: wall(to.last), stated_to, may_lag };
        let later: Vec<&Summary> = all.iter().filter(is_usable).collect();
        let chosen = times.choose_witnesses(&Vec::from_iter(later.iter().copied().map(run_of)));
        let mut witnesses = Vec::new();
        for summary in chosen.into_iter().map(|index| later[index]) {
            job.output.note(format!("reading {}", with_age(summary, &job.clock)));
            let source = Source::new(repository.clone(), repository.snapshot(&summary.id).await?);
            match check(&source, job).await {
                Err(failure) if is_damage(&failure) => {
                    complain(format!("{}; the undo does without this backup", failure.message));
                }
                checked => witnesses.push(checked.map(|()| source)?),
            }
        }
        Ok(Self { from, to, times, witnesses })
    }

    pub(super) fn rules(&self, job: &Job<'_>, bucket: &Bucket, rollback: Rollback) -> Undo {
        let delete_wins =
            rollback.delete_wins || job.source.buckets.delete_wins.contains(bucket.as_str());
        self.times.undo(Rollback { delete_wins, ..rollback }, run_of(&job.source.summary))
    }

    /// The times, and the backups with their ages.
    pub(super) fn describe(&self, earlier: &str, clock: &Clock) -> String {
        let later = self.witnesses.last().filter(|it| it.summary.ended() > self.to.first);
        let later = later.map_or("none".to_owned(), |it| with_age(&it.summary, clock));
        let (from, to) = (shown(self.from.first), shown(self.to.last));
        format!("from {from} to {to}, with {earlier} before that, and {later} after it")
    }
}

async fn check(source: &Source, job: &Job<'_>) -> Result<(), Failure> {
    for part in &job.parts {
        source.records(*part).try_for_each(async |_| Ok(())).await?;
    }
    Ok(())
}

/// A position in one part of a witness.
struct Cursor<'a> {
    records: Records<'a>,
    next: Option<(ObjectKey, Record)>,
    span: evidence::Span,
    run: BackupRun,
}

/// One part of all witnesses.
#[derive(Default)]
pub(super) struct Witnesses<'a>(Vec<Cursor<'a>>);

impl<'a> Witnesses<'a> {
    pub(super) fn new(span: Option<&'a Span>, part: usize) -> Self {
        let Some(span) = span else { return Self::default() };
        let cursor = |source: &'a Source| Cursor {
            records: source.records(part).fuse().boxed_local(),
            next: None,
            span: span.times,
            run: run_of(&source.summary),
        };
        Self(span.witnesses.iter().map(cursor).collect())
    }

    /// The objects must come in scan order.
    pub(super) async fn of(&mut self, object: &ObjectKey) -> Result<Vec<Witness>, Failure> {
        let mut found = Vec::new();
        for Cursor { records, next, span, run } in &mut self.0 {
            while next.as_ref().is_none_or(|(next, _)| scan_order(next, object).is_lt()) {
                *next = records.try_next().await?;
                if next.is_none() {
                    break;
                }
            }
            let record =
                next.take_if(|(next, _)| next == object).map(|it| it.1).unwrap_or_default();
            found.push(span.witness(*run, record));
        }
        Ok(found)
    }
}
