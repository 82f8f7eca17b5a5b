//! The current phase of one accepted connection, and the time since it began. It drives the
//! timeouts that hyper does not have. The stream, the service and the task of the connection share
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use dynamo_core::time::Mono;

use crate::limits::{
    ANSWER_READ_TIMEOUT, BODY_RATE_GRACE, IDLE_BEFORE_EVICTION, LINGER, LINGER_SILENCE,
};
use crate::time::Clock;

/// The phase of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Phase {
    /// A request head is expected or has begun to arrive.
    Head = 0,
    /// A request is being handled.
    Busy = 1,
    /// The response is on its way, or the connection is idle after it.
    Answered = 2,
    /// The last response is written; further input is dropped.
    Closing = 3,
}

/// The action that is due for a connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DueAction {
    /// Nothing for at least this long.
    Wait(Duration),
    /// Finish the request in flight, then close.
    CloseGently,
    /// Close now.
    Drop,
}

/// Bounds of the phases of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct PhaseLimits {
    pub(super) head: Duration,
    pub(super) idle: Duration,
}

/// Shared between the stream, the service and the task of one connection. All of them run on that
/// one task, hence relaxed atomics. An accept loop reads it only to choose a connection to ask.
#[derive(Debug)]
pub(super) struct Activity {
    clock: Clock,
    phase: AtomicU8,
    since_us: AtomicU64,
    /// The socket does not accept our writes.
    write_blocked: AtomicBool,
    /// The next response is the last one of the connection.
    ending: AtomicBool,
    /// The client was refused and may still be sending.
    linger: AtomicBool,
    /// The last response did not wait for the end of its request's body.
    has_unread_body: AtomicBool,
    /// End of the time in which such a client may go on.
    lingers_until_us: AtomicU64,
    /// Some of our response is not written yet. Only if this is false can a write come from hyper
    /// itself: a body may contain text that looks like a response of hyper.
    answer_open: AtomicBool,
    /// hyper has the last byte of the response; the next flush writes it.
    answer_ended: AtomicBool,
}

impl Activity {
    pub(super) fn new(clock: Clock) -> Arc<Self> {
        let now = clock.mono();
        Arc::new(Self {
            clock,
            phase: AtomicU8::new(Phase::Head as u8),
            since_us: AtomicU64::new(now.0),
            write_blocked: AtomicBool::new(false),
            ending: AtomicBool::new(false),
            linger: AtomicBool::new(false),
            has_unread_body: AtomicBool::new(false),
            lingers_until_us: AtomicU64::new(0),
            answer_open: AtomicBool::new(false),
            answer_ended: AtomicBool::new(false),
        })
    }

    /// hyper has found a request.
    pub(super) fn request_begins(&self) {
        self.phase.store(Phase::Busy as u8, Ordering::Relaxed);
        self.answer_ended.store(false, Ordering::Relaxed);
        self.answer_open.store(true, Ordering::Relaxed);
    }

    /// Marks the response as written. hyper flushes the stream only after it has written everything
    /// it holds.
    pub(super) fn flushed(&self) {
        if self.answer_ended.load(Ordering::Relaxed) {
            self.answer_open.store(false, Ordering::Relaxed);
        }
    }

    /// True if our last response is completely written.
    pub(super) fn is_answered(&self) -> bool {
        !self.answer_open.load(Ordering::Relaxed)
    }

    /// Makes the next response the last one.
    pub(super) fn end_soon(&self) {
        self.ending.store(true, Ordering::Relaxed);
    }

