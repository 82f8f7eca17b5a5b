//! Admission at a router: an operation starts, waits its turn, or is refused at once.
//!
//! A [`Lane`] measures the rate at which the cluster finishes its operations. It runs as many at once
//! as can finish in a small part of their timeout. The others wait here, in the order of their
//! arrival, where a refusal wastes no work. Latency includes every queue on the way, also this
//! process's own sockets and tasks.
//!
//! Invariants:
//! - An operation is refused only if a queue stands, and it would not finish in time behind it.
//! - An operation that is `is_patient` is never refused. It takes turns with the others.
//! - A key with many waiting operations is refused before the other keys.
//! - The timeout of one operation does not change the estimates that others are judged by.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::time::Mono;

/// Operations that may run beyond the estimate. They find out whether the cluster can do more, and
/// move routers toward equal shares.
const EXTRA_RUNNING: f64 = 8.0;

/// The latency in the cluster is held at this part of an operation's timeout. The rest is for the
/// queue, and for operations that take several times the average.
const TARGET_DIVISOR: u32 = 8;

/// A shorter target would keep messages and commits too small to be efficient.
const TARGET_MIN: Duration = Duration::from_millis(25);

/// A longer target gains no throughput, and takes memory in the storage nodes.
const TARGET_MAX: Duration = Duration::from_millis(250);

/// Time that an operation spends unseen, in socket buffers and at its client, while the host is busy.
/// At most a quarter of its timeout is set aside for that.
const UNSEEN: Duration = Duration::from_millis(100);

/// Few operations take longer in the cluster than this many times the average.
const SLOW_FACTOR: f64 = 2.5;

/// Time for which a queue that has stood makes the estimate of the rate trustworthy.
const STANDING_MEMORY: Duration = Duration::from_secs(1);

/// Operations over which the estimates are averaged.
const SAMPLES: f64 = 128.0;

/// An operation that asks for admission.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// A hash of its key.
    pub key: u64,
    /// The time that it has left.
    pub timeout: Duration,
    /// True if it waits however long that takes. Its timeout begins when it starts.
    pub is_patient: bool,
}

/// The response to an [`Arrival`].
#[derive(Debug)]
pub enum Decision {
    Start(Running),
    /// It starts with [`Lane::start_next`]. If it has not by `until`, withdraw and refuse it.
    Wait {
        ticket: Ticket,
        until: Option<Mono>,
    },
    Refuse,
}

/// A place in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// An operation that was started. It must be given to [`Lane::finish`] or [`Lane::abandon`].
#[derive(Debug)]
#[must_use]
pub struct Running {
    since: Mono,
    /// [`Lane::busy_us`] at that time.
    busy_us: u64,
}

#[derive(Debug)]
struct Waiter<T> {
    key: u64,
    target: Duration,
    timeout: Duration,
    since: Mono,
    handle: T,
}

impl<T> Waiter<T> {
    /// The target grows with the wait. So a router with a longer queue gets more of the cluster.
    fn target_at(&self, now: Mono) -> Duration {
        self.target + now.since(self.since).min(self.timeout) / TARGET_DIVISOR
    }
}

/// A moving geometric mean. Unlike an arithmetic one, it is not dominated by the few operations that
/// wait for a frozen host.
#[derive(Debug, Default)]
struct Mean {
    value: Option<f64>,
    samples: f64,
}

impl Mean {
    fn observe(&mut self, sample: f64) {
        self.samples = SAMPLES.min(self.samples + 1.0);
        let moved = |mean: f64| mean * (sample / mean).powf(1.0 / self.samples);
        self.value = Some(self.value.map_or(sample, moved));
    }
}

/// The operations of one kind at one router. `T` is what the caller needs to wake one that waits.
#[derive(Debug)]
pub struct Lane<T> {
    running: u32,
    /// The sum of the running times of all operations up to `counted_until`. It wraps.
    busy_us: u64,
    counted_until: Mono,
    /// Operations per second, by Little's law. It is too low while the cluster has spare capacity,
    /// and rises as more operations run.
    rate: Mean,
    timed: BTreeMap<Ticket, Waiter<T>>,
    patient: BTreeMap<Ticket, Waiter<T>>,
    is_patient_turn: bool,
    /// The number of operations in `timed`, by key.
    by_key: BTreeMap<u64, usize>,
    per_key_max: usize,
    tickets: u64,
    /// The last time at which an operation had waited for half of its target.
    stood_at: Option<Mono>,
}

impl<T> Lane<T> {
    /// The caller bounds its requests by `ceiling`. One key may have half of that waiting.
    pub fn new(ceiling: usize) -> Self {
        Self {
            running: 0,
            busy_us: 0,
            counted_until: Mono(0),
            rate: Mean::default(),
            timed: BTreeMap::new(),
            patient: BTreeMap::new(),
            is_patient_turn: false,
            by_key: BTreeMap::new(),
            per_key_max: ceiling.div_ceil(2),
            tickets: 0,
            stood_at: None,
        }
    }

