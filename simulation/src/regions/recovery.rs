//! Records on their way to another region, and the return of a region from snapshots.

use dynamo_core::key::ObjectKey;
use dynamo_core::regions::recovery::{Horizon, RecoveryUpdate, horizon, without_removed};
use dynamo_core::repair::merkle::exchange::MergeResponse;
use dynamo_core::versions::record::Record;

use super::world::World;

impl World {
    /// The horizon that the region `of` has for the region `about`.
    fn horizon(&self, of: usize, about: usize) -> Option<Horizon> {
        let stores = self.regions[of].nodes.iter().filter(|node| node.is_up);
        horizon(stores.map(|node| &node.disk.recovery), self.regions[about].view.cluster())
    }

    /// Merges records of the node `at` in the region `to`. `None` if the call fails as a whole.
    pub(super) fn merge_far<'a>(
        &mut self,
        at: (usize, usize),
        to: usize,
        records: impl Iterator<Item = (&'a ObjectKey, &'a Record)>,
    ) -> Option<Vec<MergeResponse>> {
        let (horizon, home) = (self.horizon(to, at.0), &self.regions[at.0]);
        let peers = (0..home.nodes.len()).filter(|peer| home.reaches(at.1, *peer));
        let mut gaps = peers.filter_map(|peer| home.nodes[peer].disk.recovery.gap.as_ref());
        let missed = horizon.filter(|_| gaps.any(|gap| gap.has_missed(horizon)));
        let mut answers = Vec::new();
        for (object, sent) in records {
            let mut record = sent.clone();
            if let Some(horizon) = missed {
                record = without_removed(record, &self.read_at_quorum(to, object)?, horizon.died);
                self.covered
                    .extend((record.sibling_count() == 0).then_some("missed delete applied"));
            }
            let is_merged = sent.is_empty() || {
                let skipped = self.below(2 * self.regions[to].nodes.len());
                self.moved += 1;
                self.regions[to].merge_at_quorum((object, &record), skipped, self.now)
            };
            answers.push(if is_merged { MergeResponse::Merged } else { MergeResponse::Refused });
        }
        Some(answers)
    }

    fn read_at_quorum(&self, region: usize, object: &ObjectKey) -> Option<Record> {
        let region = &self.regions[region];
        let (up, down): (Vec<_>, Vec<_>) =
            region.owners(object).into_iter().partition(|node| region.is_behind_link(*node));
        let replicas = up.iter().map(|node| region.nodes[*node].record(object));
        replicas.reduce(|all, one| all.sync(&one)).filter(|_| up.len() > down.len())
    }

    pub(super) fn note_compared(&mut self, at: (usize, usize), with: usize) {
        let horizon = self.horizon(at.0, with).unwrap_or_default();
        let compared = Some((self.regions[with].view.cluster(), horizon));
        self.update_store(at, RecoveryUpdate { compared, ..RecoveryUpdate::default() });
    }

    /// Closes the gap of a node, if the other regions allow that now.
    pub(super) fn close_gap(&mut self, at: (usize, usize)) {
        let Some(gap) = self.node(at).disk.recovery.gap.clone() else { return };
        for other in (0..self.regions.len()).filter(|other| *other != at.0) {
            if self.is_cut(at.0, other) || !self.regions[other].is_whole() {
                return;
            }
            let mut hosts = 0..self.regions[other].nodes.len();
            if gap.has_missed(self.horizon(other, at.0)) {
                if !(self.compare_now(at, other)
                    && hosts.all(|host| self.compare_now((other, host), at.0)))
                {
                    return;
                }
                self.covered.insert("region back from old snapshots");
            }
        }
        self.update_store(
            at,
            RecoveryUpdate { closes_gap: Some(gap.since), ..RecoveryUpdate::default() },
        );
    }

    fn update_store(&mut self, (region, node): (usize, usize), update: RecoveryUpdate) {
        self.regions[region].nodes[node].disk.recovery.update(&update);
    }
}
