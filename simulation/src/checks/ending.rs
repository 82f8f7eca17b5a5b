//! The end of a run: all faults heal, hinted handoff and gossip settle, and replicas are compared.
//! Then the whole history is checked.

use std::time::Duration;

use crate::checks::edits::check_edits;
use crate::checks::history::PutEnd;
use crate::checks::invariants::{Promises, check, check_ended, check_refused_never_stored};
use crate::checks::known::Findings;
use crate::checks::order::{check_order, check_successors};
use crate::checks::ring_audit::agree;
use crate::checks::winners::{check_prompt, check_winners};
use crate::cluster::founding::{PARTITIONS, buckets};
use crate::cluster::store::Key;
use crate::cluster::world::{World, index_of};
use crate::config::Workload;
use dynamo_core::limits::{HINT_BACKOFF_MS_MAX, PEER_RECOVERY_GAP_MS, RELEASE_GRACE_MS};
use dynamo_core::membership::view::Membership;
use dynamo_core::params::Durability;
use dynamo_core::repair::reap::candidate::dead_since;
use dynamo_core::time::Mono;
use dynamo_core::versions::record::digest::RecordDigest;

/// Virtual time within which everything must have settled after the last fault. It is the longest
/// time that a recovered peer may be avoided, plus the longest pause of a hint. Runs take up to 17
/// s beyond the first.
const SETTLE_MAX: Duration = Duration::from_millis(PEER_RECOVERY_GAP_MS + HINT_BACKOFF_MS_MAX);

/// The same if the ring has changed: nodes keep released partitions for a while first.
pub(super) const SETTLE_MOVED_MAX: Duration =
    Duration::from_millis(PEER_RECOVERY_GAP_MS + HINT_BACKOFF_MS_MAX + RELEASE_GRACE_MS);

/// Interval at which the run checks if everything has settled.
pub(super) const LOOK: Duration = Duration::from_millis(200);

/// Virtual time within which deleted and expired records must be removed. It covers the longest
/// time that a recovered peer may be avoided and the grace period, with room.
const REAP_MAX: Duration = Duration::from_secs(120);

/// Virtual time within which rounds of comparison between equal replicas must end. That is a minute
/// after the last unreliable peer is trusted again.
const QUIET_MAX: Duration = Duration::from_millis(PEER_RECOVERY_GAP_MS + 60_000);

/// Gossip rounds within which all agents must agree, for each doubling of the nodes.
const VIEW_ROUNDS: u32 = 10;

impl World {
    pub(crate) fn conclude(&mut self) {
        if self.violation.is_none() {
            self.settle();
        }
        if self.violation.is_none() {
            self.check_membership();
            self.reap();
            self.stay_quiet();
            self.check_readiness();
            self.compare_all();
        }
        if self.violation.is_none() {
            self.note_volatile();
            let promises = Promises {
                rule: self.config.reconciliation,
                lossless: !self.config.loses_data(),
                strict: self.config.reads_its_writes(),
                overlapping: self.config.has_overlapping_quorums(),
                connected: self.config.stays_connected(),
            };
            let checked = match self.config.workload {
                Workload::Editing => {
                    self.note_causes();
                    check_ended(&self.history).and_then(|()| check_edits(&self.history, promises))
                }
                Workload::Racing if self.config.is_healthy_race() => {
                    check_prompt(&self.history).map(|()| Findings::new())
                }
                Workload::AllWrites | Workload::Racing => {
                    check_ended(&self.history).map(|()| Findings::new())
                }
                _ => check(&self.history, promises),
            };
            let is_ordered = self.config.orders_its_writes();
            let ordered = is_ordered.then(|| check_order(&self.history, self.config.strict));
            let refusals = check_refused_never_stored(&self.history).map(|()| Findings::new());
            let successors = check_successors(&self.history);
            let winners =
                self.config.has_overlapping_quorums().then(|| check_winners(&self.history));
            let promised = ordered.into_iter().chain(winners);
            for checked in [refusals, successors, checked].into_iter().chain(promised) {
                match checked {
                    Ok(findings) => self.findings.extend(findings),
                    Err(what) => self.violate(what),
                }
            }
            self.check_watchers();
            self.check_consumers();
        }
    }

    /// Heals everything and waits until gossip, hints and requests have come to their ends.
    fn settle(&mut self) {
        self.healed = true;
        self.network.heal();
        self.recover_lost_volumes();
        (0..self.config.lost_volumes).for_each(|host| self.return_volume(host));
        self.detached.clear();
        for node in 0..self.nodes.len() {
            self.revive(node);
        }
        let doublings = self.nodes.len().next_power_of_two().trailing_zeros().max(1);
        // Gossip intervals vary a little, and an agent may just have finished a round.
        let rounds = self.config.gossip * (VIEW_ROUNDS * doublings + 1) * 11 / 10;
        let healed = self.now;
        let most =
            if self.commits == 0 && !self.config.copies { SETTLE_MAX } else { SETTLE_MOVED_MAX };
        let (agreed, end) = (healed.plus(rounds), healed.plus(most));
        let mut look = healed;
        while self.violation.is_none() {
            if self.now >= look {
                if self.is_settled() {
                    self.settled_in = self.now.since(healed);
                    return;
                }
                look = self.now.plus(LOOK);
            }
            if self.now > end || !self.step() {
                let left = self.what_is_left();
                self.violate(format!(
                    "convergence: not settled in time after all has healed: {left}"
                ));
            }
            if self.agreed_at.is_none() && self.now > agreed {
                let known: String =
                    self.nodes.iter().map(|node| summary(&node.agent.membership)).collect();
                self.violate(format!(
                    "gossip convergence: agents do not agree in time after the heal: {known}"
                ));
            }
        }
    }

