//! The faults of a round, the heal that ends it, and the check of its result.

use std::time::Duration;

use dynamo_core::time::WallMs;

use super::clients::{Intent, Response};
use super::reference::Effect;
use super::{Anomaly, GRACE, Host, Run};
use crate::regions::node::SKEW;
use crate::regions::settling::PACE;

/// Passes of all background work after which the replicas must be equal.
const PASSES_MAX: usize = 8;

/// Ticks of the sweeps between two rounds. They are enough to settle a write.
const SWEEP_STEPS: usize = 16;

/// What separates the two sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Split {
    /// Only the delay of replication.
    Lag,
    /// The link between the regions is cut.
    Link,
    /// The first side is one owner in the first region.
    LoneHost,
    /// The first side is one owner in the first region, and any other hosts there.
    Partition,
}

impl Run {
    fn hosts(&self) -> Vec<Host> {
        let regions = self.world.regions.iter().enumerate();
        regions.flat_map(|(at, all)| (0..all.nodes.len()).map(move |host| (at, host))).collect()
    }

    pub(super) fn split_anyhow(&mut self) {
        let splits = match self.world.regions.len() {
            1 => [Split::Lag, Split::LoneHost, Split::LoneHost, Split::Partition, Split::Partition],
            _ => [Split::Lag, Split::LoneHost, Split::Link, Split::Link, Split::Partition],
        };
        let split = self.any_of(&splits);
        self.split(split);
        if self.one_in(2) {
            self.sides.swap(0, 1);
        }
    }

    pub(super) fn split(&mut self, split: Split) {
        let mut owners = self.world.regions[0].owners(&self.object.key);
        owners.rotate_left(self.world.below(3));
        let has_regions = self.world.regions.len() > 1;
        self.sides = Default::default();
        for (region, host) in self.hosts() {
            let is_first = match split {
                Split::Lag | Split::Link if has_regions => region == 0,
                _ if region > 0 || host == owners[1] => false,
                Split::LoneHost => host == owners[0],
                _ => host == owners[0] || self.one_in(2),
            };
            self.sides[usize::from(!is_first)].push((region, host));
            let is_apart = matches!(split, Split::LoneHost | Split::Partition);
            self.world.regions[region].nodes[host].side = is_apart && is_first;
        }
        if split == Split::Link || (has_regions && split != Split::Lag && self.one_in(2)) {
            self.world.cut(0, 1, GRACE);
        }
    }

    pub(super) fn router(&mut self, side: usize) -> Host {
        let index = self.world.below(self.sides[side].len());
        self.sides[side][index]
    }

    /// What happens between two actions of the clients.
    pub(super) fn background(&mut self) {
        (0..self.world.below(40)).for_each(|_| self.world.work_anywhere());
        let host = self.world.any_host();
        match self.world.below(60) {
            0..8 => self.world.regions[host.0].repair(self.world.now),
            8..11 if !self.remembers_open_write(host) => self.restart(host),
            11 if !self.remembers_open_write(host) => self.lose_disk(host),
            _ => {}
        }
    }

    fn remembers_open_write(&self, host: Host) -> bool {
        let reference = &self.object.reference;
        let mut open = reference.entries.iter().filter(|entry| entry.tracking.is_open);
        open.any(|entry| reference.versions[entry.attempts[0]].host == host)
    }

    /// Restarts a host as after a power loss, which erases its memory of IDs.
    pub(super) fn restart(&mut self, host: Host) {
        self.cover("restart");
        let region = &mut self.world.regions[host.0];
        region.nodes[host.1].stop(self.world.now);
        region.start(&[host.1], self.world.now);
        self.world.restart_workers(host.0, host.1);
        let reference = &mut self.object.reference;
        for entry in &mut reference.entries {
            entry.tracking.is_remembered &= reference.versions[entry.attempts[0]].host != host;
        }
    }

    /// Replaces a disk or its host, once the others have its writes.
    fn lose_disk(&mut self, (region, host): Host) {
        if !self.world.regions[region].is_whole() {
            return;
        }
        let now = self.world.now;
        self.world.regions[region].repair(now);
        if self.one_in(2) {
            self.cover("disk replaced");
            self.world.regions[region].lose_disk(host, true, now);
        } else {
            self.cover("host replaced");
            self.world.regions[region].replace(host, now);
        }
        self.world.restart_workers(region, host);
    }

    /// Ends the split, and checks the object. Then the coordinator of each first attempt that has a
    /// duplicate makes one more change, and the object is checked again.
    pub(super) fn heal(&mut self) {
        self.cover_history();
        self.world.cut(0, 1, Duration::ZERO);
        for (region, host) in self.hosts() {
            self.world.regions[region].nodes[host].side = false;
        }
        self.converge();
        let duplicates = self.object.reference.meet();
        self.audit();
        let mut asked = Vec::new();
        for (index, was_listed) in duplicates {
            let reference = &self.object.reference;
            let host = reference.versions[reference.entries[index].attempts[0]].host;
            if !asked.contains(&host) {
                asked.push(host);
                self.change_at(host);
            }
            let is_found = self.object.reference.look_up(index, self.world.now);
            self.cover(match (was_listed, is_found) {
                (true, _) => "duplicate still listed",
                (false, true) => "duplicate found by its ID",
                (false, false) => "duplicate beyond the bounds",
            });
        }
        if !asked.is_empty() {
            self.converge();
        }
        self.audit();
        self.note_limits();
        self.object.reference.rested = self.object.reference.versions.len();
    }