    /// True if the connection ends with its next response.
    pub(super) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::Relaxed)
    }

    /// Time since the last response, or since the connection was opened.
    pub(super) fn quiet(&self) -> Duration {
        match self.phase() {
            Phase::Busy => Duration::ZERO,
            _ => self.clock.mono().since(Mono(self.since_us.load(Ordering::Relaxed))),
        }
    }

    /// The time for which the connection has been idle, if it may be closed to make room: its last
    /// response is written, and nothing has arrived since.
    pub(super) fn evictable_for(&self) -> Option<Duration> {
        if self.phase() != Phase::Answered || !self.is_answered() {
            return None;
        }
        let idle = self.quiet();
        (idle >= IDLE_BEFORE_EVICTION).then_some(idle)
    }

    /// Notes that the client was refused and may still be sending.
    pub(super) fn refused_and_closed(&self) {
        self.linger.store(true, Ordering::Relaxed);
    }

    /// Notes that the last response does not wait for the end of its request's body.
    pub(super) fn body_left_unread(&self) {
        self.has_unread_body.store(true, Ordering::Relaxed);
    }

    /// True if further input is to be read and dropped before closing.
    pub(super) fn lingers(&self) -> bool {
        self.linger.load(Ordering::Relaxed) || self.has_unread_body.load(Ordering::Relaxed)
    }

    /// Notes that the last response is written.
    pub(super) fn closes(&self) {
        if self.phase() != Phase::Closing {
            self.lingers_until_us.store(self.clock.mono().plus(LINGER).0, Ordering::Relaxed);
            self.enter(Phase::Closing);
        }
    }

    /// Notes that a refused client has sent more, which is dropped.
    pub(super) fn dropped(&self) {
        if self.clock.mono().0 < self.lingers_until_us.load(Ordering::Relaxed) {
            self.touch();
        }
    }

    pub(super) fn request_answered(&self, refused_and_closed: bool) {
        if refused_and_closed {
            self.refused_and_closed();
        }
        self.enter(Phase::Answered);
    }

    /// The action that is due. `Busy` has no bound here: bodies and handlers have their own.
    pub(super) fn verdict(&self, limits: PhaseLimits) -> DueAction {
        let since = Mono(self.since_us.load(Ordering::Relaxed));
        let passed = self.clock.mono().since(since);
        let (limit, late) = match self.phase() {
            Phase::Busy => return DueAction::Wait(limits.head),
            Phase::Head => (limits.head, DueAction::Drop),
            Phase::Closing if self.has_unread_body.load(Ordering::Relaxed) => {
                (BODY_RATE_GRACE, DueAction::Drop)
            }
            Phase::Closing => (LINGER_SILENCE, DueAction::Drop),
            Phase::Answered if self.write_blocked.load(Ordering::Relaxed) => {
                (limits.idle.min(ANSWER_READ_TIMEOUT), DueAction::Drop)
            }
            Phase::Answered => (limits.idle, DueAction::CloseGently),
        };
        match limit.checked_sub(passed) {
            // A head may begin at any moment, so check again in time for its shorter bound.
            Some(left) if !left.is_zero() => DueAction::Wait(left.min(limits.head)),
            _ => late,
        }
    }

    fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Relaxed) {
            0 => Phase::Head,
            1 => Phase::Busy,
            2 => Phase::Answered,
            _ => Phase::Closing,
        }
    }

    fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Relaxed);
        self.touch();
    }

    fn touch(&self) {
        self.since_us.store(self.clock.mono().0, Ordering::Relaxed);
    }

    /// Notes that bytes have arrived.
    pub(super) fn received(&self) {
        if self.phase() == Phase::Answered {
            self.enter(Phase::Head);
        }
    }

    /// Notes that hyper has taken the whole response; its next flush writes the rest.
    pub(super) fn answer_taken(&self) {
        self.answer_ended.store(true, Ordering::Relaxed);
    }

    /// Notes whether the socket accepted a write.
    pub(super) fn wrote(&self, blocked: bool) {
        self.write_blocked.store(blocked, Ordering::Relaxed);
        if !blocked && self.phase() != Phase::Busy {
            self.touch();
        }
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::time::WallMs;

    use super::*;

    #[test]
    fn each_phase_has_its_bound() {
        let (clock, hand) = Clock::manual(WallMs(0));
        let limits = PhaseLimits { head: Duration::from_secs(5), idle: Duration::from_secs(60) };
        let activity = Activity::new(clock);
        assert_eq!(activity.verdict(limits), DueAction::Wait(Duration::from_secs(5)));
        hand.advance(Duration::from_secs(5));
        assert_eq!(activity.verdict(limits), DueAction::Drop, "silent from the start");
        activity.request_begins();
        hand.advance(Duration::from_secs(600));
        assert_eq!(
            activity.verdict(limits),
            DueAction::Wait(limits.head),
            "handlers take their time"
        );
        activity.request_answered(false);
        hand.advance(Duration::from_secs(59));
        assert_eq!(activity.verdict(limits), DueAction::Wait(Duration::from_secs(1)));
        activity.received();
        assert_eq!(activity.verdict(limits), DueAction::Wait(limits.head));
        hand.advance(Duration::from_secs(5));
        assert_eq!(activity.verdict(limits), DueAction::Drop, "a head that does not end");
        activity.request_answered(false);
        hand.advance(Duration::from_secs(60));
        assert_eq!(activity.verdict(limits), DueAction::CloseGently);
        activity.wrote(true);
        assert_eq!(activity.verdict(limits), DueAction::Drop, "a client that does not read");
    }

    #[test]
    fn a_refused_client_may_go_on_sending_for_a_while() {
        let (clock, hand) = Clock::manual(WallMs(0));
        let limits = PhaseLimits { head: Duration::from_secs(5), idle: Duration::from_secs(60) };
        let activity = Activity::new(clock);
        activity.request_begins();
        activity.request_answered(true);
        activity.closes();
        for second in 0..LINGER.as_secs() - 1 {
            hand.advance(Duration::from_millis(999));
            assert_ne!(activity.verdict(limits), DueAction::Drop, "it sends, second {second}");
            activity.dropped();
        }
        hand.advance(LINGER_SILENCE);
        assert_eq!(activity.verdict(limits), DueAction::Drop, "silence");
        activity.dropped();
        hand.advance(LINGER_SILENCE);
        activity.dropped();
        assert_eq!(activity.verdict(limits), DueAction::Drop, "it has had its time");
    }

    #[test]
    fn the_upload_of_an_unread_body_may_pause() {
        let (clock, hand) = Clock::manual(WallMs(0));
        let limits = PhaseLimits { head: Duration::from_secs(5), idle: Duration::from_secs(60) };
        let activity = Activity::new(clock);
        activity.request_begins();
        activity.body_left_unread();
        activity.request_answered(false);
        assert!(activity.lingers());
        activity.closes();
        hand.advance(LINGER_SILENCE);
        assert_ne!(activity.verdict(limits), DueAction::Drop);
        hand.advance(BODY_RATE_GRACE);
        assert_eq!(activity.verdict(limits), DueAction::Drop);
    }
}
