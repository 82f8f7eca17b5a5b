//! A layer has the keys of one shard that differ from the layers before it, in scan order. It has
//! two columns, so that a backup can read the digests without the values. Each is cut into chunks:
//!
//! ```text
//! entry    bucket │ key │ payload, each after its length as a varint
//! payload  records: the record as a storage node stores it; keys: its digest; empty: removed
//! ```
//! Readers and writers hold one chunk for each layer, whatever the size of the shard.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;

use bytes::Bytes;
use dynamo_core::binary::{Reader, Writer};
use dynamo_core::id::KeyHash;
use dynamo_core::key::{ObjectKey, key_hash};
use dynamo_core::repair::merkle::{Leaf, TreeDigest, entry_delta, scan_order};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::versions::record::digest::RecordDigest;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::lock::Lock;
use super::{Location, Repository, damage, is_damage};
use crate::archive::failed;
use crate::output::Failure;

/// Layers of one shard. It bounds the memory of a reader, and the requests of a backup.
pub(super) const LAYERS_MAX: usize = 12;

/// Files that are deleted within one step of a lock.
const DELETES_MAX: usize = 100;

/// Keys of changed leaves that stay in memory. With more, a backup reads the keys of the shard twice.
const CHANGED_KEYS_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Column {
    Keys,
    Records,
}

impl Column {
    /// A chunk ends with the entry that takes it beyond this size. Larger chunks would need more
    /// memory, and smaller ones more requests.
    fn chunk_bytes(self) -> usize {
        match self {
            Self::Keys => 256 * 1024,
            Self::Records => 1024 * 1024,
        }
    }
}

/// The number of the records of a shard, and the sum of their digests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Total {
    pub(crate) records: u64,
    pub(crate) sum: TreeDigest,
}

impl Total {
    pub(crate) fn of(layers: &[Layer]) -> Self {
        layers.last().map(|layer| layer.total).unwrap_or_default()
    }

