//! What a record must show, given the versions that it knows.
//!
//! A write adds *entries*. An entry counts once, however many attempts it has, until a removal has
//! seen any of them. Of a record or a context, the reference uses only the vector clock and the
//! value that a client gets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use dynamo_core::id::PutId;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;

use super::Host;
use super::duplicates::Tracking;
use super::leases::Lease;
use super::objects::{BASE_LANE, Kind, Shown, Slot};

/// The last runs of unknown versions that a history prints for each version.
const RUNS_SHOWN: usize = 12;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Effect {
    /// Stores a plain value.
    Put(Shown),
    Add(Slot),
    /// Replaces the counter with this name by a base.
    Assign(String, u64),
    /// Removes a member or a field.
    Remove(String),
    Delete,
    Touch,
}

impl Effect {
    /// True if it removes what it has seen of `slot`.
    fn takes(&self, slot: &Slot) -> bool {
        match self {
            Self::Assign(name, _) | Self::Remove(name) => *name == slot.name,
            Self::Delete => true,
            Self::Put(_) | Self::Add(_) | Self::Touch => false,
        }
    }

    pub(super) fn removes(&self) -> bool {
        matches!(self, Self::Assign(..) | Self::Remove(_) | Self::Delete)
    }
}

/// The versions that a record has seen.
#[derive(Debug, Clone, Default)]
pub(super) struct Knowledge {
    /// So many were at all replicas, and the clock may have dropped them since.
    rested: usize,
    clock: Dvv,
}

impl Knowledge {
    pub(super) fn has(&self, version: &Version) -> bool {
        version.index < self.rested || self.clock.covers(&version.dot)
    }
}

/// What a record knows, and what it shows.
#[derive(Debug, Clone, Default)]
pub(super) struct Sight {
    pub(super) known: Knowledge,
    pub(super) shown: Shown,
    pub(super) is_live: bool,
    pub(super) is_plain: bool,
    pub(super) expires_at: Option<WallMs>,
}

/// An attempt that a coordinator has applied.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) index: usize,
    pub(super) write: PutId,
    pub(super) effect: Effect,
    pub(super) dot: Dot,
    pub(super) at: WallMs,
    pub(super) host: Host,
    pub(super) settled: WallMs,
    /// What its coordinator knew, itself included.
    pub(super) known: Knowledge,
    /// For a removal: the read of its context, or else what it has found.
    pub(super) seen: Option<Sight>,
    pub(super) has_context: bool,
    pub(super) lease: Option<Lease>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) slot: Slot,
    /// 1, unless it is the base of a counter.
    amount: u64,
    /// The indexes of its versions.
    pub(super) attempts: Vec<usize>,
    pub(super) tracking: Tracking,
}

/// The counts that a slot may show.
#[derive(Debug, Clone, Copy, Default)]
struct Due {
    least: u64,
    most: u64,
    /// The most that a store without bounds would show.
    exact: u64,
}

/// A slot that does not show what is due.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) slot: Slot,
    pub(super) shown: u64,
    /// The nearest count that is right.
    pub(super) due: u64,
    /// True if a bound allows it, or the attempts of a write have yet to meet.
    pub(super) is_allowed: bool,
}

#[derive(Debug)]
pub(super) struct Reference {
    pub(super) kind: Kind,
    pub(super) expires: bool,
    pub(super) is_lww: bool,
    pub(super) versions: Vec<Version>,
    pub(super) entries: Vec<Entry>,
    /// The indexes of the versions that remove something.
    removals: Vec<usize>,
    /// The number of versions that were at all replicas when this round began.
    pub(super) rested: usize,
}

impl Reference {
    pub(super) fn new(kind: Kind, expires: bool, is_lww: bool) -> Self {
        let (versions, entries, removals) = Default::default();
        Self { kind, expires, is_lww, versions, entries, removals, rested: 0 }
    }

    pub(super) fn knowledge(&self, record: &Record) -> Knowledge {
        Knowledge { rested: self.rested, clock: record.clock().clone() }
    }

    /// The versions of this round.
    pub(super) fn fresh(&self) -> &[Version] {
        &self.versions[self.rested..]
    }

    /// Adds a version. `tracking` is for its entries, if it is the first attempt.
    pub(super) fn record(&mut self, version: Version, tracking: Tracking) {
        let added = match &version.effect {
            Effect::Put(shown) => shown.clone(),
            Effect::Add(slot) => [(slot.clone(), 1)].into(),
            Effect::Assign(name, base) => {
                [(Slot { name: name.clone(), lane: BASE_LANE }, *base)].into()
            }
            Effect::Remove(_) | Effect::Delete | Effect::Touch => Shown::new(),
        };
        let is_same = |entry: &&mut Entry| self.versions[entry.attempts[0]].write == version.write;
        if let Some(entry) = self.entries.iter_mut().find(is_same) {
            entry.attempts.push(version.index);
        } else {
            let attempts = || vec![version.index];
            let entry = |(slot, amount)| Entry { slot, amount, attempts: attempts(), tracking };
            self.entries.extend(added.into_iter().map(entry));
        }
        self.removals.extend(version.effect.removes().then_some(version.index));
        self.versions.push(version);
    }

    pub(super) fn attempts<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Version> {
        entry.attempts.iter().map(|index| &self.versions[*index])
    }

    pub(super) fn removals(&self) -> impl Iterator<Item = (&Version, &Sight)> {
        let versions = self.removals.iter().map(|index| &self.versions[*index]);
        versions.filter_map(|removal| Some((removal, removal.seen.as_ref()?)))
    }

