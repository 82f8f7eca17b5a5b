//! The nodes from which a partition can be copied, and those that must agree before it counts as
//! held.
//!
//! Advertisements only show which nodes to ask. The response of the store itself, under the same
//! ring, decides. An unreachable holder is not waited for if most holders agree: it may never come
//! back, and another node must be able to take its place. If it does come back, it gives the owners
//! all data that only its store has, before it gives up its copy.
//!
//! Invariant: a transfer never waits for a lost volume alone if a majority write cannot be lost with
//! it, because its replacement waits for the transfer ([`crate::operators::replacement`]).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::id::{NodeId, PartitionId, StoreId};
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::partition::PartitionsDocument;
use crate::time::Mono;

/// Time for which an offer is valid.
const OFFER_FRESH: Duration = Duration::from_secs(10);

/// Pause before a node is asked again that did not respond, or answered under another ring.
const OFFER_RETRY: Duration = Duration::from_secs(1);

/// The response of a node that was asked for its partitions.
#[derive(Debug)]
struct Offer {
    at: Mono,
    /// `None` if it did not respond.
    document: Option<PartitionsDocument>,
}

/// The responses of all nodes, and the nodes that are being asked.
#[derive(Debug, Default)]
pub struct Offers {
    by_node: BTreeMap<NodeId, Offer>,
    asked: BTreeSet<NodeId>,
}

/// One partition of one bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub partition: PartitionId,
    /// The bucket; `None` for all that no node tells apart.
    pub bucket: Option<Bucket>,
    pub n: u8,
}

impl Part {
    /// True if the store of `document` holds it.
    pub fn is_held(&self, document: &PartitionsDocument) -> bool {
        document.holds(self.partition, self.bucket.as_ref(), self.n)
    }

    /// The nodes that should have it.
    pub fn owners<'a>(&self, view: &'a ClusterView) -> &'a [NodeId] {
        view.ring().preference_list(self.partition).primaries(self.n)
    }

    fn is_advertised(&self, view: &ClusterView, node: NodeId) -> bool {
        view.replication().get(self.bucket.as_ref()).holds(node, self.partition)
    }
}

/// State of one part at one node, as far as it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartState {
    /// The node holds it, or does not.
    Holds(bool),
    /// The node was asked and did not respond, or works with another ring.
    Nothing,
    /// The node must be asked.
    Unasked,
}

/// The nodes that hold a part.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Holders {
    /// Nodes that said so.
    pub known: Vec<NodeId>,
    /// Nodes that advertise it and cannot be asked now.
    pub silent: Vec<NodeId>,
    /// Nodes that must be asked before the holders are known.
    pub unasked: Vec<NodeId>,
    /// True if there are two replicas, and the host of the silent one has started with an empty
    /// volume. The known one has every majority write.
    pub is_last_of_two: bool,
}

impl Holders {
    /// True if the nodes that have agreed are enough. They must include all holders that can be
    /// asked, and these must be the majority of all. Holders that are lost for good may have been in a
    /// write's quorum, so the rest must also overlap every majority of the `n` replicas.
    pub fn suffice(&self, n: u8, has_agreed: impl Fn(NodeId) -> bool) -> bool {
        let (known, silent) = (self.known.len(), self.silent.len());
        let is_majority = known > silent && (silent == 0 || known >= usize::from(n.div_ceil(2)));
        (is_majority || self.is_last_of_two)
            && self.unasked.is_empty()
            && self.known.iter().copied().all(has_agreed)
    }

    /// True if no node holds it.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Offers {
    /// Notes that `node` is being asked. Returns false if it already is.
    pub fn ask(&mut self, node: NodeId) -> bool {
        self.asked.insert(node)
    }

    /// Takes the response of a node; `None` if it did not respond.
    pub fn answered(&mut self, node: NodeId, document: Option<PartitionsDocument>, now: Mono) {
        self.asked.remove(&node);
        let document = document.filter(|document| document.check().is_ok());
        self.by_node.insert(node, Offer { at: now, document });
    }

