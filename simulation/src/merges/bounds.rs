//! Histories that reach a bound of version 8, or exceed it.

use std::time::Duration;

use dynamo_core::limits::{
    CRDT_IN_FLIGHT_MAX, CRDT_PAST_LIVES_MAX, CRDT_RECEIPTS_LASTING_MAX, CRDT_RETRIES_MAX,
    PUT_ID_MEMORY_S,
};

use super::clients::Intent;
use super::faults::Split;
use super::objects::{Kind, Object, RETRY_LANE, Slot, Use};
use super::reference::Effect;
use super::stories::TTL;
use super::{MergeConfig, MergeReport, Run};

/// A limit to what version 8 remembers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// The unsettled retries that an object lists.
    ListedRetries,
    /// The first attempts that it lists while no other host has them.
    UnconfirmedAttempts,
    /// The time for which a coordinator remembers the ID of a first attempt.
    IdMemory,
    /// The changes for which a set lists a first attempt, if a removal has seen only the retry.
    ListedMembers,
    /// The expired lives with unsettled removals that an object keeps.
    ExpiredLives,
    /// In a last-write-wins bucket, a delete without a context must find some version.
    DeleteOfNothing,
}

/// Runs a history just within `bound`, or beyond it.
#[must_use]
pub fn run(bound: Bound, is_beyond: bool) -> MergeReport {
    let mut run = Run::new(MergeConfig { seed: 0, mutant: None }, 2);
    let (kind, usage) = match bound {
        Bound::ListedMembers | Bound::DeleteOfNothing => (Kind::Set, Use::Busy),
        Bound::ExpiredLives => (Kind::Set, Use::Expiring),
        _ => (Kind::Counter, Use::Busy),
    };
    run.object = Object::new(0, kind, usage, bound == Bound::DeleteOfNothing);
    let near = |bound: usize| if is_beyond { bound + 20 } else { bound - 1 };
    match bound {
        Bound::ListedRetries => {
            run.split(Split::Link);
            (0..near(CRDT_RETRIES_MAX)).for_each(|_| drop(run.add_twice()));
            run.add_on_both_sides(20);
        }
        Bound::UnconfirmedAttempts => {
            run.split(Split::LoneHost);
            run.world.cut(0, 1, TTL);
            run.add_twice();
            run.add_on_both_sides(near(CRDT_IN_FLIGHT_MAX));
            run.restart(run.sides[0][0]);
        }
        Bound::IdMemory => {
            run.split(Split::Link);
            run.add_twice();
            run.add_on_both_sides(20);
            run.wait(Duration::from_secs(near(PUT_ID_MEMORY_S as usize - 10) as u64));
        }
        Bound::ListedMembers => {
            run.split(Split::Link);
            let member = run.add_twice();
            run.remove_on(1, member);
            run.add_on_both_sides(near(CRDT_RECEIPTS_LASTING_MAX));
        }
        Bound::ExpiredLives => run.remove_from_lives(CRDT_PAST_LIVES_MAX + usize::from(is_beyond)),
        Bound::DeleteOfNothing => run.delete_absent_key(!is_beyond),
    }
    run.heal();
    run.report
}

/// Returns the number of members after an addition without a TTL, at a host that has missed the expiry
/// of the two that it follows.
#[must_use]
pub fn members_after_a_late_change() -> (usize, MergeReport) {
    let mut run = Run::new(MergeConfig { seed: 0, mutant: None }, 2);
    run.object = Object::new(0, Kind::Set, Use::Expiring, false);
    (0..2).for_each(|_| run.add(0, None));
    run.heal();
    run.split(Split::Link);
    run.touch(0, Some(TTL));
    run.wait(2 * TTL);
    run.add(1, None);
    run.heal();
    (run.load_page(0).map_or(0, |page| page.sight.shown.len()), run.report)
}

impl Run {
    /// Sends a write to the same coordinator as all others on its side.
    fn send_to_first(&mut self, side: usize, intent: Intent) {
        let router = self.sides[side][0];
        self.send(router, &Intent { coordinator: self.owner_near(router), ..intent });
    }

    /// Adds on the first side, and retries on the second.
    fn add_twice(&mut self) -> Slot {
        let slot = self.any_slot(RETRY_LANE);
        let first = Intent { is_open: true, ..self.intent(Effect::Add(slot.clone())) };
        self.send_to_first(0, first.clone());
        self.send_to_first(1, Intent { is_retry: true, ..first });
        slot
    }

    fn add_on_both_sides(&mut self, count: usize) {
        for side in (0..count).flat_map(|_| 0..2) {
            let slot = self.any_slot(0);
            let add = self.intent(Effect::Add(slot));
            self.send_to_first(side, add);
        }
    }

    fn remove_on(&mut self, side: usize, member: Slot) {
        let page = self.load_page(side);
        let removal = Intent { page, ..self.intent(Effect::Remove(member.name)) };
        self.send_on(side, &removal);
    }

    /// In each of so many lives, the second region adds a member and removes it. The first gets each
    /// addition, and keeps renewing the object, but its renewals do not arrive.
    fn remove_from_lives(&mut self, lives: usize) {
        self.split(Split::Link);
        for _ in 0..lives {
            let member = self.any_slot(0);
            let add = Intent { ttl: Some(TTL), ..self.intent(Effect::Add(member.clone())) };
            self.send_on(1, &add);
            let (key, now) = (self.object.key.clone(), self.world.now);
            self.world.regions[1].repair(now);
            let record = self.world.regions[1].replicas(&key).swap_remove(0);
            self.world.regions[0].merge_at_quorum((&key, &record), usize::MAX, now);
            self.remove_on(1, member);
            for _ in 0..2 {
                self.touch(0, Some(TTL));
                self.wait(TTL * 3 / 5);
            }
        }
        (0..2).for_each(|_| self.add(1, Some(TTL)));
    }

    fn delete_absent_key(&mut self, finds_tombstone: bool) {
        let delete = self.intent(Effect::Delete);
        if finds_tombstone {
            self.send_on(0, &delete);
            self.heal();
        }
        self.split(Split::Link);
        self.add(0, None);
        self.wait(TTL);
        let delete = self.intent(Effect::Delete);
        self.send_on(1, &delete);
    }
}
