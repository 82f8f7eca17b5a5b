//! Returns objects to their state in a backup. It reads those that may differ, and merges one record
//! for each ([`dynamo_core::repair::survey::restore`]). An undo does so for some of them.

use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_client::Cluster;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::limits::TREE_LEAF_BITS;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::repair::survey::restore::revival::Fate;
use dynamo_core::repair::survey::restore::rollback::{Rollback, Step, has_taken_effect};
use dynamo_core::repair::survey::restore::rollback_quorum;
use dynamo_core::repair::survey::restore::undo::{Reason, Undo, Witness, has_raced};
use dynamo_core::time::WallMs;
use dynamo_core::versions::record::Record;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use service_kit::rng::OsEntropy;
use tokio::sync::Mutex;

use super::Job;
use super::changes::{Changes, Present};
use super::check::Damage;
use super::counts::Counts;
use super::pages::{Batch, bytes_of, send};
use super::revival::unsettled;
use super::saved_keys::SavedKeys;
use super::settled::settled_hosts;
use super::undo::Witnesses;
use super::undone::Judged;
use crate::archive::unreadable::{Fetched, fetch_checked};
use crate::archive::{failed, fetch_first};
use crate::output::{Done, Failure, complain};
use crate::retry::with_retries;
use crate::text::Key;

/// Attempts for an object that applications change at the same time.
const ATTEMPTS_MAX: u32 = 8;

/// Objects that an undo reads and writes at once. It reports those that change in between.
const UNDO_BATCH_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Write,
    /// Prints what it would write.
    List,
    Count,
}

/// An object of the target that may differ.
struct Item {
    object: ObjectKey,
    saved: Record,
    /// `None` until it is read.
    present: Option<Fetched>,
    /// Set by a revival, once it is read.
    fate: Option<Fate>,
    /// For an undo: its records in the later backups, and in the cluster once it is read.
    later: Vec<Witness>,
    judged: Option<Judged>,
}

struct Run<'a> {
    job: &'a Job<'a>,
    cluster: Cluster,
    partitions: u32,
    into: &'a Bucket,
    rules: Rollback,
    undo: Option<Undo>,
    mode: Mode,
    /// The replicas have all earlier writes, also of other regions. An undo loses to later ones.
    began_at: WallMs,
    /// The number of hosts, if no earlier write can still arrive.
    hosts: Option<usize>,
    /// False if all objects are read, and the bucket is listed.
    uses_trees: bool,
    progress: ProgressBar,
    counts: RefCell<Counts>,
    /// False if a write that is to be undone may have been missed.
    is_complete: Cell<bool>,
}

pub(super) async fn run(job: &Job<'_>, from: &Bucket, view: &ClusterView) -> Done {
    let mode = if job.options.dry_run { Mode::List } else { Mode::Write };
    let run = Run::new(job, from, view, mode).await?;
    if mode == Mode::List {
        run.all_parts(from).await?;
    } else {
        let done = tokio::select! {
            done = run.all_parts(from) => done,
            Ok(()) = tokio::signal::ctrl_c() => Err(failed("interrupted")),
        };
        done.map_err(|failure| Failure {
            message: format!("{}; the restore is incomplete: run it again", failure.message),
            ..failure
        })?;
    }
    run.counts.take().report(job, run.into, run.is_complete.get())
}

/// What a run would do now, for the question before it. Prints the warning that the run would end with.
pub(super) async fn forecast(
    job: &Job<'_>,
    from: &Bucket,
    view: &ClusterView,
) -> Result<String, Failure> {
    let run = Run::new(job, from, view, Mode::Count).await?;
    run.all_parts(from).await?;
    let counts = run.counts.take();
    counts.revived.warn_of_unverified();
    Ok(counts.forecast(job))
}

