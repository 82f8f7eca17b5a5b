//! `atoll restore`: checks the backup, restores bucket properties, and then merges, rolls back or undoes.

mod changes;
mod check;
pub(super) mod clock;
mod consent;
mod counts;
mod findings;
mod forgotten;
mod journal;
mod key_file;
mod merge;
pub(super) mod pages;
mod properties;
mod revival;
mod rollback;
mod saved_keys;
mod settled;
mod undo;
mod undone;

use std::collections::BTreeSet;
use std::future::ready;
use std::path::PathBuf;

use atoll_client::Client;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgAction, Args, value_parser};
use dynamo_core::id::PartitionId;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::duration::parse_seconds;
use dynamo_core::ring::Partitions;
use dynamo_core::time::WallMs;
use futures_util::{StreamExt, TryStreamExt};
use request_router::limits::TTL_S_MAX;
use serde_json::{Value, json};

use self::check::Checked;
use self::clock::{Clock, wall};
use self::key_file::KeyFile;
use self::undo::{Moment, Span};
use super::repository::snapshot::{Buckets, Summary};
use super::selection::{Purpose, Selection};
use super::source::{Entries, Source};
use super::{CONCURRENCY_DEFAULT, CONCURRENCY_MAX, failed};
use crate::output::{Done, Failure, Output, complain};
use crate::retry::next_key;
use crate::text::Key;
use crate::{exit, human};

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
    /// Restore only the keys in this file; - is standard input. Each line has a key, a JSON string,
    /// or a line of `--undo-between --dry-run --json`.
    #[arg(long, value_name = "FILE", requires = "bucket", conflicts_with = "key")]
    keys_from: Option<PathBuf>,
    #[arg(skip)]
    keys: Option<KeyFile>,
    /// Revert what was written between these times, such as 2030-01-31T12:00:00Z, and keep earlier
    /// and later writes. Lists the objects that it has to leave, and then exits with 4. With --dry-run
    /// and --json, prints a line with each object's value before the span, after it, and now.
    #[arg(long, value_names = ["FROM", "TO"], num_args = 2, action = ArgAction::Set, requires = "bucket",
          conflicts_with_all = ["before", "rollback", "keep_new", "into", "revive_expired", "partitions"])]
    undo_between: Vec<Moment>,
    /// Merge only the keys of these partitions of the cluster, after their loss.
    #[arg(long = "partition", value_name = "PARTITION", value_delimiter = ',',
          conflicts_with_all = ["key", "rollback", "into", "revive_expired", "check"])]
    partitions: Vec<u32>,
    /// Return to the state of the backup: undo later writes and deletes, and delete the keys that
    /// it does not have. Without this the backup is merged, and newer writes and deletes stay.
    #[arg(long, requires = "bucket")]
    rollback: bool,
    /// With --rollback, keep the keys that the backup does not have, or whose saved values have
    /// expired.
    #[arg(long, requires = "rollback")]
    keep_new: bool,
    /// Write the objects into this bucket instead. They replace objects with the same keys.
    #[arg(long, value_name = "BUCKET", requires = "bucket")]
    into: Option<Bucket>,
    /// Restore the values that have expired since the backup, with this time to live: seconds, or
    /// 5m, 12h, 7d; a day by default. Without --rollback or --into, restore nothing else, and skip
    /// the keys that are live or were deleted or changed.
    #[arg(long, value_name = "TIME", requires = "bucket", num_args = 0..=1, require_equals = true,
          default_missing_value = "1d", value_parser = time_to_live)]
    revive_expired: Option<u64>,
    /// Restore what is left of a damaged backup, list the objects that it lacks, and exit with 1.
    #[arg(long)]
    skip_damaged: bool,
    /// Show what would change, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before objects are overwritten or deleted, or deleted ones can come back.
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
    /// Number of parts to restore in parallel.
    #[arg(long, default_value_t = CONCURRENCY_DEFAULT, value_parser = value_parser!(u16).range(1..=CONCURRENCY_MAX))]
    concurrency: u16,
}

struct Job<'a> {
    options: &'a Restore,
    source: &'a Source,
    /// The parts that may have selected keys.
    parts: BTreeSet<usize>,
    client: &'a Client,
    /// The buckets of the cluster.
    target: Buckets,
    /// The partitions of the cluster.
    partitions: Partitions,
    checked: Checked,
    clock: Clock,
    /// What `--undo-between` undoes.
    span: Option<Span>,
    output: Output,
}

