//! One reaping round: checks and then removes a batch of candidates from one partition.
//!
//! Every node that may hold a copy is queried first. All of them are then
//! told by when the records had [spread](super::spread). Records are then removed from non-owners that
//! have a copy, then from the owners, and last from this node. If the round is interrupted, this
//! node still has all the records, and retries when it leads the next round.
//!
//! Another region acts as one more owner, and removes its copies first. Any region may start a
//! round. Concurrent rounds are safe: each removes only copies of the exact record that all
//! participants have.
//!
//! For a long clock, every node is queried twice, and only this node gets an order
//! ([`super::retirement`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::candidate::Candidate;
use crate::id::{ActorId, NodeId, PartitionId};
use crate::limits::REAP_KEYS_MAX;
use crate::membership::cluster_view::{ClusterView, MemberStatus};
use crate::membership::links::Link;
use crate::repair::messages::reap::{
    ReapAction, ReapCheckResponse, ReapItem, ReapQuery, ReapResult,
};
use crate::ring::RingVersion;
use crate::time::WallMs;

/// The reason why a round has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotNow {
    /// Another node leads the rounds of this partition.
    #[error("node is not the first owner of the partition")]
    NotFirstOwner,
    /// An owner does not hold the partition yet.
    #[error("an owner does not hold the partition yet")]
    Unsettled,
    /// See [`may_miss_leaving_node`].
    #[error("the states of other nodes have not arrived yet")]
    StatesMissing,
    /// A node did not respond.
    #[error("node {0} did not respond")]
    Unanswered(NodeId),
    /// A node works with another ring.
    #[error("node {0} uses another ring")]
    OtherRing(NodeId),
    /// The responses allow nothing.
    #[error("no candidate may be removed yet")]
    NothingAllowed,
}

/// True if a node that counts as removed may still be handing over data. A former member without a
/// gossiped state counts as removed, but that proves nothing while those of members are missing too.
pub fn may_miss_leaving_node(view: &ClusterView) -> bool {
    let mut unknown = view.nodes().filter(|node| node.store_id.is_none());
    view.members().any(|node| node.store_id.is_none())
        && unknown
            .any(|node| node.status == MemberStatus::Removed && !view.is_force_removed(node.id))
}

/// An action of the driver for a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReapEffect {
    /// Ask the node for its state of the objects; the result is [`ReapEvent::Checked`]. The
    /// requests of one pass go out together.
    Check {
        /// The node; may be this one.
        node: NodeId,
        queries: Vec<ReapQuery>,
    },
    /// Tell the node by when the records had spread; the result is [`ReapEvent::Reaped`], without
    /// results. The requests go out together.
    Announce { node: NodeId, ring: RingVersion, spread_by: WallMs },
    /// Order these removals at the node; the result is [`ReapEvent::Reaped`]. One order at a time.
    Reap {
        /// The node; this one comes last.
        node: NodeId,
        /// The ring under which it was decided.
        ring: RingVersion,
        /// The removals.
        items: Vec<ReapItem>,
    },
    /// The round is over.
    Over(Result<ReapCounts, NotNow>),
}

/// An event of a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReapEvent {
    /// The state of the objects at a node; `None` if it did not respond.
    Checked { node: NodeId, answer: Option<ReapCheckResponse> },
    /// The results of a node, one per item; `None` if it did not respond, or refused.
    Reaped { node: NodeId, results: Option<Vec<ReapResult>> },
}

/// Counts of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReapCounts {
    pub candidates: usize,
    /// Number of these that the responses allowed.
    pub allowed: usize,
    /// Records gone from every node.
    pub removed: usize,
    /// Those of them that were removed [early](super::early).
    pub removed_early: usize,
    /// Clocks that have got markers.
    pub shortened: usize,
}

#[derive(Debug)]
enum RoundPhase {
    Asking { open: BTreeSet<NodeId>, is_repeated: bool },
    Announcing { open: BTreeSet<NodeId>, order: Vec<NodeId> },
    Ordering { current: NodeId, left: Vec<NodeId> },
    Over,
}

