//! The questions of a host about its damaged files, as the storage node's `last_copy` and `Custody` ask
//! and answer them, and the checks of every decision against the true state of the stores.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{PartitionId, StoreId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::last_copy::{Inquiry, Obstacle, Step, Witness, Witnesses};
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::repair::messages::partition::PartitionsDocument;
use dynamo_core::repair::messages::tree::TreeState;

use super::CustodyMutant::{
    ConsentOutlivesCase, FailingStoreVouches, RoundsForgotten, StateReadLast,
    TimeWithoutRingCounts, UncheckedStoreVouches,
};
use super::world::{Store, World, Write, id, index, sets};
use super::{BUSY, TICK, WAIT};

/// The storage node's pause between two rounds, and its time limit for a question.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

/// Rounds only sample the state of the peers, so a host may misjudge its waiting time by this much.
const SLACK: Duration = Duration::from_secs(60);

/// One inquiry, during all of which its store does not serve.
pub(super) struct Case {
    since: Duration,
    inquiry: Inquiry,
    next_round: Duration,
    round: Option<Round>,
    /// The last round, if it has permitted the step.
    consent: Option<Round>,
    /// For the checks: the time in which the host had a ring and others served all its partitions, and
    /// the part of it since the last fault.
    waited: Duration,
    waited_in_calm: Duration,
    /// The writes that a witness had lost when it said that it was rebuilding.
    lost_by_witnesses: BTreeSet<Write>,
}

struct Round {
    began: Duration,
    view: Rc<ClusterView>,
    calls: BTreeMap<usize, Call>,
    witnesses: Witnesses,
}

/// The three questions to one peer, each of which it answers at another time.
#[derive(Default)]
struct Call {
    due: Duration,
    answered: usize,
    store: StoreStatus,
    is_checked: bool,
    partitions: Option<PartitionsDocument>,
    /// For the checks: the store that has answered the first question.
    first_store: Option<usize>,
}

/// The partitions that `host` owns or holds.
fn partitions_of(view: &ClusterView, host: usize) -> impl Iterator<Item = PartitionId> {
    let takes_part = move |it: &PartitionId| view.replication().get(None).writes_to(id(host), *it);
    view.partitions().iter().filter(takes_part)
}

/// The driver.
impl World {
    pub(super) fn run_custodian(&mut self, host: usize) -> Result<(), String> {
        if self.now < self.hosts[host].down_until {
            return Ok(());
        }
        if let Some(store) = self.hosts[host].aside {
            let case = self.hosts[host].of_files.take();
            let mut case = self.ask(host, Step::Delete, case)?;
            if let Some(round) = case.consent.take() {
                self.check_consent(host, store, &case, &round)?;
                self.covered.insert("files deleted");
                self.hosts[host].aside = None;
            } else {
                self.hosts[host].of_files = Some(case);
            }
        }
        if self.now < self.hosts[host].fails_until {
            let case = self.hosts[host].of_store.take();
            let case = self.ask(host, Step::SetAside, case)?;
            match &case.consent {
                Some(round) if self.now - case.since >= self.damage_time => {
                    self.check_reliance(host, round)?;
                    self.check_consent(host, self.hosts[host].store, &case, round)?;
                    self.set_aside(host);
                }
                _ => self.hosts[host].of_store = Some(case),
            }
        } else if self.mutant != Some(ConsentOutlivesCase)
            && self.hosts[host].of_store.take().is_some()
            && self.store(host).writes.iter().any(|write| self.copies(write).count() == 1)
        {
            self.covered.insert("store returned with the only copy of a write");
        }
        Ok(())
    }

    fn set_aside(&mut self, host: usize) {
        let empty = self.new_store();
        let lacks_room = self.random.chance(1, 2);
        let owns = |write: &&Write| sets(&self.view, write.0).owners.contains(&id(host));
        let lost: Vec<Write> = self.store(host).writes.iter().filter(owns).copied().collect();
        let host = &mut self.hosts[host];
        host.lost.extend(lost);
        host.aside = lacks_room.then_some(host.store);
        host.of_files = None;
        host.store = empty;
        host.fails_until = Duration::ZERO;
    }

