//! Merges the records of a backup, with their clocks, into all their replicas. What was superseded
//! meanwhile stays superseded, so a second merge changes nothing.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use atoll_client::{Error, MergedDocument};
use dynamo_core::id::{ClusterId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{FRAME_HEADER_BYTES_MAX, TRANSFER_PAGE_RECORDS_MAX};
use dynamo_core::repair::messages::partition::Page;
use dynamo_core::repair::survey::restore::{MergeEffect, merge_effect};
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use super::journal::Journal;
use super::{Job, now};
use crate::archive::fetch_first;
use crate::exit;
use crate::output::{Done, Failure};
use crate::patience::patiently;

/// Maximum attempts to bring one page to a majority of its replicas.
const SHORT_ATTEMPTS_MAX: u32 = 8;

/// Pause between two of these attempts.
const SHORT_PAUSE: Duration = Duration::from_secs(2);

/// Bytes of a page of several records. It fits a frame even if it is all metadata, and escaped.
const PAGE_BYTES_MAX: usize = FRAME_HEADER_BYTES_MAX / 4;

/// Bytes of a clock entry or of a sibling without its value, in a frame.
const ITEM_BYTES: usize = 256;

#[derive(Debug, Default, Serialize)]
struct Counts {
    records: u64,
    everywhere: u64,
    quorum: u64,
    changed: u64,
    identical: u64,
    superseded: u64,
    expired: u64,
}

struct Merge<'a> {
    job: &'a Job<'a>,
    dry_run: bool,
    counts: RefCell<Counts>,
    /// False after the present records could not be read. The merge does not depend on them.
    compares: Cell<bool>,
}

pub(super) async fn run(job: &Job<'_>, target: ClusterId) -> Done {
    let (options, output) = (job.options, job.output);
    let target = Some(target).filter(|_| options.bucket.is_none() && !options.dry_run);
    let mut journal = Journal::open(job.source, target, options.again).await;
    for part in journal.done.clone() {
        // The cluster may have lost it since, for example by a return to disk snapshots.
        let check = Merge::new(job, true);
        if check.part(part).await.is_err() || check.counts.borrow().changed > 0 {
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
    let left: Vec<_> = job.parts.clone().filter(|part| !journal.done.contains(part)).collect();
    let progress = output.progress(Some(left.len() as u64), "{bar:30} {elapsed} eta {eta}");
    let merge = Merge::new(job, options.dry_run);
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
    fn new(job: &'a Job<'a>, dry_run: bool) -> Self {
        Self { job, dry_run, counts: RefCell::default(), compares: Cell::new(true) }
    }

    async fn part(&self, part: usize) -> Result<(), Failure> {
        let (mut records, mut page, mut bytes) = (self.job.records(part), Vec::new(), 0);
        while let Some((object, record)) = records.try_next().await? {
            let items = record.clock().len() + record.sibling_count();
            let more = object.key().len() + record.payload_bytes() + items * ITEM_BYTES;
            if bytes + more > PAGE_BYTES_MAX || page.len() == TRANSFER_PAGE_RECORDS_MAX {
                self.page(std::mem::take(&mut page)).await?;
                bytes = 0;
            }
            bytes += more;
            page.push((object, record));
        }
        self.page(page).await
    }

    async fn page(&self, records: Vec<(ObjectKey, Record)>) -> Result<(), Failure> {
        self.counts.borrow_mut().records += records.len() as u64;
        if self.dry_run || records.is_empty() {
            return Ok(self.compare(&records).await?);
        }
        if self.compares.get() && self.compare(&records).await.is_err() {
            self.compares.set(false);
        }
        let (ring, store) = (RingVersion::default(), StoreId(0));
        let page = Page { ring, store, records, puts: [].into(), unreadable: 0, next: None };
        let (cluster, mut attempt) = (self.job.client.cluster(), 1);
        loop {
            let merged = patiently(|| cluster.merge(&page)).await?;
            if merged.short == 0 {
                let mut counts = self.counts.borrow_mut();
                counts.everywhere += merged.everywhere;
                counts.quorum += merged.quorum;
                return Ok(());
            }
            if attempt == SHORT_ATTEMPTS_MAX {
                return Err(short(&merged));
            }
            attempt += 1;
            tokio::time::sleep(SHORT_PAUSE).await;
        }
    }

    /// Counts what the merge of these records is going to change.
    async fn compare(&self, records: &[(ObjectKey, Record)]) -> Result<(), Error> {
        let objects: Vec<_> = records.iter().map(|(object, _)| object.clone()).collect();
        let mut done = 0;
        while done < objects.len() {
            let (found, _) = fetch_first(&self.job.client.cluster(), &objects[done..]).await?;
            let mut counts = self.counts.borrow_mut();
            for (present, (object, saved)) in found.into_iter().zip(&records[done..]) {
                let rule = self.job.target.props(object.bucket().as_str()).reconciliation;
                match merge_effect(&present.unwrap_or_default(), saved, rule, now()) {
                    MergeEffect::Changed => counts.changed += 1,
                    MergeEffect::Identical => counts.identical += 1,
                    MergeEffect::Superseded => counts.superseded += 1,
                    MergeEffect::Expired => counts.expired += 1,
                }
                done += 1;
            }
        }
        Ok(())
    }

    fn report(&self, skipped: usize) -> Done {
        let (counts, output) = (self.counts.take(), self.job.output);
        let Counts { records, quorum, changed, identical, superseded, expired, .. } = counts;
        let no_effect = identical + superseded + expired;
        let unknown = records - changed - no_effect;
        let mut document = json!(counts);
        document["no_effect"] = json!(no_effect);
        document["effect_unknown"] = json!(unknown);
        document["partitions_skipped"] = json!(skipped);
        let mut text = format!("{records} records merged");
        if unknown < records {
            text += &format!(
                ": {changed} changed an object, {no_effect} had no effect ({identical} identical, \
                 {superseded} superseded, {expired} expired)"
            );
        }
        self.job.report(document, &text)?;
        let advice = "to undo those, use --rollback --bucket BUCKET";
        if superseded > 0 {
            output.note(format!(
                "{superseded} records are superseded by newer writes or deletes; {advice}"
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
        Ok(exit::OK)
    }
}

fn short(merged: &MergedDocument) -> Failure {
    let failing: Vec<String> = merged
        .nodes
        .iter()
        .filter(|node| node.failed > 0)
        .map(|node| {
            let name = node.name.clone().unwrap_or_else(|| node.node.to_string());
            format!("{name}: {}", node.error.as_deref().unwrap_or("refused"))
        })
        .collect();
    let message = format!(
        "{} records did not reach a majority of their replicas ({}); run the restore again",
        merged.short,
        failing.join(", ")
    );
    Failure::new(exit::UNAVAILABLE, message)
}
