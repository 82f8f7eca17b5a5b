//! Runs one operation: takes its events, asks its state machine for the effects and performs them.
//! After the client has its response, it continues in its group.
//!
//! Not here: the meaning of events and effects. Each operation defines its own, see [`Operation`].

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use dynamo_core::id::NodeId;
use dynamo_core::time::Mono;

use super::group::Group;
use super::mailbox::Mailbox;
use crate::node::Node;

/// A state machine, together with the code that performs its effects.
pub(super) trait Operation: Sized + Send + 'static {
    type Event: Send + 'static;
    type Effect: Send;
    /// The result of a success.
    type Outcome: Send;
    /// The result of a failure.
    type Failure: Send;

    /// The event of a timer that fired.
    const TIMER: Self::Event;

    /// Returns the effects that follow from `event`.
    fn on_event(&mut self, event: Self::Event, node: &Node) -> Vec<Self::Effect>;

    /// Performs one effect. Later results arrive as events, through a listener of `run`.
    fn perform(
        &mut self,
        effect: Self::Effect,
        run: &mut Run<Self>,
    ) -> impl Future<Output = ()> + Send;
}

/// The state of a running operation that all kinds share.
pub(super) struct Run<O: Operation> {
    node: Arc<Node>,
    group: Arc<Group>,
    events: Arc<Mailbox<O::Event>>,
    timer: Option<Mono>,
    ended: Option<Result<O::Outcome, O::Failure>>,
    done: bool,
}

impl<O: Operation> Run<O> {
    pub(super) fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Adds an event. It is handled after the effects that are being performed.
    pub(super) fn raise(&self, event: O::Event) {
        self.events.post(event);
    }

    /// Returns a callback that turns each report into an event.
    pub(super) fn listener<T>(
        &self,
        event: impl Fn(T) -> O::Event + Send + 'static,
    ) -> impl Fn(T) + Send + 'static {
        let events = Arc::clone(&self.events);
        move |report| events.post(event(report))
    }

    /// Gives the client its response.
    pub(super) fn end(&mut self, result: Result<O::Outcome, O::Failure>) {
        self.ended = Some(result);
    }

    /// Sets the timer to `at`, instead of the time set before.
    pub(super) fn set_timer(&mut self, at: Mono) {
        self.timer = Some(at);
    }

    /// Notes that a replica takes longer than it was given.
    pub(super) fn overdue(&self, node: NodeId) {
        self.node.health.on_overdue(node, self.node.clock.mono());
    }

    /// Ends the operation. Later events do not matter.
    pub(super) fn finish(&mut self) {
        self.done = true;
    }
}

/// Runs an operation that has just been started with `effects`, until it has a result. The rest of
/// its work is left to `group`.
///
/// No `async fn`: that would keep a second copy of the operation.
pub(super) fn drive<O: Operation>(
    node: &Arc<Node>,
    group: &Arc<Group>,
    operation: O,
    effects: Vec<O::Effect>,
) -> impl Future<Output = Result<O::Outcome, O::Failure>> + use<O> {
    let (node, group, events) = (Arc::clone(node), Arc::clone(group), Arc::new(Mailbox::new()));
    let run = Run { node, group, events, timer: None, ended: None, done: false };
    // Boxed because it moves into the group.
    let mut driver = Box::new(Driver { operation, run });
    async move {
        driver.perform(effects).await;
        while driver.run.ended.is_none() && !driver.run.done {
            driver.step().await;
        }
        let ended = driver.run.ended.take();
        if !driver.run.done {
            Arc::clone(&driver.run.group).adopt(driver.finish());
        }
        ended.expect("a machine answers or fails before it is done")
    }
}

struct Driver<O: Operation> {
    operation: O,
    run: Run<O>,
}

impl<O: Operation> Driver<O> {
    async fn finish(mut self: Box<Self>) {
        while !self.run.done {
            self.step().await;
        }
    }

    /// Waits for one event and performs its effects.
    async fn step(&mut self) {
        let Run { events, timer, node, group, .. } = &mut self.run;
        let event = poll_fn(|cx| match (events.poll(cx), *timer) {
            (Poll::Pending, Some(at)) if node.clock.mono() >= at => {
                *timer = None;
                Poll::Ready(O::TIMER)
            }
            (Poll::Pending, Some(at)) => {
                group.wake_at(at, cx.waker());
                Poll::Pending
            }
            (event, _) => event,
        })
        .await;
        let effects = self.operation.on_event(event, &self.run.node);
        self.perform(effects).await;
    }

    async fn perform(&mut self, effects: Vec<O::Effect>) {
        for effect in effects {
            self.operation.perform(effect, &mut self.run).await;
        }
    }
}
