//! Recognizes the situations in which the core once had a bug, so that a regression seed can assert
//! that it still reaches its case.

use dynamo_core::id::NodeId;
use dynamo_core::requests::quorum::ReplicaReply;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::dvv::Run;

use crate::cluster::store::Key;
use crate::cluster::world::World;

impl World {
    /// Notes the situation in which node `at` begins a put with the quorum `w`.
    pub(crate) fn note_put_case(&mut self, at: usize, key: Key, w: u8) {
        let node = &self.nodes[at];
        let sets = self.sets(at, key);
        let is_up = |peer: &NodeId| node.view.reachable(*peer);
        let up = |nodes: &[NodeId]| nodes.iter().filter(|peer| is_up(peer)).count();
        let all = sets.write_targets();
        let owners = sets.owners.len();
        let is_strict = self.config.strict && up(&sets.owners) >= w.into();
        let is_majority =
            is_strict && 2 * usize::from(w) > owners && up(sets.readers()) >= w.into();
        let holders_down = sets.holders.len() - up(&sets.holders);
        let cases = [
            (
                w == 0 && !all.contains(&node.id) && all.iter().all(is_up),
                "write with w=any at a node that substitutes for no replica",
            ),
            (is_strict && sets.holders.is_empty(), "strict write without a known holder"),
            (
                is_majority && 2 * up(&all) <= all.len(),
                "strict write reaches only half of the old and new replicas",
            ),
            (
                is_majority && holders_down > owners / 2 && 2 * holders_down <= sets.holders.len(),
                "strict write misses a quorum of former holders",
            ),
        ];
        for (_, case) in cases.into_iter().filter(|(is_reached, _)| *is_reached) {
            self.covered(case);
        }
    }

    /// Notes the situation in which a coordinator has made `minted`.
    pub(crate) fn note_touch_case(&mut self, command: &PutCommand, minted: &Minted) {
        let (Action::Touch { .. }, Some(base)) = (&command.action, &command.base) else { return };
        let is_last =
            |run: Run| run.actor == minted.dot.actor && run.last + 1 == minted.dot.counter;
        if base.record.clock().loose().any(is_last) {
            self.covered("touch read a gap in its coordinator's dots");
        }
    }

    /// Notes the situation in which the get `op` of node `at` receives a reply.
    pub(crate) fn note_reply_case(
        &mut self,
        at: usize,
        op: u64,
        from: NodeId,
        reply: &ReplicaReply,
    ) {
        if let ReplicaReply::Record { holds: false, .. } = reply
            && let Some(run) = self.nodes[at].gets.get(&op)
            && self.sets(at, run.key).holders.contains(&from)
            && self.sets(at, run.key).owners.contains(&from)
        {
            self.covered("supposed holder returned a record of an incomplete partition");
        }
    }
}
