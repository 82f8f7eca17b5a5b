//! The driver of [`dynamo_core::regions::restore`]: the check of each node's disk from its start on.

use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::regions::restore::{
    DataStatus, Inheritance, InheritedUse, RestoreCheck, UseTimes, sources_of_spread,
};
use dynamo_core::repair::reap::age::SetBack;
use dynamo_core::time::{Mono, WallMs};

use super::cluster::Region;
use super::node::{Disk, mono};
use super::restores::RestoreMutant;

impl Region {
    /// Starts nodes that are down. A node whose disk is from a snapshot that is too old sets it
    /// aside. Returns true if one did.
    pub(crate) fn start(&mut self, started: &[usize], now: WallMs) -> bool {
        for index in started {
            self.start_under(*index, &self.view.clone(), now);
        }
        self.continue_checks(now)
    }

    /// Starts a node whose agent has `view`. It has yet to ask any peer.
    pub(super) fn start_under(&mut self, index: usize, view: &ClusterView, now: WallMs) {
        let node = &mut self.nodes[index];
        let Disk { in_use, served, set_back, spread_by, .. } = node.disk;
        let mut times = UseTimes { in_use: Some(in_use), served, ..UseTimes::default() };
        if self.mutant != Some(RestoreMutant::PausesNotStored) {
            times.pauses = node.disk.pauses.clone();
        }
        if self.mutant != Some(RestoreMutant::SetBackNotNoted) {
            times.set_back = set_back.map(|in_use| SetBack { in_use, spread_by });
        }
        let mut clocks = node.clocks(now);
        clocks.is_cluster_time |= self.mutant == Some(RestoreMutant::TrustsOwnClock);
        (node.check, node.disk.recovery.gap) =
            RestoreCheck::start(node.id(), times, &node.disk.recovery, view, clocks);
        node.status = node.check.conclude(view, clocks);
        if self.mutant == Some(RestoreMutant::TrustsOwnRing) && node.status.is_checked() {
            node.check = RestoreCheck::default();
        }
        node.start(now);
        self.publish(index, None);
    }

    fn ask(&mut self, index: usize, peer: usize, now: WallMs) {
        if self.reaches(index, peer) {
            let response = self.nodes[peer].horizon(now);
            let peer = self.nodes[peer].id();
            let node = &mut self.nodes[index];
            node.check.on_spread(node.disk.spread_by);
            node.check.on_response(peer, response, &self.view, node.clocks(now));
        }
    }

    /// True if node `from` gives its records to node `to`. It may have to ask that node first.
    pub(super) fn admits(&mut self, from: usize, to: usize, now: WallMs) -> bool {
        let peer = self.nodes[to].id();
        let is_hasty = self.mutant == Some(RestoreMutant::SharesBeforeAsking);
        let time =
            if self.mutant == Some(RestoreMutant::AnswersLast) { Mono(0) } else { mono(now) };
        if !is_hasty && !self.nodes[from].check.may_share_with(peer, time) {
            self.ask(from, to, now);
        }
        let node = &self.nodes[from];
        node.status != DataStatus::Unverified && (is_hasty || node.check.may_share_with(peer, time))
    }

    /// Lets every node ask the peers that have yet to say whether its disk is too old. Returns true
    /// if one has set its disk aside.
    pub(super) fn continue_checks(&mut self, now: WallMs) -> bool {
        let running = Vec::from_iter((0..self.nodes.len()).filter(|at| self.nodes[*at].is_up));
        for index in running.iter().copied() {
            let node = &self.nodes[index];
            for peer in node.check.open(node.id(), &self.view) {
                self.ask(index, Self::index(peer), now);
            }
            let node = &mut self.nodes[index];
            node.status = node.check.conclude(&self.view, node.clocks(now));
        }
        let has_proof = |region: &Self, at: usize| region.nodes[at].check.proof().is_some();
        for sender in Vec::from_iter(running.iter().copied().filter(|at| has_proof(self, *at))) {
            // While it waits to be discarded, the unconfirmed nodes ask it again.
            for index in running.iter().copied().filter(|index| *index != sender) {
                if !self.nodes[index].status.is_checked() {
                    self.ask(index, sender, now);
                }
            }
        }
        let outdated = Vec::from_iter(running.into_iter().filter(|at| has_proof(self, *at)));
        for index in &outdated {
            let node = &mut self.nodes[*index];
            node.disk = Disk::default();
            node.check = RestoreCheck::default();
            node.status = DataStatus::Verified;
            node.end_epoch(0);
        }
        outdated.iter().for_each(|index| self.refill(*index, now));
        !outdated.is_empty()
    }

    /// Lets new stores take over what their peers know of earlier removals.
    pub(super) fn inherit(&mut self, now: WallMs) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].disk.spread_by.is_some() || !self.nodes[at].is_up {
                continue;
            }
            let Some(peers) = sources_of_spread(self.nodes[at].id(), &self.view) else { continue };
            let reached = peers.iter().map(|peer| Self::index(*peer));
            let reached = reached.filter(|peer| self.reaches(at, *peer));
            let responses: Vec<_> = reached.map(|peer| self.nodes[peer].horizon(now)).collect();
            let node = &mut self.nodes[at];
            let (id, clocks) = (node.id(), node.clocks(now));
            let inheritance =
                node.check.inherit(id, &responses, &node.disk.recovery, &self.view, clocks);
            let Some(Inheritance { last_use, pauses, spread_by }) = inheritance else { continue };
            node.disk.spread_by = Some(spread_by);
            if self.mutant == Some(RestoreMutant::OnlySpreadInherited) {
                node.check = RestoreCheck::default();
                continue;
            }
            match last_use {
                Some(InheritedUse::Unchecked { in_use, served }) => {
                    node.disk.in_use = in_use;
                    node.disk.served = Some(served);
                }
                Some(InheritedUse::Future(in_use)) => node.disk.in_use = in_use,
                None => {}
            }
            if let Some(pauses) = pauses {
                node.disk.pauses = pauses;
            }
            node.status = node.check.conclude(&self.view, node.clocks(now));
        }
    }
}
