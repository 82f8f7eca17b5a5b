//! The backup of one shard: a new layer with all that differs from its earlier layers.
//!
//! Leaves with an unchanged sum are skipped. Of the others the keys are listed, and only records
//! with another digest are fetched. If the trees cannot be used, all records are read and compared.
//! Both sides come in scan order, so neither is held in memory.
//!
//! The shards take turns at being *renewed*: their layers are checked, and rewritten as one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use atoll_client::{Cluster, Error, RecordsRequest};
use dynamo_core::id::{ClusterId, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{REPLICA_BATCH_MAX, TREE_LEAF_BITS, TREE_LEAVES_MAX};
use dynamo_core::operators::messages::backup::{LeafKeysRequest, LeafSums, SumsRequest};
use dynamo_core::repair::merkle::{Leaf, scan_order};
use dynamo_core::repair::messages::partition::Page;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::{next_shed, shed};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use uuid::Uuid;

use super::Backup;
use super::copies::Copies;
use crate::archive::repository::layer::{
    Layer, LayerWriter, ShardReader, Total, is_outdated, layers_to_keep,
};
use crate::archive::repository::{Repository, is_damage};
use crate::archive::unreadable::{Fetched, UnreadableKeys, fetch_checked};
use crate::archive::{failed, leaf_sums};
use crate::output::{Failure, Output};
use crate::retry::with_retries;

/// Shards of a backup. More would make more small files; fewer would make an interrupted backup
/// repeat more work, and the restore of one key read more.
const SHARDS_MAX: u32 = 64;

/// Sums over all shards.
#[derive(Default)]
pub(super) struct Counts {
    /// Records that came from the cluster.
    pub(super) read: Cell<u64>,
    pub(super) unreadable: Cell<u64>,
    pub(super) unreadable_keys: RefCell<UnreadableKeys>,
    pub(super) new_bytes: Cell<u64>,
    /// Uploads that are no part of the backup.
    pub(super) other_bytes: Cell<u64>,
    pub(super) partial: Cell<bool>,
    /// Partitions of which no replica has responded.
    pub(super) unreachable: Cell<u32>,
    /// What is wrong with files of earlier backups.
    pub(super) damage: RefCell<Vec<String>>,
}

pub(super) struct Job<'a> {
    pub(super) options: &'a Backup,
    pub(super) cluster: &'a Cluster,
    pub(super) repository: &'a Repository,
    pub(super) id: ClusterId,
    pub(super) partitions: u32,
    /// See [`Summary::run`](crate::archive::repository::snapshot::Summary::run).
    pub(super) run: u64,
    /// From the start of the last backup to that of this one.
    pub(super) period: Range<SystemTime>,
    /// The layers of the last backup.
    pub(super) in_use: BTreeSet<Uuid>,
    /// The shards of the last backup that is not partial.
    pub(super) last_complete: Vec<Vec<Layer>>,
    /// The least number of replicas that a bucket has.
    pub(super) replicas_min: u8,
    /// The values that have expired by this time of the cluster are saved without their bytes.
    pub(super) expired_until: Option<WallMs>,
    /// True if it builds on no earlier layer.
    pub(super) is_full: bool,
    pub(super) counts: Counts,
    pub(super) output: Output,
}

/// Why a comparison by trees has ended early.
enum Stop {
    /// All records must be read instead.
    NoTrees,
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error.into())
    }
}

/// True if the cluster has exactly the records of this `total`.
fn has_sum(trees: &LeafSums, total: Total) -> bool {
    let sum = trees.sums.iter().try_fold(0u128, |all, sum| Some(all.wrapping_add((*sum)?.0)));
    trees.classes.is_some() && sum == Some(total.sum.0)
}

/// True if `period` has a moment that is `offset` before the end of a `cycle`.
fn has_turn(period: &Range<SystemTime>, cycle: Duration, offset: Duration) -> bool {
    let turns = |time: SystemTime| {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        (since + offset).as_secs() / cycle.as_secs()
    };
    turns(period.start) < turns(period.end)
}