    /// Notes the time when the agents first agree after everything has healed.
    pub(crate) fn note_agreement(&mut self) {
        if self.healed && self.agreed_at.is_none() && self.agents_agree() {
            self.agreed_at = Some(self.now);
        }
    }

    fn agents_agree(&self) -> bool {
        let live = (0..self.nodes.len()).filter(|node| !self.is_given_up(*node));
        let mut agents = live.map(|node| &self.nodes[node].agent.membership);
        let Some(first) = agents.next() else { return true };
        agents.all(|other| agree(first, other))
    }

    fn is_settled(&self) -> bool {
        let rests = |index: &usize| {
            let node = &self.nodes[*index];
            let at_rest = node.store.unflushed() == 0
                && !node.store.is_damaged()
                && !self.is_starting(*index)
                && node.stall.is_none()
                && node.gets.is_empty()
                && node.puts.is_empty()
                && node.writes.is_empty();
            // A node that has force-removed itself may be the only one that knows so far.
            let is_informed = node.agent.membership.history().len() > self.commits;
            let is_done =
                is_informed && node.store.hints().next().is_none() && node.store.lost().is_empty();
            at_rest && (self.is_given_up(*index) || is_done)
        };
        self.agreed_at.is_some()
            && (0..self.nodes.len()).all(|index| rests(&index))
            && self.unfinished_change().is_none()
            && self.is_equal()
            && self.agents_agree()
    }

    pub(super) fn what_is_left(&self) -> String {
        let hints: usize = self.nodes.iter().map(|node| node.store.hints().count()).sum();
        let (equal, agree) = (self.is_equal(), self.agents_agree());
        let change = self.unfinished_change().unwrap_or_else(|| "no change is open".to_owned());
        let moves: Vec<_> = (0..self.nodes.len())
            .map(|at| {
                let node = &self.nodes[at];
                let document = node.worker.scheduler.document(false, self.now);
                let views = document.partitions.into_iter();
                (at, views.map(|v| (v.partition.0, v.state, v.peer, v.error)).collect::<Vec<_>>())
            })
            .collect();
        format!("{change}, {hints} hints, equal {equal}, agents agree {agree}, {moves:?}")
    }

    /// Checks that the history of each node has the founding and every committed change, and no
    /// other event. Concurrent leaves must have left enough members.
    fn check_membership(&mut self) {
        // Forced removals and replacements take no reservation.
        let only_leaves = self.given_up.is_empty() && !self.coverage.contains_key("node replaced");
        let members = self.nodes[0].agent.view.as_ref().map(|view| view.members().count());
        if only_leaves && members.is_some_and(|members| members < self.config.n.into()) {
            self.violate(format!("too few members: {members:?} are left"));
        }
        for at in 0..self.nodes.len() {
            let membership = &self.nodes[at].agent.membership;
            let events = membership.history().len();
            if self.is_given_up(at) {
                continue;
            }
            if events != 1 + self.commits {
                let commits = self.commits;
                self.violate(format!(
                    "uncommitted change: node {at} knows {events} events, and {commits} changes \
                     were committed"
                ));
            }
        }
    }

    /// True if every partition is on the nodes that the ring wants, and nothing is left elsewhere.
    pub(super) fn is_moved(&self) -> bool {
        (0..self.nodes.len()).filter(|at| !self.is_given_up(*at)).all(|at| {
            let node = &self.nodes[at];
            let (Some(view), Some(inventory)) = (&node.agent.view, &node.inventory) else {
                return true;
            };
            PARTITIONS.iter().all(|partition| {
                let is_as_needed = |bucket| {
                    inventory.holds(partition, bucket) == view.needs(node.id, partition, bucket)
                };
                buckets().all(is_as_needed) && !inventory.is_leftover(partition)
            })
        })
    }

    /// True if all replicas are equal.
    fn is_equal(&self) -> bool {
        (0..self.config.keys).all(|key| {
            let owners = self.owners(key).into_iter();
            let mut digests = owners.map(|at| RecordDigest::of(&self.nodes[at].store.peek(key)));
            let first = digests.next();
            digests.all(|digest| Some(digest) == first)
        })
    }

