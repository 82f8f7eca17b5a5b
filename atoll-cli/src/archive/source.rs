//! One backup of either format. It has *parts*: equal ranges of the hash space, in their order.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TREE_LEAF_BITS;
use dynamo_core::repair::merkle::Leaf;
use dynamo_core::versions::record::Record;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde_json::json;

use super::format::{Header, Reader};
use super::manifest::{FILE, FileEntry, Manifest};
use super::repository::layer::{Layer, Salvage, ShardReader, Total};
use super::repository::snapshot::{Buckets, Snapshot, Summary};
use super::repository::{Encryption, Location, Repository, damage, is_damage};
use super::{CONCURRENCY_DEFAULT, failed, seconds};
use crate::output::{Done, Failure, Output, complain};
use crate::{exit, human};

pub(super) type Records<'a> = LocalBoxStream<'a, Result<(ObjectKey, Record), Failure>>;

/// Keys in scan order, each with its record unless that is lost.
pub(super) type Entries<'a> = LocalBoxStream<'a, Result<(ObjectKey, Option<Record>), Failure>>;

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
    pub(super) fn new(repository: Repository, snapshot: Snapshot) -> Self {
        let Snapshot { summary, buckets, shards } = snapshot;
        Self { repository, summary, buckets, parts: Parts::Shards(shards) }
    }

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
            objects: None,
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
            unreadable_keys: Default::default(),
            partial: false,
            run: 0,
            follows: [].into(),
            expired_until_ms: None,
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
                touch_interval_s: Default::default(),
                feed_s: Default::default(),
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
                let named =
                    move |e: Failure| damage(failed(format!("{}: {}", path.display(), e.message)));
                records.map_err(named).boxed_local()
            }
        }
    }

    /// As [`Self::records`], for a part with damaged records. It fails if its keys are damaged too.
    pub(super) fn salvaged(&self, part: usize) -> Entries<'_> {
        let Parts::Shards(shards) = &self.parts else {
            return self.records(part).map_ok(|(key, record)| (key, Some(record))).boxed_local();
        };
        stream::try_unfold(Salvage::new(&self.repository, &shards[part]), async |mut reader| {
            Ok(reader.next().await?.map(|entry| (entry, reader)))
        })
        .boxed_local()
    }

    /// The number of records in a part, of all buckets.
    pub(super) fn records_in(&self, part: usize) -> u64 {
        match &self.parts {
            Parts::Shards(shards) => Total::of(&shards[part]).records,
            Parts::Files(_, files) => files[part].records,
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

    pub(super) fn warn_of_unreadable_keys(&self) {
        let keys = &self.summary.unreadable_keys;
        if !keys.is_empty() {
            complain(format!(
                "when this backup was made, {}\nIt has earlier copies of these keys, or none",
                keys.describe()
            ));
        }
    }

    /// Reads and checks every file of the backup.
    pub(super) async fn verify(&self, output: Output) -> Done {
        let progress = output.progress(Some(self.parts() as u64), "checking {bar:30} {eta}");
        let check = async |part: usize| {
            let checked = match &self.parts {
                Parts::Shards(shards) => self.repository.check(&shards[part]).await,
                Parts::Files(..) => self.records(part).try_for_each(async |_| Ok(())).await,
            };
            progress.inc(1);
            match checked {
                Err(failure) if is_damage(&failure) => Ok(Some(failure.message)),
                checked => checked.map(|()| None),
            }
        };
        let parts = stream::iter(0..self.parts()).map(check).buffered(CONCURRENCY_DEFAULT.into());
        let found: Vec<String> = parts.try_filter_map(async |it| Ok(it)).try_collect().await?;
        progress.finish_and_clear();
        if !found.is_empty() {
            return Err(damage(failed(format!(
                "{}\nbackup {} is damaged. `atoll backup --full` makes an undamaged one, and `atoll \
                 restore --skip-damaged` restores what is left of this one",
                found.join("\n"),
                self.summary.id
            ))));
        }
        for Failure { message, .. } in self.repository.spare_damage(&self.summary.id).await {
            complain(format!("{message}; the backup does not need it"));
        }
        self.warn_of_unreadable_keys();
        let Summary { id, records, bytes, cluster, ended_at, partial, .. } = &self.summary;
        if output.is_json() {
            let mut document = json!(self.summary);
            document["whole"] = json!(true);
            output.document(&document)?;
        } else {
            let state = match self.summary.is_complete() {
                true => "complete",
                false if *partial => "undamaged, but partial",
                false => "undamaged, but incomplete",
            };
            output.line(format!(
                "the backup is {state}: {records} records, {}, of cluster {cluster}, completed {}, \
                 id {id}",
                human::bytes(*bytes),
                seconds(ended_at)
            ))?;
        }
        Ok(exit::OK)
    }
}
