//! Transfers of partitions (paper section 4.9). [`dynamo_core::repair::transfer`] decides for this
//! node; this module performs the steps and durably saves the progress of each partition.
//!
//! | module | noun |
//! |---|---|
//! | [`steps`] | one effect, performed |
//! | [`tasks`] | running effects |
//! | [`stall`] | transfers without progress |

pub mod stall;
pub mod steps;
mod tasks;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::PartitionId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::messages::worker::{TransferState, TransfersDocument};
use dynamo_core::repair::transfer::{
    AcceptLossError, MoveEffect, MoveEvent, Progress, TransferScheduler,
};
use dynamo_core::time::Mono;
use parking_lot::{Mutex, MutexGuard};
use service_kit::disk::state_file::StateFileError;
use service_kit::rng::OsEntropy;
use service_kit::shutdown::Shutdown;
use tokio::sync::Notify;

use self::stall::Stall;
use self::steps::Steps;
use self::tasks::{Task, TaskResult, Tasks};
use crate::exchange::run::Runner;
use crate::limits::{MOVE_TICK, OWN_INTERVAL_IDLE, STALL_WARN_AFTER};
use crate::metrics::{ExchangeMetrics, TransferMetrics};
use crate::progress::ProgressFile;

/// All transfers of this node.
#[derive(Debug)]
pub struct Movement {
    steps: Arc<Steps>,
    view: Arc<ArcSwapOption<ClusterView>>,
    metrics: TransferMetrics,
    state: Mutex<State>,
    /// Notified of changes other than step results.
    news: Notify,
}

#[derive(Debug)]
struct State {
    scheduler: TransferScheduler,
    stall: Stall,
    /// Records and bytes that the metrics have counted.
    counted: (u64, u64),
    /// True if partitions were being moved at the last check.
    was_moving: bool,
}

impl Movement {
    /// Continues the transfers that are saved in `progress`.
    pub fn new(
        runner: Runner,
        view: Arc<ArcSwapOption<ClusterView>>,
        progress: Arc<ProgressFile>,
        metrics: TransferMetrics,
        exchanges: ExchangeMetrics,
    ) -> Result<Self, StateFileError> {
        let mut notes = Vec::new();
        for (partition, note) in progress.checkpoints()? {
            match Progress::decode(&note) {
                Ok(note) => notes.push((partition, note)),
                Err(error) => {
                    tracing::warn!(
                        partition = partition.0,
                        %error,
                        "cannot read transfer progress; restarting it"
                    );
                }
            }
        }
        let me = runner.stores.caller().me();
        let state = State {
            scheduler: TransferScheduler::new(me, notes),
            stall: Stall::default(),
            counted: (0, 0),
            was_moving: false,
        };
        let steps = Arc::new(Steps {
            runner,
            progress,
            metrics: metrics.clone(),
            exchanges,
            compared: Mutex::default(),
        });
        Ok(Self { steps, view, metrics, state: Mutex::new(state), news: Notify::new() })
    }

    /// The state of the transfers, for operators.
    pub fn document(&self) -> TransfersDocument {
        let runner = &self.steps.runner;
        self.state().scheduler.document(runner.pause.is_paused(), runner.clock.mono())
    }

    /// Accepts, for an operator, the loss of partitions that no node holds.
    ///
    /// Fails with [`AcceptLossError`]; nothing changes then.
    pub fn accept_loss(&self, partitions: &[PartitionId]) -> Result<(), AcceptLossError> {
        self.state().scheduler.accept_loss(partitions)?;
        self.news.notify_one();
        Ok(())
    }

    /// Runs the transfers until shutdown. `wake` is notified of new rings and of nodes that are
    /// reachable again.
    pub async fn run(self: Arc<Self>, wake: Arc<Notify>, shutdown: Shutdown) {
        let mut tasks = Tasks::default();
        let mut seen: Option<Arc<ClusterView>> = None;
        loop {
            if self.follow_ring(&mut seen) {
                tasks.own_due = Mono::default();
            }
            if seen.is_some() {
                self.ask_own(&mut tasks);
            }
            for effect in self.poll() {
                self.perform(effect, &mut tasks);
            }
            tokio::select! {
                () = shutdown.requested() => return,
                Some(found) = tasks.next() => self.take(found, &mut tasks),
                () = wake.notified() => {}
                () = self.news.notified() => {}
                () = tokio::time::sleep(MOVE_TICK) => {}
            }
        }
    }

    /// Takes over a new view; true if there is one.
    fn follow_ring(&self, seen: &mut Option<Arc<ClusterView>>) -> bool {
        let Some(view) = self.view.load_full() else { return false };
        if seen.as_ref().is_some_and(|known| Arc::ptr_eq(known, &view)) {
            return false;
        }
        self.state().scheduler.on_view(Arc::clone(&view));
        *seen = Some(view);
        true
    }