    /// Advances a case by one tick, or begins it.
    fn ask(&mut self, host: usize, step: Step, case: Option<Case>) -> Result<Case, String> {
        let mut case = case.unwrap_or_else(|| Case {
            since: self.now,
            inquiry: Inquiry::new(id(host), step),
            next_round: self.within(INTERVAL),
            round: None,
            consent: None,
            waited: Duration::ZERO,
            waited_in_calm: Duration::ZERO,
            lost_by_witnesses: BTreeSet::new(),
        });
        self.check_progress(host, &mut case)?;
        if self.now < case.next_round {
            return Ok(case);
        }
        let Some(mut round) = case.round.take().or_else(|| self.begin_round(host, &mut case))
        else {
            case.next_round = self.now + INTERVAL;
            return Ok(case);
        };
        for (peer, mut call) in std::mem::take(&mut round.calls) {
            if self.now >= call.due && self.answer(peer, &mut call, &mut case, &round).is_none() {
                continue;
            }
            if let Call { answered: 3, store, is_checked, partitions: Some(partitions), .. } = call
            {
                round.witnesses.insert(id(peer), Witness { store, is_checked, partitions });
            } else {
                round.calls.insert(peer, call);
            }
        }
        if !round.calls.is_empty() {
            case.round = Some(round);
            return Ok(case);
        }
        let mut age = round.began - case.since;
        if self.mutant == Some(RoundsForgotten) {
            case.inquiry = Inquiry::new(id(host), step);
            age = Duration::ZERO;
        }
        let judged = case.inquiry.judge(&round.view, &round.witnesses, age);
        self.note_obstacle(&round, judged.as_ref().err());
        case.consent = judged.is_ok().then_some(round);
        case.next_round = self.now + INTERVAL;
        Ok(case)
    }

    fn begin_round(&mut self, host: usize, case: &mut Case) -> Option<Round> {
        let view = self.hosts[host].view.clone();
        if view.is_some() || self.mutant != Some(TimeWithoutRingCounts) {
            case.inquiry.begin_round(view.as_deref(), self.now - case.since).ok()?;
        }
        let view = view?;
        if self.now - case.since > WAIT && self.hosts[host].agent_down_until + INTERVAL > self.now {
            self.covered.insert("ring came after a long time without one");
        }
        let peers = (0..self.hosts.len()).filter(|peer| *peer != host);
        let calls = peers.map(|peer| (peer, Call { due: self.delay(), ..Call::default() }));
        let calls = calls.collect();
        Some(Round { began: self.now, view, calls, witnesses: Witnesses::new() })
    }

    fn delay(&mut self) -> Duration {
        if self.random.chance(1, 4) { self.within(TIMEOUT) } else { self.now }
    }

    /// Lets `peer` answer its next question. `None` if it does not.
    fn answer(
        &mut self,
        peer: usize,
        call: &mut Call,
        case: &mut Case,
        round: &Round,
    ) -> Option<()> {
        let is_lost = self.now < BUSY && self.random.chance(1, 50);
        let host = &self.hosts[peer];
        if is_lost || self.now < host.down_until {
            return None;
        }
        if *call.first_store.get_or_insert(host.store) != host.store {
            self.covered.insert("store replaced between two questions");
        }
        let works = self.now >= host.fails_until || self.mutant == Some(FailingStoreVouches);
        match if self.mutant == Some(StateReadLast) { 2 - call.answered } else { call.answered } {
            0 => call.store = if works { StoreStatus::Healthy } else { StoreStatus::ReadOnly },
            1 => {
                call.is_checked =
                    self.now >= host.checks_until || self.mutant == Some(UncheckedStoreVouches);
            }
            _ => {
                call.partitions = Some(PartitionsDocument {
                    ring: host.view.as_ref()?.version(),
                    store: StoreId(host.store as u128),
                    epoch: 0,
                    tree: TreeState::Built,
                    partitions: Vec::new(),
                    buckets: Some(ByBucket::all(self.store(peer).held.clone())),
                });
                if round.view.version() == self.view.version() {
                    case.lost_by_witnesses.extend(&host.lost);
                }
            }
        }
        call.answered += 1;
        call.due = self.delay();
        Some(())
    }