    /// The removals in `known` that may take `entry`. They must take it if they were also shown it.
    pub(super) fn removals_of<'a>(
        &'a self,
        entry: &'a Entry,
        known: &'a Knowledge,
    ) -> impl Iterator<Item = (&'a Version, &'a Sight)> {
        self.removals().filter(move |(removal, seen)| {
            // Expired content may have been renewed elsewhere, and a 404 has not shown it.
            let spares_all = self.expires && removal.has_context && !seen.is_live;
            self.attempts(entry).any(|attempt| seen.known.has(attempt))
                && removal.effect.takes(&entry.slot)
                && known.has(removal)
                && !spares_all
        })
    }

    fn is_base(&self, slot: &Slot) -> bool {
        !self.expires && slot.lane == BASE_LANE
    }

    fn due(&self, entry: &Entry, known: &Knowledge) -> Due {
        let attempts: Vec<&Version> = self.attempts(entry).filter(|it| known.has(it)).collect();
        if attempts.is_empty() {
            return Due::default();
        }
        let mut removals: Vec<_> = self.removals_of(entry, known).collect();
        let least = u64::from(removals.is_empty());
        removals.retain(|(removal, seen)| {
            // Its client was not shown an entry that an earlier removal had taken, which may be under way.
            let mut earlier = self.removals_of(entry, &seen.known);
            seen.shown.contains_key(&entry.slot)
                && (removal.index < self.rested || earlier.all(|(it, _)| known.has(it)))
        });
        let is_left = |attempt: &&&Version| !removals.iter().any(|it| it.1.known.has(attempt));
        let mut most = attempts.iter().filter(is_left).count() as u64;
        if attempts.len() == entry.attempts.len() && self.must_pair(entry) {
            let is_taken = removals.iter().any(|(it, seen)| self.must_take_all(entry, it, seen));
            most = most.min(u64::from(!is_taken));
        }
        Due { least, most, exact: u64::from(removals.is_empty()) }
    }

    /// The bases that a counter may have. Of concurrent assignments any may win, and an increment that
    /// follows both keeps only the winner.
    fn bases(&self, slot: &Slot, known: &Knowledge) -> BTreeSet<u64> {
        let entries = self.entries.iter().filter(|entry| entry.slot == *slot);
        let all = entries.map(|entry| (entry, &self.versions[entry.attempts[0]]));
        let all: Vec<_> = all.filter(|(_, version)| known.has(version)).collect();
        let mut bases = BTreeSet::new();
        let mut is_one_sure = false;
        for (entry, own) in &all {
            let mut unseen = all.iter().map(|(_, it)| it).filter(|other| !own.known.has(other));
            let is_replaced = unseen.clone().any(|other| other.known.has(own));
            let removals: Vec<_> = self.removals_of(entry, known).collect();
            if !is_replaced && !removals.iter().any(|(_, seen)| seen.shown.contains_key(slot)) {
                bases.insert(entry.amount);
                is_one_sure |= removals.is_empty() && unseen.next().is_none();
            }
        }
        bases.extend((!is_one_sure).then_some(0));
        bases
    }

    /// The slots in which `sight` is wrong at `now`.
    pub(super) fn compare(&self, sight: &Sight, now: WallMs) -> Vec<Difference> {
        let mut all: BTreeMap<&Slot, Due> =
            sight.shown.keys().map(|slot| (slot, Due::default())).collect();
        for entry in &self.entries {
            let due = self.due(entry, &sight.known);
            let sum = all.entry(&entry.slot).or_default();
            sum.least += due.least;
            sum.most += due.most;
            sum.exact += due.exact;
        }
        let leases = self.expires.then(|| self.leases(&sight.known, now));
        let of_slot = |(slot, mut due): (&Slot, Due)| {
            let shown = sight.shown.get(slot).copied().unwrap_or(0);
            if self.is_base(slot) {
                let bases = self.bases(slot, &sight.known);
                let base = bases.get(&shown).or(bases.last()).copied().unwrap_or(0);
                due = Due { least: base, most: base, exact: base };
            }
            if self.kind == Kind::Set {
                due.least = due.least.min(1);
            }
            if let Some(leases) = &leases {
                due.least *= u64::from(leases.promises(slot));
                due.most *= u64::from(leases.allows(slot));
            }
            let is_allowed = (due.least..=due.most).contains(&shown);
            let most = if is_allowed { due.exact } else { due.most };
            let due = shown.min(most).max(due.least);
            (due != shown).then(|| Difference { slot: slot.clone(), shown, due, is_allowed })
        };
        all.into_iter().filter_map(of_slot).collect()
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lacks = |known: &Knowledge, end: usize| {
            let unknown = self.versions[..end].iter().filter(|version| !known.has(version));
            let indexes: Vec<usize> = unknown.map(|version| version.index).collect();
            let runs = indexes.chunk_by(|one, next| one + 1 == *next);
            let runs: Vec<_> = runs.map(|run| run[0]..=run[run.len() - 1]).collect();
            runs[runs.len().saturating_sub(RUNS_SHOWN)..].to_vec()
        };
        for Version { index, write, effect, at, host, settled, known, seen, lease, .. } in
            &self.versions
        {
            write!(out, "{index}: write {} at {host:?}, {}, {effect:?}", write.0, at.0)?;
            write!(out, ", settled {}", settled.0)?;
            write!(out, ", lacks {:?}", lacks(known, *index))?;
            if let Some(seen) = seen {
                write!(out, ", has not seen {:?}", lacks(&seen.known, *index))?;
            }
            lease.iter().try_for_each(|lease| write!(out, ", {lease}"))?;
            writeln!(out)?;
        }
        Ok(())
    }
}
