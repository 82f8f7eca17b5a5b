//! Removes tombstones and expired objects from all nodes at once, and shortens clocks. It performs
//! [`dynamo_core::repair::reap`] for the partitions of which this node is the first owner. It takes
//! one partition at a time, after comparisons have found its owners equal.
//!
//! A partition is scanned regularly. A scan asks the index of the local store, so it reads only the
//! records that are due. An interrupted scan starts again from the beginning.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::REAP_KEYS_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::merkle::exchange::{ReadResponse, RecordRead};
use dynamo_core::repair::merkle::led;
use dynamo_core::repair::messages::reap::{CandidateKind, CandidatesRequest};
use dynamo_core::repair::reap::{Candidate, NotNow, ReapEffect, ReapEvent, ReapRound};
use dynamo_core::repair::settling::{Pace, Scope, scopes};
use dynamo_core::time::{Mono, WallMs};
use service_kit::ring_watch::OwnStatus;
use service_kit::rng::{OsEntropy, jittered};
use service_kit::shutdown::Shutdown;
use tokio::task::JoinSet;

use crate::config::WorkerConfig;
use crate::exchange::rounds::Rounds;
use crate::exchange::run::Runner;
use crate::limits::{
    CLOCKS_INTERVAL, DEAD_INTERVAL_MAX, DEAD_INTERVAL_SWEEPS_MAX, FRESH_INTERVALS, REAP_RETRY,
    REAP_TICK, VISIT_JITTER_PERCENT,
};
use crate::metrics::ReapMetrics;
use crate::peers::call::CallError;
use crate::regions::Regions;
use crate::spread::Spread;

