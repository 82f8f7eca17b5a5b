//! The state that each node publishes about itself: its addresses, its store, the partitions it
//! holds. Every node writes its own state only and passes on those of the others. Of two states of
//! one node the one with the greater [`Stamp`] wins.
//!
//! States say nothing about up or down (paper section 4.8.3: failure is a local notion). Members do
//! not repeat themselves, so a quiet cluster gossips digests only. Nodes that are not members must
//! repeat their state now and then, or they are forgotten.
//!
//! Like events, states derive serde: their JSON form is hashed and stored.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::member::{Addresses, MemberError, check_name, check_weight, check_zone};
use crate::by_bucket::ByBucket;
use crate::id::{Incarnation, NodeId, StoreId};
use crate::limits::{CANDIDATE_SILENCE_MS, CANDIDATES_MAX, NODES_EVER_MAX};
use crate::ring::PartitionSet;
use crate::time::Mono;

/// Number of slices of the node-id space that are compared as one hash each.
pub const STATE_RANGES: usize = 16;

/// Largest counter that is accepted. No process counts that far. A forged state beyond it could
/// never be overwritten.
const COUNTER_MAX: u64 = 1 << 48;

/// Smallest change of a store's size that is gossiped. Each change reaches every node.
const SIZE_STEP_MIN: u64 = 64 << 10;

/// Order of the states of one node: first the incarnation of its agent, then the count within it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Stamp {
    /// Incarnation of the agent: grows at each start.
    pub incarnation: Incarnation,
    /// Drawn at random at each start. It tells two processes apart that run on copies of one data
    /// directory: peers accept the greater one.
    pub life: u64,
    /// Counts the changes within this incarnation.
    pub version: u64,
}

impl Stamp {
    /// True if this incarnation of the node is older than `other`, or loses to it.
    pub fn is_fenced_by(self, other: Self) -> bool {
        (self.incarnation, self.life) < (other.incarnation, other.life)
    }

    fn is_believable(self) -> bool {
        self.incarnation.0 <= COUNTER_MAX && self.version <= COUNTER_MAX
    }
}

/// The report of a storage node, as it is gossiped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreState {
    pub store_id: StoreId,
    /// Its actor epoch.
    pub epoch: u64,
    /// Incarnation of the storage process.
    pub incarnation: Incarnation,
    /// The partitions of which it holds all that it should, or else a part that it should give up;
    /// absent before it knows the ring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds: Option<PartitionSet>,
    /// The partitions that it holds of each bucket. Agents that read only gossip 1 and 2 do not know
    /// this field. So it is not hashed, is stored apart, and an agent that lacks it asks its peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<ByBucket<PartitionSet>>,
    /// True if the node has other data that must go to other nodes before it may be switched off:
    /// leftover partitions, hints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leftover: bool,
    /// Approximate bytes stored, for the estimates of a plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

impl StoreState {
    /// `bytes` rounded up to at most three binary digits. Plans only need an estimate, and a store
    /// that grows steadily should not be gossiped all the time.
    pub fn roughly(bytes: u64) -> u64 {
        let digits = bytes.checked_ilog2().unwrap_or(0);
        let step = SIZE_STEP_MIN.max(1 << digits.saturating_sub(2));
        bytes.checked_next_multiple_of(step).unwrap_or(bytes)
    }
}

/// Everything that a node says about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeState {
    pub node: NodeId,
    /// Order of this state among those of the node.
    pub stamp: Stamp,
    pub name: String,
    /// Its configured failure domain. A `join` records it unless the join names another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its configured weight. A `join` records it unless the join names another.
    pub weight: u32,
    /// Addresses of its processes.
    pub addresses: Addresses,
    /// Its store; absent until its storage node has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreState>,
}

/// A state that no correct node publishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// A counter that no process reaches.
    #[error("a counter in the node state is out of bounds")]
    Counter,
    /// A description that breaks a rule.
    #[error(transparent)]
    Member(#[from] MemberError),
}

impl NodeState {
    /// Checks what can be checked without other states.
    pub fn check(&self) -> Result<(), StateError> {
        let store_ok = self
            .store
            .as_ref()
            .is_none_or(|store| store.incarnation.0 <= COUNTER_MAX && store.epoch <= COUNTER_MAX);
        if !self.stamp.is_believable() || !store_ok {
            return Err(StateError::Counter);
        }
        check_name(&self.name)?;
        check_zone(self.zone.as_deref())?;
        check_weight(self.weight)?;
        Ok(self.addresses.check()?)
    }

    /// The state without [`StoreState::buckets`]: the form that is stored and hashed.
    pub fn without_buckets(&self) -> Self {
        let store = self.store.clone().map(|store| StoreState { buckets: None, ..store });
        Self { store, ..self.clone() }
    }

    /// The state without the parts that the ring snapshot omits.
    pub(super) fn without_stamp_and_size(&self) -> Self {
        let store = self.store.clone().map(|store| StoreState { bytes: None, ..store });
        Self { stamp: Stamp::default(), store, ..self.clone() }
    }