    /// Makes a change, which `host` coordinates if it is an owner.
    fn change_at(&mut self, host: Host) {
        let is_owner = self.world.regions[host.0].owners(&self.object.key).contains(&host.1);
        let slot = self.any_slot(0);
        let coordinator = is_owner.then_some(host.1);
        let intent = Intent { coordinator, ..self.intent(Effect::Add(slot)) };
        if self.send(host, &intent) != Response::Acknowledged {
            self.note_unexplained("a change has failed after the heal");
        }
    }

    /// Runs the background work until all replicas are equal.
    fn converge(&mut self) {
        let mut at_rest = Ok(());
        for _ in 0..PASSES_MAX {
            let now = self.world.now;
            self.world.regions.iter_mut().for_each(|region| region.repair(now));
            at_rest = self.world.check_at_rest(Duration::MAX);
            if at_rest.is_ok() {
                return;
            }
            self.world.finish_work();
            self.world.forget_comparisons();
        }
        self.note_unexplained(&format!("{at_rest:?}"));
    }

    fn audit(&mut self) {
        self.wait(Duration::ZERO);
        let record = self.world.regions[0].replicas(&self.object.key).swap_remove(0);
        let known = self.observe(&record).known;
        if let Some(lost) = self.object.reference.fresh().iter().find(|it| !known.has(it)) {
            let what = format!("no replica has version {}", lost.index);
            self.note(Anomaly { bug: None, is_loss: true }, &what);
        }
    }

    /// Reports the duplicates that stay beyond their bounds.
    fn note_limits(&mut self) {
        let now = self.world.now;
        let record = self.world.regions[0].replicas(&self.object.key).swap_remove(0);
        let sight = self.object.sight(&record, now);
        for difference in self.object.reference.compare(&sight, now) {
            let bug = self.object.reference.anomaly(&difference, &sight.known).bug;
            if let Some(bug) = bug.filter(|_| difference.is_allowed) {
                self.object.is_spoiled = true;
                let details = || self.object.describe(&format!("{difference:?}"), now);
                self.report.beyond_bounds.entry(bug).or_insert_with(details);
            }
        }
    }

    /// Counts the situations that the round has reached.
    fn cover_history(&mut self) {
        let reference = &self.object.reference;
        let mut reached = Vec::new();
        for entry in reference.entries.iter().filter(|it| it.tracking.is_open) {
            let [first, retry, ..] = entry.attempts[..] else { continue };
            let [first, retry] = [first, retry].map(|index| &reference.versions[index]);
            let is_near = first.host.0 == retry.host.0;
            reached.push(if is_near {
                "duplicate in one region"
            } else {
                "duplicate in another region"
            });
            if reference.removals().any(|(_, it)| it.known.has(first) != it.known.has(retry)) {
                reached.push("removal saw one of two attempts");
            }
        }
        for version in reference.fresh() {
            let begins_life = version.lease.as_ref().is_some_and(|lease| lease.begins_life);
            reached
                .extend((begins_life && version.index > 0).then_some("life begun after an expiry"));
            let is_swept = version.settled > self.settled;
            reached.extend(is_swept.then_some("settled time of the sweeps"));
            let is_late = reference.is_late(version);
            reached.extend(is_late.then_some("change after an expiry that its host has missed"));
        }
        let mut nodes = self.world.regions.iter().flat_map(|region| &region.nodes);
        reached.extend(nodes.any(|node| !node.disk.hints.is_empty()).then_some("hint delivered"));
        reached.into_iter().for_each(|what| self.cover(what));
    }

    /// Gives the sweeps time to settle the writes so far.
    fn sweep(&mut self) {
        for _ in 0..SWEEP_STEPS {
            self.wait(PACE.interval / 2);
            let now = self.world.now;
            self.world.regions.iter_mut().for_each(|region| region.repair(now));
            self.world.finish_work();
        }
    }

    /// The time between two rounds. After days, old epochs are retired and the dead are removed.
    pub(super) fn rest(&mut self) {
        // All replicas are equal, so this is the latest settled time that is right. Half of the runs
        // use it, and so forget as early as they may.
        let at_rest = WallMs(self.world.now.0 - SKEW.as_millis() as u64);
        let pause = self.any_of(&[Duration::ZERO, GRACE / 1_000, GRACE / 24, 2 * GRACE]);
        self.wait(pause);
        if self.config.seed % 4 < 2 {
            self.settled = at_rest.plus(pause);
        } else if self.one_in(2) {
            self.sweep();
        }
        if pause > GRACE {
            self.world.reap_everywhere();
            self.converge();
        }
    }
}
