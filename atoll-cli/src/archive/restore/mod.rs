//! `atoll restore`: checks the backup, restores bucket properties, and then merges or rolls back.

mod journal;
mod merge;
mod rollback;
mod saved_keys;

use std::future::ready;
use std::ops::Range;
use std::time::SystemTime;

use atoll_client::{Client, Regions};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::survey::restore::{fitted, is_readable};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::merge::reconciled;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::{Value, json};

use self::saved_keys::SavedKeys;
use super::repository::snapshot::Buckets;
use super::source::{Records, Selection, Source};
use super::{CONCURRENCY_DEFAULT, CONCURRENCY_MAX, failed};
use crate::cmd::confirm;
use crate::exit;
use crate::output::{Done, Failure, Output};
use crate::patience::next_key;
use crate::text::Key;

/// Restores a backup into the running cluster. May be interrupted and run again.
#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    source: Selection,
    /// Restore only this bucket.
    #[arg(long)]
    bucket: Option<Bucket>,
    /// Restore only the keys with this prefix.
    #[arg(long, value_name = "TEXT", requires = "bucket", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Restore only this key.
    #[arg(long, requires = "bucket", conflicts_with = "prefix")]
    key: Option<Key>,
    /// Return to the state of the backup: undo later writes and deletes, and delete the keys that
    /// it does not have. Without this the backup is merged, and newer writes and deletes stay.
    #[arg(long, requires = "bucket")]
    rollback: bool,
    /// With --rollback, keep the keys that the backup does not have.
    #[arg(long, requires = "rollback")]
    keep_new: bool,
    /// Write the objects into this bucket instead. They replace objects with the same keys.
    #[arg(long, value_name = "BUCKET", requires = "bucket")]
    into: Option<Bucket>,
    /// Show what would change, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before objects are overwritten or deleted.
    #[arg(long, short)]
    yes: bool,
    /// Only check the backup, like `atoll backup verify`. Needs no cluster.
    #[arg(long, conflicts_with = "bucket")]
    check: bool,
    /// Merge everything, including the partitions that an interrupted run has merged.
    #[arg(long)]
    again: bool,
    /// Do not restore bucket properties. By default, they are restored for buckets that have no
    /// custom properties.
    #[arg(long)]
    no_buckets: bool,
    /// Number of parts to merge in parallel. A rollback writes eight times as many objects in
    /// parallel.
    #[arg(long, default_value_t = CONCURRENCY_DEFAULT, value_parser = clap::value_parser!(u16).range(1..=CONCURRENCY_MAX))]
    concurrency: u16,
}

struct Job<'a> {
    options: &'a Restore,
    source: &'a Source,
    /// The parts that may have selected keys.
    parts: Range<usize>,
    client: &'a Client,
    /// The buckets of the cluster.
    target: Buckets,
    output: Output,
}

fn now() -> WallMs {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    WallMs::default().plus(since)
}

fn too_new() -> Failure {
    let message = "this backup has formats that the cluster does not allow yet; upgrade it and run \
                   `atoll upgrade finalize`, or move the data with `atoll export`";
    Failure::new(exit::CONFLICT, message)
}