    /// True if it has [`StoreState::buckets`].
    pub fn has_buckets(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.buckets.is_some())
    }

    /// Its JSON.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a state has string keys only and no failing serializer")
    }

    fn digest(&self) -> u64 {
        xxh3_64(&self.without_buckets().encode())
    }
}

/// A state, with its digest, its size and the time of its arrival.
#[derive(Debug, Clone)]
struct Known {
    state: NodeState,
    digest: u64,
    bytes: usize,
    heard_at: Mono,
}

/// The states of all nodes that are known.
#[derive(Debug, Clone, Default)]
pub struct States {
    by_node: BTreeMap<NodeId, Known>,
    /// Last stamps of nodes that fell silent and were forgotten. Only a newer state makes such a
    /// node known again, not an echo from a peer that forgets later.
    forgotten: BTreeMap<NodeId, Stamp>,
    ranges: [u64; STATE_RANGES],
}

impl States {
    /// The last state of `node`.
    pub fn get(&self, node: NodeId) -> Option<&NodeState> {
        self.by_node.get(&node).map(|known| &known.state)
    }

    /// All states, by node.
    pub fn iter(&self) -> impl Iterator<Item = &NodeState> {
        self.by_node.values().map(|known| &known.state)
    }

    /// Number of states.
    pub fn len(&self) -> usize {
        self.by_node.len()
    }

    /// True if no state is known.
    pub fn is_empty(&self) -> bool {
        self.by_node.is_empty()
    }

    /// True if `state` would replace the known one. Only a faulty node produces equal stamps with
    /// different content; all nodes then prefer the same state.
    pub fn is_news(&self, state: &NodeState) -> bool {
        if self.forgotten.get(&state.node).is_some_and(|last| state.stamp <= *last) {
            return false;
        }
        let Some(known) = self.by_node.get(&state.node) else { return true };
        match state.stamp.cmp(&known.state.stamp) {
            Ordering::Less => false,
            Ordering::Equal => {
                (state.digest(), state.has_buckets()) > (known.digest, known.state.has_buckets())
            }
            Ordering::Greater => true,
        }
    }

    /// Bytes of the known state of `node` in its JSON form; 0 if there is none.
    pub fn bytes(&self, node: NodeId) -> usize {
        self.by_node.get(&node).map_or(0, |known| known.bytes)
    }

    /// True if there is room for one more node that is not a member.
    pub fn has_room(&self, members: usize) -> bool {
        self.by_node.len() < members + CANDIDATES_MAX
    }

    /// Stores a state for which [`States::is_news`] is true.
    pub fn put(&mut self, state: NodeState, now: Mono) {
        let (digest, bytes) = (state.digest(), state.encode().len());
        let node = state.node;
        self.forgotten.remove(&node);
        let known = Known { state, digest, bytes, heard_at: now };
        let before = self.by_node.insert(node, known).map(|known| known.digest);
        self.toggle(node, before, Some(digest));
    }

    /// Drops the state of `node`, and ignores its echoes from then on.
    pub fn forget(&mut self, node: NodeId) {
        let Some(known) = self.by_node.remove(&node) else { return };
        self.toggle(node, Some(known.digest), None);
        while self.forgotten.len() >= NODES_EVER_MAX {
            self.forgotten.pop_first();
        }
        self.forgotten.insert(node, known.state.stamp);
    }

    /// The nodes that have been silent for [`CANDIDATE_SILENCE_MS`].
    pub fn silent(&self, now: Mono) -> impl Iterator<Item = NodeId> + '_ {
        let limit = Duration::from_millis(CANDIDATE_SILENCE_MS);
        self.by_node
            .iter()
            .filter(move |(_, known)| now.since(known.heard_at) >= limit)
            .map(|(node, _)| *node)
    }

    /// One hash per slice of the node-id space. Equal hashes mean equal states.
    pub fn ranges(&self) -> &[u64; STATE_RANGES] {
        &self.ranges
    }

    /// The stamps of the nodes in one slice.
    pub fn stamps(&self, range: usize) -> impl Iterator<Item = (NodeId, Stamp)> + '_ {
        self.iter()
            .filter(move |state| range_of(state.node) == range)
            .map(|state| (state.node, state.stamp))
    }

    /// Replaces a digest in the sum of a slice. The sum does not depend on the order of arrival.
    fn toggle(&mut self, node: NodeId, out: Option<u64>, into: Option<u64>) {
        let salt = xxh3_64(&node.0.to_le_bytes());
        let mixed = |digest: Option<u64>| {
            digest.map_or(0, |digest| xxh3_64_with_seed(&digest.to_le_bytes(), salt))
        };
        if let Some(sum) = self.ranges.get_mut(range_of(node)) {
            *sum = sum.wrapping_sub(mixed(out)).wrapping_add(mixed(into));
        }
    }
}

/// The slice that a node belongs to. Ids are random, so slices are about equal.
pub fn range_of(node: NodeId) -> usize {
    (node.0 % STATE_RANGES as u128) as usize
}
