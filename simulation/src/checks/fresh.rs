//! Checks that a read with sloppy quorums knows every write that was acknowledged before it began, if
//! the quorums overlap, neither request has used a fallback, and the key was not being moved.
//!
//! A move is an excuse in two cases only: a coordinator has missed a change of the ring or of N, or the
//! reader knows that the key is moving. Such a read does not wait for slow nodes beyond its quorum.

use dynamo_core::membership::registers::WriteStamp;
use dynamo_core::requests::quorum::GetOutcome;

use crate::checks::strict::missed;
use crate::cluster::founding::object;
use crate::cluster::node::GetRun;
use crate::cluster::store::Key;
use crate::cluster::world::World;

/// The number of membership changes so far, and the last change of a bucket's properties.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout(usize, Option<WriteStamp>);

impl World {
    /// The present layout of `key`, unless node `at` has missed a part of it.
    pub(crate) fn known_layout(&self, at: usize, key: Key) -> Option<Layout> {
        let stamp_at = |at: usize| {
            let buckets = &self.nodes[at].agent.membership.registers().buckets;
            buckets.get(object(key).bucket().as_str()).map(|entry| entry.stamp)
        };
        let latest = (0..self.nodes.len()).map(stamp_at).max().flatten();
        let has_ring = self.nodes[at].agent.membership.history().len() > self.commits;
        (has_ring && stamp_at(at) == latest).then_some(Layout(self.commits, latest))
    }

    /// True if a request that began with the layout `planned` is still up to date.
    pub(crate) fn is_up_to_date(&self, at: usize, key: Key, planned: Option<Layout>) -> bool {
        planned.is_some() && planned == self.known_layout(at, key)
    }

    pub(crate) fn check_fresh_read(&mut self, at: usize, run: &GetRun, outcome: &GetOutcome) {
        let key = run.key;
        let is_promised = self.config.reads_meet_writes()
            && outcome.fallbacks == 0
            && self.is_up_to_date(at, key, run.layout_at_rest);
        if !is_promised {
            return;
        }
        self.covered("sloppy read checked");
        self.check_void(key, &outcome.record, run.began);
        let known = self.known_puts(key, &outcome.record);
        let missed = missed(&self.history, key, run.began, &known, self.config.reconciliation);
        if let Some(put) = missed.iter().find(|put| self.history.puts[put].has_reached_primaries())
        {
            let began = run.began;
            self.violate(format!(
                "fresh reads: the read of key {key} at {began:?} missed put {put}"
            ));
        }
    }
}
