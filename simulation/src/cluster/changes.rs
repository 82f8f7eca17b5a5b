//! Membership changes that an administrator makes during a run, at any node: staged, planned and
//! committed as the real ones are.

use std::time::Duration;

use crate::cluster::faults::Fault;
use crate::cluster::founding::{params, zone};
use crate::cluster::node::ProcessState;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::membership::capacity::Disks;
use dynamo_core::membership::gossip::audience;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::membership::ReservationRequest;
use dynamo_core::membership::plan::{self, CommitError};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::reservation::{self, Ballot};
use dynamo_core::membership::stage;
use dynamo_core::membership::view::{Delta, Membership};

impl World {
    pub(crate) fn plan_changes(&mut self) {
        for _ in 0..self.config.changes {
            // With several N, later changes meet moves that have half ended.
            let within = if self.config.copies || self.config.drains { 10_000 } else { 3_500 };
            let pause = Duration::from_millis(200 + self.rng.below(within));
            self.after(pause, Event::Fault(Fault::Change));
        }
    }

    /// One change at a random node that runs and knows the cluster.
    pub(crate) fn change_membership(&mut self) {
        let at = usize::try_from(self.rng.below(self.nodes.len() as u64)).unwrap_or(0);
        let ready =
            self.nodes[at].life == ProcessState::Running && self.nodes[at].agent.view.is_some();
        if self.healed || !ready {
            return;
        }
        if self.config.copies && self.rng.chance(1, 2) {
            return self.change_n(at);
        }
        if let Some(change) = self.choose_change(at) {
            if self.config.stalled_agents {
                let any = self.rng.below(self.nodes.len() as u64) as usize;
                let is_join = matches!(change, StagedChange::Join { .. });
                let node = change.node().filter(|_| !is_join).map_or(any, index_of);
                let stall = Duration::from_millis(self.rng.below(15_000));
                self.nodes[node].stalled_until = self.now.plus(stall);
            }
            self.commit(at, change);
        }
    }

    pub(crate) fn is_agent_stalled(&self, at: usize) -> bool {
        !self.healed && self.now < self.nodes[at].stalled_until
    }

    fn choose_change(&mut self, at: usize) -> Option<StagedChange> {
        let membership = &self.nodes[at].agent.membership;
        let with = |status| nodes_with(membership, status);
        let (mut members, mut candidates) =
            (with(MemberStatus::Member), with(MemberStatus::Candidate));
        let spare = members.len() > usize::from(self.config.n);
        // A host that loses its volume must recover without the administrator.
        for nodes in [&mut members, &mut candidates] {
            nodes.retain(|node| self.config.host_of(index_of(*node)) >= self.config.lost_volumes);
        }
        if self.config.drains && self.rng.chance(4, 5) {
            return self.choose_drain(at, &members);
        }
        let joining = pick(&candidates, &mut self.rng);
        let leaving = pick(&members, &mut self.rng).filter(|_| spare);
        let amnesiac = self.config.amnesiac.map(id_of).filter(|node| members.contains(node));
        match self.rng.below(8) {
            0..=2 => Some(StagedChange::Join { node: joining?, zone: None, weight: None }),
            3 | 4 => Some(StagedChange::Leave { node: leaving? }),
            5 => {
                Some(StagedChange::Replace { node: pick(&members, &mut self.rng)?, with: joining? })
            }
            // A forced removal gives up the node's data. So no acknowledged write may depend on its
            // copies.
            6 if spare && amnesiac.is_some() => {
                Some(StagedChange::ForceRemove { node: amnesiac?, accept_data_loss: false })
            }
            _ if self.config.zones > 0 && self.rng.chance(1, 2) => {
                let number = self.rng.below(self.config.zones as u64);
                let zone = Some(zone(usize::try_from(number).unwrap_or(0)));
                Some(StagedChange::SetZone { node: pick(&members, &mut self.rng)?, zone })
            }
            _ => {
                let weight = [25, 50, 200, 400][usize::try_from(self.rng.below(4)).unwrap_or(0)];
                Some(StagedChange::SetWeight { node: pick(&members, &mut self.rng)?, weight })
            }
        }
    }

