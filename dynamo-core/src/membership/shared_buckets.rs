//! Replication of bucket properties between regions.
//!
//! The properties of each bucket have a version vector, with one entry for each region that has
//! changed them. A region adopts properties that descend from its own. So clock skew and a return
//! from an old snapshot revert nothing. Concurrent properties that differ are a conflict: either
//! choice could drop siblings, expire objects or publish a region-local bucket. Both regions keep
//! theirs until an operator makes them equal.
//!
//! The [`TouchInterval`] causes no conflict. The later one is adopted with the other properties.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::buckets::{DEFAULTS, check_props};
use super::links::{LinkError, is_fact, links};
use super::registers::{BucketEntry, TouchInterval};
use super::view::{Delta, Membership};
use crate::id::ClusterId;
use crate::key::Bucket;
use crate::limits::{BUCKETS_MAX, LINKS_KNOWN_MAX};
use crate::params::{BucketProps, Regions};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// The time of the last change in each region. An entry of 0 says that the bucket got its first
/// properties while that region was linked, so they are meant for its objects too.
pub type Version = BTreeMap<ClusterId, Hlc>;

/// The properties of one bucket, as regions exchange them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shared {
    pub version: Version,
    pub props: Option<BucketProps>,
    pub regions: Regions,
    pub delete_wins: bool,
    #[serde(default, skip_serializing_if = "TouchInterval::is_unset")]
    pub touch_interval: TouchInterval,
}

impl Shared {
    fn of(cluster: ClusterId, entry: &BucketEntry) -> Self {
        let mut version = entry.version.clone();
        if version.is_empty() {
            version.insert(cluster, entry.stamp.at);
        }
        let BucketEntry { props, regions, delete_wins, touch_interval, .. } = *entry;
        Self { version, props, regions, delete_wins, touch_interval }
    }

    /// The touch interval after this cluster has adopted `theirs`.
    fn interval_with(&self, theirs: &Self) -> TouchInterval {
        let is_usable = theirs.touch_interval.at.is_valid();
        let offered = if is_usable { theirs.touch_interval } else { TouchInterval::default() };
        let later = self.touch_interval.max(offered);
        // A reset that was stored before 0.6.0 has no time for the interval.
        if theirs.props.is_none() { later.set_to(0, WallMs(0)) } else { later }
    }

    fn content(&self) -> (Option<BucketProps>, Regions, bool) {
        (self.props, self.regions, self.delete_wins)
    }

    fn descends_from(&self, other: &Self) -> bool {
        let at = |cluster| self.version.get(cluster).copied().unwrap_or_default();
        other.version.iter().all(|(cluster, time)| at(cluster) >= *time)
    }
}

/// The properties of some or all buckets of a region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub from: ClusterId,
    pub default_regions: Regions,
    pub buckets: BTreeMap<String, Shared>,
}

impl Offer {
    /// Equal in two regions if they have nothing to exchange.
    pub fn digest(&self) -> u64 {
        xxh3_64(&serde_json::to_vec(&self.buckets).expect("properties are always JSON"))
    }
}

/// The result of an offer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// Buckets whose properties have changed.
    pub adopted: Vec<String>,
    /// Buckets that keep other properties.
    pub conflicts: Vec<String>,
}

pub(super) fn is_valid(version: &Version) -> bool {
    version.len() <= LINKS_KNOWN_MAX + 1 && version.values().all(|at| at.is_valid())
}

/// The version of a change of the register `name` in this region, at the time `at`.
pub(super) fn next_version(view: &Membership, name: &str, at: Hlc) -> Version {
    let known = view.registers().buckets.get(name);
    let mut version = known.map(|entry| entry.version.clone()).unwrap_or_else(|| {
        let all = links(view.registers()).into_iter();
        all.filter(|link| !link.forgotten).map(|link| (link.cluster, Hlc(0))).collect()
    });
    // An empty version stands for the stamp.
    if let Some(cluster) = view.cluster().filter(|_| !version.is_empty()) {
        let own = version.entry(cluster).or_default();
        *own = at.max(Hlc::after(*own, WallMs(0)));
    }
    version
}

/// The version of the register `name` after a change that other regions do not get.
pub(super) fn same_version(view: &Membership, name: &str) -> Option<Version> {
    Some(Shared::of(view.cluster()?, view.registers().buckets.get(name)?).version)
}

/// All properties of this cluster; `None` before the founding.
pub fn offer(view: &Membership) -> Option<Offer> {
    let (from, registers) = (view.cluster()?, view.registers());
    let all = registers.buckets.iter().filter(|(name, _)| *name == DEFAULTS || !is_fact(name));
    let buckets = all.map(|(name, entry)| (name.clone(), Shared::of(from, entry))).collect();
    Some(Offer { from, default_regions: registers.default_regions(), buckets })
}