    /// Waits until all deleted and expired records are removed.
    fn reap(&mut self) {
        if self.config.reap.is_none() {
            return;
        }
        let (mut look, began) = (self.now, self.now);
        let end = began.plus(REAP_MAX + self.feed_retention());
        while self.violation.is_none() {
            if self.now >= look {
                let Some(key) = (0..self.config.keys).find(|key| self.is_dead(*key, began)) else {
                    return;
                };
                if self.now > end {
                    return self.violate(format!("dead record: key {key} is not removed"));
                }
                look = self.now.plus(LOOK);
            }
            if !self.step() {
                self.violate("nothing happens any more".to_owned());
            }
        }
    }

    /// True if an owner has a record of the key that was dead at `then`. The clock of the first
    /// owner counts, since that owner leads the removal.
    fn is_dead(&self, key: Key, then: Mono) -> bool {
        let owners = self.owners(key);
        let Some(wall) = owners.first().map(|first| self.wall_at(*first, then)) else {
            return false;
        };
        let since = |at: &usize| dead_since(&self.nodes[*at].store.peek(key), wall);
        owners.iter().filter_map(since).any(|since| since <= wall)
    }

    /// The owners of the key, as any node knows them.
    pub(crate) fn owners(&self, key: Key) -> Vec<usize> {
        let by = (0..self.nodes.len()).find(|node| !self.is_given_up(*node));
        let owners = by.map(|by| &self.sets(by, key).owners);
        owners.into_iter().flatten().map(|id| index_of(*id)).collect()
    }

    fn copies_elsewhere(&self, key: Key) -> usize {
        let owners = self.owners(key);
        let has = |at: &usize| !self.nodes[*at].store.peek(key).is_empty();
        (0..self.nodes.len()).filter(|at| !owners.contains(at)).filter(has).count()
    }

    /// Checks that comparisons move no records once all replicas are equal.
    fn stay_quiet(&mut self) {
        // Comparisons under way may still end. Two full rounds follow.
        self.pass_rounds(1);
        let before = self.moved;
        self.pass_rounds(2);
        if self.moved != before && self.violation.is_none() {
            let moved = self.moved - before;
            self.violate(format!("convergence: {moved} records moved between equal replicas"));
        }
    }

    fn pass_rounds(&mut self, count: u64) {
        let live = |world: &Self| -> Vec<(usize, u64)> {
            let all = (0..world.nodes.len()).filter(|at| !world.is_given_up(*at));
            all.map(|at| (at, world.nodes[at].worker.round.complete)).collect()
        };
        let goal: Vec<(usize, u64)> =
            live(self).into_iter().map(|(at, done)| (at, done + count)).collect();
        let end = self.now.plus(QUIET_MAX);
        let is_short = |world: &Self| {
            goal.iter().any(|(at, due)| {
                let node = &world.nodes[*at];
                node.inventory.is_some() && node.worker.round.complete < *due
            })
        };
        while self.violation.is_none() && is_short(self) {
            if self.now > end || !self.step() {
                self.violate(
                    "convergence: rounds of comparison do not come to their ends".to_owned(),
                );
            }
        }
    }

    fn compare_all(&mut self) {
        for key in 0..self.config.keys {
            if self.copies_elsewhere(key) > 0 {
                self.covered("record outside of its owners");
            }
            let owners = self.owners(key);
            self.compare(key, &owners);
        }
    }

    /// Checks that all replicas of a key are equal.
    fn compare(&mut self, key: Key, homes: &[usize]) {
        let records: Vec<_> = homes.iter().map(|at| self.nodes[*at].store.peek(key)).collect();
        let mut digests = records.iter().map(RecordDigest::of);
        let first = digests.next();
        if digests.any(|digest| Some(digest) != first) {
            self.violate(format!("convergence: replicas of key {key} differ: {records:?}"));
        }
        if let Some(record) = records.first().filter(|_| self.config.edits()) {
            self.history.values.insert(key, self.value_at(homes[0], key, record));
        }
        if let Some(record) = records.first() {
            self.check_void(key, record, self.now);
        }
        let last = records.iter().map(|record| self.versions_written(record)).collect();
        self.history.last.insert(key, last);
    }

    /// Finds the writes that were acknowledged from memory and never reached a disk.
    fn note_volatile(&mut self) {
        if self.config.durability != Durability::Buffered {
            return;
        }
        let audit = &self.audit;
        let mut lost = 0;
        for (id, put) in &mut self.history.puts {
            // A delete that found nothing has no version to lose.
            put.volatile =
                put.end == Some(PutEnd::Ok) && put.minted > 0 && !audit.is_durable(put.key, *id);
            lost += u64::from(put.volatile);
        }
        if lost > 0 {
            self.covered("buffered write lost with all its copies");
            if !self.config.loses_data() {
                self.violate(format!("lost write: {lost} buffered writes never reached a disk"));
            }
        }
    }
}

/// Summary of an agent's knowledge in one line.
fn summary(membership: &Membership) -> String {
    let states: Vec<_> =
        membership.states().iter().map(|state| (state.name.as_str(), state.stamp)).collect();
    let staged = membership.registers().staged.as_ref().map(|entry| entry.stamp);
    format!("\n{} {} {states:?} {staged:?}", membership.my_state().name, membership.version())
}
