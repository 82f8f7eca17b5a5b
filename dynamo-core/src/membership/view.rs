//! The knowledge of one agent: history, states and registers, and the view of the cluster that
//! follows.
//!
//! Every change is a [`Delta`] from a peer, the disk or an administrator. It is validated
//! ([`super::judge`]), then the caller persists the accepted parts, and only then are they applied
//! ([`Membership::apply`]). A crash therefore cannot lose anything that was acknowledged or
//! gossiped.
//!
//! Not here: the exchange of deltas ([`super::gossip`]) and the planning of changes
//! ([`super::plan`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::api_keys::KeyFacts;
use super::cluster_view::ClusterView;
use super::credentials::{self, Slot};
use super::fold::{Fold, FoldCache};
use super::history::{Event, History, HistoryError, Outline};
use super::links::{self, RegionsVersion};
use super::member::MemberStatus;
use super::moves::Moves;
use super::registers::{BucketEntry, Registers, StagedChange, StagedEntry, WriteStamp};
use super::state::{NodeState, StateError, States};
use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, NodeId};
use crate::key::Bucket;
use crate::limits::{CANDIDATE_REFRESH_MS, SNAPSHOT_STATES_BYTES_MAX};
use crate::membership::messages::membership::StorageReport;
use crate::membership::messages::ring::{NodeInfo, RING_FORMAT, RingSnapshot};
use crate::params::BucketProps;
use crate::ring::{PartitionSet, RingVersion};
use crate::time::{Mono, WallMs};
use crate::versions::clock::hlc::Hlc;

/// A set of things to know. This is the JSON form of gossip and of the agent's own file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Delta {
    /// Events, in an order in which they can be inserted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// Staged changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staged: Option<StagedEntry>,
    /// Bucket properties by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub buckets: BTreeMap<String, BucketEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<NodeState>,
    #[serde(skip_serializing_if = "KeyFacts::is_empty")]
    pub api_keys: KeyFacts,
    /// A higher cluster version. Gossip has it in the envelope of every message instead.
    #[serde(skip)]
    pub cluster_version: Option<ClusterVersion>,
}

impl Delta {
    /// True if it is empty.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn of_state(state: NodeState) -> Self {
        Self { states: vec![state], ..Self::default() }
    }

    /// True if its loss in a crash would break a promise. Nodes repeat their states. Everything
    /// else is a decision that was acknowledged to an administrator.
    pub fn must_be_durable(&self) -> bool {
        !self.events.is_empty()
            || self.staged.is_some()
            || !self.buckets.is_empty()
            || !self.api_keys.is_empty()
            || self.cluster_version.is_some()
    }
}

/// Why a report of the storage node is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// The report is about another node.
    #[error("the report is not for this agent's node")]
    OtherNode,
    /// The report is invalid.
    #[error(transparent)]
    State(#[from] StateError),
}

/// Everything one agent knows.
#[derive(Debug, Clone)]
pub struct Membership {
    pub(super) me: NodeId,
    pub(super) history: History,
    /// Summary of the history that it once had, whether that was lost or not.
    pub(super) outline: Option<Outline>,
    folds: FoldCache,
    pub(super) fold: Option<Arc<Fold>>,
    pub(super) states: States,
    pub(super) registers: Registers,
    api_keys: KeyFacts,
    cluster_version: ClusterVersion,
    said_at: Mono,
}

impl Membership {
    /// An agent that knows only its own node.
    pub fn new(me: NodeState, now: Mono) -> Self {
        let mut states = States::default();
        let node = me.node;
        states.put(me, now);
        Self {
            me: node,
            history: History::new(),
            outline: None,
            folds: FoldCache::default(),
            fold: None,
            states,
            registers: Registers::default(),
            api_keys: KeyFacts::default(),
            cluster_version: ClusterVersion::FIRST,
            said_at: now,
        }
    }

    /// An agent that once had the history of `outline`. If its file was lost, the agent still
    /// belongs to that cluster. It joins no other, founds none, and changes nothing before all
    /// events are back.
    pub fn recalling(self, outline: Option<Outline>) -> Self {
        Self { outline, ..self }
    }

    /// True if events are missing that this agent once had.
    pub fn lacks_events(&self) -> bool {
        self.outline.as_ref().is_some_and(|outline| self.history.lacks(&outline.events))
    }

