//! Runs the [`Lane`]s of a router, and counts its requests for objects.
//!
//! Reads and writes have a lane each, so that slow disks do not get reads refused. `limits.requests`
//! bounds all requests for objects, whether they are being read, wait or run.

use std::time::Duration;

use dynamo_core::key::ObjectKey;
use dynamo_core::requests::admission::{Arrival, Decision, End, Lane, Running, Ticket};
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use prometheus::{Histogram, IntGauge, Registry};
use service_kit::http::admission::{AdmissionPool, Slot};
use service_kit::http::error::Problem;
use service_kit::metrics::MetricsError;
use service_kit::time::Clock;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::Origin;
use crate::metrics::{OperationKind, RouterMetrics};

type Queue = Lane<oneshot::Sender<Running>>;

/// The admission of operations on objects.
#[derive(Debug)]
pub(crate) struct Admission {
    /// The requests for objects.
    pub(crate) requests: AdmissionPool,
    /// Commands that wait rather than be refused may take half of these.
    patient: Semaphore,
    reads: Mutex<Queue>,
    writes: Mutex<Queue>,
    clock: Clock,
    waiting: IntGauge,
    wait_seconds: Histogram,
}

/// The right of an operation to run. Dropping it starts the next one.
pub(crate) struct Turn<'a> {
    admission: &'a Admission,
    lane: &'a Mutex<Queue>,
    running: Option<Running>,
    end: End,
    /// The operation's deadline. That of a patient one is later by its wait.
    pub(crate) deadline: Mono,
}

/// A place in a queue. Dropping it gives up the place, or the turn that has come meanwhile.
struct Place<'a> {
    admission: &'a Admission,
    lane: &'a Mutex<Queue>,
    ticket: Ticket,
    turn: oneshot::Receiver<Running>,
}

impl Admission {
    /// Fails if the metrics are registered already.
    pub(crate) fn register(
        ceiling: usize,
        clock: Clock,
        metrics: &RouterMetrics,
        registry: &Registry,
    ) -> Result<Self, MetricsError> {
        Ok(Self {
            requests: AdmissionPool::register("objects", ceiling, registry)?,
            patient: Semaphore::new(ceiling.div_ceil(2)),
            reads: Mutex::new(Lane::new(ceiling)),
            writes: Mutex::new(Lane::new(ceiling)),
            clock,
            waiting: metrics.queued.clone(),
            wait_seconds: metrics.queue_seconds.clone(),
        })
    }

    /// Waits for a slot among the requests for objects.
    pub(crate) async fn slot(
        &self,
        origin: Origin<'_>,
    ) -> Result<(Slot, SemaphorePermit<'_>), Problem> {
        let wait = async {
            let share = self.patient.acquire().await.expect("it is never closed");
            (self.requests.wait().await, share)
        };
        origin.unless_abandoned(wait).await.ok_or_else(|| self.refusal())
    }

    /// Waits until an operation may run.
    ///
    /// Fails with `overloaded` if it could not finish by its deadline, or if a patient one is abandoned.
    pub(crate) async fn turn(
        &self,
        kind: OperationKind,
        object: &ObjectKey,
        deadline: Mono,
        origin: Origin<'_>,
    ) -> Result<Turn<'_>, Problem> {
        let lane = if kind == OperationKind::Get { &self.reads } else { &self.writes };
        let (prefers_waiting, end) = (origin.client_gone.is_some(), End::Failed);
        let turn = |running, deadline| Turn {
            admission: self,
            lane,
            running: Some(running),
            end,
            deadline,
        };
        let (now, key, mut receiver) = (self.clock.mono(), object.position().0 as u64, None);
        let handle = || {
            let (sender, turn) = oneshot::channel();
            receiver = Some(turn);
            sender
        };
        let arrival = Arrival { key, timeout: deadline.since(now), prefers_waiting };
        let decision = lane.lock().arrive(arrival, handle, now);
        let (place, until) = match (decision, receiver) {
            (Decision::Start(running), _) => return Ok(turn(running, deadline)),
            (Decision::Wait { ticket, until }, Some(turn)) => {
                self.waiting.inc();
                self.update(lane, |_, _| {});
                (Place { admission: self, lane, ticket, turn }, until)
            }
            (Decision::Refuse { after }, _) if !after.is_zero() => {
                Box::pin(tokio::time::sleep(after)).await;
                return Err(self.refusal());
            }
            _ => return Err(self.refusal()),
        };
        // Boxed because it is rare: inline it would enlarge every request's future.
        let running = Box::pin(origin.unless_abandoned(place.wait(until.map(|at| at.since(now)))))
            .await
            .flatten();
        let waited = self.clock.mono().since(now);
        self.wait_seconds.observe(waited.as_secs_f64());
        let running = running.ok_or_else(|| self.refusal())?;
        Ok(turn(running, if prefers_waiting { deadline.plus(waited) } else { deadline }))
    }

    fn refusal(&self) -> Problem {
        self.requests.refuse("the cluster is too busy to finish this request before its deadline")
    }

    /// Changes a lane, and starts the operations that then have room.
    fn update(&self, lane: &Mutex<Queue>, change: impl FnOnce(&mut Queue, Mono)) {
        let (mut lane, now) = (lane.lock(), self.clock.mono());
        change(&mut lane, now);
        while let Some((waiter, running)) = lane.start_next(now) {
            if let Err(running) = waiter.send(running) {
                lane.finish(running, End::Unsent, now);
            }
        }
    }
}

impl Place<'_> {
    async fn wait(mut self, most: Option<Duration>) -> Option<Running> {
        match most {
            Some(most) => tokio::time::timeout(most, &mut self.turn).await.ok()?.ok(),
            None => (&mut self.turn).await.ok(),
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.admission.waiting.dec();
        self.admission.update(self.lane, |lane, now| {
            if lane.withdraw(self.ticket).is_none()
                && let Ok(running) = self.turn.try_recv()
            {
                lane.finish(running, End::Unsent, now);
            }
        });
    }
}

impl Turn<'_> {
    /// Ends the turn of an operation that has succeeded.
    pub(crate) fn succeed(mut self) {
        self.end = End::Succeeded;
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            self.admission.update(self.lane, |lane, now| lane.finish(running, self.end, now));
        }
    }
}