    fn change(&mut self, key: &[u8], old: Option<RecordDigest>, new: Option<RecordDigest>) {
        self.sum.0 = self.sum.0.wrapping_add(entry_delta(key, old, new));
        self.records =
            (self.records + u64::from(new.is_some())).saturating_sub(old.is_some().into());
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Layer {
    pub(crate) id: Uuid,
    /// The number of files of each [`Column`].
    pub(super) chunks: [u32; 2],
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
    /// The total of this layer and all earlier ones.
    pub(super) total: Total,
}

fn folder(layer: Uuid) -> String {
    format!("data/{layer}")
}

fn chunk_name(layer: Uuid, column: Column, chunk: u32) -> String {
    format!("{}/{}-{chunk}", folder(layer), ["keys", "records"][column as usize])
}

/// True if most of what a restore would read is outdated.
pub(crate) fn is_outdated(layers: &[Layer]) -> bool {
    layers.iter().map(|layer| layer.entries).sum::<u64>() > 2 * Total::of(layers).records
}

/// The number of layers that stay as they are. The others are merged, to make room for a new one. The
/// limits differ between shards, so that no single backup merges the large layers of all.
pub(crate) fn layers_to_keep(layers: &[Layer], shard: u32) -> usize {
    if layers.len() + (shard as usize) % 4 < LAYERS_MAX {
        return layers.len();
    }
    let entries = |from: usize| layers[from..].iter().map(|layer| layer.entries).sum::<u64>();
    let is_small =
        |at: &usize| 16 * layers[*at].entries <= u64::from(16 + shard / 4) * entries(at + 1);
    (1..layers.len() - 2).find(is_small).unwrap_or(layers.len() - 2)
}

impl Repository {
    /// The layers in the store, also incomplete ones.
    pub(crate) async fn layer_ids(&self) -> Result<Vec<Uuid>, Failure> {
        Ok(self.children("data").await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    pub(crate) async fn layer_bytes(&self, layer: Uuid) -> Result<u64, Failure> {
        self.files(&folder(layer)).try_fold(0, async |sum, file| Ok(sum + file.size)).await
    }

    /// The number of layers before the first one that lacks a file.
    pub(crate) async fn intact(&self, layers: &[Layer]) -> Result<usize, Failure> {
        for (at, layer) in layers.iter().enumerate() {
            if self.layer_bytes(layer.id).await? != layer.bytes {
                return Ok(at);
            }
        }
        Ok(layers.len())
    }

    /// Reads and checks all files of a shard.
    pub(crate) async fn check(&self, layers: &[Layer]) -> Result<(), Failure> {
        let mut records = ShardReader::new(self, layers);
        while records.next_record().await?.is_some() {}
        ShardReader::new(self, layers).check_keys().await
    }

    /// Checks all files of a shard, and writes its current records into one new layer.
    pub(crate) async fn rewrite(&self, layers: &[Layer]) -> Result<Option<Layer>, Failure> {
        ShardReader::new(self, layers).check_keys().await?;
        let (mut reader, mut writer) =
            (ShardReader::new(self, layers), LayerWriter::new(self, &[]));
        while let Some((object, record)) = reader.next_record().await? {
            writer.add(object, None, Some(&record)).await?;
        }
        writer.finish().await
    }

    /// Writes one layer that can take the place of the `upper` ones of a shard.
    pub(crate) async fn merge(&self, upper: &[Layer]) -> Result<Option<Layer>, Failure> {
        let mut writer = LayerWriter::new(self, upper);
        for column in [Column::Keys, Column::Records] {
            let mut reader = ShardReader::new(self, upper);
            writer.layer.entries = 0;
            while let Some(Entry { bucket, key, payload, .. }) = reader.next_entry(column).await? {
                writer.layer.entries += 1;
                writer.push(column, [&bucket, &key, &payload]).await?;
            }
        }
        writer.finish().await
    }

    pub(crate) async fn delete_layer(&self, layer: Uuid, lock: &Lock) -> Result<(), Failure> {
        let name = folder(layer);
        let mut batches = pin!(self.files(&name).try_chunks(DELETES_MAX));
        while let Some(files) = batches.try_next().await.map_err(|error| error.1)? {
            let paths = stream::iter(files).map(|file| Ok(file.location)).boxed();
            let deleted = self.store.delete_stream(paths).map_err(|e| self.error(&name, e));
            lock.guard(deleted.try_collect::<Vec<_>>()).await?;
        }
        if let Location::Directory(root) = &self.location {
            // The store lists neither the folder nor the temporary file of a killed backup.
            lock.guard(async { Ok(std::fs::remove_dir_all(root.join(&name))?) }).await?;
        }
        Ok(())
    }
}

pub(crate) struct LayerWriter<'a> {
    repository: &'a Repository,
    layer: Layer,
    buffers: [Writer; 2],
    last: Option<ObjectKey>,
}

impl<'a> LayerWriter<'a> {
    pub(crate) fn new(repository: &'a Repository, below: &[Layer]) -> Self {
        let layer = Layer { id: Uuid::new_v4(), total: Total::of(below), ..Layer::default() };
        Self { repository, layer, buffers: [0; 2].map(Writer::with_capacity), last: None }
    }

    pub(crate) fn total(&self) -> Total {
        self.layer.total
    }

    /// Adds a key, unless its record is the `old` one of the layers below.
    pub(crate) async fn add(
        &mut self,
        object: ObjectKey,
        old: Option<RecordDigest>,
        record: Option<&Record>,
    ) -> Result<(), Failure> {
        if self.last.replace(object.clone()).is_some_and(|last| scan_order(&last, &object).is_ge())
        {
            return Err(failed("the cluster has listed keys out of order"));
        }
        let (key, new) = (object.storage_key(), record.map(RecordDigest::of));
        if new == old {
            return Ok(());
        }
        self.layer.entries += 1;
        self.layer.total.change(&key, old, new);
        let digest = new.map(|digest| Bytes::copy_from_slice(&digest.0.to_be_bytes()));
        let record = record.map(|record| encode_record(&key, record));
        for (column, payload) in [(Column::Keys, digest), (Column::Records, record)] {
            let bucket = object.bucket().as_str().as_bytes();
            self.push(column, [bucket, object.key(), &payload.unwrap_or_default()]).await?;
        }
        Ok(())
    }

    async fn push(&mut self, column: Column, entry: [&[u8]; 3]) -> Result<(), Failure> {
        let buffer = &mut self.buffers[column as usize];
        entry.into_iter().for_each(|field| buffer.bytes(field));
        if buffer.as_slice().len() >= column.chunk_bytes() {
            self.flush(column).await?;
        }
        Ok(())
    }

    async fn flush(&mut self, column: Column) -> Result<(), Failure> {
        let at = column as usize;
        let content = std::mem::replace(&mut self.buffers[at], Writer::with_capacity(0)).finish();
        if !content.is_empty() {
            let name = chunk_name(self.layer.id, column, self.layer.chunks[at]);
            self.layer.bytes += self.repository.write(&name, content).await?;
            self.layer.chunks[at] += 1;
        }
        Ok(())
    }

    /// `None` if nothing has changed.
    pub(crate) async fn finish(mut self) -> Result<Option<Layer>, Failure> {
        self.flush(Column::Keys).await?;
        self.flush(Column::Records).await?;
        Ok(Some(self.layer).filter(|layer| layer.entries > 0))
    }
}

/// An entry as it is stored. A backup passes over most keys, so it makes no [`ObjectKey`] of them.
struct Entry {
    position: KeyHash,
    bucket: Bytes,
    key: Bytes,
    payload: Bytes,
}

impl Entry {
    /// Compares like [`scan_order`].
    fn order(&self, other: &Self) -> Ordering {
        let rest = || {
            (self.bucket.len(), &self.bucket, &self.key).cmp(&(
                other.bucket.len(),
                &other.bucket,
                &other.key,
            ))
        };
        self.position.cmp(&other.position).then_with(rest)
    }

    fn object(&self) -> Result<ObjectKey, Failure> {
        let bucket = str::from_utf8(&self.bucket).map_err(failed)?.parse().map_err(failed)?;
        // A copy, so that a key that is kept does not keep its chunk.
        ObjectKey::new(bucket, Bytes::copy_from_slice(&self.key)).map_err(failed)
    }

    fn digest(&self) -> Result<RecordDigest, Failure> {
        Ok(RecordDigest(u128::from_be_bytes(self.payload[..].try_into().map_err(failed)?)))
    }

    /// Replaces `out` by its [`ObjectKey::storage_key`].
    fn write_storage_key(&self, out: &mut Vec<u8>) {
        out.clear();
        out.extend_from_slice(&self.position.0.to_be_bytes());
        out.push(u8::try_from(self.bucket.len()).unwrap_or(u8::MAX));
        out.extend_from_slice(&self.bucket);
        out.extend_from_slice(&self.key);
    }
}

/// A position in one column of one layer.
#[derive(Default)]
struct Cursor {
    chunks_read: u32,
    rest: Bytes,
    head: Option<Entry>,
}

impl Cursor {
    fn parse(&mut self) -> Option<()> {
        let mut reader = Reader::new(std::mem::take(&mut self.rest));
        let mut field = || reader.bytes(usize::MAX, "entry").ok();
        let (bucket, key, payload) = (field()?, field()?, field()?);
        let position = key_hash(str::from_utf8(&bucket).ok()?, &key);
        self.head = Some(Entry { position, bucket, key, payload });
        self.rest = reader.rest();
        Some(())
    }
}

/// The sums of the leaves of a shard.
pub(crate) struct Leaves {
    pub(crate) sums: BTreeMap<u16, TreeDigest>,
    /// The keys of the leaves that have changed; `None` if they are too many to keep.
    pub(crate) changed_keys: Option<VecDeque<(ObjectKey, RecordDigest)>>,
}

/// Reads one column of a shard in scan order. The last layer that has a key decides. At the end
/// it checks that the entries add up to the [`Total`].
pub(crate) struct ShardReader<'a> {
    repository: &'a Repository,
    layers: &'a [Layer],
    cursors: Vec<Cursor>,
    seen: Total,
    /// If set, a record may be missing, or be one that a later layer has replaced.
    skips_damage: bool,
}

impl<'a> ShardReader<'a> {
    pub(crate) fn new(repository: &'a Repository, layers: &'a [Layer]) -> Self {
        let cursors = layers.iter().map(|_| Cursor::default()).collect();
        Self { repository, layers, cursors, seen: Total::default(), skips_damage: false }
    }

    async fn check_keys(mut self) -> Result<(), Failure> {
        while self.next_key().await?.is_some() {}
        Ok(())
    }

    /// Sums up the keys of each leaf. `has_changed` gets a leaf and its sum.
    pub(crate) async fn leaves(
        mut self,
        has_changed: impl Fn(u16, TreeDigest) -> bool,
    ) -> Result<Leaves, Failure> {
        let mut leaves = Leaves { sums: BTreeMap::new(), changed_keys: Some(VecDeque::new()) };
        let (mut entries, mut key) = (Vec::new(), Vec::new());
        let mut next = self.next(Column::Keys).await?;
        while let Some(leaf) = next.as_ref().map(|entry| Leaf::of(entry.position)) {
            let before = self.seen.sum;
            while let Some(entry) = next.take_if(|entry| Leaf::of(entry.position) == leaf) {
                entry.write_storage_key(&mut key);
                self.seen.change(&key, None, Some(entry.digest()?));
                entries.push(entry);
                next = self.next(Column::Keys).await?;
            }
            let sum = TreeDigest(self.seen.sum.0.wrapping_sub(before.0));
            leaves.sums.insert(leaf.0, sum);
            leaves.changed_keys.take_if(|keys| keys.len() > CHANGED_KEYS_MAX);
            if let Some(keys) = leaves.changed_keys.as_mut().filter(|_| has_changed(leaf.0, sum)) {
                for entry in &entries {
                    keys.push_back((entry.object()?, entry.digest()?));
                }
            }
            entries.clear();
        }
        Ok(leaves)
    }

    pub(crate) async fn next_key(&mut self) -> Result<Option<(ObjectKey, RecordDigest)>, Failure> {
        let Some(entry) = self.next(Column::Keys).await? else { return Ok(None) };
        let (object, digest) = (entry.object()?, entry.digest()?);
        self.seen.change(&object.storage_key(), None, Some(digest));
        Ok(Some((object, digest)))
    }

    pub(crate) async fn next_record(&mut self) -> Result<Option<(ObjectKey, Record)>, Failure> {
        let Some(entry) = self.next(Column::Records).await? else { return Ok(None) };
        let object = entry.object()?;
        let key = object.storage_key();
        let record = decode_record(&key, Bytes::copy_from_slice(&entry.payload)).map_err(failed)?;
        self.seen.change(&key, None, Some(RecordDigest::of(&record)));
        Ok(Some((object, record)))
    }

    /// The next key that has not been removed.
    async fn next(&mut self, column: Column) -> Result<Option<Entry>, Failure> {
        while let Some(entry) = self.next_entry(column).await? {
            if !entry.payload.is_empty() {
                return Ok(Some(entry));
            }
        }
        if self.seen != Total::of(self.layers) && !self.skips_damage {
            return Err(damage(self.repository.error("data", "records do not match their backup")));
        }
        Ok(None)
    }

    async fn next_entry(&mut self, column: Column) -> Result<Option<Entry>, Failure> {
        self.fill(column).await?;
        let heads = self.cursors.iter().enumerate().rev();
        let heads = heads.filter_map(|(at, cursor)| Some((at, cursor.head.as_ref()?)));
        let first = heads.min_by(|a, b| a.1.order(b.1)).map(|(at, _)| at);
        let Some(entry) = first.and_then(|at| self.cursors[at].head.take()) else {
            return Ok(None);
        };
        for cursor in &mut self.cursors {
            cursor
                .head
                .take_if(|other| other.position == entry.position && other.order(&entry).is_eq());
        }
        Ok(Some(entry))
    }

    async fn fill(&mut self, column: Column) -> Result<(), Failure> {
        let (repository, all) = (self.repository, self.cursors.iter_mut().zip(self.layers));
        for (cursor, layer) in all.filter(|(cursor, _)| cursor.head.is_none()) {
            while cursor.rest.is_empty() && cursor.chunks_read < layer.chunks[column as usize] {
                let name = chunk_name(layer.id, column, cursor.chunks_read);
                let missing = || damage(repository.error(&name, "the file is missing"));
                match repository.read(&name).await.and_then(|chunk| chunk.ok_or_else(missing)) {
                    Err(failure) if self.skips_damage && is_damage(&failure) => {}
                    chunk => cursor.rest = chunk?,
                }
                cursor.chunks_read += 1;
            }
            if !cursor.rest.is_empty() {
                let invalid = || damage(repository.error(&folder(layer.id), "invalid entry"));
                cursor.parse().ok_or_else(invalid)?;
            }
        }
        Ok(())
    }
}

/// Reads a shard whose records are damaged. Its keys tell which records are current.
pub(crate) struct Salvage<'a> {
    keys: ShardReader<'a>,
    records: ShardReader<'a>,
    ahead: Option<(ObjectKey, Record)>,
}

impl<'a> Salvage<'a> {
    pub(crate) fn new(repository: &'a Repository, layers: &'a [Layer]) -> Self {
        let records = ShardReader { skips_damage: true, ..ShardReader::new(repository, layers) };
        Self { keys: ShardReader::new(repository, layers), records, ahead: None }
    }

    /// The next key, with its record unless that is lost.
    pub(crate) async fn next(&mut self) -> Result<Option<(ObjectKey, Option<Record>)>, Failure> {
        let Some((object, digest)) = self.keys.next_key().await? else { return Ok(None) };
        while self.ahead.as_ref().is_none_or(|(ahead, _)| scan_order(ahead, &object).is_lt()) {
            self.ahead = self.records.next_record().await?;
            if self.ahead.is_none() {
                break;
            }
        }
        let record = self.ahead.take_if(|(ahead, _)| *ahead == object).map(|(_, record)| record);
        Ok(Some((object, record.filter(|record| RecordDigest::of(record) == digest))))
    }
}
