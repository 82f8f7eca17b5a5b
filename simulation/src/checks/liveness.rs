//! Once faults stop, every join, leave and replacement completes without an administrator, unless
//! data would be at risk.
//!
//! A lost volume stays lost during this check. It returns first only if another host has lost its
//! volume too and is not rebuilt yet: the two may have the only copies of a write.

use std::time::Duration;

use dynamo_core::membership::member::MemberStatus;
use dynamo_core::operators::replacement::is_rebuilt;

use super::ending::{LOOK, SETTLE_MOVED_MAX};
use crate::cluster::world::{World, id_of};

/// A replacement waits for the transfers before it, and then starts its own.
const COMPLETE_MAX: Duration = SETTLE_MOVED_MAX.saturating_mul(2);

impl World {
    /// Runs until all changes have completed without the lost volumes.
    pub(super) fn recover_lost_volumes(&mut self) {
        let is_lost = |host: &usize| self.detached.contains(host);
        let mut lost: Vec<_> = (0..self.config.lost_volumes).filter(is_lost).collect();
        if lost.is_empty() {
            return;
        }
        lost.retain(|host| !self.is_given_up(*host));
        let is_rebuilding = |host: usize| {
            let node = &self.nodes[self.successor(host)];
            let state = node.agent.view.as_ref().zip(node.inventory.as_ref());
            self.is_given_up(host)
                && !state.is_some_and(|(view, held)| is_rebuilt(view, node.id, held))
        };
        let tolerated = usize::from(!(0..self.config.lost_volumes).any(is_rebuilding));
        lost.iter().skip(tolerated).for_each(|host| self.return_volume(*host));
        (0..self.nodes.len()).for_each(|node| self.revive(node));
        let end = self.now.plus(COMPLETE_MAX);
        while self.violation.is_none() && self.unfinished_change().is_some() {
            let look = self.now.plus(LOOK);
            while self.violation.is_none() && self.now < look {
                if self.now > end || !self.step() {
                    self.violate(format!("liveness: {}", self.what_is_left()));
                }
            }
        }
        self.agreed_at = None;
    }

    /// A replacement, leave or join that has not completed for some running node.
    pub(super) fn unfinished_change(&self) -> Option<String> {
        let is_running = |at: &usize| !self.is_given_up(*at) && !self.detached.contains(at);
        let running = || (0..self.nodes.len()).filter(is_running);
        for at in running() {
            let Some(view) = &self.nodes[at].agent.view else {
                return Some(format!("node {at} knows no ring"));
            };
            let host = self.config.host_of(at);
            if self.detached.contains(&host) && view.namesake(id_of(at)).is_some() {
                let verdict = self.check_replacement(view, id_of(host), at);
                return Some(format!("node {at} has not replaced node {host}: {verdict:?}"));
            }
        }
        let mut known =
            running().flat_map(|at| &self.nodes[at].agent.view).flat_map(|view| view.nodes());
        if let Some(node) = known.find(|node| node.status == MemberStatus::Leaving) {
            return Some(format!("{} is still leaving", node.name));
        }
        (!self.is_moved()).then(|| "partitions are still moving".to_owned())
    }
}