    /// Forgets all responses, as the ring has changed.
    pub fn clear(&mut self) {
        self.by_node.clear();
    }

    /// Number of records that `node` said it has of `partition`.
    pub fn records(&self, node: NodeId, partition: PartitionId) -> Option<u64> {
        self.by_node.get(&node)?.document.as_ref()?.get(partition)?.records
    }

    /// The store of which `node` spoke.
    pub fn store(&self, node: NodeId) -> Option<StoreId> {
        Some(self.by_node.get(&node)?.document.as_ref()?.store)
    }

    /// Forgets the response of `node`.
    pub fn forget(&mut self, node: NodeId) {
        self.by_node.remove(&node);
    }

    /// The state of `part` at `node`, from a response under the current ring that is not too old. A
    /// response that the node's advertisement contradicts ages quickly.
    pub fn said(&self, view: &ClusterView, node: NodeId, part: &Part, now: Mono) -> PartState {
        let Some(offer) = self.by_node.get(&node) else { return PartState::Unasked };
        let document = offer.document.as_ref().filter(|document| document.ring == view.version());
        let holds = document.map(|document| part.is_held(document));
        let is_confirmed = holds == Some(part.is_advertised(view, node));
        if now.since(offer.at) >= if is_confirmed { OFFER_FRESH } else { OFFER_RETRY } {
            return PartState::Unasked;
        }
        holds.map_or(PartState::Nothing, PartState::Holds)
    }

    /// The other nodes that hold `part`. Unreachable nodes are not asked.
    pub fn holders(
        &self,
        view: &ClusterView,
        me: NodeId,
        part: &Part,
        now: Mono,
        reachable: &impl Fn(NodeId) -> bool,
    ) -> Holders {
        let mut holders = Holders::default();
        let mut candidates: BTreeSet<NodeId> =
            view.wanting(part.partition).iter().copied().collect();
        for bucket in view.replication().values() {
            candidates.extend(bucket.placement.holdings().holders_of(part.partition));
        }
        candidates.remove(&me);
        for node in candidates {
            match (self.said(view, node, part, now), reachable(node)) {
                (PartState::Holds(true), true) => holders.known.push(node),
                (PartState::Holds(true), false) => holders.silent.push(node),
                (PartState::Unasked, true) => holders.unasked.push(node),
                // The state of this node is unknown. That matters only if it advertises the part.
                (PartState::Nothing | PartState::Unasked, _) if part.is_advertised(view, node) => {
                    holders.silent.push(node);
                }
                (PartState::Holds(false) | PartState::Nothing | PartState::Unasked, _) => {}
            }
        }
        if let (2, [_], [silent]) = (part.n, &holders.known[..], &holders.silent[..]) {
            let mut former = view.nodes().filter_map(|node| view.namesake(node.id));
            holders.is_last_of_two = former.any(|old| old.id == *silent);
        }
        holders
    }
}

/// The holder to copy from; `None` if all of them are busy. Holders of more of the `missing` parts
/// come first, then those with the fewest partitions in work. Ties are spread by a hash. `avoid` is
/// chosen only if no other is left.
pub fn source(
    missing: &[(Part, Holders)],
    load: impl Fn(NodeId) -> usize,
    per_source_max: usize,
    avoid: Option<NodeId>,
) -> Option<NodeId> {
    let mut parts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for node in missing.iter().flat_map(|(_, holders)| &holders.known) {
        *parts.entry(*node).or_default() += 1;
    }
    let partition = missing.first()?.0.partition;
    let place = |(node, parts): &(NodeId, usize)| {
        let spread = xxh3_64_with_seed(&node.0.to_be_bytes(), u64::from(partition.0));
        (Some(*node) == avoid, Reverse(*parts), load(*node), spread, *node)
    };
    let free = parts.into_iter().filter(|(node, _)| load(*node) < per_source_max);
    free.min_by_key(place).map(|(node, _)| node)
}