impl Job<'_> {
    pub(super) fn shards(&self) -> u32 {
        self.partitions.min(SHARDS_MAX)
    }

    /// Returns the layers that make up the current state of the shard. If these are `made`
    /// already, it only checks all their files.
    pub(super) async fn back_up(
        &self,
        shard: u32,
        made: Option<Vec<Layer>>,
    ) -> Result<Vec<Layer>, Failure> {
        let width = self.partitions / self.shards();
        let first = PartitionId(shard * width);
        let range = SumsRequest { first, last: PartitionId(first.0 + width - 1) };
        let head = format!("heads/{}-{shard}", self.id);
        let (built, earlier) = match made {
            Some(made) => (self.repository.check(&made).await.map(|()| made.clone()), made),
            None => {
                let earlier = if self.is_full { Vec::new() } else { self.earlier(&head).await? };
                (self.build_on(&earlier, shard, range, self.renews(shard)).await, earlier)
            }
        };
        let layers = match built {
            Err(failure) if is_damage(&failure) => {
                self.counts.damage.borrow_mut().push(failure.message);
                self.build_on(&[], shard, range, false).await?
            }
            layers => layers?,
        };
        let new = layers.iter().filter(|layer| earlier.iter().all(|old| old.id != layer.id));
        let new_bytes: u64 = new.map(|layer| layer.bytes).sum();
        if new_bytes > 0 || layers.len() != earlier.len() || self.is_full {
            let bytes = self.repository.save(&head, &layers).await?;
            self.counts.new_bytes.update(|sum| sum + new_bytes);
            self.counts.other_bytes.update(|sum| sum + bytes);
        }
        Ok(layers)
    }

    fn renews(&self, shard: u32) -> bool {
        if let Some(days) = self.options.renew_within_days {
            let cycle = Duration::from_hours(24) * days.into();
            return has_turn(&self.period, cycle, cycle * shard / self.shards());
        }
        let runs = u64::from(self.options.renew_within);
        self.run.checked_rem(runs) == Some(u64::from(shard) * runs / u64::from(self.shards()))
    }

    /// Adds the changes to the `earlier` layers.
    async fn build_on(
        &self,
        earlier: &[Layer],
        shard: u32,
        range: SumsRequest,
        renews: bool,
    ) -> Result<Vec<Layer>, Failure> {
        let (trees, mut layers, mut added) = (self.sums(range).await?, earlier.to_vec(), None);
        if !has_sum(&trees, Total::of(&layers)) {
            if is_outdated(&layers) {
                layers.clear();
            }
            let upper = layers.split_off(layers_to_keep(&layers, shard));
            layers.extend(self.repository.merge(&upper).await?);
            added = match self.by_trees(range, &layers, &trees).await {
                Ok(layer) => layer,
                Err(Stop::NoTrees) => self.by_scan(range, &layers).await?,
                Err(Stop::Failed(failure)) => return Err(failure),
            };
        }
        let renews = renews && !layers.is_empty() && !self.counts.partial.get();
        layers.extend(added.clone());
        if !renews {
            return Ok(layers);
        }
        self.counts.other_bytes.update(|sum| sum + added.map_or(0, |layer| layer.bytes));
        Ok(self.repository.rewrite(&layers).await?.into_iter().collect())
    }

    /// The newest layers, as far as their files still exist.
    async fn earlier(&self, head: &str) -> Result<Vec<Layer>, Failure> {
        let loaded = self.repository.load(head).await.inspect_err(|Failure { message, .. }| {
            self.output.note(format!("{message}; this backup does not build on that file"));
        });
        let mut layers: Vec<Layer> = loaded.ok().flatten().unwrap_or_default();
        let broken = layers.split_off(self.repository.intact(&layers).await?);
        // Other layers are of an interrupted backup, and a prune may delete them.
        if let Some(layer) = broken.first().filter(|layer| self.in_use.contains(&layer.id)) {
            let (location, id) = (&self.repository.location, layer.id);
            let message = format!("{location}/data/{id}: a file is missing, or has another size");
            self.counts.damage.borrow_mut().push(message);
        }
        Ok(layers)
    }

    async fn sums(&self, range: SumsRequest) -> Result<LeafSums, Error> {
        if self.options.partial {
            return Ok(LeafSums::default());
        }
        leaf_sums(self.cluster, range).await
    }

    async fn by_trees(
        &self,
        range: SumsRequest,
        layers: &[Layer],
        trees: &LeafSums,
    ) -> Result<Option<Layer>, Stop> {
        let width = (1 << TREE_LEAF_BITS) / self.partitions;
        let leaves = range.first.0 * width..(range.last.0 + 1) * width;
        if trees.classes.is_none() || trees.sums.len() != leaves.len() {
            return Err(Stop::NoTrees);
        }
        let present =
            |leaf: u16| trees.sums.get(usize::from(leaf).wrapping_sub(leaves.start as usize));
        let has_changed = |leaf, sum| present(leaf).is_some_and(|it| *it != Some(sum));
        let known = ShardReader::new(self.repository, layers).leaves(has_changed).await?;
        let sums = leaves.filter_map(|leaf| u16::try_from(leaf).ok()).zip(&trees.sums);
        let changed: Vec<u16> = sums
            .filter(|(leaf, sum)| **sum != Some(known.sums.get(leaf).copied().unwrap_or_default()))
            .map(|(leaf, _)| leaf)
            .collect();
        let mut diff = Diff::new(self, range, layers, Some(&changed));
        diff.ready = known.changed_keys;
        let partition_of = |leaf: &u16| PartitionId(u32::from(*leaf) / width);
        for leaves in changed.chunk_by(|a, b| partition_of(a) == partition_of(b)) {
            let partition = partition_of(&leaves[0]);
            if layers.is_empty() {
                diff.scan(partition).await?;
                continue;
            }
            for leaves in leaves.chunks(TREE_LEAVES_MAX) {
                diff.list(partition, leaves).await?;
            }
        }
        while let Some((object, old)) = diff.known_until(None).await? {
            diff.want(object, Some(old)).await?;
        }
        diff.fetch().await?;
        let is_exact = layers.is_empty() || has_sum(trees, diff.writer.total());
        // A bucket that has moved to another class meanwhile may have been in no listing.
        if !is_exact && self.sums(range).await?.classes != trees.classes {
            return Err(Stop::NoTrees);
        }
        Ok(diff.writer.finish().await?)
    }

    async fn by_scan(
        &self,
        range: SumsRequest,
        layers: &[Layer],
    ) -> Result<Option<Layer>, Failure> {
        let mut diff = Diff::new(self, range, layers, None);
        for partition in range.first.0..=range.last.0 {
            diff.scan(PartitionId(partition)).await?;
        }
        while let Some((object, old)) = diff.known_until(None).await? {
            diff.writer.add(object, Some(old), None).await?;
        }
        diff.writer.finish().await
    }

    /// `None` if the backup goes on without the rest of the partition.
    async fn page(
        &self,
        partition: PartitionId,
        after: Option<&ObjectKey>,
    ) -> Result<Option<Page>, Error> {
        let mut request = RecordsRequest { after: after.map(Into::into), partial: false };
        // Once the backup is partial, no page waits for hosts that are down.
        if self.options.partial && !self.counts.partial.get() {
            if let Ok(page) = self.cluster.records(partition, &request).await {
                return Ok(Some(page));
            }
            self.counts.partial.set(true);
        }
        request.partial = self.options.partial;
        with_retries(|| async {
            match self.cluster.records(partition, &request).await {
                Err(error) if request.partial && error.code() == Some("quorum_unavailable") => {
                    self.counts.unreachable.update(|count| count + 1);
                    Ok(None)
                }
                page => page.map(Some),
            }
        })
        .await
    }

    fn without_expired(&self, record: Record) -> Record {
        match self.expired_until {
            Some(until) if next_shed(&record).is_some_and(|at| at <= until) => shed(&record, until),
            _ => record,
        }
    }

    fn count(&self, read: usize, unreadable: u64) {
        self.counts.read.update(|sum| sum + read as u64);
        self.counts.unreadable.update(|sum| sum + unreadable);
    }
}

