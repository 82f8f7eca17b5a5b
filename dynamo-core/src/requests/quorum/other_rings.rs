//! Strict quorums while nodes use different rings.
//!
//! A coordinator with an outdated ring could reach its quorum among former owners, while another
//! one reaches a disjoint quorum among the new owners. So every replica of a strict request reports the
//! key's owners in its own ring, after it has read or stored the record.
//!
//! Invariant: a node counts as a primary only if a quorum of the owners that it reports has
//! responded, and counts too. While one of these owners lacks the partition, the same holds for the
//! holders that it reports: they stand for any rings between its own and the coordinator's. The
//! coordinator also asks the nodes that its own ring does not name.
//!
//! That is enough for majorities. A new owner holds a partition only after most holders have agreed
//! under the new ring ([`crate::repair::transfer::holders`]), so one node of any former quorum reports it.
//! No node needs to know which of two rings is newer. [`Tally::of_write`] covers a lowered N, which has
//! no new owner.

use crate::id::NodeId;
use crate::key::ObjectKey;
use crate::membership::cluster_view::ClusterView;
use crate::requests::quorum::tally::Tally;
use crate::versions::messages::placement::Placement;

/// The owners of a key in the ring of one replica. It precedes that replica's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnersReport {
    pub from: NodeId,
    pub placement: Placement,
    /// Those that the coordinator must not ask: a removed node may have deleted values.
    pub gone: Vec<NodeId>,
}

impl OwnersReport {
    /// The report of `from`, at a coordinator with `view`.
    pub fn new(from: NodeId, placement: Placement, view: &ClusterView) -> Self {
        let nodes = placement.owners.iter().chain(&placement.holders);
        let gone = nodes.copied().filter(|node| !view.is_present(*node)).collect();
        Self { from, placement, gone }
    }
}

/// What a node with `view` reports.
pub fn reported_owners(view: Option<&ClusterView>, object: &ObjectKey) -> Placement {
    let Some(view) = view else { return Placement::default() };
    let sets = view.replica_sets(object);
    let holders = if sets.pending.is_empty() { Vec::new() } else { sets.readers().to_vec() };
    Placement { owners: sets.owners, holders }
}

/// The reports of one request that differ from its coordinator's ring.
#[derive(Debug, Default)]
pub(super) struct OtherRings {
    /// The request's `pr` or `pw`.
    quorum: usize,
    owners: Vec<NodeId>,
    reports: Vec<(NodeId, Placement)>,
}

impl OtherRings {
    pub(super) fn new(owners: &[NodeId], quorum: u8) -> Self {
        let owners = if quorum == 0 { Vec::new() } else { owners.to_vec() };
        Self { quorum: quorum.into(), owners, reports: Vec::new() }
    }

    /// Takes a report. If it names other owners, returns the nodes that may be asked.
    pub(super) fn note(&mut self, report: OwnersReport) -> Option<Vec<NodeId>> {
        let OwnersReport { from, placement, gone } = report;
        let Placement { owners, holders } = &placement;
        let is_same = owners.len() == self.owners.len()
            && owners.iter().all(|node| self.owners.contains(node));
        if self.quorum == 0 || is_same {
            return None;
        }
        let asked =
            owners.iter().chain(holders).copied().filter(|node| !gone.contains(node)).collect();
        self.reports.push((from, placement));
        Some(asked)
    }

    /// True if `node` has reported other owners.
    pub(super) fn differs_at(&self, node: NodeId) -> bool {
        self.reports.iter().any(|(from, _)| *from == node)
    }

    /// `tally` without the primaries that do not count yet. `None` if all of them do.
    pub(super) fn discount(
        &self,
        tally: &Tally,
        has_responded: impl Fn(NodeId) -> bool,
    ) -> Option<Tally> {
        let mut doubted = Vec::new();
        while let Some((from, _)) = self.reports.iter().find(|(from, placement)| {
            let counts = |node: &&NodeId| has_responded(**node) && !doubted.contains(*node);
            let Placement { owners, holders } = placement;
            let needed = self.needed(owners);
            let has_quorum = owners.iter().filter(counts).count() >= needed
                && holders.iter().filter(counts).count() >= needed.min(holders.len());
            !doubted.contains(from) && !has_quorum
        }) {
            doubted.push(*from);
        }
        (!doubted.is_empty()).then(|| tally.without_primaries(&doubted))
    }

    /// The quorums of another N are not known here, so its majority stands for them.
    fn needed(&self, owners: &[NodeId]) -> usize {
        if owners.len() == self.owners.len() { self.quorum } else { owners.len() / 2 + 1 }
    }
}
