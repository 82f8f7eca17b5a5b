//! The scheduled comparisons of this node with its partners. Starts them when a partner is due and
//! reachable, and records their results.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use dynamo_core::id::NodeId;
use dynamo_core::limits::PARTITIONS_BEHIND_SHOWN_MAX;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::merkle::exchange::{
    ClassPart, ExchangeCounts, ExchangeEnd, ExchangeFailure, ExchangeMode, ExchangePlan,
    ExchangeResult,
};
use dynamo_core::repair::merkle::partners;
use dynamo_core::repair::settling::comparisons::{Comparisons, has_delivered};
use dynamo_core::time::WallMs;
use parking_lot::{Mutex, MutexGuard};
use service_kit::rng::OsEntropy;
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::hosts::host_name;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::{Id, JoinSet};

use super::agreement::Agreement;
use super::run::Runner;
use super::schedule::Schedule;
use crate::limits::SCHEDULE_TICK;
use crate::metrics::{Behind, ExchangeMetrics};

/// State that all comparisons of this node share.
#[derive(Debug)]
pub struct Rounds {
    /// Performs comparisons.
    pub runner: Runner,
    /// The ring.
    pub view: Arc<ArcSwapOption<ClusterView>>,
    /// The sync status of the partners.
    pub agreement: Mutex<Agreement>,
    /// The comparisons that count for the sweeps of the settled time.
    pub sweeps: Arc<Mutex<Comparisons>>,
    /// The metrics of comparisons.
    pub metrics: ExchangeMetrics,
    /// Wakes the schedule after a new ring, or if a node is reachable again.
    pub wake: Arc<Notify>,
    /// Notified after every comparison.
    pub agreed: Arc<Notify>,
    /// The partitions that the metrics currently show as out of sync.
    behind_shown: Mutex<BTreeSet<Behind>>,
    pairs: Pairs,
}

/// Limits running comparisons: one per partner, and a maximum for all partners together.
#[derive(Debug)]
struct Pairs {
    slots: Arc<Semaphore>,
    busy: Mutex<BTreeSet<NodeId>>,
    freed: Notify,
}

/// A permit to compare with one partner.
#[derive(Debug)]
pub struct PairTurn {
    rounds: Arc<Rounds>,
    node: NodeId,
    slot: Option<OwnedSemaphorePermit>,
}

impl Drop for PairTurn {
    fn drop(&mut self) {
        // Release the permit before notifying the tasks that wait for it.
        drop(self.slot.take());
        let pairs = &self.rounds.pairs;
        pairs.busy.lock().remove(&self.node);
        pairs.freed.notify_waiters();
        self.rounds.metrics.running.dec();
    }
}

impl Rounds {
    /// Runs at most `exchanges` comparisons at once.
    pub fn new(
        runner: Runner,
        view: Arc<ArcSwapOption<ClusterView>>,
        metrics: ExchangeMetrics,
        wake: Arc<Notify>,
        exchanges: usize,
    ) -> Self {
        let pairs = Pairs {
            slots: Arc::new(Semaphore::new(exchanges)),
            busy: Mutex::default(),
            freed: Notify::new(),
        };
        let agreed = Arc::new(Notify::new());
        let (agreement, behind_shown) = (Mutex::default(), Mutex::default());
        let sweeps = Arc::default();
        Self { runner, view, agreement, sweeps, metrics, wake, agreed, behind_shown, pairs }
    }