    fn poll(&self) -> Vec<MoveEffect> {
        let runner = &self.steps.runner;
        if runner.pause.is_paused() {
            return Vec::new();
        }
        let reach = runner.stores.caller().reach();
        self.state().scheduler.poll(runner.clock.mono(), |node| reach.reachable(node))
    }

    /// Asks the local store for its inventory, if that is due.
    fn ask_own(&self, tasks: &mut Tasks) {
        let now = self.steps.runner.clock.mono();
        if tasks.asking_own || now < tasks.own_due {
            return;
        }
        tasks.asking_own = true;
        let pause = if self.state().was_moving { MOVE_TICK } else { OWN_INTERVAL_IDLE };
        tasks.own_due = now.plus(pause);
        let (steps, changes) = (Arc::clone(&self.steps), tasks.changes);
        let asking = async move { TaskResult::Own(steps.own().await, changes) };
        tasks.spawn(Task::Own, asking);
    }

    fn perform(&self, effect: MoveEffect, tasks: &mut Tasks) {
        if matches!(effect, MoveEffect::Hold { .. } | MoveEffect::Release { .. }) {
            tasks.changes += 1;
        }
        // There is a view, since effects exist only with one.
        let Some(view) = self.view.load_full() else { return };
        let (steps, task) = (Arc::clone(&self.steps), Task::of(&effect));
        let performing = async move {
            let event = steps.perform(effect, view.partitions()).await;
            event.map_or(TaskResult::Nothing, TaskResult::Event)
        };
        tasks.spawn(task, performing);
    }

    fn take(&self, found: TaskResult, tasks: &mut Tasks) {
        match found {
            TaskResult::Nothing => {}
            TaskResult::Own(document, changes) => {
                tasks.asking_own = false;
                // An inventory from before a change may lack the change, and would undo it here.
                let document = document.filter(|_| changes == tasks.changes);
                // The store and the worker each get a new ring from the agent, and either may be first.
                let ring = self.view.load().as_ref().map(|view| view.version());
                if document.as_ref().is_none_or(|document| Some(document.ring) != ring) {
                    let soon = self.steps.runner.clock.deadline(MOVE_TICK);
                    tasks.own_due = tasks.own_due.min(soon);
                }
                if let Some(document) = document {
                    self.state().scheduler.on_own(document);
                }
            }
            TaskResult::Event(event) => {
                let now = self.steps.runner.clock.mono();
                if matches!(event, MoveEvent::Done { .. }) {
                    tasks.changes += 1;
                }
                self.count(&event);
                let effects = {
                    let mut state = self.state();
                    if let Some(partition) = stall::progressed(&event) {
                        state.stall.touch(partition, now);
                    }
                    state.scheduler.on_event(event, now, &mut OsEntropy)
                };
                for effect in effects {
                    self.perform(effect, tasks);
                }
            }
        }
    }

    fn count(&self, event: &MoveEvent) {
        match event {
            MoveEvent::Failed { ticket, reason } => {
                self.metrics.failures.inc();
                let partition = ticket.partition.0;
                tracing::debug!(partition, reason, "transfer step failed");
            }
            MoveEvent::Dropped { dropped, .. } => self.metrics.dropped.inc_by(*dropped),
            MoveEvent::Page { page, .. } => self.metrics.unreadable.inc_by(page.unreadable),
            _ => {}
        }
    }

    /// Updates the metrics, and logs a transfer that makes no progress.
    pub fn show(&self) {
        let document = self.document();
        self.metrics.show(&document.totals);
        let now = self.steps.runner.clock.mono();
        let mut state = self.state();
        let (records, bytes) =
            std::mem::replace(&mut state.counted, (document.records, document.bytes));
        self.metrics.records.inc_by(document.records.saturating_sub(records));
        self.metrics.bytes.inc_by(document.bytes.saturating_sub(bytes));
        let stalled = state.stall.look(&document, &self.steps.touched(), now);
        self.metrics.stalled.set(stalled.map_or(0.0, |(_, time)| time.as_secs_f64()));
        if let Some((view, time)) = stalled.filter(|(_, time)| *time >= STALL_WARN_AFTER)
            && state.stall.warn_once()
        {
            tracing::warn!(
                partition = view.partition.0,
                state = view.state.as_str(),
                seconds = time.as_secs(),
                error = view.error.as_deref().unwrap_or_default(),
                "transfer stalled"
            );
        }
        let count = |state: TransferState| document.totals.get(&state).copied().unwrap_or(0);
        let moving = document.partitions.len();
        if (moving > 0) != std::mem::replace(&mut state.was_moving, moving > 0) {
            tracing::info!(
                partitions = moving,
                held = count(TransferState::Held),
                no_holder = count(TransferState::NoHolder),
                records = document.records,
                "{}",
                if moving > 0 { "rebalancing partitions" } else { "all partitions are in place" }
            );
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
