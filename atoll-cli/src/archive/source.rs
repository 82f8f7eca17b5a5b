//! One backup of either format. It has *parts*: equal ranges of the hash space, in their order.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TREE_LEAF_BITS;
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::versions::record::Record;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde_json::json;

use super::format::{Header, Reader};
use super::manifest::{FILE, FileEntry, Manifest};
use super::repository::layer::{Layer, ShardReader};
use super::repository::lock::{Access, Lock};
use super::repository::snapshot::{Buckets, Snapshot, Summary};
use super::repository::{Encryption, Location, Repository};
use super::{CONCURRENCY_DEFAULT, failed};
use crate::output::{Done, Failure, Output};
use crate::{exit, human};

pub(super) type Records<'a> = LocalBoxStream<'a, Result<(ObjectKey, Record), Failure>>;

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// A directory, or s3://BUCKET/PREFIX.
    location: Location,
    /// The backup, by its id in `atoll backup list`. Default: the newest.
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// The newest backup that was complete at this time, such as 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "backup", value_parser = time)]
    before: Option<SystemTime>,
    #[command(flatten)]
    encryption: Encryption,
}

fn time(text: &str) -> Result<SystemTime, &'static str> {
    human::parse_rfc3339(text).ok_or("expected a time such as 2030-01-31T12:00:00Z")
}

impl Selection {
    /// Runs `work` on the backup, and keeps a prune waiting meanwhile.
    pub(super) async fn with(
        &self,
        output: Output,
        work: impl AsyncFnOnce(&Source) -> Done,
    ) -> Done {
        if let Some(source) = Source::of_first_format(&self.location)? {
            self.choose(std::slice::from_ref(&source.summary))?;
            return work(&source).await;
        }
        let repository = Repository::open(&self.location, &self.encryption).await?;
        // The location may be read-only. Without a lock, a prune can only make this command fail.
        let lock: Option<Lock> = repository.lock(Access::Shared, output).await.ok();
        let done = async {
            let Snapshot { summary, buckets, shards } = self.snapshot(&repository).await?;
            work(&Source { repository, summary, buckets, parts: Parts::Shards(shards) }).await
        };
        let done = done.await;
        if let Some(lock) = lock {
            lock.release().await;
        }
        done
    }

    /// Refuses to restore the newest backup by default if it was probably made after the loss.
    pub(super) async fn check_default(&self, source: &Source) -> Result<(), Failure> {
        if self.backup.is_some()
            || self.before.is_some()
            || !matches!(source.parts, Parts::Shards(_))
        {
            return Ok(());
        }
        let ((all, _), newest) = (source.repository.summaries().await?, &source.summary);
        let Some(larger) = all.iter().rfind(|it| it.suggests_loss(newest.records)) else {
            return Ok(());
        };
        let message = format!(
            "the newest backup, {}, has {} records, and {} has {}; choose one with --backup",
            newest.id, newest.records, larger.id, larger.records
        );
        Err(Failure::new(exit::USAGE, message))
    }

    async fn snapshot(&self, repository: &Repository) -> Result<Snapshot, Failure> {
        if let Some(id) = &self.backup {
            return repository.snapshot(id).await;
        }
        let (all, failures) = repository.summaries().await?;
        if let Some(failure) = failures.first() {
            return Err(failed(format!("{}; choose a backup with --backup", failure.message)));
        }
        repository.snapshot(&self.choose(&all)?.id).await
    }

    fn choose<'a>(&self, all: &'a [Summary]) -> Result<&'a Summary, Failure> {
        let mut fitting = all.iter().filter(|it| {
            self.before.is_none_or(|time| it.ended() <= time)
                && self.backup.as_ref().is_none_or(|id| *id == it.id)
        });
        let refused = |exit, why| {
            Failure::new(exit, format!("{} {why}; see `atoll backup list`", self.location))
        };
        let newest = fitting.next_back();
        let newest = newest.ok_or_else(|| refused(exit::NOT_FOUND, "has no such backup"))?;
        // After a disaster, the newest backup may be one of the new, empty cluster.
        if fitting.any(|other| other.cluster != newest.cluster) {
            return Err(refused(exit::USAGE, "has backups of several clusters: pass --backup"));
        }
        Ok(newest)
    }
}

enum Parts {
    Shards(Vec<Vec<Layer>>),
    Files(PathBuf, Vec<FileEntry>),
}

pub(super) struct Source {
    pub(super) repository: Repository,
    pub(super) summary: Summary,
    pub(super) buckets: Buckets,
    parts: Parts,
}