impl Restore {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        self.source.with(output, async |source| self.restore(source, client, output).await).await
    }

    async fn restore(&self, source: &Source, client: &Client, output: Output) -> Done {
        if self.check {
            return source.verify(output).await;
        }
        self.source.check_default(source).await?;
        let (backup, ring) = (&source.summary, client.cluster().ring().await?);
        if ring.cluster_version < backup.cluster_version {
            return Err(too_new());
        }
        if self.deletes() && backup.partial {
            let message = "this backup is partial, and a rollback would delete the objects that \
                           it lacks; add --keep-new";
            return Err(Failure::new(exit::CONFLICT, message));
        }
        output.note(format!("reading backup {}", backup.id));
        if self.deletes() && backup.hints != Some(0) {
            output.note(
                "this backup lacks writes that existed only as hints; --keep-new keeps such keys",
            );
        }
        let view = ClusterView::from_snapshot(ring.clone()).map_err(failed)?;
        let (parts, target) = (self.parts(source)?, Buckets::of(ring));
        let mut job = Job { options: self, source, parts, client, target, output };
        let rewritten = self.bucket.as_ref().filter(|_| self.rollback || self.into.is_some());
        if let Some(from) = rewritten {
            job.confirm(self.into.as_ref().unwrap_or(from)).await?;
        }
        let saved = job.check(view.cluster_version()).await?;
        if !self.no_buckets && !job.keeps_properties().await? {
            if !self.dry_run {
                job.restore_locality().await?;
            }
            job.restore_buckets(view.members().count()).await?;
        }
        match rewritten {
            Some(from) => rollback::run(&job, from, saved).await,
            None => merge::run(&job, view.cluster()).await,
        }
    }

    /// True if keys that the backup lacks are deleted.
    fn deletes(&self) -> bool {
        self.rollback && !self.keep_new && self.key.is_none()
    }

    fn parts(&self, source: &Source) -> Result<Range<usize>, atoll_client::Error> {
        let Some((bucket, key)) = self.bucket.clone().zip(self.key.clone()) else {
            return Ok(0..source.parts());
        };
        let part = source.part_of(&ObjectKey::new(bucket, key.0)?);
        Ok(part..part + 1)
    }

    fn selects(&self, object: &ObjectKey) -> bool {
        self.bucket.as_ref().is_none_or(|bucket| bucket == object.bucket())
            && self.prefix.as_ref().is_none_or(|prefix| object.key().starts_with(prefix.as_bytes()))
            && self.key.as_ref().is_none_or(|key| key.0 == object.key())
    }

    fn describe(&self, bucket: &Bucket) -> String {
        match (&self.key, &self.prefix) {
            (Some(key), _) => format!("key {key} of bucket {bucket}"),
            (_, Some(prefix)) => format!("prefix {prefix} of bucket {bucket}"),
            _ => format!("bucket {bucket}"),
        }
    }

    /// The target bucket for a bucket in the backup; `None` if it is not restored.
    fn target_of<'a>(&'a self, bucket: &'a str) -> Option<&'a str> {
        let is_selected = self.bucket.as_ref().is_none_or(|only| only.as_str() == bucket);
        is_selected.then(|| self.into.as_ref().map_or(bucket, Bucket::as_str))
    }
}