fn time_to_live(text: &str) -> Result<u64, &'static str> {
    let seconds = parse_seconds(text).ok().filter(|seconds| (1..=TTL_S_MAX).contains(seconds));
    seconds.ok_or("expected seconds, or 5m, 12h, 7d; at least a second, and at most 100 years")
}

impl Restore {
    pub(crate) async fn run(mut self, client: &Client, output: Output) -> Done {
        if self.check {
            return self
                .source
                .with(Purpose::Verify, output, async |it| it.verify(output).await)
                .await;
        }
        self.keys = self.keys_from.as_deref().map(KeyFile::read).transpose()?;
        if let [from, to] = self.undo_between[..] {
            undo::await_end(from, to, &Clock::of(&client.cluster()).await?).await?;
            self.source.set_before(from.first);
        }
        let restore = async |source: &Source| self.restore(source, client, output).await;
        let exit = self.source.with(Purpose::Restore(client), output, restore).await?;
        let has_unknown = self.keys.as_ref().is_some_and(KeyFile::warn_of_unknown);
        Ok(if has_unknown && exit == exit::OK { exit::NOT_FOUND } else { exit })
    }

    async fn restore(&self, source: &Source, client: &Client, output: Output) -> Done {
        let (backup, ring) = (&source.summary, client.cluster().ring().await?);
        if self.deletes() && (backup.partial || backup.unreadable_keys.more) {
            let advice =
                if self.undoes() { "choose another with --backup" } else { "add --keep-new" };
            let message = format!(
                "this backup is partial, and a rollback would delete the objects that it lacks; {advice}"
            );
            return Err(Failure::new(exit::CONFLICT, message));
        }
        let clock = Clock::of(&client.cluster()).await?;
        output.note(format!("reading {}", with_age(backup, &clock)));
        if backup.partial {
            complain("this backup is partial, and may lack data");
        }
        source.warn_of_unreadable_keys();
        if self.rollback && self.deletes() && backup.hints != Some(0) {
            output.note(
                "this backup lacks writes that existed only as hints; --keep-new keeps such keys",
            );
        }
        let view = ClusterView::from_snapshot(ring.clone()).map_err(failed)?;
        view.check_current().map_err(|error| {
            let message =
                format!("restore with the `atoll` of the cluster's release, because {error}");
            Failure::new(exit::CONFLICT, message)
        })?;
        let partitions = view.partitions();
        if let Some(other) = self.partitions.iter().find(|it| **it >= partitions.get()) {
            let message = format!("the cluster has no partition {other}; see `atoll ring`");
            return Err(Failure::new(exit::USAGE, message));
        }
        let (parts, target) = (self.parts(source)?, Buckets::of(ring));
        let (checked, span) = (Checked::default(), None);
        let mut job = Job {
            options: self,
            source,
            parts,
            client,
            target,
            partitions,
            checked,
            clock,
            span,
            output,
        };
        job.run(&view).await
    }

    fn undoes(&self) -> bool {
        !self.undo_between.is_empty()
    }

    /// True if it compares the cluster with the backup, and rewrites what differs.
    fn reverts(&self) -> bool {
        self.rollback || self.undoes()
    }

    fn only_revives(&self) -> bool {
        self.revive_expired.is_some() && !self.rollback && self.into.is_none()
    }

    /// True if keys that the backup lacks are deleted.
    fn deletes(&self) -> bool {
        self.undoes() || (self.rollback && !self.keep_new && self.key.is_none())
    }

    /// The object that `--key` selects.
    fn only_object(&self) -> Result<Option<ObjectKey>, atoll_client::Error> {
        let name = self.bucket.clone().zip(self.key.clone());
        Ok(name.map(|(bucket, key)| ObjectKey::new(bucket, key.0)).transpose()?)
    }

    fn parts(&self, source: &Source) -> Result<BTreeSet<usize>, atoll_client::Error> {
        if let Some((bucket, keys)) = self.bucket.as_ref().zip(self.keys.as_ref()) {
            return Ok(keys.objects(bucket).map(|object| source.part_of(&object)).collect());
        }
        let part = self.only_object()?.map(|object| source.part_of(&object));
        Ok(part.map_or(0..source.parts(), |part| part..part + 1).collect())
    }