/// Walks through the keys of the cluster and those of the earlier layers side by side.
struct Diff<'a> {
    job: &'a Job<'a>,
    known: ShardReader<'a>,
    /// The keys of `known` in the compared leaves, if they have been read already.
    ready: Option<VecDeque<(ObjectKey, RecordDigest)>>,
    next_known: Option<(ObjectKey, RecordDigest)>,
    /// The leaves that are compared, ascending; `None` for all.
    leaves: Option<&'a [u16]>,
    /// Keys to fetch, with their earlier digests.
    wanted: Vec<(ObjectKey, Option<RecordDigest>)>,
    writer: LayerWriter<'a>,
    copies: Copies<'a>,
}

impl<'a> Diff<'a> {
    fn new(
        job: &'a Job<'a>,
        range: SumsRequest,
        layers: &'a [Layer],
        leaves: Option<&'a [u16]>,
    ) -> Self {
        let known = ShardReader::new(job.repository, layers);
        let writer = LayerWriter::new(job.repository, layers);
        let copies = Copies::new(job, range.first);
        Self {
            job,
            known,
            ready: None,
            next_known: None,
            leaves,
            wanted: Vec::new(),
            writer,
            copies,
        }
    }

    /// Takes the next earlier key, if it is before `end`.
    async fn known_until(
        &mut self,
        end: Option<&ObjectKey>,
    ) -> Result<Option<(ObjectKey, RecordDigest)>, Failure> {
        while self.next_known.is_none() {
            let entry = match &mut self.ready {
                Some(ready) => ready.pop_front(),
                None => self.known.next_key().await?,
            };
            let Some(entry) = entry else { break };
            let leaf = Leaf::of(entry.0.position()).0;
            let is_compared = self.leaves.is_none_or(|leaves| leaves.binary_search(&leaf).is_ok());
            self.next_known = is_compared.then_some(entry);
        }
        Ok(self.next_known.take_if(|(next, _)| end.is_none_or(|end| scan_order(next, end).is_lt())))
    }

