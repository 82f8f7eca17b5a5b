//! Hosts that lose their whole volume, and replace their former selves without an administrator.
//!
//! Founder `k` is the old volume of a host, and candidate `k` the same host with an empty one: they
//! have one name and one storage address. An old volume may return at any time, before or after its
//! replacement, and all return after the liveness check. Unlike in a pod, both nodes then run.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::auto_join::{self, Waiting};
use dynamo_core::membership::cluster_view::{ClusterView, MemberStatus};
use dynamo_core::operators::replacement::{self, Inventories, is_rebuilt, unready_reason};

use crate::cluster::faults::Fault;
use crate::cluster::founding::params;
use crate::cluster::node::ProcessState;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::mutant::Mutant;

/// Behaviours that the runs with lost volumes must reach.
pub(crate) const REPLACING_MUST_COVER: &[&str] = &[
    "host replaced itself",
    "replacement waits for the only copy",
    "replacement waits for a running node",
    "old volume returned before its replacement",
    "old volume returned after its replacement",
    "second host replaced itself",
];

impl World {
    /// The node that a host with a lost volume starts as.
    pub(crate) fn successor(&self, host: usize) -> usize {
        self.config.nodes + host
    }

    /// Keeps the successors down, and schedules the losses.
    pub(crate) fn plan_lost_volumes(&mut self) {
        for host in 0..self.config.lost_volumes {
            let successor = self.successor(host);
            self.nodes[successor].stop();
            self.detached.insert(successor);
            let pause = Duration::from_millis(500 + self.rng.below(5_000));
            self.after(pause, Event::Fault(Fault::LoseVolume(host)));
        }
    }

    pub(crate) fn lose_volume(&mut self, host: usize) {
        if self.healed {
            return;
        }
        self.detached.insert(host);
        self.crash(host);
        let successor = self.successor(host);
        self.detached.remove(&successor);
        self.start_later(successor);
        if self.rng.chance(1, 2) {
            let pause = Duration::from_millis(self.rng.below(6_000));
            self.after(pause, Event::Fault(Fault::ReturnVolume(host)));
        }
    }

    pub(crate) fn return_volume(&mut self, host: usize) {
        if self.detached.remove(&host) {
            self.covered(match self.is_given_up(host) {
                true => "old volume returned after its replacement",
                false => "old volume returned before its replacement",
            });
            self.revive(host);
        }
    }

    /// One attempt of a successor, as the agent makes it twice a second.
    pub(crate) fn try_replacement(&mut self, at: usize) {
        let Some(view) = self.nodes[at].agent.view.clone() else { return };
        let host = self.config.host_of(at);
        let is_successor = host != at && (!self.healed || self.detached.contains(&host));
        let Some(old) = view.namesake(id_of(at)).filter(|_| is_successor).map(|old| old.id) else {
            return;
        };
        match self.check_replacement(&view, old, at) {
            Ok(()) => {}
            Err(Waiting::OnlyCopy { .. } | Waiting::OtherSilent(_) | Waiting::Hints(_))
                if self.config.is(Mutant::ReplacesUnconfirmed) => {}
            Err(Waiting::OnlyCopy { .. } | Waiting::OtherSilent(_) | Waiting::Hints(_)) => {
                return self.covered("replacement waits for the only copy");
            }
            Err(Waiting::StillRunning(_)) => {
                return self.covered("replacement waits for a running node");
            }
            Err(other) => return self.violate(format!("node {at} cannot replace itself: {other}")),
        }
        let (membership, wall) = (&self.nodes[at].agent.membership, self.wall(at));
        match auto_join::replace(membership, old, params(), wall, self.now) {
            Ok(delta) => {
                let is_first = self.given_up.is_empty();
                self.covered(if is_first {
                    "host replaced itself"
                } else {
                    "second host replaced itself"
                });
                self.commits += 1;
                self.learn(at, delta);
                self.note_given_up(at);
            }
            Err(error) => self.violate(format!("node {at} cannot replace itself: {error}")),
        }
    }

    pub(crate) fn check_replacement(
        &self,
        view: &ClusterView,
        old: NodeId,
        at: usize,
    ) -> Result<(), Waiting> {
        let asked = replacement::witnesses(view, old).map(|node| node.id).chain([old, id_of(at)]);
        let inventories: Inventories = asked
            .filter(|node| self.responds(at, index_of(*node)))
            .filter_map(|node| Some((node, self.nodes[index_of(node)].document()?)))
            .collect();
        let targets = |node| self.nodes[index_of(node)].store.hints().map(|(target, _)| target);
        let responded = inventories.keys().copied();
        let handed_off = responded.filter(|node| replacement::has_handed_off(old, targets(*node)));
        replacement::check(view, old, id_of(at), &inventories, &handed_off.collect())
    }

    /// True if a request of `from` reaches a running node `to`, and its response comes back.
    pub(crate) fn responds(&self, from: usize, to: usize) -> bool {
        self.nodes[to].life == ProcessState::Running && self.network.connects(from, to)
    }

    /// Checks that in the end exactly one node of each host is ready: the member.
    pub(crate) fn check_readiness(&mut self) {
        let hosts = 0..self.config.lost_volumes;
        let pairs: Vec<_> = hosts.flat_map(|host| [host, self.successor(host)]).collect();
        for at in pairs {
            let node = &self.nodes[at];
            let (Some(view), Some(inventory)) = (&node.agent.view, &node.inventory) else {
                continue;
            };
            let is_rebuilding = at >= self.config.nodes && !is_rebuilt(view, node.id, inventory);
            let is_ready = unready_reason(view, node.id, is_rebuilding).is_none();
            let status = view.node(node.id).map(|info| info.status);
            if is_ready != (status == Some(MemberStatus::Member) && !self.is_given_up(at)) {
                self.violate(format!(
                    "readiness: node {at} is {status:?}, and ready is {is_ready}"
                ));
            }
        }
    }
}
