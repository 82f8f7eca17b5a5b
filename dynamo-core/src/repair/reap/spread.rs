//! The time by which a delete had spread to all hosts. The grace period counts from it.
//!
//! Invariant: a snapshot that lacks a reaped tombstone was last used before the `spread_by` of that
//! round, which was then a whole grace period ago. A round tells that time to every node before it
//! removes anything, and a new store [inherits](inherited) it. So such a snapshot waits for a peer that
//! has a `spread_by`, and any of those detects it ([`super::age`]). Snapshots from within one grace period
//! never detect each other.
//!
//! The settled time is not stored, so each store keeps samples of it in a [`SpreadLog`].
//!
//! The wait has a limit, because the settled time can stand still while rounds succeed, as when one
//! worker is down. After a whole grace period of that, a tombstone counts as spread once it is a grace
//! period old. An outage that stops the rounds as well does not count toward the limit.
//!
//! The invariant does not cover what is reaped beyond that limit, or was before 0.10.0. There, a snapshot is
//! detected because it has missed a round, which needs all peers. A [stray copy](crate::replica::stray) is handed
//! over long before a sweep ends, so a snapshot that has one is older than the `spread_by` of its tombstone.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::age::SetBack;
use super::pauses::Pause;
use crate::limits::{SPREAD_SAMPLES_MAX, SPREAD_SAMPLES_PER_GRACE};
use crate::repair::messages::reap::HorizonResponse;
use crate::repair::settling::Scope;
use crate::time::WallMs;

/// A settled time that a worker has read while rounds of its scope were possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub scope: Scope,
    pub settled: WallMs,
    /// A time after it was read.
    pub at: WallMs,
}

/// The dead records that a round may remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutoff {
    /// They were deleted or expired before this time.
    pub died_before: WallMs,
    /// The time by which all hosts had them; `None` if no sample is old enough.
    pub spread_by: Option<WallMs>,
}

/// The samples of one store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SpreadLog(BTreeMap<Scope, Samples>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Samples {
    /// Both times ascend. At most one sample is older than the grace period.
    list: Vec<Sample>,
    /// The time of the last observation.
    observed: WallMs,
    /// The observations in a row whose settled time was older than the grace period.
    late: u32,
}

/// What had died before `until` was at all hosts by `at`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Sample {
    at: WallMs,
    until: WallMs,
}

/// The pause between two observations.
pub fn sample_interval(grace: Duration) -> Duration {
    grace / SPREAD_SAMPLES_PER_GRACE
}

fn grace_before(now: WallMs, grace: Duration) -> WallMs {
    WallMs(now.0.saturating_sub(u64::try_from(grace.as_millis()).unwrap_or(u64::MAX)))
}

impl SpreadLog {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if it is time for an observation of `scope`.
    pub fn is_due(&self, scope: Scope, now: WallMs, grace: Duration) -> bool {
        self.0.get(&scope).is_none_or(|samples| {
            samples.observed > now || now.since(samples.observed) >= sample_interval(grace)
        })
    }

    /// Takes an observation, if one is due.
    pub fn note(&mut self, Observation { scope, settled, at }: Observation, grace: Duration) {
        if !self.is_due(scope, at, grace) {
            return;
        }
        let samples = self.0.entry(scope).or_default();
        let old = grace_before(at, grace);
        samples.observed = at;
        samples.late = if settled < old { samples.late.saturating_add(1) } else { 0 };
        let until = if samples.late > SPREAD_SAMPLES_PER_GRACE { old } else { settled.min(at) };
        // Samples from the future are left from a clock that was set back.
        samples.list.retain(|sample| sample.at < at);
        if until > samples.list.last().map_or(WallMs(0), |last| last.until) {
            samples.list.push(Sample { at, until });
        }
        let outdated = samples.list.partition_point(|sample| sample.at <= old).saturating_sub(1);
        samples.list.drain(..outdated);
        if samples.list.len() > SPREAD_SAMPLES_MAX {
            samples.list.remove(1);
        }
    }

    /// What a round of `scope` may remove at `now`.
    pub fn cutoff(&self, scope: Scope, now: WallMs, grace: Duration) -> Cutoff {
        let old = grace_before(now, grace);
        let samples = self.0.get(&scope).map_or(&[][..], |samples| &samples.list);
        let sample = samples.iter().rfind(|sample| sample.at <= old);
        Cutoff {
            died_before: sample.map_or(WallMs(0), |sample| sample.until),
            spread_by: sample.map(|sample| sample.at),
        }
    }
}

/// The `spread_by` to store when a round has `told` one. A stored time in the future comes from a wrong
/// clock, and would hide all others.
pub fn raised(stored: Option<WallMs>, told: WallMs, now: WallMs) -> WallMs {
    stored.filter(|stored| *stored <= now).unwrap_or_default().max(told)
}

/// The `spread_by` that a store without one takes from the `responses` of its `peers`. `None` if it must
/// ask again, because only other new stores and possible snapshots have responded.
///
/// It takes a time in the future only if there is no other.
pub fn inherited(responses: &[HorizonResponse], peers: usize, now: WallMs) -> Option<WallMs> {
    let readable = responses.iter().filter(|peer| !peer.is_damaged);
    let has_source = readable.clone().any(|peer| peer.spread_by.is_some() && !peer.is_unverified);
    let is_everyone = readable.clone().count() == peers;
    let latest =
        readable.filter_map(|peer| peer.spread_by).max_by_key(|time| (*time <= now, *time));
    (has_source || is_everyone).then(|| latest.unwrap_or_default())
}

/// The last-use time that a new store takes over with its `spread_by`, if all of its sources may be
/// snapshots. It then has their values, and must pass the same [check](super::age).
pub fn inherited_last_use(responses: &[HorizonResponse]) -> Option<WallMs> {
    of_all_sources(responses, |peer| peer.unchecked_since)?.into_iter().min()
}

/// The latest time in the future that a peer reports, because the cluster's time was set back. A new store counts
/// as in use until then, as its peers do. Otherwise it would seem to have missed that time once it has passed.
///
/// A lead that is too short for a [`SetBack`] is ignored, because it would hide the age of a snapshot.
pub fn inherited_future_use(responses: &[HorizonResponse], now: WallMs) -> Option<WallMs> {
    let times = responses
        .iter()
        .flat_map(|peer| [peer.in_use, peer.horizon, peer.spread_by, peer.reaped_at]);
    times.flatten().max().filter(|time| SetBack::is_due(*time, None, now))
}

/// The [pause](super::pauses) that a new store takes over, if all of its sources have one.
pub fn inherited_pause(responses: &[HorizonResponse]) -> Option<Pause> {
    Pause::covering(of_all_sources(responses, |peer| peer.paused)?)
}

fn of_all_sources<T>(
    responses: &[HorizonResponse],
    field: impl Fn(&HorizonResponse) -> Option<T>,
) -> Option<Vec<T>> {
    let sources = responses.iter().filter(|peer| peer.spread_by.is_some() && !peer.is_unverified);
    sources.map(field).collect()
}