    /// The sync status of the partners.
    pub fn agreement(&self) -> MutexGuard<'_, Agreement> {
        self.agreement.lock()
    }

    /// A permit to compare with `node` now; `None` if there is none free.
    pub fn try_turn(self: &Arc<Self>, node: NodeId) -> Option<PairTurn> {
        let slot = Arc::clone(&self.pairs.slots).try_acquire_owned().ok()?;
        let taken = self.pairs.busy.lock().insert(node);
        if !taken {
            return None;
        }
        self.metrics.running.inc();
        Some(PairTurn { rounds: Arc::clone(self), node, slot: Some(slot) })
    }

    /// Waits for a permit to compare with `node`.
    pub async fn turn(self: &Arc<Self>, node: NodeId) -> PairTurn {
        loop {
            let freed = self.pairs.freed.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            if let Some(turn) = self.try_turn(node) {
                return turn;
            }
            freed.await;
        }
    }

    /// Compares with each partner in turn, until shutdown. `interval` is the time between two
    /// comparisons of a pair, driven from either end.
    pub async fn run(self: Arc<Self>, interval: Duration, shutdown: Shutdown) {
        let mut schedule = Schedule::new(interval.saturating_mul(2));
        let mut running = JoinSet::new();
        let mut whose: HashMap<Id, NodeId> = HashMap::new();
        let mut seen: Option<Arc<ClusterView>> = None;
        loop {
            self.follow_ring(&mut schedule, &mut seen);
            self.hurry_recovered(&mut schedule);
            while let Some((node, turn)) = self.next(&mut schedule) {
                schedule.begin(node);
                let rounds = Arc::clone(&self);
                let task = running.spawn(async move { rounds.round(turn).await });
                whose.insert(task.id(), node);
            }
            let ended = tokio::select! {
                () = shutdown.requested() => return,
                Some(ended) = running.join_next_with_id() => ended,
                () = self.wake.notified() => continue,
                () = tokio::time::sleep(SCHEDULE_TICK) => continue,
            };
            let (id, soon) = match ended {
                Ok((id, soon)) => (id, soon),
                Err(error) => {
                    tracing::error!(%error, "a comparison ended abnormally");
                    (error.id(), false)
                }
            };
            if let Some(node) = whose.remove(&id) {
                schedule.end(node, soon, self.runner.clock.mono(), &mut OsEntropy);
            }
        }
    }

    /// Takes over a new ring, or changed inventories of nodes under the same ring.
    fn follow_ring(&self, schedule: &mut Schedule, seen: &mut Option<Arc<ClusterView>>) {
        let Some(view) = self.view.load_full() else { return };
        let known = seen.as_ref();
        if known.is_some_and(|known| Arc::ptr_eq(known, &view)) {
            return;
        }
        let now = self.runner.clock.mono();
        let partners = partners(&view, self.runner.stores.caller().me());
        let nodes: BTreeSet<NodeId> = partners.keys().copied().collect();
        schedule.set_partners(&nodes, now, &mut OsEntropy);
        if known.is_some_and(|known| known.version() != view.version()) {
            schedule.hurry_all(now);
        }
        self.forget_ages(&nodes);
        self.metrics.partners.set(i64::try_from(nodes.len()).unwrap_or(i64::MAX));
        self.agreement().set_partners(&partners);
        *seen = Some(view);
    }

    /// Removes the metrics of nodes that are no partners any more.
    fn forget_ages(&self, partners: &BTreeSet<NodeId>) {
        let agreement = self.agreement();
        for (node, _) in agreement.partners().filter(|(node, _)| !partners.contains(node)) {
            // This fails if the series was never shown, which does no harm.
            drop(self.metrics.agreed_age.remove_label_values(&[&node.to_string()]));
        }
    }

    fn hurry_recovered(&self, schedule: &mut Schedule) {
        let caller = self.runner.stores.caller();
        let now = self.runner.clock.mono();
        for node in caller.reach().take_recovered() {
            if node == caller.me() {
                schedule.hurry_all(now);
            } else {
                schedule.hurry(node, now);
            }
        }
    }

    /// The next partner to compare with, if one is due and there is a permit.
    fn next(self: &Arc<Self>, schedule: &mut Schedule) -> Option<(NodeId, PairTurn)> {
        let caller = self.runner.stores.caller();
        let (clock, reach) = (&self.runner.clock, caller.reach());
        if self.runner.pause.is_paused() {
            return None;
        }
        while let Some(node) = schedule.due(clock.mono()) {
            if reach.reachable(caller.me()) && reach.reachable(node) {
                return self.try_turn(node).map(|turn| (node, turn));
            }
            self.metrics.skipped.inc();
            self.agreement().skip(node, "not reachable", clock.wall());
            schedule.end(node, false, clock.mono(), &mut OsEntropy);
        }
        None
    }

    /// Compares all partitions in common; true if another comparison should follow soon.
    async fn round(&self, turn: PairTurn) -> bool {
        let node = turn.node;
        let scope: BTreeSet<ClassPart> = match self.agreement().partner(node) {
            Some(standing) => standing.parts.keys().copied().collect(),
            None => return false,
        };
        let result = self.compare(&self.runner, node, &scope, |_| {}).await;
        let Some(result) = result else { return false };
        result.end == ExchangeEnd::DifferencesLeft && has_repaired(&result.counts)
    }

    /// Compares `scope` with `node`, and records the result. `None` without a ring.
    pub async fn compare(
        &self,
        runner: &Runner,
        node: NodeId,
        scope: &BTreeSet<ClassPart>,
        on_step: impl FnMut(ExchangeCounts) + Send,
    ) -> Option<ExchangeResult> {
        let view = self.view.load_full()?;
        let plan = ExchangePlan::new(view.partitions(), scope.iter().copied(), ExchangeMode::Both);
        let orders = self.sweeps.lock().awaiting(&view, node);
        let (since, started) = (runner.clock.wall(), runner.clock.mono());
        self.agreement().begin(node);
        let result = runner.run(node, plan, on_step).await;
        let pair = (runner.stores.caller().me(), node);
        if !orders.is_empty() && has_delivered(&view, pair, scope, &result) {
            self.sweeps.lock().note_delivered(node, &orders);
        }
        let now = runner.clock.wall();
        self.agreement().end(node, scope, &result, (since, now));
        let took = runner.clock.mono().since(started);
        self.metrics.ended(&result, took.as_secs_f64());
        report(node, &result);
        self.agreed.notify_waiters();
        Some(result)
    }

    /// Updates the metrics of ages and of partitions out of sync.
    pub fn show_ages(&self) {
        let now = self.runner.clock.wall();
        let agreement = self.agreement();
        let age = |at: Option<WallMs>| at.map_or(-1.0, |at| now.since(at).as_secs_f64());
        let mut behind = 0u64;
        for (node, standing) in agreement.partners() {
            let age = age(standing.agreed_at);
            self.metrics.agreed_age.with_label_values(&[&node.to_string()]).set(age);
            behind = behind.saturating_add(standing.keys_behind);
        }
        self.metrics.lag.set(age(agreement.full_round(now)));
        self.metrics.keys_behind.set(i64::try_from(behind).unwrap_or(i64::MAX));
        let apart = agreement.apart();
        self.metrics.partitions_behind.set(i64::try_from(apart.len()).unwrap_or(i64::MAX));
        let view = self.view.load_full();
        let name = |node| Some(view.as_deref()?.node(node)?.name.clone());
        let worst = agreement.furthest_behind(PARTITIONS_BEHIND_SHOWN_MAX);
        let named = worst.into_iter().filter_map(|((partition, node), agreed)| {
            Some(((partition, name(node)?), age(agreed)))
        });
        let mut shown = self.behind_shown.lock();
        self.metrics.show_behind(&mut shown, named.collect());
        self.metrics.paused.set(i64::from(self.runner.pause.is_paused()));
    }
}