    /// Number of operations in the queue.
    pub fn waiting(&self) -> usize {
        self.timed.len() + self.patient.len()
    }

    /// Decides on an operation. `handle` is called only if it has to wait.
    pub fn arrive(&mut self, arrival: Arrival, handle: impl FnOnce() -> T, now: Mono) -> Decision {
        let Arrival { key, timeout, is_patient } = arrival;
        let target = (timeout / TARGET_DIVISOR).clamp(TARGET_MIN, TARGET_MAX);
        if self.waiting() == 0 && self.has_room(target) {
            return Decision::Start(self.start(now));
        }
        if !is_patient && self.is_too_late(key, timeout, target, now) {
            return Decision::Refuse;
        }
        self.tickets += 1;
        let (ticket, waiter) =
            (Ticket(self.tickets), Waiter { key, target, timeout, since: now, handle: handle() });
        if is_patient {
            self.patient.insert(ticket, waiter);
            return Decision::Wait { ticket, until: None };
        }
        self.timed.insert(ticket, waiter);
        *self.by_key.entry(key).or_default() += 1;
        Decision::Wait {
            ticket,
            until: Some(
                now.plus(timeout.saturating_sub(target.mul_f64(SLOW_FACTOR)).max(timeout / 2)),
            ),
        }
    }

    /// Starts the next waiting operation, if there is room. Call it until it returns `None`, after
    /// each operation that ends or is withdrawn.
    pub fn start_next(&mut self, now: Mono) -> Option<(T, Running)> {
        let is_patient =
            self.timed.is_empty() || (self.is_patient_turn && !self.patient.is_empty());
        let queue = if is_patient { &self.patient } else { &self.timed };
        let (&ticket, _) =
            queue.first_key_value().filter(|(_, next)| self.has_room(next.target_at(now)))?;
        self.is_patient_turn = !is_patient;
        Some((self.withdraw(ticket)?, self.start(now)))
    }

    /// Takes an operation out of the queue; `None` if it has started.
    pub fn withdraw(&mut self, ticket: Ticket) -> Option<T> {
        let Some(waiter) = self.timed.remove(&ticket) else {
            return self.patient.remove(&ticket).map(|waiter| waiter.handle);
        };
        match self.by_key.get_mut(&waiter.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.by_key.remove(&waiter.key)),
        }
        Some(waiter.handle)
    }

    /// An operation has ended, with any result.
    pub fn finish(&mut self, running: Running, now: Mono) {
        let (since, busy_us) = (running.since, running.busy_us);
        self.abandon(running, now);
        let latency_us = now.0.saturating_sub(since.0).max(1) as f64;
        let concurrency = (self.busy_us.wrapping_sub(busy_us) as f64 / latency_us).max(1.0);
        self.rate.observe(concurrency / latency_us * 1e6);
    }

    /// An operation was started, but its client has left before it ran.
    pub fn abandon(&mut self, _: Running, now: Mono) {
        self.count_until(now);
        self.running -= 1;
    }

    fn start(&mut self, now: Mono) -> Running {
        self.count_until(now);
        self.running += 1;
        Running { since: now, busy_us: self.busy_us }
    }

    fn count_until(&mut self, now: Mono) {
        let passed_us = now.0.saturating_sub(self.counted_until.0);
        self.busy_us = self.busy_us.wrapping_add(passed_us.wrapping_mul(self.running.into()));
        self.counted_until = self.counted_until.max(now);
    }

    fn has_room(&self, target: Duration) -> bool {
        let limit = |rate| rate * target.as_secs_f64() + EXTRA_RUNNING;
        self.rate.value.is_none_or(|rate| f64::from(self.running) < limit(rate))
    }

    /// True if one more operation on `key` would not finish within `timeout`.
    fn is_too_late(&mut self, key: u64, timeout: Duration, target: Duration, now: Mono) -> bool {
        let of_key = self.by_key.get(&key).copied().unwrap_or(0);
        // The rate is the cluster's capacity only once a queue has stood for a while.
        let mut oldest = self.timed.values().next().into_iter().chain(self.patient.values().next());
        if oldest.any(|waiter| now.since(waiter.since) >= target / 2) {
            self.stood_at = Some(now);
        }
        let is_standing = self.stood_at.is_some_and(|at| now.since(at) < STANDING_MEMORY);
        let ahead = self.timed.len() + self.patient.len().min(self.timed.len() + 1);
        // So a hot key leaves a third of the queue to the others.
        let ahead = (ahead + of_key / 2) as f64;
        let planned = (timeout - UNSEEN.min(timeout / 4)).as_secs_f64();
        let exceeds = |rate: f64| {
            let wait = ahead / rate;
            let run =
                target.as_secs_f64() + wait / f64::from(TARGET_DIVISOR) + EXTRA_RUNNING / rate;
            ahead > EXTRA_RUNNING && wait + SLOW_FACTOR * run > planned
        };
        of_key >= self.per_key_max || (is_standing && self.rate.value.is_some_and(exceeds))
    }
}
