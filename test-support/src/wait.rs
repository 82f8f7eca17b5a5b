//! Waits that fail a test instead of hanging it.

use std::time::{Duration, Instant};

/// Generous enough for a busy machine, so it measures nothing.
pub const LIMIT: Duration = Duration::from_secs(90);

/// The deadline of a loop that does more than [`until`].
#[derive(Debug)]
pub struct Deadline(Instant);

impl Deadline {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Panics once the deadline has passed.
    #[track_caller]
    pub fn check(&self) {
        assert!(self.0.elapsed() < LIMIT, "still waiting after {LIMIT:?}");
    }
}

/// Blocks until `condition` holds, and panics at the deadline.
#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let deadline = Deadline::start();
    while !condition() {
        deadline.check();
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Asks `probe` until it returns true, and panics at the deadline with `what` in the message.
pub async fn eventually(what: &str, mut probe: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !probe().await {
        assert!(start.elapsed() < LIMIT, "still waiting after {LIMIT:?} until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
