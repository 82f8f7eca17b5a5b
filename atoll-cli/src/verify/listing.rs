//! The keys that one node lists for one range of the hash space.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use atoll_client::{Cluster, Error, ListRequest, RootRequest};
use dynamo_core::class::Class;
use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::key::Bucket;
use dynamo_core::repair::merkle::{KeyEntry, TreeDigest};
use dynamo_core::repair::messages::tree::{ObjectDto, TreeState};
use parking_lot::Mutex;

use crate::retry::with_retries;

/// One range: leaves of one partition, for buckets with one replication factor.
#[derive(Debug, Clone)]
pub(super) struct Stretch {
    pub(super) partition: PartitionId,
    pub(super) class: Class,
    pub(super) leaves: RangeInclusive<u16>,
}

/// Sends requests to nodes, and remembers the ones that do not respond. These are not asked again:
/// otherwise every partition would wait for a dead node.
pub(super) struct Nodes {
    pub(super) cluster: Cluster,
    silent: Mutex<BTreeMap<NodeId, String>>,
}

impl Nodes {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self { cluster, silent: Mutex::default() }
    }

    /// The nodes that did not respond, each with its error.
    pub(super) fn silent(&self) -> BTreeMap<NodeId, String> {
        self.silent.lock().clone()
    }

    fn note<T>(&self, node: NodeId, asked: Result<T, Error>) -> Option<T> {
        asked
            .map_err(|error| {
                let mut silent = self.silent.lock();
                silent.entry(node).or_insert_with(|| error.to_string());
            })
            .ok()
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.silent.lock().contains_key(&node)
    }

    /// The keys that each of these nodes has in a range. Nodes that do not respond are left out.
    pub(super) async fn list(
        &self,
        owners: &BTreeSet<NodeId>,
        stretch: &Stretch,
        only: Option<&Bucket>,
    ) -> BTreeMap<NodeId, Vec<KeyEntry>> {
        let mut listings = BTreeMap::new();
        for node in owners.iter().filter(|node| !self.is_silent(**node)) {
            let listed = self.list_one(*node, stretch, only).await;
            if let Some(entries) = self.note(*node, listed) {
                listings.insert(*node, entries);
            }
        }
        listings
    }

    async fn list_one(
        &self,
        node: NodeId,
        stretch: &Stretch,
        only: Option<&Bucket>,
    ) -> Result<Vec<KeyEntry>, Error> {
        let mut request = ListRequest {
            node: node.to_string(),
            n: stretch.class.number(),
            first: *stretch.leaves.start(),
            last: *stretch.leaves.end(),
            after: None,
        };
        let mut entries = Vec::new();
        loop {
            let page = with_retries(|| self.cluster.keys_at(stretch.partition, &request)).await?;
            let (keys, next) = page.parse().map_err(|error| Error::BadAnswer {
                reason: error.to_string(),
                outcome: atoll_client::Outcome::NotApplied,
            })?;
            entries.extend(
                keys.into_iter()
                    .filter(|entry| only.is_none_or(|bucket| entry.object.bucket() == bucket)),
            );
            match next {
                Some(next) => request.after = Some(ObjectDto::from(&next)),
                None => return Ok(entries),
            }
        }
    }

    /// The Merkle roots of these nodes for one partition. `None` if a tree is still being built.
    pub(super) async fn roots(
        &self,
        owners: &BTreeSet<NodeId>,
        partition: PartitionId,
        class: Class,
    ) -> BTreeMap<NodeId, Option<TreeDigest>> {
        let mut roots = BTreeMap::new();
        for node in owners.iter().filter(|node| !self.is_silent(**node)) {
            let request = RootRequest { node: node.to_string(), n: class.number() };
            let asked = with_retries(|| self.cluster.digest_at(partition, &request)).await;
            if let Some(root) = self.note(*node, asked) {
                let digest = root.digest.filter(|_| root.state == TreeState::Built);
                roots.insert(*node, digest);
            }
        }
        roots
    }
}