    /// The earlier digest of `object`, after all keys before it were taken.
    fn known_digest(&mut self, object: &ObjectKey) -> Option<RecordDigest> {
        self.next_known.take_if(|(next, _)| next == object).map(|(_, digest)| digest)
    }

    async fn scan(&mut self, partition: PartitionId) -> Result<(), Failure> {
        let mut after = None;
        let mut suspects = None;
        loop {
            let Some(mut page) = self.job.page(partition, after.as_ref()).await? else {
                return Ok(());
            };
            self.job.count(page.records.len(), page.unreadable);
            if page.unreadable > 0 {
                let suspects = match &mut suspects {
                    Some(suspects) => suspects,
                    None => {
                        suspects.insert(self.copies.suspects(partition, page.unreadable).await?)
                    }
                };
                self.complete(&mut page, after.as_ref(), suspects).await?;
            }
            for (object, record) in page.records {
                while let Some((gone, old)) = self.known_until(Some(&object)).await? {
                    self.writer.add(gone, Some(old), None).await?;
                }
                let old = self.known_digest(&object);
                self.writer.add(object, old, Some(&self.job.without_expired(record))).await?;
            }
            let Some(next) = page.next else { return Ok(()) };
            after = Some(next);
        }
    }

    /// Adds the `suspects` that belong in the `page` after `after`, and that it has left out or has
    /// only from a new owner.
    async fn complete(
        &mut self,
        page: &mut Page,
        after: Option<&ObjectKey>,
        suspects: &mut VecDeque<(ObjectKey, bool)>,
    ) -> Result<(), Failure> {
        let end = suspects.partition_point(|(it, _)| {
            page.next.as_ref().is_none_or(|end| scan_order(it, end).is_le())
        });
        let is_missing = |(object, is_listed): &(ObjectKey, bool)| {
            let place = page.records.binary_search_by(|(it, _)| scan_order(it, object));
            after.is_none_or(|after| scan_order(after, object).is_lt())
                && (*is_listed || place.is_err())
        };
        let mut missing: Vec<_> = suspects.drain(..end).filter(is_missing).map(|it| it.0).collect();
        while !missing.is_empty() {
            let fetched = match fetch_checked(self.job.cluster, &missing).await {
                Err(_) if self.job.counts.partial.get() => break,
                fetched => fetched?.0,
            };
            for (object, fetched) in missing.drain(..fetched.len()).zip(fetched) {
                let record = self.record_to_save(&object, fetched).await?;
                page.records.retain(|(it, _)| *it != object);
                page.records.extend(record.map(|record| (object, record)));
            }
        }
        page.records.sort_by(|(a, _), (b, _)| scan_order(a, b));
        Ok(())
    }