    fn selects(&self, object: &ObjectKey) -> bool {
        self.bucket.as_ref().is_none_or(|bucket| bucket == object.bucket())
            && self.prefix.as_ref().is_none_or(|prefix| object.key().starts_with(prefix.as_bytes()))
            && self.key.as_ref().is_none_or(|key| key.0 == object.key())
            && self.keys.as_ref().is_none_or(|keys| keys.contains(object))
    }

    /// Notes that the backup or the cluster has a record of `object`.
    fn found(&self, object: &ObjectKey) {
        self.keys.iter().for_each(|keys| keys.found(object));
    }

    fn describe(&self, bucket: &Bucket) -> String {
        match (&self.key, &self.prefix) {
            _ if self.keys.is_some() => format!("the listed keys of bucket {bucket}"),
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

fn with_age(backup: &Summary, clock: &Clock) -> String {
    let age = clock.now().0.saturating_sub(wall(backup.ended()).0);
    format!("backup {} ({} old)", backup.id, human::time(age))
}

impl Job<'_> {
    async fn run(&mut self, view: &ClusterView) -> Done {
        let (options, hosts) = (self.options, view.members().count());
        let rewrites = options.reverts() || options.into.is_some() || options.only_revives();
        let Some(from) = options.bucket.as_ref().filter(|_| rewrites) else {
            self.checked = self.check().await?;
            let may_revive = self.confirm_merge(view).await?;
            if !options.no_buckets {
                self.restore_properties(hosts).await?;
            }
            return merge::run(self, view, may_revive).await;
        };
        self.check_origin(options.into.as_ref().unwrap_or(from), view).await?;
        if let [first, last] = options.undo_between[..] {
            let may_lag = view.links().next().is_some() && !self.target.is_local(from.as_str());
            self.span = Some(Span::new(self, first, last, may_lag).await?);
        }
        self.checked = self.check().await?;
        self.confirm_rewrite(from, view).await?;
        // An undo needs the saved properties only if the whole bucket was deleted.
        let keeps_properties = options.no_buckets
            || options.only_revives()
            || (options.undoes() && self.has_objects(from.as_str()).await?);
        if !keeps_properties {
            self.restore_properties(hosts).await?;
        }
        rollback::run(self, from, view).await
    }

    /// The time at which the objects of the backup were current.
    fn saved_at(&self) -> WallMs {
        wall(self.source.summary.ended()).min(self.clock.now())
    }

    fn selects(&self, object: &ObjectKey) -> bool {
        let named = &self.options.partitions;
        let is_named = |PartitionId(partition)| named.contains(&partition);
        self.options.selects(object)
            && (named.is_empty() || is_named(self.partitions.of(object.position())))
    }

    /// The selected entries of a part; `None` if the part cannot be used.
    fn entries(&self, part: usize) -> Option<Entries<'_>> {
        let all = self.checked.entries(self.source, part)?;
        Some(all.try_filter(|(object, _)| ready(self.selects(object))).boxed_local())
    }

    async fn has_objects(&self, bucket: &str) -> Result<bool, Failure> {
        Ok(next_key(&mut self.client.bucket(bucket).keys()).await?.is_some())
    }

    /// Prints the result. False if the backup has lost a part of the selection.
    fn report(&self, mut document: Value, text: &str) -> std::io::Result<bool> {
        let Checked { lost, unnamed, .. } = &self.checked;
        document["backup"] = json!(self.source.summary.id);
        document["partial"] = json!(self.source.summary.partial);
        document["dry_run"] = json!(self.options.dry_run);
        document["damaged"] = json!(lost);
        document["damaged"]["unnamed"] = json!(unnamed);
        match (self.output.is_json(), self.options.dry_run) {
            (true, _) => self.output.document(&document)?,
            (_, true) => self.output.line(format!("dry run, nothing was changed. {text}"))?,
            _ => self.output.line(text)?,
        }
        Ok(self.warn_of_damage())
    }

    /// False if the backup has lost a part of the selection.
    fn warn_of_damage(&self) -> bool {
        let Checked { lost, unnamed, .. } = &self.checked;
        if lost.count > 0 {
            complain(format!("damaged objects, which were left alone: {}", lost.count));
        }
        if *unnamed > 0 {
            complain(format!("{unnamed} records of any bucket are damaged, and so are their keys"));
        }
        lost.count + unnamed == 0
    }
}