/// Merges the properties of another region. `in_use` are the buckets that have objects here, or
/// `None` if that is unknown.
///
/// Fails unless this cluster is linked with that region.
pub fn adopt(
    view: &Membership,
    offer: &Offer,
    in_use: Option<&BTreeSet<String>>,
) -> Result<(Delta, Adoption), LinkError> {
    let (fold, registers) = (view.fold().ok_or(LinkError::NotFounded)?, view.registers());
    let link = links(registers).into_iter().find(|l| l.cluster == offer.from && !l.forgotten);
    let is_new_link = link.ok_or(LinkError::Unknown)?.made_finalized;
    let judge = Judge { view, offer, in_use, is_new_link, me: fold.cluster };
    let mut room =
        BUCKETS_MAX.saturating_sub(registers.buckets.keys().filter(|n| !is_fact(n)).count());
    // The least stamp, so that it loses against an operator's change that this agent has not received.
    let empty = BucketEntry::empty(view.stamp(WallMs(0)));
    let (mut delta, mut adoption) = (Delta::default(), Adoption::default());
    for (name, theirs) in &offer.buckets {
        let known = registers.buckets.get(name).map(|entry| Shared::of(fold.cluster, entry));
        let needs_room = usize::from(known.is_none() && name != DEFAULTS);
        let mine = known.unwrap_or_default();
        let mut version = mine.version.clone();
        for (cluster, at) in &theirs.version {
            version.entry(*cluster).and_modify(|own| *own = *at.max(own)).or_insert(*at);
        }
        let is_equal = mine.content() == theirs.content();
        let is_older = mine.descends_from(theirs) && !theirs.descends_from(&mine);
        let touch_interval = mine.interval_with(theirs);
        let is_unchanged = is_equal && touch_interval == mine.touch_interval;
        if is_older || (is_unchanged && version == mine.version) {
            continue;
        }
        let fits = needs_room <= room && is_valid(&version) && judge.is_valid(name, theirs);
        if fits && (is_equal || judge.may_replace(name, &mine, theirs)) {
            room -= needs_room;
            adoption.adopted.extend((!is_unchanged).then(|| name.clone()));
            let Shared { props, regions, delete_wins, .. } = *theirs;
            let entry = BucketEntry {
                props,
                regions,
                delete_wins,
                touch_interval,
                feed: registers.buckets.get(name).and_then(|entry| entry.feed),
                version,
                ..empty.clone()
            };
            delta.buckets.insert(name.clone(), entry);
        } else if !is_equal && (theirs.regions.is_all() || registers.regions(name).is_all()) {
            adoption.conflicts.push(name.clone());
        }
    }
    Ok((delta, adoption))
}

struct Judge<'a> {
    view: &'a Membership,
    offer: &'a Offer,
    in_use: Option<&'a BTreeSet<String>>,
    is_new_link: bool,
    me: ClusterId,
}

impl Judge<'_> {
    fn is_valid(&self, name: &str, theirs: &Shared) -> bool {
        let is_well_formed = match name {
            DEFAULTS => theirs.props.is_none(),
            _ => {
                name.parse::<Bucket>().is_ok()
                    && (theirs.props.is_some() || theirs.regions.is_all())
            }
        };
        is_well_formed && check_props(self.view, theirs.props, theirs.delete_wins).is_ok()
    }

    /// True if the register `name` is known to apply to no object here.
    fn is_unused(&self, name: &str) -> bool {
        let buckets = &self.view.registers().buckets;
        let has_props = |name: &String| buckets.get(name).is_some_and(|of| of.props.is_some());
        self.in_use.is_some_and(|in_use| match name {
            DEFAULTS => in_use.iter().all(has_props),
            _ => !in_use.contains(name),
        })
    }

    fn may_replace(&self, name: &str, mine: &Shared, theirs: &Shared) -> bool {
        let follows_defaults = mine.props.is_none();
        let is_local = !self.view.registers().default_regions().is_all();
        if follows_defaults && is_local && theirs.regions.is_all() {
            // Objects that are region-local by default are published only from this region.
            let is_safe = match name {
                DEFAULTS => theirs.descends_from(mine),
                _ => !self.offer.default_regions.is_all(),
            };
            if !is_safe || !self.is_unused(name) {
                return false;
            }
        }
        if !mine.regions.is_all() && theirs.regions.is_all() && !self.is_unused(name) {
            // So are the objects of a region-local bucket.
            return false;
        }
        let is_successor = match mine.version.is_empty() {
            true => theirs.version.contains_key(&self.me),
            false => theirs.descends_from(mine) && !mine.descends_from(theirs),
        };
        // A link from before the upgrade was made on the promise that properties are not copied.
        is_successor || (follows_defaults && self.is_new_link && self.is_unused(name))
    }
}