    async fn record_to_save(
        &mut self,
        object: &ObjectKey,
        fetched: Fetched,
    ) -> Result<Option<Record>, Failure> {
        match fetched {
            Fetched::Record(record) => Ok(Some(record)),
            Fetched::Absent => Ok(None),
            Fetched::Unreadable => {
                self.job.counts.unreadable_keys.borrow_mut().add(object);
                self.copies.take(object).await
            }
        }
    }

    async fn list(&mut self, partition: PartitionId, leaves: &[u16]) -> Result<(), Stop> {
        let mut request = LeafKeysRequest { partition, leaves: leaves.to_vec(), after: None };
        loop {
            let page = with_retries(|| self.job.cluster.leaf_keys(&request)).await?;
            for (name, digest) in page.keys {
                let object = ObjectKey::try_from(&name).map_err(failed)?;
                // A damaged key is not listed. The fetch finds it.
                while let Some((gone, old)) = self.known_until(Some(&object)).await? {
                    self.want(gone, Some(old)).await?;
                }
                let old = self.known_digest(&object);
                if digest.is_none() || digest != old {
                    self.want(object, old).await?;
                }
            }
            let Some(next) = page.next else { return Ok(()) };
            request.after = Some(next);
        }
    }

    async fn want(&mut self, object: ObjectKey, old: Option<RecordDigest>) -> Result<(), Stop> {
        self.wanted.push((object, old));
        if self.wanted.len() < REPLICA_BATCH_MAX { Ok(()) } else { self.fetch().await }
    }

    async fn fetch(&mut self) -> Result<(), Stop> {
        let mut width = REPLICA_BATCH_MAX;
        while !self.wanted.is_empty() {
            let objects: Vec<_> = self.wanted.iter().take(width).map(|it| it.0.clone()).collect();
            let (records, unreadable) = fetch_checked(self.job.cluster, &objects).await?;
            // Nodes read all that they are asked for, also if few large records fill the response.
            width = records.len() + 1;
            self.job.count(records.len(), unreadable);
            let wanted: Vec<_> = self.wanted.drain(..records.len()).collect();
            for ((object, old), fetched) in wanted.into_iter().zip(records) {
                let record = self.record_to_save(&object, fetched).await?;
                let record = record.map(|record| self.job.without_expired(record));
                self.writer.add(object, old, record.as_ref()).await?;
            }
        }
        Ok(())
    }
}