/// The reason why the scan of a partition was aborted.
#[derive(Debug, thiserror::Error)]
enum Interrupted {
    /// The local store did not respond.
    #[error("own store: {0}")]
    Store(#[from] CallError),
    /// Nothing can be removed now.
    #[error(transparent)]
    NotNow(#[from] NotNow),
    /// A step ended abnormally.
    #[error("a step ended abnormally: {0}")]
    Panicked(#[from] tokio::task::JoinError),
}

/// The times of the next scans of a partition: for deleted or expired records, and for long clocks.
#[derive(Debug, Clone, Copy)]
struct Visit {
    dead: Mono,
    clocks: Mono,
    /// The time at which a scan was due, if it and all later ones have failed or left records.
    blocked_since: Option<Mono>,
    /// Deleted or expired records that change feeds retained in the last complete scan.
    retained: u64,
}

/// Garbage-collects tombstones, expired objects and old vector clock entries.
#[derive(Debug)]
pub struct Reaper {
    runner: Runner,
    status: OwnStatus,
    rounds: Arc<Rounds>,
    regions: Arc<Regions>,
    /// Deleted or expired records that the current scan kept because a region is unreachable.
    kept: AtomicU64,
    /// Deleted or expired records that the current scan kept because a change feed retains them.
    retained: AtomicU64,
    /// True if the current scan kept a deleted or expired record that no change feed retains.
    has_left_dead: AtomicBool,
    grace: Duration,
    pace: Pace,
    spread: Spread,
    /// Maximum age of the comparison that found the owners equal.
    fresh: Duration,
    metrics: ReapMetrics,
    visits: BTreeMap<PartitionId, Visit>,
}

impl Reaper {
    pub fn new(
        runner: Runner,
        status: OwnStatus,
        rounds: Arc<Rounds>,
        regions: Arc<Regions>,
        config: &WorkerConfig,
        metrics: ReapMetrics,
    ) -> Self {
        let grace = config.tombstone_grace();
        Self {
            runner,
            status,
            rounds,
            regions,
            kept: AtomicU64::new(0),
            retained: AtomicU64::new(0),
            has_left_dead: AtomicBool::new(false),
            grace,
            spread: Spread::new(grace),
            pace: config.pace(),
            fresh: config.exchange_interval() * FRESH_INTERVALS,
            metrics,
            visits: BTreeMap::new(),
        }
    }

    /// Runs until shutdown.
    pub async fn run(mut self, shutdown: Shutdown) {
        loop {
            let news = async {
                tokio::select! {
                    () = self.rounds.agreed.notified() => {}
                    () = tokio::time::sleep(REAP_TICK) => {}
                }
            };
            if shutdown.unless_requested(news).await.is_none() {
                return;
            }
            self.update_gauges();
            if shutdown.unless_requested(self.visit_all()).await.is_none() {
                return;
            }
        }
    }

    /// Scans the partitions that are due.
    async fn visit_all(&mut self) {
        self.update_spread().await;
        while let Some((view, partition)) = self.next() {
            self.visit(&view, partition).await;
            self.update_spread().await;
        }
    }

    async fn update_spread(&mut self) {
        let Some(view) = self.rounds.view.load_full() else { return };
        let is_possible = |scope: &Scope| {
            self.may_reap(&view) && (*scope == Scope::Local || self.regions.are_up(&view))
        };
        let possible = scopes(&view).iter().copied().filter(is_possible).collect();
        if let Err(error) = self.spread.update(&self.runner, possible).await {
            tracing::debug!(%error, "the settled time was not recorded; will retry later");
        }
    }

    /// The time before which the records that a scan looks for have died. While a region is unreachable,
    /// it includes those that wait for that region, to count them.
    fn scan_bound(&self, view: &ClusterView) -> WallMs {
        let now = self.runner.clock.wall();
        let of = |scope| self.spread.cutoff(scope, now).died_before;
        if view.links().next().is_none() {
            of(Scope::Local)
        } else if self.regions.are_up(view) {
            of(Scope::Local).max(of(Scope::Shared))
        } else {
            WallMs(now.0.saturating_sub(u64::try_from(self.grace.as_millis()).unwrap_or(u64::MAX)))
        }
    }

    async fn read_candidate(&self, object: &ObjectKey) -> Result<Option<Candidate>, CallError> {
        let (stores, now) = (&self.runner.stores, self.runner.clock.wall());
        let read = vec![RecordRead { object: object.clone(), unless: None }];
        Ok(match stores.read(stores.caller().me(), read).await?.pop() {
            Some(ReadResponse::Record(record, _)) => {
                Candidate::of_record(object, &record, now, self.grace)
            }
            _ => None,
        })
    }

    /// False while paused, without the cluster's time, or while a node that may hold data is
    /// unreachable: a round needs a response from each.
    fn may_reap(&self, view: &ClusterView) -> bool {
        let reach = self.runner.stores.caller().reach();
        let mut holders = view.nodes().filter(|node| node.status.may_hold());
        !self.runner.pause.is_paused()
            && self.status.has_cluster_time()
            && holders.all(|node| reach.reachable(node.id))
    }

    fn update_gauges(&self) {
        let now = self.runner.clock.mono();
        let due = self.visits.values().map(|visit| visit.blocked_since.unwrap_or(visit.dead));
        let overdue = now.since(due.fold(now, Mono::min));
        self.metrics.overdue.set(i64::try_from(overdue.as_secs()).unwrap_or(i64::MAX));
        let retained: u64 = self.visits.values().map(|visit| visit.retained).sum();
        self.metrics.retained.set(i64::try_from(retained).unwrap_or(i64::MAX));
    }

    /// The next partition to scan, if there is one.
    fn next(&mut self) -> Option<(Arc<ClusterView>, PartitionId)> {
        let view = self.rounds.view.load_full()?;
        let me = self.runner.stores.caller().me();
        let now = self.runner.clock.mono();
        let is_led = |partition: &PartitionId| view.wanting(*partition).first() == Some(&me);
        self.visits.retain(|partition, _| is_led(partition));
        let dead_interval = self.dead_interval();
        for partition in view.partitions().iter().filter(is_led) {
            self.visits.entry(partition).or_insert_with(|| Visit {
                dead: now.plus(jittered(dead_interval, 100, &mut OsEntropy)),
                clocks: now.plus(jittered(CLOCKS_INTERVAL, 100, &mut OsEntropy)),
                blocked_since: None,
                retained: 0,
            });
        }
        let due = |visit: &Visit| visit.dead.min(visit.clocks) <= now;
        let due: Vec<PartitionId> =
            self.visits.iter().filter(|(_, visit)| due(visit)).map(|(p, _)| *p).collect();
        if due.is_empty() || !self.may_reap(&view) {
            return None;
        }
        let partition = due.into_iter().find(|partition| self.is_agreed(&view, *partition))?;
        Some((view, partition))
    }

    /// True if the owners of the partition were found equal recently.
    fn is_agreed(&self, view: &ClusterView, partition: PartitionId) -> bool {
        let me = self.runner.stores.caller().me();
        let now = self.runner.clock.wall();
        let fresh = u64::try_from(self.fresh.as_millis()).unwrap_or(u64::MAX);
        let since = WallMs(now.0.saturating_sub(fresh));
        let agreement = self.rounds.agreement();
        view.classes().iter().all(|class| {
            let part = (*class, partition);
            led(view, me, part).is_some_and(|others| agreement.agreed_since(part, &others, since))
        })
    }

    /// Pause between two scans for deleted or expired records: short, so that they are removed soon
    /// after the grace period.
    fn dead_interval(&self) -> Duration {
        (self.grace / 4).min(DEAD_INTERVAL_MAX).min(self.pace.interval * DEAD_INTERVAL_SWEEPS_MAX)
    }

    async fn visit(&mut self, view: &Arc<ClusterView>, partition: PartitionId) {
        let now = self.runner.clock.mono();
        let clocks = self.visits.get(&partition).is_some_and(|visit| visit.clocks <= now);
        let looked = self.scan(view, partition, clocks).await;
        let has_left_dead = self.has_left_dead.swap(false, Ordering::Relaxed);
        let retained = self.retained.swap(0, Ordering::Relaxed);
        self.regions.note_dead_kept(partition, self.kept.swap(0, Ordering::Relaxed));
        let now = self.runner.clock.mono();
        let Some(visit) = self.visits.get(&partition).copied() else { return };
        let next = |interval| now.plus(jittered(interval, VISIT_JITTER_PERCENT, &mut OsEntropy));
        let blocked_since =
            (has_left_dead || looked.is_err()).then(|| visit.blocked_since.unwrap_or(visit.dead));
        let visit = match looked {
            Ok(()) => Visit {
                dead: next(self.dead_interval()),
                clocks: if clocks { next(CLOCKS_INTERVAL) } else { visit.clocks },
                blocked_since,
                retained,
            },
            Err(error) => {
                tracing::debug!(
                    partition = partition.0,
                    %error,
                    "nothing was reaped from a partition; will retry later"
                );
                let retry = next(REAP_RETRY);
                Visit {
                    dead: visit.dead.max(retry),
                    clocks: visit.clocks.max(retry),
                    blocked_since,
                    ..visit
                }
            }
        };
        self.visits.insert(partition, visit);
    }

    /// Scans a partition. The metric stays current meanwhile: a pause holds a scan for any time.
    async fn scan(
        &self,
        view: &Arc<ClusterView>,
        partition: PartitionId,
        clocks: bool,
    ) -> Result<(), Interrupted> {
        let mut scan = std::pin::pin!(async {
            let before = self.scan_bound(view);
            self.reap_all(view, partition, CandidateKind::DeadBefore(before)).await?;
            if view.has_session_buckets() && !scopes(view).is_empty() {
                let expired = CandidateKind::Expired { retry_period: self.pace.retry_period() };
                self.reap_all(view, partition, expired).await?;
            }
            if clocks {
                self.reap_all(view, partition, CandidateKind::LongClock).await?;
            }
            Ok(())
        });
        loop {
            self.update_gauges();
            if let Ok(result) = tokio::time::timeout(REAP_TICK, &mut scan).await {
                return result;
            }
        }
    }

    /// Reaps the candidates of one kind, in rounds that are as full as possible.
    async fn reap_all(
        &self,
        view: &Arc<ClusterView>,
        partition: PartitionId,
        kind: CandidateKind,
    ) -> Result<(), Interrupted> {
        let (mut request, mut found) =
            (CandidatesRequest { partition, kind, cursor: None }, Vec::new());
        loop {
            self.runner.pause.passes().await;
            let page = self.runner.stores.candidates(&request).await?;
            let (keys, _) = page.found.parse().map_err(CallError::bad)?;
            self.retained.fetch_add(page.retained.unwrap_or(0), Ordering::Relaxed);
            for entry in keys {
                found.extend(match kind {
                    CandidateKind::DeadBefore(_) => {
                        Candidate::of_entry(&entry, self.runner.clock.wall(), self.grace)
                    }
                    CandidateKind::Expired { .. } => Candidate::of_expired(&entry),
                    CandidateKind::LongClock => {
                        let now = self.runner.clock.wall();
                        let candidate = self.read_candidate(&entry.object).await?;
                        candidate.filter(|it| !it.is_dead() && it.order(view, now).is_some())
                    }
                });
                if found.len() == REAP_KEYS_MAX {
                    self.reap(view, partition, std::mem::take(&mut found)).await?;
                }
            }
            if page.cursor.is_none() {
                return self.reap(view, partition, found).await;
            }
            request.cursor = page.cursor;
        }
    }

    /// Runs one round for region-local candidates, and one for replicated candidates.
    async fn reap(
        &self,
        view: &Arc<ClusterView>,
        partition: PartitionId,
        candidates: Vec<Candidate>,
    ) -> Result<(), Interrupted> {
        let (shared, own): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(|candidate| candidate.is_in_other_regions(view));
        self.round(view, (partition, Scope::Local), own).await?;
        if self.regions.are_up(view) {
            match self.round(view, (partition, Scope::Shared), shared.clone()).await {
                Err(Interrupted::NotNow(NotNow::Unanswered(node))) if view.node(node).is_none() => {
                }
                other => return other,
            }
        }
        // The scan goes on, to count them.
        let dead = shared.iter().filter(|candidate| candidate.is_dead()).count();
        self.kept.fetch_add(dead as u64, Ordering::Relaxed);
        self.has_left_dead.fetch_or(dead > 0, Ordering::Relaxed);
        Ok(())
    }

    async fn round(
        &self,
        view: &Arc<ClusterView>,
        (partition, scope): (PartitionId, Scope),
        mut candidates: Vec<Candidate>,
    ) -> Result<(), Interrupted> {
        let now = self.runner.clock.wall();
        let cutoff = self.spread.cutoff(scope, now);
        candidates.retain(|candidate| candidate.is_due(cutoff));
        if candidates.is_empty() {
            return Ok(());
        }
        let me = self.runner.stores.caller().me();
        let count = candidates.len() as u64;
        let dead = candidates.iter().filter(|candidate| candidate.is_dead()).count();
        self.metrics.examined.inc_by(count);
        let started = ReapRound::start(me, Arc::clone(view), partition, candidates, now);
        let (mut round, mut effects) = started?;
        round.set_spread_by(cutoff.spread_by);
        let mut performing = JoinSet::new();
        loop {
            for effect in effects {
                if let ReapEffect::Over(result) = effect {
                    let allowed = result.as_ref().map_or(0, |counts| counts.allowed);
                    self.has_left_dead
                        .fetch_or(allowed + round.retained() < dead, Ordering::Relaxed);
                    self.retained.fetch_add(round.retained() as u64, Ordering::Relaxed);
                    return self.conclude(partition, count, result);
                }
                let stores = self.runner.stores.clone();
                performing.spawn(async move {
                    match effect {
                        ReapEffect::Check { node, queries } => {
                            let answer = stores.reap_check(node, &queries, now).await;
                            Some(ReapEvent::Checked { node, answer: answer.ok() })
                        }
                        ReapEffect::Announce { node, ring, spread_by } => {
                            let results = stores.announce(node, ring, spread_by).await;
                            Some(ReapEvent::Reaped { node, results: results.ok() })
                        }
                        ReapEffect::Reap { node, ring, items } => {
                            let results = stores.reap(node, ring, &items).await;
                            Some(ReapEvent::Reaped { node, results: results.ok() })
                        }
                        ReapEffect::Over(_) => None,
                    }
                });
            }
            effects = match performing.join_next().await {
                Some(event) => event?.map_or_else(Vec::new, |event| round.on_event(event)),
                None => return Err(NotNow::NothingAllowed.into()),
            };
        }
    }

    fn conclude(
        &self,
        partition: PartitionId,
        count: u64,
        result: Result<dynamo_core::repair::reap::ReapCounts, NotNow>,
    ) -> Result<(), Interrupted> {
        match result {
            Ok(counts) => {
                self.metrics.removed.inc_by(counts.removed as u64);
                self.metrics.removed_early.inc_by(counts.removed_early as u64);
                self.metrics.truncated.inc_by(counts.shortened as u64);
                let left = counts.candidates.saturating_sub(counts.allowed);
                self.metrics.postponed.inc_by(left as u64);
                tracing::debug!(
                    partition = partition.0,
                    removed = counts.removed,
                    shortened = counts.shortened,
                    "tombstones and expired objects were removed"
                );
                Ok(())
            }
            Err(reason) => {
                self.metrics.postponed.inc_by(count);
                match reason {
                    NotNow::NothingAllowed => Ok(()),
                    reason => Err(reason.into()),
                }
            }
        }
    }
}