    /// This agent's node.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// The state that this agent publishes about its node.
    pub fn my_state(&self) -> &NodeState {
        self.states.get(self.me).expect("the own state is put first and never forgotten")
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    /// Members and ring; `None` before the founding.
    pub fn fold(&self) -> Option<&Arc<Fold>> {
        self.fold.as_ref()
    }

    pub fn states(&self) -> &States {
        &self.states
    }

    pub fn registers(&self) -> &Registers {
        &self.registers
    }

    pub fn api_keys(&self) -> &KeyFacts {
        &self.api_keys
    }

    /// The cluster; `None` before the founding.
    pub fn cluster(&self) -> Option<ClusterId> {
        let known = self.fold.as_ref().map(|fold| fold.cluster);
        known.or_else(|| self.outline.as_ref().map(|outline| outline.cluster))
    }

    /// The highest cluster version that this agent has learned.
    pub fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// True if this agent belongs to a cluster, and supports a higher version than that has.
    pub fn is_unfinalized(&self) -> bool {
        self.cluster().is_some() && !self.cluster_version.is_finalized()
    }

    /// The version of history and ring.
    pub fn version(&self) -> RingVersion {
        self.history.version()
    }

    /// The staged changes of this cluster.
    pub fn staged(&self) -> &[StagedChange] {
        let cluster = self.cluster();
        self.registers
            .staged
            .as_ref()
            .filter(|entry| entry.cluster == cluster)
            .map_or(&[], |entry| &entry.changes)
    }

    /// A stamp for a register, later than everything this agent has seen.
    pub fn stamp(&self, wall: WallMs) -> WriteStamp {
        let at = Hlc::after(self.registers.latest(), wall);
        WriteStamp { at, by: self.me }
    }

    /// The role of a node in the ring; `None` if it is unknown.
    pub fn status(&self, node: NodeId) -> Option<MemberStatus> {
        let state = self.states.get(node);
        let fold = self.fold.as_ref();
        if fold.is_some_and(|fold| fold.members.contains_key(&node)) {
            return Some(MemberStatus::Member);
        }
        if let Some(former) = fold.and_then(|fold| fold.former.get(&node)) {
            let store = state.and_then(|state| state.store.as_ref());
            let is_done = store.is_none_or(|store| {
                !store.leftover && store.holds.as_ref().is_none_or(PartitionSet::is_empty)
            });
            let is_gone = former.forced || is_done;
            return Some(if is_gone { MemberStatus::Removed } else { MemberStatus::Leaving });
        }
        state.map(|_| MemberStatus::Candidate)
    }

    /// The address of a node's agent: the advertised address, or else the address in the history.
    pub fn agent_address(&self, node: NodeId) -> Option<&str> {
        let said = self.states.get(node).and_then(|state| state.addresses.membership.as_deref());
        said.or_else(|| self.fold()?.members.get(&node)?.addresses.membership.as_deref())
    }

    /// All other nodes that are known and not removed.
    pub fn peers(&self) -> BTreeSet<NodeId> {
        let members = self.fold.iter().flat_map(|fold| fold.members.keys().copied());
        let known = self.states.iter().map(|state| state.node).chain(members);
        known
            .filter(|node| *node != self.me && self.status(*node) != Some(MemberStatus::Removed))
            .collect()
    }

    /// True if this node has left permanently: its id never comes back to the ring, and no other
    /// node needs the data that may still be on its disk.
    pub fn is_removed(&self) -> bool {
        self.status(self.me) == Some(MemberStatus::Removed)
    }

    /// The next state of this node, with `change` applied; `None` if nothing changes.
    pub fn describe(&self, change: impl FnOnce(&mut NodeState)) -> Option<Delta> {
        let mut next = self.my_state().clone();
        change(&mut next);
        if next == *self.my_state() {
            return None;
        }
        next.stamp.version += 1;
        Some(Delta::of_state(next))
    }

    /// The next state of this node, with the report of this host's storage node; `None` if the
    /// report says nothing new.
    ///
    /// Returns [`ReportError`] if it is not for this node, or invalid. A lower incarnation than before counts:
    /// the store may be a snapshot, and the lock on its directory allows only one process.
    pub fn report(&self, report: StorageReport) -> Result<Option<Delta>, ReportError> {
        if report.node != self.me {
            return Err(ReportError::OtherNode);
        }
        let delta = self.describe(|state| state.store = Some(report.state()));
        if let Some(state) = delta.as_ref().and_then(|delta| delta.states.first()) {
            state.check()?;
        }
        Ok(delta)
    }

    /// The state that this node has to repeat now, if any. A node that is not a member says from
    /// time to time that it is still there.
    pub fn refresh(&self, now: Mono) -> Option<Delta> {
        let due = now.since(self.said_at) >= Duration::from_millis(CANDIDATE_REFRESH_MS);
        if !due || self.status(self.me) == Some(MemberStatus::Member) {
            return None;
        }
        let mut next = self.my_state().clone();
        next.stamp.version += 1;
        Some(Delta::of_state(next))
    }

    /// Forgets nodes that own and hold nothing and have been silent for long. Returns their number.
    pub fn forget_silent(&mut self, now: Mono) -> usize {
        let idle = |node: &NodeId| {
            *node != self.me
                && matches!(
                    self.status(*node),
                    Some(MemberStatus::Candidate | MemberStatus::Removed)
                )
        };
        let silent: Vec<NodeId> = self.states.silent(now).filter(idle).collect();
        for node in &silent {
            self.states.forget(*node);
        }
        silent.len()
    }

    /// False if `delta` only repeats states or changes their size estimates. These are the frequent
    /// deltas, and building a snapshot takes time in proportion to nodes times partitions.
    pub fn may_change_snapshot(&self, delta: &Delta) -> bool {
        let differs = |state: &NodeState| {
            let known = self.states.get(state.node).map(NodeState::without_stamp_and_size);
            known != Some(state.without_stamp_and_size())
        };
        delta.must_be_durable() || delta.states.iter().any(differs)
    }

    /// Applies a delta that was accepted and made durable, or read back from the disk.
    ///
    /// Fails if an event does not fit the history. That never happens with a validated delta, so it
    /// means that the caller's file is damaged. Parts already applied are not rolled back.
    pub fn apply(&mut self, accept: Delta, now: Mono) -> Result<(), HistoryError> {
        self.cluster_version = self.cluster_version.max(accept.cluster_version.unwrap_or_default());
        self.api_keys.merge(accept.api_keys);
        let mut changed = false;
        for event in accept.events {
            changed |= self.history.insert(event)?;
        }
        if changed {
            self.fold = self.folds.fold(&self.history);
            self.forget_given_up();
        }
        if let Some(staged) = accept.staged
            && self.registers.staged_is_news(&staged, self.cluster())
        {
            self.registers.staged = Some(staged);
        }
        for (name, entry) in accept.buckets {
            if self.registers.bucket_is_news(&name, &entry) {
                self.registers.buckets.insert(name, entry);
            }
        }
        for state in accept.states {
            if state.node == self.me {
                self.said_at = now;
            } else if self.fold.as_ref().is_some_and(|fold| fold.is_given_up(state.node)) {
                // The state was judged before the event that removed the node, or comes from an old
                // file.
                continue;
            }
            if self.states.is_news(&state) {
                self.states.put(state, now);
            }
        }
        Ok(())
    }

    fn forget_given_up(&mut self) {
        let Some(fold) = &self.fold else { return };
        let given_up: Vec<NodeId> = fold
            .former
            .values()
            .filter(|former| former.forced && former.member.node != self.me)
            .map(|former| former.member.node)
            .collect();
        for node in given_up {
            self.states.forget(node);
        }
    }

    /// Everything that is worth keeping over a restart.
    pub fn everything(&self) -> Delta {
        Delta {
            events: self.history.events().map(|event| (**event).clone()).collect(),
            staged: self.registers.staged.clone(),
            buckets: self.registers.buckets.clone(),
            states: self.states.iter().cloned().collect(),
            api_keys: self.api_keys.clone(),
            cluster_version: Some(self.cluster_version).filter(|version| !version.is_first()),
        }
    }

    /// Properties of a bucket: its own, or the defaults; `None` before the founding.
    pub fn bucket(&self, name: &Bucket) -> Option<BucketProps> {
        let own = self.registers.buckets.get(name.as_str()).and_then(|entry| entry.props);
        own.or_else(|| self.fold.as_ref().map(|fold| fold.defaults))
    }

    /// [`Self::snapshot`] as other processes read it.
    pub fn cluster_view(&self) -> Option<ClusterView> {
        ClusterView::from_snapshot(self.snapshot()?).ok()
    }

    /// The copies on the move; none before the founding.
    pub fn moves(&self) -> Moves {
        self.cluster_view().as_ref().map(Moves::of).unwrap_or_default()
    }

    /// The view of the cluster for all other processes. `None` before the founding, and while a
    /// lost history comes back in parts: these would give rings of the past. The agent does not
    /// wait for events that it issued itself: the last of them may have reached no other node.
    pub fn snapshot(&self) -> Option<RingSnapshot> {
        let fold = self.fold.as_ref()?;
        if let Some(outline) = &self.outline
            && self.history.lacking(&outline.events).any(|issuer| issuer != self.me)
        {
            return None;
        }
        let nodes = self.node_infos(fold);
        let ids: Vec<NodeId> = nodes.keys().copied().collect();
        let index = |owner: NodeId| ids.binary_search(&owner).ok().and_then(|i| i.try_into().ok());
        let own_buckets = self.registers.buckets.iter();
        Some(RingSnapshot {
            format: RING_FORMAT,
            cluster: fold.cluster,
            cluster_version: self.cluster_version,
            version: fold.ring.version(),
            partitions: fold.partitions(),
            spacing: fold.spacing,
            owners: fold.ring.owners().map(|owner| owner.and_then(index)).collect(),
            nodes: nodes.into_values().collect(),
            force_removed: ids.iter().copied().filter(|id| fold.is_given_up(*id)).collect(),
            defaults: fold.defaults,
            buckets: own_buckets
                .clone()
                .filter_map(|(name, entry)| Some((name.clone(), entry.props?)))
                .collect(),
            buckets_changed: own_buckets
                .filter(|(name, _)| Slot::parse(name).is_none())
                .map(|(_, entry)| entry.stamp.at.0)
                .max(),
            delete_wins: self.registers.buckets_where(|entry| entry.delete_wins),
            touch_interval_s: self.registers.touch_intervals(),
            feeds: self.registers.feeds(),
            local_buckets: self.registers.buckets_where(|entry| !entry.regions.is_all()),
            local_by_default: !self.registers.default_regions().is_all(),
            links_revision: credentials::revision(&self.registers),
            links: links::links(&self.registers),
            regions: RegionsVersion::of(links::regions_version(&self.registers)),
        })
    }

    /// Members, former members and candidates.
    fn node_infos(&self, fold: &Fold) -> BTreeMap<NodeId, NodeInfo> {
        let mut nodes: BTreeMap<NodeId, NodeInfo> = BTreeMap::new();
        let members = fold.members.values().chain(fold.former.values().map(|f| &f.member));
        let mut room = SNAPSHOT_STATES_BYTES_MAX;
        for member in members {
            let state = self.states.get(member.node);
            let addresses = match state {
                Some(state) => member.addresses_with(&state.addresses, self.history()),
                None => member.addresses.clone(),
            };
            let status = self.status(member.node).unwrap_or(MemberStatus::Removed);
            let store = state.and_then(|state| state.store.as_ref());
            let info = NodeInfo {
                id: member.node,
                name: member.name.clone(),
                zone: member.zone.clone(),
                weight: member.weight,
                addresses,
                status,
                incarnation: store.map(|store| store.incarnation).unwrap_or_default(),
                holds: store
                    .and_then(|store| store.holds.clone())
                    .filter(|held| status.may_hold() && !held.is_empty()),
                buckets: store.and_then(|store| store.buckets.clone()).filter(|_| {
                    let bytes = if status.may_hold() { self.states.bytes(member.node) } else { 0 };
                    room = room.saturating_sub(bytes);
                    status.may_hold() && room > 0
                }),
                store_id: store.map(|store| store.store_id),
                founding_store: member.founding_store,
                epoch: store.map_or(0, |store| store.epoch),
            };
            nodes.insert(member.node, info);
        }
        for state in self.states.iter() {
            nodes.entry(state.node).or_insert_with(|| NodeInfo::candidate(state));
        }
        nodes
    }
}