    fn note_obstacle(&mut self, round: &Round, obstacle: Option<&Obstacle>) {
        let has_left = |name: &str| {
            let node = round.view.nodes().find(|node| node.name == name);
            node.is_some_and(|node| !round.view.ring().nodes().contains(&node.id))
        };
        self.covered.extend(match obstacle {
            Some(Obstacle::Unvouched(_)) => Some("last holder kept its store"),
            Some(Obstacle::OtherOwner(name)) if has_left(name) => {
                Some("waited for a former holder")
            }
            _ => None,
        });
    }
}

/// The checks.
impl World {
    /// The hosts whose present store has `write`, whether it works or not.
    fn copies(&self, write: &Write) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|host| self.store(*host).writes.contains(write))
    }

    /// No host waits for ever while others serve all its partitions.
    fn check_progress(&self, host: usize, case: &mut Case) -> Result<(), String> {
        let Some(view) = &self.hosts[host].view else { return Ok(()) };
        let peers = || (0..self.hosts.len()).filter(|peer| *peer != host && self.is_current(*peer));
        let is_served = |partition| peers().any(|peer| self.store(peer).held.contains(partition));
        if peers().next().is_some() && partitions_of(view, host).all(is_served) {
            case.waited += TICK;
            case.waited_in_calm += if self.now > BUSY { TICK } else { Duration::ZERO };
        }
        if case.waited_in_calm > WAIT + SLACK {
            return Err("never gives up, although others serve its partitions".to_owned());
        }
        Ok(())
    }

    /// Two stores are never set aside on each other's word.
    fn check_reliance(&mut self, host: usize, round: &Round) -> Result<(), String> {
        let own = self.hosts[host].store;
        for (peer, witness) in round.witnesses.iter().filter(|(_, it)| it.store.takes_writes()) {
            let other = witness.partitions.store.0 as usize;
            if self.stores[other].relied_on.contains(&own) {
                return Err(format!("and n{} rely on each other", index(*peer)));
            }
            self.stores[own].relied_on.insert(other);
        }
        Ok(())
    }

    /// Other stores have served all partitions since `store` last did. Unless the host has outwaited a
    /// passing outage, they also had every write that it shares with a failing or rebuilding host.
    fn check_consent(
        &mut self,
        host: usize,
        store: usize,
        case: &Case,
        round: &Round,
    ) -> Result<(), String> {
        let since = round.began.max(self.stores[store].served_at + TICK);
        let partitions: Vec<PartitionId> = partitions_of(&round.view, host).collect();
        for partition in &partitions {
            if !self.stores.iter().any(|other| other.held_at.get(partition) >= Some(&since)) {
                return Err(format!("gives up {partition:?}, which no other store has served"));
            }
        }
        if case.waited + SLACK >= WAIT {
            self.covered.insert("given up after the wait");
            return Ok(());
        }
        self.covered.insert("given up at once");
        for write in self.stores[store].writes.iter().filter(|it| partitions.contains(&it.0)) {
            let has_served =
                |other: &Store| other.served_at >= since && other.writes.contains(write);
            let is_holder =
                |peer| peer != host && sets(&round.view, write.0).holders.contains(&id(peer));
            if !self.stores.iter().any(has_served)
                && (case.lost_by_witnesses.contains(write) || self.copies(write).any(is_holder))
            {
                return Err(format!("loses the write {write:?} after waiting {:?}", case.waited));
            }
        }
        Ok(())
    }
}
