//! Converts between admin API messages and the view: resolves requests and builds responses.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::membership::history::Change;
use crate::membership::member::MemberStatus;
use crate::membership::messages::membership::{
    ClusterDocument, MemberView, MoveView, NoteView, PLAN_MOVES_SHOWN_MAX, PlanDocument, PlanNode,
    SpreadView, StageRequest,
};
use crate::membership::plan::{Note, Plan};
use crate::membership::registers::StagedChange;
use crate::membership::stage::{StageError, resolve};
use crate::membership::view::Membership;
use crate::ring::RingDiff;

impl StageRequest {
    /// The change, with its nodes resolved.
    ///
    /// Returns [`StageError`] if a node is unknown or ambiguous, or nothing or two things are set.
    pub fn resolve(&self, view: &Membership) -> Result<StagedChange, StageError> {
        let candidate = |name: &str| resolve(view, name, |s| s == MemberStatus::Candidate);
        let member = |name: &str| resolve(view, name, |s| s == MemberStatus::Member);
        Ok(match self {
            Self::Join { node, zone, weight } => {
                StagedChange::Join { node: candidate(node)?, zone: zone.clone(), weight: *weight }
            }
            Self::Leave { node } => StagedChange::Leave { node: member(node)? },
            Self::Replace { node, with } => {
                StagedChange::Replace { node: member(node)?, with: candidate(with)? }
            }
            Self::ForceRemove { node, accept_data_loss } => StagedChange::ForceRemove {
                // A lost host and its replacement may have the same name, which is then ambiguous.
                node: resolve(view, node, |s| {
                    matches!(s, MemberStatus::Member | MemberStatus::Leaving)
                })?,
                accept_data_loss: *accept_data_loss,
            },
            Self::Set { node, weight, zone, addresses } => {
                let node = member(node)?;
                match (weight, zone, addresses) {
                    (Some(weight), None, None) => StagedChange::SetWeight { node, weight: *weight },
                    (None, Some(zone), None) => {
                        let zone = Some(zone.clone()).filter(|zone| !zone.is_empty());
                        StagedChange::SetZone { node, zone }
                    }
                    (None, None, Some(addresses)) => {
                        StagedChange::SetAddress { node, addresses: addresses.clone() }
                    }
                    _ => return Err(StageError::Invalid),
                }
            }
            Self::RaiseReplicas {} => StagedChange::RaiseReplicas,
        })
    }
}

impl ClusterDocument {
    /// The cluster as `view` has it. Removed nodes are left out, except for the agent's own node:
    /// an administrator who wonders why it gets no data asks it.
    pub fn of(view: &Membership) -> Self {
        let fold = view.fold();
        let shares = fold.map(|fold| {
            let members = fold.claim_members();
            let ring = (&*fold.ring, fold.spacing);
            let diff = RingDiff::between(ring, ring, &members);
            diff.unwrap_or_default()
        });
        let snapshot = view.snapshot();
        let nodes = match &snapshot {
            Some(snapshot) => snapshot.nodes.clone(),
            None => view.states().iter().map(super::messages::ring::NodeInfo::candidate).collect(),
        };
        let moves = view.moves();
        let predecessors = predecessors(view);
        let mut members: Vec<MemberView> = nodes
            .into_iter()
            .filter(|node| node.status != MemberStatus::Removed || node.id == view.me())
            .map(|node| {
                let share = shares.as_ref().map(|diff| diff.share(node.id)).unwrap_or_default();
                MemberView {
                    node: node.id,
                    owns: share.owned_after,
                    replicas: share.replicas_after,
                    holds: node.holds.map_or(0, |held| count(held.len())),
                    pending: count(moves.pending_at(node.id)),
                    replaces: predecessors.get(&node.id).copied(),
                    name: node.name,
                    status: node.status,
                    zone: node.zone,
                    weight: node.weight,
                    addresses: node.addresses,
                }
            })
            .collect();
        members.sort_by(|a, b| (&a.name, a.node).cmp(&(&b.name, b.node)));
        Self {
            cluster: view.cluster(),
            founded_at_ms: view.history().events().next().map(|founding| founding.issued_at),
            version: view.version(),
            partitions: fold.map(|fold| fold.partitions().get()),
            spacing: fold.map(|fold| fold.spacing),
            defaults: fold.map(|fold| fold.defaults),
            members,
            staged: view.staged().len(),
            partitions_pending: moves.unsettled(),
            cluster_version: view.cluster_version(),
            upgrade_unfinalized: view.is_unfinalized(),
        }
    }
}

/// For each member that joined as a replacement, the node whose place it took.
fn predecessors(view: &Membership) -> BTreeMap<NodeId, NodeId> {
    let mut found = BTreeMap::new();
    let Some(fold) = view.fold() else { return found };
    for event in view.history().events() {
        for change in &event.changes {
            // The fold may have skipped the change, because a concurrent event came first.
            if let Change::Replace { node, joiner } = change
                && fold.members.get(&joiner.node).is_some_and(|new| new.joined == event.id)
            {
                found.insert(joiner.node, *node);
            }
        }
    }
    found
}

impl From<&Note> for NoteView {
    fn from(note: &Note) -> Self {
        Self { code: note.code.to_owned(), detail: note.detail.clone() }
    }
}

impl PlanDocument {
    /// The plan, as shown to people.
    pub fn of(plan: &Plan, view: &Membership) -> Self {
        let founding = plan.founds();
        let moves = if founding { &[][..] } else { &plan.diff.moves };
        let name = |node: NodeId| {
            let member = view.fold().and_then(|fold| fold.members.get(&node));
            let state = view.states().get(node);
            member.map(|m| m.name.clone()).or_else(|| state.map(|s| s.name.clone()))
        };
        let shown = moves.iter().take(PLAN_MOVES_SHOWN_MAX).map(|step| MoveView {
            partition: step.partition,
            to: step.to,
            replaces: step.replaces,
        });
        let nodes = plan.diff.shares.iter().map(|(node, share)| PlanNode {
            node: *node,
            name: name(*node).unwrap_or_default(),
            owned_before: share.owned_before,
            owned_after: share.owned_after,
            replicas_before: share.replicas_before,
            replicas_after: share.replicas_after,
            gained: if founding { 0 } else { share.gained },
            lost: share.lost,
        });
        let nodes: Vec<PlanNode> = nodes.collect();
        let place = |owner: NodeId| nodes.binary_search_by_key(&owner, |node| node.node).ok();
        let owners = plan.ring.owners().map(|owner| u32::try_from(place(owner?)?).ok());
        let spread = &plan.diff.spread;
        Self {
            owners_after: owners.collect(),
            plan: plan.tag(),
            parent: plan.parent,
            founding,
            changes: plan.changes.clone(),
            members_after: plan.members_after,
            moves_total: moves.len(),
            moves: shown.collect(),
            bytes: plan.bytes,
            nodes,
            load_max_milli: plan.diff.load_max_milli,
            spread: SpreadView {
                unset: plan.has_no_zones,
                zones: spread.zones,
                zones_wanted: spread.zones_wanted,
                partitions_spread: spread.partitions_spread,
                partitions_short: count(spread.partitions_short.len()),
            },
            warnings: plan.warnings.iter().map(NoteView::from).collect(),
            refusals: plan.refusals.iter().map(NoteView::from).collect(),
            lost_partitions: plan.lost.clone(),
        }
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
