//! Finds the objects of a cluster that may differ from a backup, as an incremental backup does: by
//! the sums of leaves, and then the digests of keys. If the trees cannot be used, it reads all.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use atoll_client::{Cluster, RecordsRequest};
use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{TREE_LEAF_BITS, TREE_LEAVES_MAX};
use dynamo_core::operators::messages::backup::{LeafKeysRequest, LeafSums, SumsRequest};
use dynamo_core::repair::merkle::{Leaf, TreeDigest, scan_order};
use dynamo_core::repair::messages::tree::ObjectDto;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

use crate::archive::{failed, leaf_sums};
use crate::output::Failure;
use crate::retry::with_retries;

/// What is known of an object in the cluster.
pub(super) enum Present {
    /// It has the record of the backup.
    Saved,
    /// It must be read.
    Unread,
    Read(Record),
}

enum Found {
    /// `None` if the replicas differ.
    Digest(Option<RecordDigest>),
    Record(Record),
}

/// The objects in some leaves, in scan order.
pub(super) struct Changes<'a> {
    cluster: &'a Cluster,
    leaves: RangeInclusive<u16>,
    range: SumsRequest,
    /// The hash of the bucket classes, and the leaves that differ; `None` without trees.
    trees: Option<(u64, Vec<u16>)>,
    /// The requests that are left. Without leaves, one is for all records of its partition.
    requests: VecDeque<(PartitionId, Vec<u16>)>,
    after: Option<ObjectDto>,
    found: VecDeque<(ObjectKey, Found)>,
    /// True if a page of records has left out unreadable ones.
    has_gaps: bool,
}

impl<'a> Changes<'a> {
    /// `saved` has the sums of all leaves of the backup.
    pub(super) async fn find(
        cluster: &'a Cluster,
        partitions: u32,
        leaves: RangeInclusive<u16>,
        saved: &[TreeDigest],
    ) -> Result<Self, Failure> {
        let width = (1 << TREE_LEAF_BITS) / partitions;
        let partition_of = |leaf: &u16| PartitionId(u32::from(*leaf) / width);
        let range =
            SumsRequest { first: partition_of(leaves.start()), last: partition_of(leaves.end()) };
        let LeafSums { classes, sums } = leaf_sums(cluster, range).await?;
        let differs = |leaf: &u16| {
            let present = sums.get(usize::from(*leaf) - (range.first.0 * width) as usize);
            present != Some(&Some(saved[usize::from(*leaf)]))
        };
        let trees =
            classes.map(|classes| (classes, leaves.clone().filter(differs).collect::<Vec<_>>()));
        let requests = match &trees {
            Some((_, changed)) => changed
                .chunk_by(|a, b| partition_of(a) == partition_of(b))
                .flat_map(|leaves| leaves.chunks(TREE_LEAVES_MAX))
                .map(|leaves| (partition_of(&leaves[0]), leaves.to_vec()))
                .collect(),
            None => {
                (range.first.0..=range.last.0).map(|at| (PartitionId(at), Vec::new())).collect()
            }
        };
        Ok(Self {
            cluster,
            leaves,
            range,
            trees,
            requests,
            after: None,
            found: VecDeque::new(),
            has_gaps: false,
        })
    }

    /// Takes the next object, if it is before `end`.
    pub(super) async fn before(
        &mut self,
        end: Option<&ObjectKey>,
    ) -> Result<Option<(ObjectKey, Present)>, Failure> {
        while self.found.is_empty() && !self.requests.is_empty() {
            self.read_page().await?;
        }
        let is_before =
            |(next, _): &(ObjectKey, _)| end.is_none_or(|end| scan_order(next, end).is_lt());
        let next = self.found.front().is_some_and(is_before).then(|| self.found.pop_front());
        Ok(next.flatten().map(|(object, found)| match found {
            Found::Digest(_) => (object, Present::Unread),
            Found::Record(record) => (object, Present::Read(record)),
        }))
    }

    /// Takes an object of the backup, after all before it were taken.
    pub(super) fn take(&mut self, object: &ObjectKey, saved: Option<&Record>) -> Present {
        let is_next = self.found.front().is_some_and(|(next, _)| next == object);
        let leaf = Leaf::of(object.position()).0;
        match (is_next.then(|| self.found.pop_front()).flatten(), &self.trees) {
            (Some((_, Found::Record(record))), _) => Present::Read(record),
            (Some((_, Found::Digest(digest))), _) if digest == saved.map(RecordDigest::of) => {
                Present::Saved
            }
            (None, Some((_, changed))) if changed.binary_search(&leaf).is_err() => Present::Saved,
            (None, None) => Present::Read(Record::default()),
            _ => Present::Unread,
        }
    }

    /// False if a bucket has moved to another class meanwhile. It may have been in no listing. Also
    /// false if an unreadable record may have been missed.
    pub(super) async fn is_complete(&self) -> Result<bool, Failure> {
        let Some((classes, _)) = self.trees.as_ref().filter(|(_, it)| !it.is_empty()) else {
            return Ok(!self.has_gaps);
        };
        let first = SumsRequest { last: self.range.first, ..self.range };
        Ok(leaf_sums(self.cluster, first).await?.classes == Some(*classes))
    }

    async fn read_page(&mut self) -> Result<(), Failure> {
        let Some((partition, leaves)) = self.requests.front().cloned() else { return Ok(()) };
        let after = self.after.take();
        if leaves.is_empty() {
            let request = RecordsRequest { after, partial: false };
            let page = with_retries(|| self.cluster.records(partition, &request)).await?;
            self.has_gaps |= page.unreadable > 0;
            let is_wanted =
                |(it, _): &(ObjectKey, _)| self.leaves.contains(&Leaf::of(it.position()).0);
            let records = page.records.into_iter().filter(is_wanted);
            self.found = records.map(|(object, record)| (object, Found::Record(record))).collect();
            self.after = page.next.as_ref().map(Into::into);
        } else {
            let request = LeafKeysRequest { partition, leaves, after };
            let page = with_retries(|| self.cluster.leaf_keys(&request)).await?;
            for (name, digest) in page.keys {
                let object = ObjectKey::try_from(&name).map_err(failed)?;
                self.found.push_back((object, Found::Digest(digest)));
            }
            self.after = page.next;
        }
        if self.after.is_none() {
            self.requests.pop_front();
        }
        Ok(())
    }
}
