//! The events of one operation, from any thread to its driver.
//!
//! A channel of tokio allocates room for 32 events, and an operation has about four. The operation
//! limits their number: a few of the local store, and one for each replica that it asks.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// A queue with many senders and one receiver.
pub(super) struct Mailbox<T>(Mutex<(VecDeque<T>, Option<Waker>)>);

impl<T> Mailbox<T> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Adds an event.
    pub(super) fn post(&self, event: T) {
        let mut state = self.0.lock();
        state.0.push_back(event);
        let receiver = state.1.take();
        drop(state);
        receiver.into_iter().for_each(Waker::wake);
    }

    /// The oldest event.
    pub(super) fn poll(&self, cx: &mut Context<'_>) -> Poll<T> {
        let (events, receiver) = &mut *self.0.lock();
        let event = events.pop_front();
        *receiver = event.is_none().then(|| cx.waker().clone());
        event.map_or(Poll::Pending, Poll::Ready)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn events_of_another_thread_arrive_in_order() {
        let mailbox = Arc::new(Mailbox::new());
        let sender = Arc::clone(&mailbox);
        let thread = std::thread::spawn(move || (0..10_000).for_each(|event| sender.post(event)));
        for event in 0..10_000 {
            assert_eq!(std::future::poll_fn(|cx| mailbox.poll(cx)).await, event);
        }
        thread.join().unwrap();
        assert_eq!(mailbox.poll(&mut Context::from_waker(Waker::noop())), Poll::Pending);
    }
}