impl Source {
    /// The backup of a release before 0.4.0, if the location is one.
    pub(super) fn of_first_format(location: &Location) -> Result<Option<Self>, Failure> {
        let directory = match location {
            Location::Directory(directory) if directory.join(FILE).exists() => directory,
            _ => return Ok(None),
        };
        let mut old = Manifest::read(directory).map_err(failed)?;
        old.files.sort_by_key(|file| file.partition);
        let summary = Summary {
            id: "legacy".to_owned(),
            records: old.records(),
            bytes: old.bytes(),
            new_bytes: old.bytes(),
            cluster: old.cluster,
            cluster_version: old.cluster_version,
            began_at: old.began_at,
            ended_at: old.ended_at,
            written_by: old.written_by,
            partitions: old.partitions,
            hints: old.hints,
            unreadable: old.unreadable,
            partial: false,
        };
        let (own, local) = (old.buckets, old.local_buckets);
        Ok(Some(Self {
            repository: Repository::at(location, &Encryption::default(), false)?,
            summary,
            buckets: Buckets {
                defaults: old.defaults,
                own,
                local,
                local_by_default: false,
                delete_wins: old.delete_wins,
            },
            parts: Parts::Files(directory.clone(), old.files),
        }))
    }

    pub(super) fn parts(&self) -> usize {
        match &self.parts {
            Parts::Shards(shards) => shards.len(),
            Parts::Files(_, files) => files.len(),
        }
    }

    pub(super) fn part_of(&self, object: &ObjectKey) -> usize {
        (usize::from(Leaf::of(object.position()).0) * self.parts()) >> TREE_LEAF_BITS
    }

    /// The records of a part in scan order. The stream fails unless the part is intact.
    pub(super) fn records(&self, part: usize) -> Records<'_> {
        match &self.parts {
            Parts::Shards(shards) => {
                let reader = ShardReader::new(&self.repository, &shards[part]);
                stream::try_unfold(reader, async |mut reader| {
                    Ok(reader.next_record().await?.map(|entry| (entry, reader)))
                })
                .boxed_local()
            }
            Parts::Files(directory, files) => {
                let path = directory.join(&files[part].file);
                let records = stream::iter([self.file_records(&path, &files[part])]).try_flatten();
                let named = move |e: Failure| failed(format!("{}: {}", path.display(), e.message));
                records.map_err(named).boxed_local()
            }
        }
    }

    fn file_records<'a>(&self, path: &Path, file: &'a FileEntry) -> Result<Records<'a>, Failure> {
        let reader = Reader::open(BufReader::new(File::open(path)?)).map_err(failed)?;
        let Summary { cluster, partitions, .. } = self.summary;
        let header = Header { cluster, partitions, partition: file.partition };
        let pages = stream::try_unfold(reader, move |mut reader| async move {
            if let Some(page) = reader.page().map_err(failed)? {
                return Ok(Some((stream::iter(page.records).map(Ok), reader)));
            }
            let (own, end) = (reader.header(), reader.summary().map_err(failed)?);
            let is_listed = (own, end.records, end.bytes) == (header, file.records, file.bytes)
                && format!("{:08x}", end.crc32c) == file.crc32c;
            if is_listed { Ok(None) } else { Err(failed("the file does not match the manifest")) }
        });
        Ok(pages.try_flatten().boxed_local())
    }

    /// Reads and checks every file of the backup.
    pub(super) async fn verify(&self, output: Output) -> Done {
        let progress = output.progress(Some(self.parts() as u64), "checking {bar:30} {eta}");
        let check = async |part: usize| {
            self.records(part).try_for_each(async |_| Ok(())).await?;
            if let Parts::Shards(shards) = &self.parts {
                let mut keys = ShardReader::new(&self.repository, &shards[part]);
                while keys.next_key().await?.is_some() {}
            }
            progress.inc(1);
            Ok::<_, Failure>(())
        };
        let parts = stream::iter(0..self.parts()).map(Ok);
        parts.try_for_each_concurrent(usize::from(CONCURRENCY_DEFAULT), check).await?;
        progress.finish_and_clear();
        let Summary { id, records, bytes, cluster, began_at, .. } = &self.summary;
        if output.is_json() {
            let mut document = json!(self.summary);
            document["whole"] = json!(true);
            output.document(&document)?;
        } else {
            output.line(format!(
                "the backup is complete: {records} records, {}, of cluster {cluster}, begun \
                 {began_at}, id {id}",
                human::bytes(*bytes)
            ))?;
        }
        Ok(exit::OK)
    }
}