impl<'a> Run<'a> {
    async fn new(
        job: &'a Job<'a>,
        from: &'a Bucket,
        view: &ClusterView,
        mode: Mode,
    ) -> Result<Self, Failure> {
        let options = job.options;
        let into = options.into.as_ref().unwrap_or(from);
        let rules = Rollback {
            saved_rule: job.source.buckets.props(from.as_str()).reconciliation,
            rule: job.target.props(into.as_str()).reconciliation,
            delete_wins: job.target.delete_wins.contains(into.as_str()),
            saved_at: job.saved_at(),
            is_in_place: into == from,
            deletes: options.deletes(),
            keeps_new: options.keep_new,
            revival: options.revive_expired.map(Duration::from_secs),
        };
        let undo = job.span.as_ref().map(|span| span.rules(job, from, rules));
        let needs_all = options.reverts() || options.only_revives();
        let began_at = job.clock.now();
        let hosts = if needs_all { settled_hosts(job, view, into.as_str()).await } else { None };
        let is_settled = hosts.is_some();
        if !is_settled && (options.only_revives() || (undo.is_some() && mode != Mode::List)) {
            return Err(unsettled());
        }
        let cluster = job.client.cluster();
        if mode == Mode::Write {
            with_retries(|| cluster.audit_rollback(into.as_str())).await?;
        }
        Ok(Self {
            job,
            cluster: if is_settled { cluster.reading_all_replicas() } else { cluster },
            partitions: view.partitions().get(),
            into,
            rules,
            undo,
            mode,
            began_at,
            hosts,
            // Another bucket has other hashes. And the trees need the replicas of all buckets. They
            // show no expiry, which is all that a revival looks for. An undo needs their order.
            uses_trees: undo.is_some() || (is_settled && into == from && !options.only_revives()),
            progress: job
                .output
                .progress(Some(job.parts.len() as u64), "{bar:30} {elapsed} eta {eta}"),
            counts: RefCell::default(),
            is_complete: Cell::new(is_settled),
        })
    }

    async fn all_parts(&self, from: &Bucket) -> Result<(), Failure> {
        let (job, progress) = (self.job, &self.progress);
        // A dry run prints its lines in a stable order.
        let width = if self.mode == Mode::List { 1 } else { job.options.concurrency.into() };
        let part = async |part| self.part(part).await.map(|()| progress.inc(1));
        stream::iter(job.parts.clone()).map(Ok).try_for_each_concurrent(width, part).await?;
        if !self.uses_trees && self.rules.deletes {
            let quorum = rollback_quorum(job.target.props(self.into.as_str()), self.hosts);
            self.delete_others(from, quorum).await?;
        }
        progress.finish_and_clear();
        Ok(())
    }

    async fn part(&self, part: usize) -> Result<(), Failure> {
        let (job, mut batch) = (self.job, Batch::new());
        let Some(mut entries) = job.entries(part) else { return Ok(()) };
        let witnesses = &mut Witnesses::new(job.span.as_ref(), part);
        if !self.uses_trees {
            while let Some((object, saved)) = entries.try_next().await? {
                let Some(saved) = saved else { continue };
                self.add(&mut batch, witnesses, object, saved, Present::Unread).await?;
            }
            return self.restore(batch.finish()).await;
        }
        let mut changes = self.changes(part).await?;
        loop {
            let entry = entries.try_next().await?;
            while let Some((object, present)) =
                changes.before(entry.as_ref().map(|it| &it.0)).await?
            {
                if self.rules.deletes && job.options.selects(&object) {
                    self.add(&mut batch, witnesses, object, Record::default(), present).await?;
                }
            }
            let Some((object, saved)) = entry else { break };
            let present = changes.take(&object, saved.as_ref());
            // An object whose saved record is lost stays as it is.
            if let Some(saved) = saved {
                self.add(&mut batch, witnesses, object, saved, present).await?;
            }
        }
        self.restore(batch.finish()).await?;
        if !changes.is_complete().await? {
            self.is_complete.set(false);
        }
        Ok(())
    }

    /// Deletes the keys that a listing has and the backup lacks.
    async fn delete_others(&self, from: &Bucket, quorum: u8) -> Result<(), Failure> {
        let (job, mut saved, mut batch) = (self.job, SavedKeys::new(), Batch::new());
        for mut entries in job.parts.iter().filter_map(|part| job.entries(*part)) {
            while let Some((object, _)) = entries.try_next().await? {
                saved.push(&object)?;
            }
        }
        let mut keys = job.client.bucket(self.into.as_str()).keys().r(quorum);
        if let Some(prefix) = &job.options.prefix {
            keys = keys.prefix(prefix);
        }
        let (keys, none) = (&Mutex::new(keys), &mut Witnesses::default());
        while let Some(key) = with_retries(|| async { keys.lock().await.next().await }).await? {
            let object = ObjectKey::new(from.clone(), key).map_err(failed)?;
            let is_unknown =
                job.checked.damage.get(&job.source.part_of(&object)) == Some(&Damage::All);
            if job.options.selects(&object) && !is_unknown && !saved.contains(&object)? {
                self.add(&mut batch, none, object, Record::default(), Present::Unread).await?;
            }
        }
        self.restore(batch.finish()).await
    }

