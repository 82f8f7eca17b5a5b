//! The earlier copies that a backup saves in place of [unreadable](crate::archive::unreadable) records.

use std::collections::VecDeque;

use atoll_client::Error;
use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{TREE_LEAF_BITS, TREE_LEAVES_MAX};
use dynamo_core::operators::messages::backup::LeafKeysRequest;
use dynamo_core::repair::merkle::{Leaf, scan_order};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

use super::shard::Job;
use crate::archive::repository::is_damage;
use crate::archive::repository::layer::{Layer, Salvage, ShardReader};
use crate::output::Failure;
use crate::retry::with_retries;

/// One shard of the last backup that is not partial. Nothing is read until a copy is needed.
pub(super) struct Copies<'a> {
    job: &'a Job<'a>,
    layers: &'a [Layer],
    /// `None` after its end.
    reader: Option<Salvage<'a>>,
    ahead: Option<(ObjectKey, Option<Record>)>,
}

/// A damaged backup has no more copies.
fn until_damage<T>(read: Result<Option<T>, Failure>) -> Result<Option<T>, Failure> {
    read.or_else(|failure| if is_damage(&failure) { Ok(None) } else { Err(failure) })
}

impl<'a> Copies<'a> {
    /// The copies in the shard of `partition`.
    pub(super) fn new(job: &'a Job<'a>, partition: PartitionId) -> Self {
        let shard = partition.0 / (job.partitions / job.shards());
        let layers = job.last_complete.get(shard as usize).map(Vec::as_slice).unwrap_or_default();
        Self { job, layers, reader: Some(Salvage::new(job.repository, layers)), ahead: None }
    }

    /// The copy of `object`. Calls must come in scan order.
    pub(super) async fn take(&mut self, object: &ObjectKey) -> Result<Option<Record>, Failure> {
        while self.ahead.as_ref().is_none_or(|(ahead, _)| scan_order(ahead, object).is_lt())
            && let Some(reader) = &mut self.reader
        {
            self.ahead = until_damage(reader.next().await)?;
            if self.ahead.is_none() {
                self.reader = None;
            }
        }
        Ok(self.ahead.take_if(|(ahead, _)| ahead == object).and_then(|(_, record)| record))
    }

    /// The keys of `partition` that a scan may have left out, in scan order. Its pages only count the
    /// unreadable `replicas`. A key has `true` if a page may also have it from a new owner alone.
    pub(super) async fn suspects(
        &self,
        partition: PartitionId,
        replicas: u64,
    ) -> Result<VecDeque<(ObjectKey, bool)>, Failure> {
        let width = (1 << TREE_LEAF_BITS) / self.job.partitions;
        let leaves = partition.0 * width..(partition.0 + 1) * width;
        let leaves: Vec<u16> = leaves.filter_map(|leaf| leaf.try_into().ok()).collect();
        let listed = match self.listed_suspects(partition, &leaves).await {
            Err(_) if self.job.counts.partial.get() => Vec::new(),
            listed => listed?,
        };
        let mut suspects: Vec<_> = listed.into_iter().map(|object| (object, true)).collect();
        // No host lists a damaged key. These may be all replicas of one record, so every
        // key with a copy is a suspect too.
        self.job.counts.unreadable_keys.borrow_mut().more |=
            suspects.is_empty() && replicas >= self.job.replicas_min.into();
        let mut saved = ShardReader::new(self.job.repository, self.layers);
        while let Some((object, _)) = until_damage(saved.next_key().await)? {
            if leaves.binary_search(&Leaf::of(object.position()).0).is_ok() {
                suspects.push((object, false));
            }
        }
        suspects.sort_by(|(a, _), (b, _)| scan_order(a, b));
        suspects.dedup_by(|(a, _), (b, _)| a == b);
        Ok(suspects.into())
    }

    /// The keys whose replicas are unreadable or differ.
    async fn listed_suspects(
        &self,
        partition: PartitionId,
        leaves: &[u16],
    ) -> Result<Vec<ObjectKey>, Error> {
        let mut suspects = Vec::new();
        for leaves in leaves.chunks(TREE_LEAVES_MAX) {
            let mut request = LeafKeysRequest { partition, leaves: leaves.to_vec(), after: None };
            loop {
                let page = with_retries(|| self.job.cluster.leaf_keys(&request)).await?;
                for (name, digest) in &page.keys {
                    if digest.is_none_or(|digest| digest == RecordDigest::UNREADABLE) {
                        suspects.push(name.try_into()?);
                    }
                }
                let Some(next) = page.next else { break };
                request.after = Some(next);
            }
        }
        Ok(suspects)
    }
}