/// The state of one round.
#[derive(Debug)]
pub struct ReapRound {
    me: NodeId,
    view: Arc<ClusterView>,
    partition: PartitionId,
    answers: BTreeMap<NodeId, ReapCheckResponse>,
    /// The orders that are still possible.
    items: Vec<ReapItem>,
    /// For each item, the nodes that get the order.
    having: Vec<BTreeSet<NodeId>>,
    retained: usize,
    spread_by: Option<WallMs>,
    step: RoundPhase,
    counts: ReapCounts,
}

impl ReapRound {
    /// Begins a round for candidates of one partition, at most [`REAP_KEYS_MAX`]. The others are
    /// left to the next round.
    ///
    /// Returns [`NotNow::NotFirstOwner`], [`NotNow::StatesMissing`], [`NotNow::Unsettled`], or
    /// [`NotNow::NothingAllowed`] if no candidate is due.
    pub fn start(
        me: NodeId,
        view: Arc<ClusterView>,
        partition: PartitionId,
        candidates: Vec<Candidate>,
        now: WallMs,
    ) -> Result<(Self, Vec<ReapEffect>), NotNow> {
        if view.wanting(partition).first() != Some(&me) {
            return Err(NotNow::NotFirstOwner);
        }
        if may_miss_leaving_node(&view) {
            return Err(NotNow::StatesMissing);
        }
        let is_settled = |candidate: &Candidate| {
            let of = view.replication().get(Some(candidate.object().bucket()));
            of.placement.is_settled(partition, of.n)
        };
        let here = |candidate: &Candidate| {
            view.partitions().of(candidate.object().position()) == partition
        };
        let (candidates, moving): (Vec<_>, Vec<_>) =
            candidates.into_iter().filter(here).partition(is_settled);
        let ordered = candidates.iter().filter_map(|it| Some((it, it.order(&view, now)?)));
        let ordered: Vec<(&Candidate, ReapItem)> = ordered.collect();
        // Region-local keys are never sent to other regions. They get a separate round.
        let is_shared = |candidate: &Candidate| candidate.is_in_other_regions(&view);
        let asks_regions = ordered.iter().any(|(candidate, _)| is_shared(candidate));
        let together = ordered.into_iter().filter(|(it, _)| is_shared(it) == asks_regions);
        let items: Vec<ReapItem> = together.map(|(_, item)| item).take(REAP_KEYS_MAX).collect();
        if items.is_empty() {
            return Err(if moving.is_empty() { NotNow::NothingAllowed } else { NotNow::Unsettled });
        }
        let nodes = view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id);
        let nodes: BTreeSet<NodeId> =
            nodes.chain(view.links().filter(|_| asks_regions).map(Link::as_node)).collect();
        let counts = ReapCounts { candidates: items.len(), ..ReapCounts::default() };
        let mut round = Self {
            me,
            view,
            partition,
            answers: BTreeMap::new(),
            items,
            having: Vec::new(),
            retained: 0,
            spread_by: None,
            step: RoundPhase::Over,
            counts,
        };
        let effects = round.ask(nodes, false);
        Ok((round, effects))
    }

    /// Sets the [`spread_by`](super::spread::Cutoff::spread_by) of the candidates, before any event.
    pub fn set_spread_by(&mut self, spread_by: Option<WallMs>) {
        self.spread_by = spread_by;
    }

    /// Begins a pass over `nodes`.
    fn ask(&mut self, nodes: BTreeSet<NodeId>, is_repeated: bool) -> Vec<ReapEffect> {
        let queries: Vec<ReapQuery> = self.items.iter().map(ReapItem::query).collect();
        let check = |node: &NodeId| ReapEffect::Check { node: *node, queries: queries.clone() };
        let effects = nodes.iter().map(check).collect();
        self.answers.clear();
        self.step = RoundPhase::Asking { open: nodes, is_repeated };
        effects
    }

    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Takes a response. An unexpected response is ignored.
    pub fn on_event(&mut self, event: ReapEvent) -> Vec<ReapEffect> {
        match (event, &mut self.step) {
            (ReapEvent::Checked { node, answer }, RoundPhase::Asking { open, is_repeated }) => {
                if !open.remove(&node) {
                    return Vec::new();
                }
                let open_is_empty = open.is_empty();
                let is_repeated = *is_repeated;
                match answer.filter(|answer| answer.check(self.items.len()).is_ok()) {
                    None => self.over(Err(NotNow::Unanswered(node))),
                    Some(answer) if answer.ring != self.view.version() && !self.is_region(node) => {
                        self.over(Err(NotNow::OtherRing(node)))
                    }
                    Some(answer) => {
                        self.answers.insert(node, answer);
                        if open_is_empty { self.decide(is_repeated) } else { Vec::new() }
                    }
                }
            }
            (ReapEvent::Reaped { node, results }, RoundPhase::Announcing { open, order }) => {
                if !open.remove(&node) {
                    return Vec::new();
                }
                if results.is_none() {
                    return self.over(Err(NotNow::Unanswered(node)));
                }
                if !open.is_empty() {
                    return Vec::new();
                }
                let order = std::mem::take(order);
                self.order_next(order)
            }
            (ReapEvent::Reaped { node, results }, RoundPhase::Ordering { current, .. })
                if *current == node =>
            {
                self.on_reaped(node, results)
            }
            _ => Vec::new(),
        }
    }

    /// The number of dead candidates that a change feed retains.
    pub fn retained(&self) -> usize {
        self.retained
    }

    /// All nodes have responded: asks them again, or decides the orders and their sequence.
    fn decide(&mut self, is_repeated: bool) -> Vec<ReapEffect> {
        self.having.clear();
        for (index, item) in std::mem::take(&mut self.items).into_iter().enumerate() {
            let mut found = self.answers.values().filter_map(|it| it.presence.get(index));
            if item.action == ReapAction::Remove && found.any(|it| it.retained) {
                self.retained += 1;
            }
            let Some(having) = self.evidence(index, &item) else { continue };
            self.having.push(match &item.action {
                ReapAction::Retire(epochs) if !self.are_over(epochs) => continue,
                ReapAction::Retire(_) => BTreeSet::from([self.me]),
                ReapAction::Remove | ReapAction::RemoveExpired => having,
            });
            self.items.push(item);
        }
        if !is_repeated && self.items.iter().any(|item| !item.action.removes()) {
            return self.ask(self.answers.keys().copied().collect(), true);
        }
        self.counts.allowed = self.items.len();
        let all: BTreeSet<NodeId> = self.having.iter().flatten().copied().collect();
        let owners = self.view.wanting(self.partition);
        let place = |node: &NodeId| owners.iter().position(|owner| owner == node);
        let mut order: Vec<NodeId> = all.into_iter().collect();
        // The last node of the list comes first. This node is the first owner, so it comes last.
        order.sort_by_key(|node| (self.is_region(*node), place(node).unwrap_or(usize::MAX), *node));
        debug_assert!(order.is_empty() || order.first() == Some(&self.me));
        self.announce(order)
    }

    /// Tells every node of the removals, before the nodes in `order` carry them out. The query cannot do
    /// that: a node that fails to answer it would then look like a snapshot.
    fn announce(&mut self, order: Vec<NodeId>) -> Vec<ReapEffect> {
        let removes = self.items.iter().any(|item| item.action == ReapAction::Remove);
        let Some(spread_by) = self.spread_by.filter(|_| removes) else {
            return self.order_next(order);
        };
        let ring = self.view.version();
        let open: BTreeSet<NodeId> = self.answers.keys().copied().collect();
        let announce = |node: &NodeId| ReapEffect::Announce { node: *node, ring, spread_by };
        let effects = open.iter().map(announce).collect();
        self.step = RoundPhase::Announcing { open, order };
        effects
    }

    /// False if a node still mints in one of the epochs. It may have forgotten its later ones.
    fn are_over(&self, epochs: &[ActorId]) -> bool {
        epochs
            .iter()
            .all(|last| self.answers.get(&last.node).is_none_or(|it| it.epoch > last.epoch))
    }

    /// The nodes that have the item's digest. `None` unless every owner has it, and no node has
    /// another. If the record is to be removed, no node may have a hint. Nor may it have received the
    /// record only recently, unless that is removed early.
    fn evidence(&self, index: usize, item: &ReapItem) -> Option<BTreeSet<NodeId>> {
        let n = self.view.bucket(item.object.bucket()).n;
        let owners = self.view.ring().preference_list(self.partition).primaries(n);
        let mut having = BTreeSet::new();
        for (node, answer) in &self.answers {
            let presence = answer.presence.get(index)?;
            let is_early = item.action == ReapAction::RemoveExpired;
            let is_needed = if is_early { presence.retained } else { presence.recent };
            if item.action.removes() && (presence.hint || is_needed) {
                return None;
            }
            match presence.digest {
                Some(digest) if digest == item.digest => {
                    having.insert(*node);
                }
                Some(_) => return None,
                None if owners.contains(node) || self.is_region(*node) => return None,
                None => {}
            }
        }
        owners.iter().all(|owner| having.contains(owner)).then_some(having)
    }

    fn is_region(&self, node: NodeId) -> bool {
        self.view.links().any(|link| link.as_node() == node)
    }

    fn on_reaped(&mut self, node: NodeId, results: Option<Vec<ReapResult>>) -> Vec<ReapEffect> {
        let asked = self.indexes_for(node);
        let Some(results) = results.filter(|results| results.len() == asked.len()) else {
            return self.over(Err(NotNow::Unanswered(node)));
        };
        // If a record changed meanwhile, it stays at all other nodes, too.
        let changed: BTreeSet<usize> = asked
            .iter()
            .zip(&results)
            .filter(|(_, result)| **result == ReapResult::Changed)
            .map(|(index, _)| *index)
            .collect();
        let mut index = 0;
        self.having.retain(|_| {
            index += 1;
            !changed.contains(&(index - 1))
        });
        index = 0;
        self.items.retain(|_| {
            index += 1;
            !changed.contains(&(index - 1))
        });
        let left = match &mut self.step {
            RoundPhase::Ordering { left, .. } => std::mem::take(left),
            RoundPhase::Asking { .. } | RoundPhase::Announcing { .. } | RoundPhase::Over => {
                Vec::new()
            }
        };
        self.order_next(left)
    }

    /// Indexes of the items that concern `node`.
    fn indexes_for(&self, node: NodeId) -> Vec<usize> {
        let concerns = |(_, having): &(usize, &BTreeSet<NodeId>)| having.contains(&node);
        self.having.iter().enumerate().filter(concerns).map(|(index, _)| index).collect()
    }

    fn order_next(&mut self, mut left: Vec<NodeId>) -> Vec<ReapEffect> {
        while let Some(node) = left.pop() {
            let indexes = self.indexes_for(node);
            let items: Vec<ReapItem> =
                indexes.iter().filter_map(|index| self.items.get(*index).cloned()).collect();
            if items.is_empty() {
                continue;
            }
            self.step = RoundPhase::Ordering { current: node, left };
            return vec![ReapEffect::Reap { node, ring: self.view.version(), items }];
        }
        let actions = || self.items.iter().map(|item| &item.action);
        self.counts.removed = actions().filter(|action| action.removes()).count();
        self.counts.removed_early =
            actions().filter(|it| **it == ReapAction::RemoveExpired).count();
        self.counts.shortened = self.items.len() - self.counts.removed;
        let none = self.counts.allowed == 0;
        self.over(if none { Err(NotNow::NothingAllowed) } else { Ok(self.counts) })
    }

    fn over(&mut self, result: Result<ReapCounts, NotNow>) -> Vec<ReapEffect> {
        self.step = RoundPhase::Over;
        vec![ReapEffect::Over(result)]
    }
}