impl Job<'_> {
    /// The time at which the objects of the backup were current.
    fn saved_at(&self) -> WallMs {
        let since = self.source.summary.ended().duration_since(SystemTime::UNIX_EPOCH);
        WallMs::default().plus(since.unwrap_or_default()).min(now())
    }

    fn records(&self, part: usize) -> Records<'_> {
        let all = self.source.records(part);
        all.try_filter(|(object, _)| ready(self.options.selects(object))).boxed_local()
    }

    /// Asks before a bucket that has objects is overwritten.
    async fn confirm(&self, bucket: &Bucket) -> Result<(), Failure> {
        let (options, mut keys) = (self.options, self.client.bucket(bucket.as_str()).keys());
        if options.yes || options.dry_run || next_key(&mut keys).await?.is_none() {
            return Ok(());
        }
        let (what, id) = (options.describe(bucket), &self.source.summary.id);
        let also = if options.deletes() { ", and delete the keys that it lacks" } else { "" };
        let action = format!("overwrite {what} with backup {id}{also}");
        if !confirm::can_ask() {
            let message = format!("this would {action}: confirm with --yes, or see --dry-run");
            return Err(Failure::new(exit::USAGE, message));
        }
        let is_agreed = confirm::is_agreed(&format!("{action}?"))?;
        if is_agreed { Ok(()) } else { Err(failed("nothing was restored")) }
    }

    /// Reads all that is to be restored, so that a damaged backup changes nothing. Returns the keys
    /// that have values, if the others are to be deleted.
    async fn check(&self, version: ClusterVersion) -> Result<Option<SavedKeys>, Failure> {
        let (mut saved, mut has_values) = (self.options.deletes().then(SavedKeys::new), false);
        let progress =
            self.output.progress(Some(self.parts.len() as u64), "checking {bar:30} {eta}");
        for part in self.parts.clone() {
            let mut records = self.records(part);
            while let Some((object, record)) = records.try_next().await? {
                // An `atoll` from before 0.4.0 does not record the cluster version in its backups.
                if !is_readable(&record, version) {
                    return Err(too_new());
                }
                let rule = self.source.buckets.props(object.bucket().as_str()).reconciliation;
                if !reconciled(record, rule).is_deleted(self.saved_at()) {
                    has_values = true;
                    saved.iter_mut().try_for_each(|saved| saved.push(&object))?;
                }
            }
            progress.inc(1);
        }
        progress.finish_and_clear();
        // A wrong name or the wrong backup must not empty a bucket.
        let Some(bucket) = self.options.bucket.as_ref().filter(|_| !has_values) else {
            return Ok(saved);
        };
        let (id, what) = (&self.source.summary.id, self.options.describe(bucket));
        let message = format!(
            "backup {id} has no live object for {what}; nothing was changed. Check the name \
             (a prefix has no wildcards), or choose an earlier backup with --backup or --before"
        );
        Err(Failure::new(exit::NOT_FOUND, message))
    }

    /// True if one bucket is restored, and its target has objects. Other properties could drop
    /// their siblings, expire them, or stop their replication.
    async fn keeps_properties(&self) -> Result<bool, Failure> {
        let Some(from) = self.options.bucket.as_ref().map(Bucket::as_str) else { return Ok(false) };
        let (saved, bucket) = (&self.source.buckets, self.options.target_of(from).unwrap_or(from));
        if next_key(&mut self.client.bucket(bucket).keys()).await?.is_none() {
            return Ok(false);
        }
        if saved.is_local(from) && !self.target.is_local(bucket) {
            let message = format!(
                "the saved bucket is region-local, and {bucket} is replicated; to restore it \
                 anyway, add --no-buckets"
            );
            return Err(Failure::new(exit::CONFLICT, message));
        }
        if saved.props(from) != self.target.props(bucket) {
            self.output.note(format!(
                "bucket {bucket} keeps its current properties, which differ from the backup"
            ));
        }
        Ok(true)
    }

    /// Restores the region-local setting, so that a restore never replicates data to a region that
    /// should not have it.
    async fn restore_locality(&self) -> Result<(), Failure> {
        let (cluster, saved, target) = (self.client.cluster(), &self.source.buckets, &self.target);
        let only = self.options.bucket.as_ref().map(Bucket::as_str);
        if only.is_none() && saved.local_by_default && !target.local_by_default {
            cluster.set_default_regions(Regions::None).await?;
            self.output.note("buckets without properties are region-local, as in the backup");
            for bucket in saved.own.keys().filter(|name| !target.own.contains_key(*name)) {
                if !saved.is_local(bucket) {
                    cluster.set_bucket_regions(bucket, Regions::All).await?;
                }
            }
        }
        let named = saved.local.iter().map(String::as_str).chain(only);
        let local = named.filter(|from| saved.is_local(from));
        for bucket in local.filter_map(|from| self.options.target_of(from)) {
            if !target.local.contains(bucket) {
                cluster.set_bucket_regions(bucket, Regions::None).await?;
            }
        }
        Ok(())
    }

    /// Gives the properties in the backup to buckets that have none of their own.
    async fn restore_buckets(&mut self, hosts: usize) -> Result<(), Failure> {
        let Self { options, output, .. } = *self;
        let (cluster, saved) = (self.client.cluster(), &self.source.buckets);
        for (from, original) in &saved.own {
            let Some(bucket) = options.target_of(from) else { continue };
            if self.target.own.contains_key(bucket) {
                continue;
            }
            let (props, wins) = (fitted(*original, hosts), saved.delete_wins.contains(from));
            if props.n < original.n {
                let (n, was) = (props.n, original.n);
                output.note(format!("bucket {bucket} gets n={n} instead of {was}: too few hosts"));
            }
            output.note(format!("bucket {bucket} gets the properties in the backup"));
            if !options.dry_run {
                cluster.set_bucket(bucket, &props, wins.then_some(true)).await?;
            }
            self.target.own.insert(bucket.to_owned(), props);
            self.target.delete_wins.extend(wins.then(|| bucket.to_owned()));
        }
        let only = options.bucket.as_ref().map(|bucket| vec![bucket.as_str()]);
        for from in only.unwrap_or_else(|| saved.own.keys().map(String::as_str).collect()) {
            let bucket = options.target_of(from).unwrap_or(from);
            if fitted(self.target.props(bucket), hosts) != fitted(saved.props(from), hosts)
                || self.target.delete_wins.contains(bucket) != saved.delete_wins.contains(from)
            {
                output.note(format!(
                    "bucket {bucket} keeps its current properties, which differ from the backup"
                ));
            }
        }
        if options.bucket.is_none() && self.target.defaults != saved.defaults {
            output.note(
                "the default properties of buckets differ from the backup and are not changed",
            );
        }
        Ok(())
    }

    fn report(&self, mut document: Value, text: &str) -> std::io::Result<()> {
        document["backup"] = json!(self.source.summary.id);
        document["dry_run"] = json!(self.options.dry_run);
        match (self.output.is_json(), self.options.dry_run) {
            (true, _) => self.output.document(&document),
            (_, true) => self.output.line(format!("dry run, nothing was changed. {text}")),
            _ => self.output.line(text),
        }
    }
}