    async fn changes(&self, part: usize) -> Result<Changes<'_>, Failure> {
        let width = (1 << TREE_LEAF_BITS) / self.job.source.parts();
        let leaf = |at: usize| u16::try_from(at).map_err(failed);
        let leaves: RangeInclusive<u16> = match self.job.options.only_object()? {
            Some(object) => Leaf::of(object.position()).0..=Leaf::of(object.position()).0,
            None => leaf(part * width)?..=leaf((part + 1) * width - 1)?,
        };
        Changes::find(&self.cluster, self.partitions, leaves, &self.job.checked.sums).await
    }

    async fn add(
        &self,
        batch: &mut Batch<Item>,
        witnesses: &mut Witnesses<'_>,
        object: ObjectKey,
        saved: Record,
        present: Present,
    ) -> Result<(), Failure> {
        // The backup lacks this key only because it could not be read.
        if saved.is_empty() && self.job.source.summary.unreadable_keys.contains(&object) {
            return Ok(());
        }
        self.job.options.found(&object);
        let present = match (present, &self.undo) {
            (Present::Saved, Some(undo)) if !undo.is_misdated(&saved, &saved) => return Ok(()),
            (Present::Saved, None) => {
                match self.rules.step(&saved, &saved, self.job.clock.now(), 0) {
                    Step::Restore(_) | Step::Delete(_) => None,
                    step => return self.count_step(&object, &step, None),
                }
            }
            (Present::Read(record), None) => Some(record),
            (Present::Read(record), Some(_)) if record == saved => Some(record),
            // An undo reads again just before it writes.
            _ => None,
        };
        let later = witnesses.of(&object).await?;
        let records = present.iter().chain([&saved]).chain(later.iter().map(|it| &it.record));
        let bytes = records.map(|record| bytes_of(&object, record)).sum();
        let object = ObjectKey::new(self.into.clone(), object.key().clone()).map_err(failed)?;
        let present = present.map(Fetched::Record);
        match batch.push(Item { object, saved, present, fate: None, later, judged: None }, bytes) {
            Some(full) => self.restore(full).await,
            None => Ok(()),
        }
    }

    /// Reads and writes few objects at a time, so that applications seldom change one in between.
    async fn restore(&self, mut items: Vec<Item>) -> Result<(), Failure> {
        let mut attempt = 1;
        while !items.is_empty() {
            let mut again = Vec::new();
            while !items.is_empty() {
                let began = self.job.clock.now();
                let read = self.read_first(&mut items).await?;
                let steps = read.into_iter().map(|item| self.plan(item, began));
                again.extend(self.write(steps.collect()).await?);
            }
            if attempt == ATTEMPTS_MAX {
                for Item { object, .. } in again.drain(..) {
                    let key = Key(object.key().clone());
                    complain(format!("{key} was not restored: an application keeps changing it"));
                    self.counts.borrow_mut().failed += 1;
                }
            }
            (items, attempt) = (again, attempt + 1);
        }
        Ok(())
    }

    fn plan(&self, mut item: Item, read_at: WallMs) -> (Item, Step) {
        let rules = &self.rules;
        let is_unreadable = matches!(item.present, Some(Fetched::Unreadable));
        let present = match item.present.take() {
            Some(Fetched::Record(record)) => record,
            _ => Record::default(),
        };
        if let Some(undo) = &self.undo {
            item.later.push(Witness {
                record: present,
                complete_until: self.began_at,
                ended_at: WallMs(u64::MAX),
            });
            let judged = Judged::new(undo, &item.saved, &item.later, is_unreadable);
            let step = judged.step().written_to(item.object.position());
            return (Item { judged: Some(judged), ..item }, step);
        }
        item.fate =
            self.job.options.only_revives().then(|| rules.fate(&present, &item.saved, read_at));
        let step = match item.fate {
            Some(fate) if !fate.is_revived() => Step::Absent,
            _ if is_unreadable => {
                rules.step_for_unreadable(&item.saved, read_at, OsEntropy.next_u64())
            }
            _ => rules.step(&present, &item.saved, read_at, OsEntropy.next_u64()),
        };
        let step = step.written_to(item.object.position());
        (item, step)
    }

    /// Takes some of the first items, and reads them if they have not been.
    async fn read_first(&self, items: &mut Vec<Item>) -> Result<Vec<Item>, Failure> {
        let known = items.iter().take_while(|item| item.present.is_some()).count();
        if known > 0 {
            return Ok(items.drain(..known).collect());
        }
        let is_narrow = self.undo.is_some() && self.mode == Mode::Write;
        let first = items.iter().take(if is_narrow { UNDO_BATCH_MAX } else { usize::MAX });
        let objects: Vec<_> = first.map(|item| item.object.clone()).collect();
        let (records, _) = fetch_checked(&self.cluster, &objects).await?;
        let read = items.drain(..records.len()).zip(records);
        Ok(read.map(|(item, present)| Item { present: Some(present), ..item }).collect())
    }

    /// Returns the items that need another attempt.
    async fn write(&self, steps: Vec<(Item, Step)>) -> Result<Vec<Item>, Failure> {
        let (mut written, mut again) = (Vec::new(), Vec::new());
        for (item, step) in steps {
            match &step {
                Step::Restore(record) | Step::Delete(record) if self.mode == Mode::Write => {
                    written.push((record.clone(), item, step));
                }
                _ => self.count(&item, &step)?,
            }
        }
        let records = written.iter().map(|(record, item, _)| (item.object.clone(), record.clone()));
        send(&self.cluster, records).await?;
        while !written.is_empty() {
            let objects: Vec<_> = written.iter().map(|(_, item, _)| item.object.clone()).collect();
            let (found, _) = fetch_first(&self.cluster, &objects).await?;
            for ((record, mut item, step), later) in written.drain(..found.len()).zip(found) {
                let later = later.as_ref().unwrap_or(&record);
                let is_done = has_taken_effect(&record, later);
                match &self.undo {
                    Some(undo) if !is_done || has_raced(&record, later) => {
                        self.after_race(undo, &mut item, [&record, later]).await?;
                    }
                    None if !is_done => {
                        again.push(item);
                        continue;
                    }
                    _ => {}
                }
                self.count(&item, &step)?;
            }
        }
        Ok(again)
    }

    async fn after_race(
        &self,
        undo: &Undo,
        item: &mut Item,
        [written, later]: [&Record; 2],
    ) -> Result<(), Failure> {
        item.judged.iter_mut().for_each(|judged| judged.leave(Reason::Raced));
        let (now, position) = (self.job.clock.now(), item.object.position());
        let read = item.later.last().map_or(written, |it| &it.record);
        let removal = undo.after_race([read, written, later], now, OsEntropy.next_u64());
        let removal = removal.map(|it| it.written_to(position));
        send(&self.cluster, removal.map(|it| (item.object.clone(), it))).await.map(drop)
    }

    fn count(&self, item: &Item, step: &Step) -> Result<(), Failure> {
        let Some((undo, judged)) = self.undo.as_ref().zip(item.judged.as_ref()) else {
            return self.count_step(&item.object, step, item.fate);
        };
        let key = Key(item.object.key().clone());
        self.counts.borrow_mut().undone.count(&key, judged);
        let (output, is_dry) = (self.job.output, self.mode == Mode::List);
        match (self.mode, output.is_json()) {
            (Mode::List, true) => {
                judged.print_values(output, &key, undo, &item.saved, &item.later)?
            }
            (Mode::List | Mode::Write, false) => {
                self.progress.suspend(|| judged.print(output, &key, is_dry))?
            }
            _ => {}
        }
        Ok(())
    }

    fn count_step(
        &self,
        object: &ObjectKey,
        step: &Step,
        fate: Option<Fate>,
    ) -> Result<(), Failure> {
        let verb = self.counts.borrow_mut().count(step, fate);
        if let Some(verb) = verb.filter(|_| self.mode == Mode::List && !self.job.output.is_json()) {
            self.progress.suspend(|| {
                self.job.output.line(format!("{verb} {}", Key(object.key().clone())))
            })?;
        }
        Ok(())
    }
}
