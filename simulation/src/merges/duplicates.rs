//! The bounds within which the attempts of one write must be recognized as *duplicates*.
//!
//! A retry stays listed until it is settled. A first attempt stays listed while no other host has it,
//! and for some further changes. After that, only a coordinator that remembers its ID finds the pair.

use std::collections::BTreeMap;
use std::time::Duration;

use dynamo_core::limits::{
    CRDT_IN_FLIGHT_MAX, CRDT_RECEIPTS_LASTING_MAX, PUT_ID_MEMORY_S, SHARE_INCREMENTS_MAX,
};
use dynamo_core::time::WallMs;

use super::Host;
use super::objects::Kind;
use super::reference::{Entry, Reference, Sight, Version};
use crate::regions::node::SKEW;

/// What has become of the first attempt of a write.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tracking {
    /// True while its client may send it again, or has done so in this round.
    pub(super) is_open: bool,
    /// True while its coordinator is an owner, and has not restarted.
    pub(super) is_remembered: bool,
    /// True if the object has changed since another host got it.
    pub(super) is_confirmed: bool,
    /// Set when all replicas have all attempts.
    meeting: Option<Meeting>,
}

#[derive(Debug, Clone, Copy)]
struct Meeting {
    /// The number of versions at that time.
    versions: usize,
    was_listed: bool,
    had_receipt: bool,
    /// True after a change at a coordinator that remembered the first attempt.
    is_looked_up: bool,
}

impl Tracking {
    pub(super) fn new(is_open: bool, is_remembered: bool) -> Self {
        Self { is_open, is_remembered, ..Self::default() }
    }
}

impl Reference {
    /// The further changes for which the first attempt of `entry` stays listed.
    fn changes_max(&self, entry: &Entry) -> usize {
        match self.kind {
            _ if !entry.tracking.is_confirmed => CRDT_IN_FLIGHT_MAX,
            Kind::Set => CRDT_RECEIPTS_LASTING_MAX,
            Kind::Counter | Kind::Cart => SHARE_INCREMENTS_MAX,
        }
    }

    /// True if it is listed for the count. Only the changes that follow it take its place.
    fn is_listed(&self, entry: &Entry) -> bool {
        let first = &self.versions[entry.attempts[0]];
        let mut later = self.versions[first.index + 1..].iter().filter(|it| it.known.has(first));
        later.nth(self.changes_max(entry) - 1).is_none()
    }

    /// True if it is listed for removals. Here the concurrent changes that have met it count too.
    fn has_receipt(&self, entry: &Entry) -> bool {
        let first = &self.versions[entry.attempts[0]];
        let holders = self.versions[first.index..].iter().filter(|it| it.known.has(first));
        let last: BTreeMap<Host, &Version> = holders.map(|it| (it.host, it)).collect();
        last.values().all(|holder| {
            let is_further = |it: &&Version| holder.known.has(it) && !first.known.has(it);
            self.versions.iter().filter(is_further).count() < self.changes_max(entry)
        })
    }

    /// True if a record with all attempts of `entry` must count them once.
    pub(super) fn must_pair(&self, entry: &Entry) -> bool {
        entry.attempts.len() > 1
            && entry.tracking.meeting.map_or_else(
                || self.is_listed(entry),
                |meeting| meeting.was_listed || meeting.is_looked_up,
            )
    }

    /// True if `removal`, which has seen an attempt of `entry`, must take the others too.
    pub(super) fn must_take_all(&self, entry: &Entry, removal: &Version, seen: &Sight) -> bool {
        let first = &self.versions[entry.attempts[0]];
        let needs_listing = self.kind == Kind::Set && !seen.known.has(first);
        let Some(meeting) = entry.tracking.meeting else { return self.has_receipt(entry) };
        let is_found = meeting.is_looked_up && !needs_listing;
        if removal.index < meeting.versions {
            return meeting.had_receipt || is_found;
        }
        let settled = self.settled(self.versions.len());
        let is_unsettled = |it: &Version| it.at > settled;
        (meeting.had_receipt || is_found)
            && !needs_listing
            && self.attempts(entry).all(is_unsettled)
    }

    /// The latest settled time in the first `count` versions.
    pub(super) fn settled(&self, count: usize) -> WallMs {
        let times = self.versions[..count].iter().map(|version| version.settled);
        times.max().unwrap_or_default()
    }

    /// Notes that all replicas have all versions. Returns the indexes of the entries with duplicates,
    /// and whether each was still listed.
    pub(super) fn meet(&mut self) -> Vec<(usize, bool)> {
        let is_due = |(_, entry): &(usize, &Entry)| entry.tracking.is_open;
        let open = self.entries.iter().enumerate().filter(is_due);
        let mut open: Vec<_> = open.map(|(index, entry)| (index, self.is_listed(entry))).collect();
        for (index, was_listed) in open.iter().copied() {
            let had_receipt = self.has_receipt(&self.entries[index]);
            let tracking = &mut self.entries[index].tracking;
            let versions = self.versions.len();
            tracking.meeting =
                Some(Meeting { versions, was_listed, had_receipt, is_looked_up: false });
            tracking.is_open = false;
        }
        open.retain(|(index, _)| self.entries[*index].attempts.len() > 1);
        open
    }

    /// Notes that the coordinator of the first attempt of an entry has made another change. Returns
    /// true if it had to remember that attempt.
    pub(super) fn look_up(&mut self, index: usize, now: WallMs) -> bool {
        let Entry { attempts, tracking, .. } = &mut self.entries[index];
        let age = now.plus(SKEW).since(self.versions[attempts[0]].at);
        let is_found = tracking.is_remembered && age < Duration::from_secs(PUT_ID_MEMORY_S - 1);
        tracking.meeting.iter_mut().for_each(|meeting| meeting.is_looked_up = is_found);
        is_found
    }
}
