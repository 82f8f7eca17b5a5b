//! Runs the operations of one message in one task, with one timer. Their work after the responses,
//! and writes whose caller has given up, stay in that task.
//!
//! With tokio's tasks, timers and channels instead, batches take 7 to 8 % more CPU time.
//!
//! Invariant: an operation is polled only within [`Runner::run`] of its own group.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use dynamo_core::time::Mono;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use service_kit::time::Clock;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// What the operations of one message ask of their runner.
#[derive(Default)]
pub struct Group(Mutex<PendingWork>);

#[derive(Default)]
struct PendingWork {
    adopted: Vec<BoxFuture<'static, ()>>,
    /// An operation leaves one whenever it waits: a few for each replica.
    alarms: Vec<(Mono, Waker)>,
    /// The earliest of them.
    next: Option<Mono>,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Group")
    }
}

impl Group {
    /// Has `work` run to its end, whatever becomes of the caller.
    pub(super) fn adopt(&self, work: impl Future + Send + 'static) {
        // A panic is logged where it happens, and ends no other work.
        let work = Box::pin(AssertUnwindSafe(work.map(drop)).catch_unwind().map(drop));
        self.0.lock().adopted.push(work);
    }

    /// Wakes `waker` at `at`.
    pub(super) fn wake_at(&self, at: Mono, waker: &Waker) {
        let mut pending = self.0.lock();
        pending.next = Some(pending.next.map_or(at, |next| next.min(at)));
        pending.alarms.push((at, waker.clone()));
    }

    /// Runs `work`. If the returned future is dropped half way, the group goes on with it.
    pub(super) fn uncancelled<F>(&self, work: F) -> impl Future<Output = F::Output>
    where
        F: Future + Send + 'static,
    {
        let mut guard = Uncancelled { group: self, work: Some(Box::pin(work)) };
        poll_fn(move |cx| guard.poll(cx))
    }
}

struct Uncancelled<'a, F: Future + Send + 'static> {
    group: &'a Group,
    work: Option<Pin<Box<F>>>,
}

impl<F: Future + Send> Uncancelled<'_, F> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<F::Output> {
        // Taken out, so that work that panics is not continued.
        let mut work = self.work.take().expect("a future is not polled after its end");
        let result = work.as_mut().poll(cx);
        self.work = result.is_pending().then_some(work);
        result
    }
}

impl<F: Future + Send> Drop for Uncancelled<'_, F> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            self.group.adopt(work);
        }
    }
}

/// Runs a group. If it is dropped with work left, that continues in a task of its own.
pub struct Runner(Option<Remains>);

struct Remains {
    group: Arc<Group>,
    clock: Clock,
    adopted: FuturesUnordered<BoxFuture<'static, ()>>,
    timer: Option<Pin<Box<Sleep>>>,
    /// The time to which the timer is set, until it fires.
    set_to: Option<Mono>,
    /// An orderly stop waits for the group.
    _tracked: TaskTrackerToken,
}

impl Runner {
    pub fn new(group: Arc<Group>, clock: Clock, tasks: &TaskTracker) -> Self {
        let (adopted, _tracked) = (FuturesUnordered::new(), tasks.token());
        Self(Some(Remains { group, clock, adopted, timer: None, set_to: None, _tracked }))
    }

    /// Runs `work`, which may have any operations of the group, to its end.
    pub async fn run<F: Future>(&mut self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let result = work.as_mut().poll(cx);
            if let Some(remains) = self.0.as_mut().filter(|_| result.is_pending()) {
                remains.advance(cx);
            }
            result
        })
        .await
    }

    /// Runs the work that is left.
    pub async fn finish(mut self) {
        if let Some(remains) = self.0.take() {
            remains.finish().await;
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        let has_work = |remains: &mut Remains| {
            !remains.adopted.is_empty() || !remains.group.0.lock().adopted.is_empty()
        };
        // There is no runtime only while the process ends.
        if let Some(remains) = self.0.take_if(has_work)
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(remains.finish());
        }
    }
}

