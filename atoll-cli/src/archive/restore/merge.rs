//! Merges the records of a backup, with their clocks, into all their replicas. What was superseded
//! meanwhile stays superseded, so a second merge changes nothing.

use std::cell::{Cell, RefCell};

use atoll_client::Error;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::survey::restore::merge::{
    MergeEffect, MergePlan, is_safe_unseen, plan_merge,
};
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;
use service_kit::rng::OsEntropy;

use super::Job;
use super::findings::Findings;
use super::forgotten::Forgotten;
use super::journal::Journal;
use super::pages::{Batch, bytes_of, send};
use crate::archive::fetch_first;
use crate::exit;
use crate::human::counted;
use crate::output::{Done, Failure, Output, complain};

#[derive(Debug, Default, Serialize)]
struct Counts {
    records: u64,
    everywhere: u64,
    quorum: u64,
    changed: u64,
    identical: u64,
    superseded: u64,
    expired: u64,
    /// Objects whose saved content has lost against a write that had not seen it.
    conflicts: Findings,
    /// Objects that were left alone, because a counter might have become wrong.
    refused: Findings,
    /// Objects that come back, although they may have been deleted.
    unverified: Findings,
    /// Such objects that were left alone, because the operator has not agreed.
    withheld: Findings,
}

impl Counts {
    fn warn_of_revivals(&self) {
        if self.unverified.count > 0 {
            complain(format!(
                "warning: this includes {} that may have been deleted since the backup",
                counted(self.unverified.count, "object")
            ));
        }
        if self.withheld.count > 0 {
            complain(format!(
                "{} may have been deleted since the backup; to merge them too, add --yes",
                counted(self.withheld.count, "withheld object")
            ));
        }
    }
}

struct Merge<'a> {
    job: &'a Job<'a>,
    forgotten: &'a Forgotten<'a>,
    /// True if values may come back that the cluster may have deleted.
    may_revive: bool,
    dry_run: bool,
    counts: RefCell<Counts>,
    /// Where findings are printed.
    output: Option<Output>,
    /// True once the present records could not be read. They are then not asked for again.
    is_unread: Cell<bool>,
}

/// The number of objects that a merge would bring back, although they may have been deleted.
pub(super) async fn count_unverified(
    job: &Job<'_>,
    forgotten: &Forgotten<'_>,
) -> Result<u64, Failure> {
    let trial = &Merge::trial(job, forgotten);
    let progress = &job.output.progress(Some(job.parts.len() as u64), "comparing {bar:30} {eta}");
    let compare = async |part| trial.part(part).await.map(|()| progress.inc(1));
    let parts = stream::iter(job.parts.clone()).map(Ok);
    let compared =
        parts.try_for_each_concurrent(usize::from(job.options.concurrency), compare).await;
    progress.finish_and_clear();
    compared.map(|()| trial.counts.take().unverified.count)
}

pub(super) async fn run(job: &Job<'_>, view: &ClusterView, may_revive: bool) -> Done {
    let (options, output) = (job.options, job.output);
    let forgotten = &Forgotten::new(job, view).await;
    let is_whole = options.bucket.is_none() && options.partitions.is_empty();
    let target = (is_whole && !options.dry_run).then(|| view.cluster());
    let mut journal = Journal::open(job.source, target, options.again).await;
    for part in journal.done.clone() {
        // The cluster may have lost it since, for example by a return to disk snapshots.
        let check = Merge::trial(job, forgotten);
        let is_done = |counts: Counts| counts.changed + counts.refused.count == 0;
        if check.part(part).await.is_err() || !is_done(check.counts.take()) {
            journal.done.remove(&part);
        }
    }
    let skipped = journal.done.len() * job.source.summary.partitions as usize / job.source.parts();
    if skipped > 0 {
        output.note(format!(
            "{skipped} partitions were merged by an earlier run and are skipped; use --again to \
             merge them again"
        ));
    }
    let left: Vec<_> =
        job.parts.iter().copied().filter(|part| !journal.done.contains(part)).collect();
    let progress = output.progress(Some(left.len() as u64), "{bar:30} {elapsed} eta {eta}");
    let merge = Merge {
        may_revive,
        dry_run: options.dry_run,
        output: Some(output),
        ..Merge::trial(job, forgotten)
    };
    let parts = stream::iter(left).map(async |part| merge.part(part).await.map(|()| part));
    let mut parts = parts.buffer_unordered(options.concurrency.into());
    while let Some(part) = parts.try_next().await? {
        journal.note(part).await;
        progress.inc(1);
    }
    journal.remove().await;
    progress.finish_and_clear();
    merge.report(skipped)
}

impl<'a> Merge<'a> {
    /// A merge that only counts.
    fn trial(job: &'a Job<'a>, forgotten: &'a Forgotten<'a>) -> Self {
        Self {
            job,
            forgotten,
            may_revive: true,
            dry_run: true,
            counts: RefCell::default(),
            output: None,
            is_unread: Cell::new(false),
        }
    }

    async fn part(&self, part: usize) -> Result<(), Failure> {
        let (Some(mut entries), mut batch) = (self.job.entries(part), Batch::new()) else {
            return Ok(());
        };
        while let Some((object, record)) = entries.try_next().await? {
            let Some(record) = record else { continue };
            let bytes = bytes_of(&object, &record);
            if let Some(full) = batch.push((object, record), bytes) {
                self.page(full).await?;
            }
        }
        self.page(batch.finish()).await
    }