/// True if a comparison has repaired anything.
pub(super) fn has_repaired(counts: &ExchangeCounts) -> bool {
    counts.pulled > 0 || counts.pushed > 0
}

/// Logs one line if something was repaired or is wrong. Outages are logged elsewhere.
fn report(node: NodeId, result: &ExchangeResult) {
    let counts = &result.counts;
    if has_repaired(counts) {
        tracing::info!(
            host = host_name(node),
            %node,
            pulled = counts.pulled,
            pushed = counts.pushed,
            bytes = counts.bytes_moved(),
            parts_left = result.left.len(),
            "replicas differed and were repaired"
        );
    }
    match &result.end {
        ExchangeEnd::Failed { side, failure: failure @ ExchangeFailure::Malformed(_) } => {
            tracing::warn!(host = host_name(node), %node, ?side, %failure, "a comparison failed");
        }
        ExchangeEnd::Failed { side, failure } => {
            tracing::debug!(%node, ?side, %failure, "a comparison failed");
        }
        ExchangeEnd::DifferencesLeft if counts.refused > 0 => {
            let refused = counts.refused;
            tracing::warn!(host = host_name(node), %node, refused, "some keys differ and could not be repaired");
        }
        ExchangeEnd::Agreed | ExchangeEnd::DifferencesLeft => {}
    }
}