impl Drop for Remains {
    /// Work is left only if the runtime has shut down. That work refers to its group, so the cycle
    /// would keep the node's files open.
    fn drop(&mut self) {
        self.adopted.clear();
        // Not dropped under the lock: dropping work can adopt more.
        let next = || self.group.0.lock().adopted.pop();
        std::iter::from_fn(next).for_each(drop);
    }
}

impl Remains {
    async fn finish(mut self) {
        poll_fn(|cx| {
            self.advance(cx);
            if self.adopted.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Polls the adopted work and the timer.
    fn advance(&mut self, cx: &mut Context<'_>) {
        let next = loop {
            while self.adopted.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
            let mut pending = self.group.0.lock();
            if pending.adopted.is_empty() {
                break pending.next;
            }
            self.adopted.extend(pending.adopted.drain(..));
        };
        if next.is_some_and(|next| self.poll_timer(next, cx).is_ready()) {
            self.fire_timers();
            // The timer has to be set again.
            cx.waker().wake_by_ref();
        }
    }

    fn poll_timer(&mut self, next: Mono, cx: &mut Context<'_>) -> Poll<()> {
        if self.set_to.replace(next) != Some(next) {
            let at = Instant::now() + self.clock.remaining(next);
            match &mut self.timer {
                Some(timer) => timer.as_mut().reset(at),
                None => self.timer = Some(Box::pin(tokio::time::sleep_until(at))),
            }
        }
        self.timer.as_mut().map_or(Poll::Pending, |timer| timer.as_mut().poll(cx))
    }

    fn fire_timers(&mut self) {
        let now = self.clock.mono();
        let mut pending = self.group.0.lock();
        let due: Vec<_> = pending.alarms.extract_if(.., |(at, _)| *at <= now).collect();
        pending.next = pending.alarms.iter().map(|(at, _)| *at).min();
        drop(pending);
        self.set_to = None;
        for (_, waker) in due {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::{mpsc, oneshot};

    use super::*;

    fn runner(tasks: &TaskTracker) -> (Arc<Group>, Clock, Runner) {
        let (group, clock) = (Arc::<Group>::default(), Clock::system());
        (Arc::clone(&group), clock.clone(), Runner::new(group, clock, tasks))
    }

    async fn wait(group: &Group, clock: &Clock, ms: u64) {
        let at = clock.deadline(Duration::from_millis(ms));
        poll_fn(|cx| {
            if clock.mono() >= at {
                return Poll::Ready(());
            }
            group.wake_at(at, cx.waker());
            Poll::Pending
        })
        .await;
    }

    #[tokio::test]
    async fn one_timer_wakes_each_operation_at_its_own_time() {
        let (group, clock, mut runner) = runner(&TaskTracker::new());
        let mut waits: FuturesUnordered<_> = [3_600_000, 40, 1]
            .map(|ms| wait(&group, &clock, ms).map(move |()| ms))
            .into_iter()
            .collect();
        let mut ended = [runner.run(waits.next()).await, runner.run(waits.next()).await];
        ended.sort_unstable();
        assert_eq!(ended, [Some(1), Some(40)]);
    }

    #[test]
    fn work_that_never_ran_is_freed_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (group, _, runner) = runner(&TaskTracker::new());
        let own = Arc::clone(&group);
        group.adopt(async move { drop(own) });
        runtime.spawn(runner.finish());
        drop(runtime);
        assert_eq!(Arc::strong_count(&group), 1);
    }

    #[tokio::test]
    async fn work_outlives_its_caller_and_a_panic_beside_it_and_a_stop_waits_for_it() {
        let tasks = TaskTracker::new();
        let (group, clock, mut runner) = runner(&tasks);
        let ((go, gone), (done, mut results)) = (oneshot::channel(), mpsc::unbounded_channel());
        let own = Arc::clone(&group);
        let write = group.uncancelled(async move {
            let number = gone.await.unwrap();
            wait(&own, &clock, 5).await;
            done.send(number).unwrap();
        });
        group.adopt(async { panic!("on purpose") });
        assert_eq!(runner.run(write).now_or_never(), None);
        drop(runner);
        go.send(7).unwrap();
        tasks.close();
        tasks.wait().await;
        assert_eq!(results.try_recv(), Ok(7));
    }
}