    /// Stages a change and commits everything that is staged.
    pub(crate) fn commit(&mut self, at: usize, change: StagedChange) {
        self.note(|| format!("node {at}: {change:?}"));
        let wall = self.wall(at);
        let what = match &change {
            StagedChange::Join { .. } => "node joined",
            StagedChange::Leave { .. } => "node left",
            StagedChange::Replace { .. } => "node replaced",
            StagedChange::ForceRemove { .. } => "node removed",
            StagedChange::SetZone { .. } => "zone set",
            _ => "weight set",
        };
        match stage::stage(&self.nodes[at].agent.membership, change, wall) {
            Ok(delta) => self.learn(at, delta),
            Err(error) => return self.violate(format!("node {at} cannot stage: {error}")),
        }
        let reserves = reservation::is_needed(&self.nodes[at].agent.membership)
            && !self.config.is(Mutant::LeavesUnreserved)
            && !self.config.is(Mutant::DeadIsRemoved);
        let ballot = reserves.then(|| self.reserve(at));
        let membership = &self.nodes[at].agent.membership;
        let committed = plan::plan(membership, params(), &Disks::new()).and_then(|plan| {
            let tag = plan.tag();
            let delta = plan::commit(membership, plan, &tag, ClusterId(0), wall)?;
            ballot.as_ref().map_or(Ok(()), |ballot| ballot.check(membership, self.now))?;
            Ok(delta)
        });
        match committed {
            Ok(delta) => {
                self.commits += 1;
                self.covered(what);
                self.learn(at, delta);
                if reserves {
                    self.announce(at);
                }
            }
            Err(
                CommitError::Refused(_) | CommitError::Removed | CommitError::NoMajority { .. },
            ) => {
                if let Some(ballot) = ballot {
                    self.ask_members(at, ballot, true);
                }
                self.covered("plan refused");
                let dropped = stage::drop_staged(&self.nodes[at].agent.membership, wall);
                self.learn(at, dropped.unwrap_or_default());
            }
            Err(error) => self.violate(format!("node {at} cannot commit: {error}")),
        }
    }

    /// Asks the members for the reservation of a removal or a replacement.
    fn reserve(&mut self, at: usize) -> Ballot {
        self.announce(at);
        self.ask_members(at, Ballot::new(&self.nodes[at].agent.membership, self.now), false)
    }

    fn ask_members(&mut self, at: usize, mut ballot: Ballot, release: bool) -> Ballot {
        let request = ReservationRequest { holder: id_of(at), parent: ballot.parent(), release };
        for member in ballot.members().clone() {
            let responds = self.responds(at, index_of(member));
            let agent = &mut self.nodes[index_of(member)].agent;
            if responds && agent.reservation.on_request(&agent.membership, request, self.now) {
                ballot.grant(member);
            }
        }
        ballot
    }

    /// Exchanges the history with every member that responds, at once.
    fn announce(&mut self, at: usize) {
        let mut peers = audience(&self.nodes[at].agent.membership);
        peers.retain(|peer| {
            self.responds(at, index_of(*peer)) && !self.is_agent_stalled(index_of(*peer))
        });
        let pulls = peers.iter().map(|peer| (index_of(*peer), at));
        for (from, to) in pulls.chain(peers.iter().map(|peer| (at, index_of(*peer)))) {
            let events = self.nodes[from].agent.membership.everything().events;
            let delta = Delta { events, ..Delta::default() };
            let judged = self.nodes[to].agent.membership.judge(delta, true);
            self.accept(to, judged);
        }
    }

    /// Removes a silent peer, which no correct node does (a bug, see
    /// [`super::mutant::Mutant::DeadIsRemoved`]).
    pub(crate) fn remove_dead(&mut self, at: usize, peer: NodeId) {
        let membership = &self.nodes[at].agent.membership;
        if membership.status(peer) == Some(MemberStatus::Member) {
            self.commit(at, StagedChange::Leave { node: peer });
            self.commits = self.commits.saturating_sub(1);
        }
    }

    /// True if the history of any node has removed it permanently. The other nodes ignore it then.
    pub(crate) fn is_given_up(&self, at: usize) -> bool {
        self.given_up.contains(&at)
    }

    pub(crate) fn note_given_up(&mut self, at: usize) {
        let Some(fold) = self.nodes[at].agent.membership.fold() else { return };
        let forced = fold.former.iter().filter(|(_, former)| former.forced);
        let nodes: Vec<usize> = forced.map(|(node, _)| index_of(*node)).collect();
        self.given_up.extend(nodes);
    }
}

fn nodes_with(membership: &Membership, status: MemberStatus) -> Vec<NodeId> {
    let states = membership.states().iter().map(|state| state.node);
    let members = membership.fold().into_iter().flat_map(|fold| fold.members.keys().copied());
    let mut nodes: Vec<NodeId> =
        states.chain(members).filter(|node| membership.status(*node) == Some(status)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

pub(crate) fn pick(nodes: &[NodeId], entropy: &mut impl Entropy) -> Option<NodeId> {
    let index = usize::try_from(entropy.below(nodes.len() as u64)).ok()?;
    nodes.get(index).copied()
}