    async fn page(&self, mut saved: Vec<(ObjectKey, Record)>) -> Result<(), Failure> {
        self.counts.borrow_mut().records += saved.len() as u64;
        let mut records = Vec::new();
        while !saved.is_empty() && !self.is_unread.get() {
            let objects: Vec<_> = saved.iter().map(|(object, _)| object.clone()).collect();
            match fetch_first(&self.job.client.cluster(), &objects).await {
                Ok((found, _)) => {
                    let read = saved.drain(..found.len()).zip(found);
                    let plans: Vec<_> =
                        read.map(|(entry, present)| self.plan(entry, present)).collect();
                    let is_doubtful = plans.iter().any(|(_, plan)| plan.brings_back)
                        && self.forgotten.is_possible().await;
                    for (object, plan) in plans {
                        records.extend(self.admit(object, plan, is_doubtful)?);
                    }
                }
                Err(error) => self.go_on_without(error)?,
            }
        }
        let withholds = !saved.is_empty() && !self.may_revive && self.forgotten.is_possible().await;
        for (object, record) in saved {
            if withholds && !record.is_deleted(self.job.clock.now()) {
                self.counts.borrow_mut().withheld.add("withheld", &object, self.output)?;
            } else if is_safe_unseen(&record) {
                let (object, plan) = self.plan((object, record), None);
                records.extend(plan.record.map(|record| (object, record)));
            } else {
                self.counts.borrow_mut().refused.add("refused", &object, self.output)?;
            }
        }
        if !self.dry_run {
            let count = records.len() as u64;
            let quorum = send(&self.job.client.cluster(), records).await?;
            let mut counts = self.counts.borrow_mut();
            (counts.everywhere, counts.quorum) =
                (counts.everywhere + count - quorum, counts.quorum + quorum);
        }
        Ok(())
    }

    /// A cluster that has lost disks may take writes where it cannot be read.
    fn go_on_without(&self, error: Error) -> Result<(), Error> {
        if self.dry_run {
            return Err(error);
        }
        self.is_unread.set(true);
        Ok(())
    }

    fn plan(
        &self,
        (object, saved): (ObjectKey, Record),
        present: Option<Record>,
    ) -> (ObjectKey, MergePlan) {
        let rule = self.job.target.props(object.bucket().as_str()).reconciliation;
        let present = present.unwrap_or_default();
        (object, plan_merge(&present, &saved, rule, self.job.clock.now(), OsEntropy.next_u64()))
    }

    /// Counts the effect of a plan, and returns the record to send. `is_doubtful` if the cluster may
    /// have forgotten deletes.
    fn admit(
        &self,
        object: ObjectKey,
        plan: MergePlan,
        is_doubtful: bool,
    ) -> Result<Option<(ObjectKey, Record)>, Failure> {
        let mut counts = self.counts.borrow_mut();
        if is_doubtful && plan.brings_back {
            if !self.may_revive {
                counts.withheld.add("withheld", &object, self.output)?;
                return Ok(None);
            }
            // After a loss of data, these are all objects.
            counts.unverified.add("unverified", &object, self.output.filter(|_| self.dry_run))?;
        }
        match plan.effect {
            MergeEffect::Changed => counts.changed += 1,
            MergeEffect::Identical => counts.identical += 1,
            MergeEffect::Superseded => counts.superseded += 1,
            MergeEffect::Expired => counts.expired += 1,
            MergeEffect::Refused => counts.refused.add("refused", &object, self.output)?,
        }
        if plan.is_conflict {
            counts.conflicts.add("conflict", &object, self.output)?;
        }
        Ok(plan.record.map(|record| (object, record)))
    }

    fn report(&self, skipped: usize) -> Done {
        let (counts, output) = (self.counts.take(), self.job.output);
        let Counts { records, quorum, changed, identical, superseded, expired, .. } = counts;
        let no_effect = identical + superseded + expired;
        let (conflicts, refused) = (counts.conflicts.count, counts.refused.count);
        let left_alone = refused + counts.withheld.count;
        let unknown = records - changed - no_effect - left_alone;
        let mut document = json!(counts);
        document["no_effect"] = json!(no_effect);
        document["effect_unknown"] = json!(unknown);
        document["partitions_skipped"] = json!(skipped);
        let mut text = format!("{} records merged", records - left_alone);
        if unknown < records {
            text += &format!(
                ": {changed} changed an object, {no_effect} had no effect ({identical} identical, \
                 {superseded} superseded, {expired} expired)"
            );
        }
        let is_whole = self.job.report(document, &text)? && left_alone == 0;
        counts.warn_of_revivals();
        let advice = "to undo those, use --rollback --bucket BUCKET";
        if superseded > 0 {
            output.note(format!(
                "{superseded} records are superseded by newer writes or deletes; {advice}"
            ));
        }
        if conflicts > 0 {
            output.note(format!(
                "in {}, saved content has lost against writes that had not seen it; to read it, use \
                 --bucket BUCKET --into OTHER",
                counted(conflicts, "object")
            ));
        }
        if expired > 0 {
            output.note(
                "expired values stay expired. --bucket B --revive-expired recovers them, including \
                 those whose later delete or change this cluster has lost",
            );
        }
        if refused > 0 {
            complain(format!(
                "{refused} objects were not merged: after a rollback, or while hosts are down, that \
                 could miscount their counters. To restore one, use --rollback --bucket BUCKET \
                 --key KEY"
            ));
        }
        if unknown > 0 {
            output.note(format!(
                "the effect of {unknown} records is unknown: hosts are down or not upgraded. Newer \
                 writes and deletes stay; {advice}"
            ));
        }
        if quorum > 0 {
            output.note(format!(
                "{quorum} records reached a majority of their replicas; anti-entropy copies them \
                 to the rest"
            ));
        }
        Ok(if is_whole { exit::OK } else { exit::FAILURE })
    }
}
