//! Admission at a router: an operation starts, waits its turn, or is refused.
//!
//! A [`Lane`] measures the rate at which the cluster finishes its operations. It runs as many at once
//! as can finish within a *target* latency, which is a part of their timeouts. The others wait
//! here, where a refusal wastes no work. Latency includes every queue on the way, also this process's
//! own sockets and tasks.
//!
//! Invariants:
//! - An operation is refused only if the cluster is saturated, and it would not finish in time.
//! - The target exceeds the latency without load, so a slow disk is not taken for a queue.
//! - The measured rate counts as the capacity only while the cluster is busy or stalled.
//! - A short timeout is spent in the cluster rather than in the queue. Only running operations share
//!   messages and commits, so running too few lowers the rate, and with it the limit again.
//! - An operation that `prefers_waiting` is never refused.
//! - Short timeouts, long timeouts, patient operations and hot keys have queues that take turns, so
//!   none can shut the others out. The shortest recent timeout sets the target for all.
//! - Operations that hang hold up others only briefly, and those of one key never.
//! - Refusing takes a bounded part of the router's time.

mod estimate;

use std::collections::BTreeMap;
use std::time::Duration;

use self::estimate::{Estimate, Lease, RecentMin};
use crate::requests::budget::{Allowance, Budget};
use crate::time::Mono;

/// Operations that may run beyond the estimate. They find out whether the cluster can do more, and
/// move routers toward equal shares.
const EXTRA_RUNNING: f64 = 8.0;

/// Operations per second that a cluster is assumed to finish until it is busy. The rate of a quiet
/// one shows only how long a sync takes, and the writes of a burst share their syncs.
const ASSUMED_RATE: f64 = 2_000.0;

/// A key with so many operations is hot. It may not take the last half of [`EXTRA_RUNNING`], and that
/// many operations of other keys may always run.
const HOT_FROM: usize = 4;

/// The target is this part of a timeout. The rest is for the queue, and for slow operations.
const TARGET_DIVISOR: u32 = 8;

/// A shorter target would keep messages and commits too small to be efficient.
const TARGET_MIN: Duration = Duration::from_millis(25);

/// A longer target gains no throughput, and takes memory in the storage nodes.
const TARGET_MAX: Duration = Duration::from_millis(250);

/// The operations of all keys together may take this part of a timeout, up to [`TARGET_MAX`]: they
/// are spread over the messages between all hosts. Those of one key keep to the target.
const BATCHING_DIVISOR: u32 = 3;

/// So many operations may always wait in a queue, so that it gets its turns.
const QUEUE_MIN: usize = 4;

/// Without a queue, operations average less than this many times the fastest: a write may wait for
/// the sync before its own. The target is at least that, up to half of a timeout and the bound below.
const UNLOADED_FACTOR: f64 = 2.5;
const UNLOADED_MAX: Duration = Duration::from_secs(1);

/// An operation that has run for so many targets waits for something else than its turn, such as a
/// frozen host. It then counts as finished.
const LEASE_TARGETS: u32 = 6;

/// Time that an operation spends unseen, in socket buffers and at its client, while the host is busy.
/// At most a quarter of its timeout is set aside for that.
const UNSEEN: Duration = Duration::from_millis(100);

/// Few operations take longer in the cluster than this many times the average.
const SLOW_FACTOR: f64 = 2.5;

/// Time for which saturation, a short timeout or a fast response is remembered, at least.
const MEMORY: Duration = Duration::from_secs(1);

/// Refusals without delay, of which each started operation earns several. Clients that retry at once
/// would otherwise keep the router busy with refusing.
const PROMPT_REFUSALS: Allowance = Allowance { burst: 1_000, requests_per_unit: 1, per_s: 100 };
const PROMPT_REFUSALS_PER_START: u32 = 3;

/// Further refusals are delayed by half of their timeout, up to this time.
const REFUSAL_DELAY_MAX: Duration = Duration::from_secs(1);

/// The longest timeout in each of the first queues. One more takes the longer ones.
const QUEUE_TIMEOUTS_MS: [u64; 3] = [600, 2_500, 10_000];
const HOT_QUEUE: usize = QUEUE_TIMEOUTS_MS.len() + 1;
const PATIENT_QUEUE: usize = HOT_QUEUE + 1;

/// An operation that asks for admission.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// A hash of its key.
    pub key: u64,
    /// The time that it has left.
    pub timeout: Duration,
    /// True if it waits however long that takes. Its timeout begins when it starts.
    pub prefers_waiting: bool,
}

fn target_of(timeout: Duration) -> Duration {
    (timeout / TARGET_DIVISOR).clamp(TARGET_MIN, TARGET_MAX)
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
    Refuse {
        after: Duration,
    },
}

/// A place in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// An operation that was started. It must be given to [`Lane::finish`].
#[derive(Debug)]
#[must_use]
pub struct Running {
    key: u64,
    is_hot: bool,
    target: Duration,
    since: Mono,
    lease: Lease,
}

/// The end of an operation that was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Succeeded,
    /// It has failed, or its client has left.
    Failed,
    /// It was never sent.
    Unsent,
}

#[derive(Debug)]
struct Waiter<T> {
    arrival: Arrival,
    since: Mono,
    handle: T,
}

/// The operations of one key.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct OfKey {
    waiting: usize,
    running: usize,
}

/// The operations of one kind at one router. `T` is what the caller needs to wake one that waits.
#[derive(Debug)]
pub struct Lane<T> {
    estimate: Estimate,
    shortest_timeout: RecentMin,
    fastest_success: RecentMin,
    queues: [BTreeMap<Ticket, Waiter<T>>; PATIENT_QUEUE + 1],
    /// The queue whose turn it is.
    turn: usize,
    by_key: BTreeMap<u64, OfKey>,
    per_key_max: usize,
    /// Running operations whose keys were not hot.
    running_not_hot: usize,
    last_id: u64,
    /// The last time at which operations waited although the latency had reached the target.
    saturated_at: Option<Mono>,
    /// The last time at which many operations ran, and their latency had reached the target.
    busy_at: Option<Mono>,
    /// True if an operation has failed after its target, and none has succeeded since.
    is_stalled: bool,
    prompt_refusals: Budget,
}

impl<T> Lane<T> {
    /// The caller bounds its requests by `ceiling`. One key may have half of that waiting.
    pub fn new(ceiling: usize) -> Self {
        Self {
            estimate: Estimate::default(),
            shortest_timeout: RecentMin::default(),
            fastest_success: RecentMin::default(),
            queues: Default::default(),
            turn: 0,
            by_key: BTreeMap::new(),
            per_key_max: ceiling.div_ceil(2),
            running_not_hot: 0,
            last_id: 0,
            saturated_at: None,
            busy_at: None,
            is_stalled: false,
            prompt_refusals: Budget::new(PROMPT_REFUSALS),
        }
    }

    /// Decides on an operation. `handle` is called only if it has to wait.
    pub fn arrive(&mut self, arrival: Arrival, handle: impl FnOnce() -> T, now: Mono) -> Decision {
        self.estimate.expire(now);
        self.shortest_timeout.observe(arrival.timeout, now);
        let target = self.target(&arrival, Duration::ZERO);
        if self.queues.iter().all(BTreeMap::is_empty) && self.fits(&arrival, target, now) {
            return Decision::Start(self.start(&arrival, now));
        }
        let (queue, timeout) = (self.queue_of(&arrival), arrival.timeout);
        if !arrival.prefers_waiting && self.is_too_late(&arrival, queue, now) {
            let is_prompt = self.prompt_refusals.spend(now);
            let after = if is_prompt { Duration::ZERO } else { REFUSAL_DELAY_MAX.min(timeout / 2) };
            return Decision::Refuse { after };
        }
        let to_run = self.estimate.latency().mul_f64(SLOW_FACTOR).max(target_of(timeout));
        let until = now.plus(timeout.saturating_sub(to_run).max(timeout / 2));
        self.count(arrival.key, |of_key| of_key.waiting += 1);
        self.last_id += 1;
        let ticket = Ticket(self.last_id);
        if let Some(queue) = self.queues.get_mut(queue) {
            queue.insert(ticket, Waiter { arrival, since: now, handle: handle() });
        }
        Decision::Wait { ticket, until: (!arrival.prefers_waiting).then_some(until) }
    }

    /// Starts the next waiting operation, if there is room. Call it until it returns `None`, after
    /// each other call.
    pub fn start_next(&mut self, now: Mono) -> Option<(T, Running)> {
        self.estimate.expire(now);
        let order = (0..self.queues.len()).map(|step| (self.turn + step) % self.queues.len());
        let mut firsts = order.filter_map(|at| Some((at, self.queues.get(at)?.first_key_value()?)));
        // One target for all. Otherwise the queue with the highest would get every turn.
        let targets =
            firsts.clone().map(|(_, (_, next))| self.target(&next.arrival, now.since(next.since)));
        let target = targets.max()?;
        let (at, (&ticket, next)) =
            firsts.find(|(_, (_, next))| self.fits(&next.arrival, target, now))?;
        let arrival = next.arrival;
        self.turn = at + 1;
        Some((self.withdraw(ticket)?, self.start(&arrival, now)))
    }

    /// Takes an operation out of its queue; `None` if it has started.
    pub fn withdraw(&mut self, ticket: Ticket) -> Option<T> {
        let waiter = self.queues.iter_mut().find_map(|queue| queue.remove(&ticket))?;
        self.count(waiter.arrival.key, |of_key| of_key.waiting -= 1);
        Some(waiter.handle)
    }

    pub fn finish(&mut self, running: Running, end: End, now: Mono) {
        if end == End::Succeeded {
            self.fastest_success.observe(now.since(running.since), now);
            self.is_stalled = false;
        }
        self.is_stalled |= end == End::Failed && now.since(running.since) >= running.target;
        self.estimate.expire(now);
        self.estimate.end(running.lease, end != End::Unsent, now);
        if self.estimate.running() as f64 >= EXTRA_RUNNING
            && self.estimate.latency() >= running.target
        {
            self.busy_at = Some(now);
        }
        self.count(running.key, |of_key| of_key.running -= 1);
        self.running_not_hot -= usize::from(!running.is_hot);
    }

    fn start(&mut self, arrival: &Arrival, now: Mono) -> Running {
        self.last_id += 1;
        let target = self.target(arrival, Duration::ZERO);
        let expires = now.plus(LEASE_TARGETS * target);
        let lease = Lease { expires, id: self.last_id };
        self.estimate.start(lease, now);
        let is_hot = self.is_hot(arrival);
        self.running_not_hot += usize::from(!is_hot);
        self.count(arrival.key, |of_key| of_key.running += 1);
        (0..PROMPT_REFUSALS_PER_START).for_each(|_| self.prompt_refusals.earn());
        Running { key: arrival.key, is_hot, target, since: now, lease }
    }

    fn count(&mut self, key: u64, change: impl FnOnce(&mut OfKey)) {
        let of_key = self.by_key.entry(key).or_default();
        change(of_key);
        if *of_key == OfKey::default() {
            self.by_key.remove(&key);
        }
    }

    fn of_key(&self, arrival: &Arrival) -> OfKey {
        self.by_key.get(&arrival.key).copied().unwrap_or_default()
    }

    fn is_hot(&self, arrival: &Arrival) -> bool {
        let OfKey { waiting, running } = self.of_key(arrival);
        waiting + running >= HOT_FROM
    }

    fn queue_of(&self, arrival: &Arrival) -> usize {
        match arrival.prefers_waiting {
            true => PATIENT_QUEUE,
            false if self.is_hot(arrival) => HOT_QUEUE,
            false => {
                QUEUE_TIMEOUTS_MS.partition_point(|ms| Duration::from_millis(*ms) < arrival.timeout)
            }
        }
    }

    /// The target for an operation that has `waited`. It grows up to twofold with the wait, so that a
    /// router with a longer queue gets more of the cluster.
    fn target(&self, arrival: &Arrival, waited: Duration) -> Duration {
        let timeout = arrival.timeout;
        let growth = if waited < timeout { waited.div_duration_f64(timeout) } else { 1.0 };
        let unloaded = self.fastest_success.get().mul_f64(UNLOADED_FACTOR);
        target_of(self.shortest_timeout.get())
            .mul_f64(1.0 + growth)
            .max(unloaded.min(timeout / 2).min(UNLOADED_MAX))
    }

    /// The latency that the operations of all keys together may reach.
    fn with_batching(&self, target: Duration) -> Duration {
        target.max((self.shortest_timeout.get() / BATCHING_DIVISOR).min(TARGET_MAX))
    }

    /// The number of operations that may run.
    fn limit(&self, latency: Duration, now: Mono) -> f64 {
        let is_busy = self.busy_at.max(self.saturated_at).is_some_and(|at| now.since(at) < MEMORY);
        let least = if is_busy || self.is_stalled { 0.0 } else { ASSUMED_RATE };
        let at_rate = |rate: f64| rate.max(least) * latency.as_secs_f64() + EXTRA_RUNNING;
        self.estimate.rate().map_or(f64::INFINITY, at_rate)
    }

    fn fits(&self, arrival: &Arrival, target: Duration, now: Mono) -> bool {
        let is_within_limit = (self.estimate.running() as f64)
            < self.limit(self.with_batching(target), now)
            && (self.of_key(arrival).running as f64)
                < self.limit(target, now) - EXTRA_RUNNING / 2.0;
        is_within_limit || ((self.running_not_hot as f64) < EXTRA_RUNNING && !self.is_hot(arrival))
    }

    /// True if one more operation in `queue` would not finish within its timeout.
    fn is_too_late(&mut self, arrival: &Arrival, queue: usize, now: Mono) -> bool {
        // Only then is the rate the cluster's capacity.
        let target = self.target(arrival, Duration::ZERO);
        let mut firsts = self.queues.iter().filter_map(|queue| queue.values().next());
        if self.estimate.latency() >= target
            && firsts.any(|first| now.since(first.since) >= target / 2)
        {
            self.saturated_at = Some(now);
        }
        let is_saturated = self.saturated_at.is_some_and(|at| now.since(at) < MEMORY);
        let own = self.queues.get(queue).map_or(0, BTreeMap::len);
        let ahead = self.queues.iter().map(|queue| queue.len().min(own + 1)).sum::<usize>() as f64;
        let exceeds = |rate: f64| {
            let wait = Duration::from_secs_f64(ahead / rate);
            let target = self.target(arrival, wait);
            let latency = self.estimate.latency().clamp(target, self.with_batching(target));
            let run = latency + Duration::from_secs_f64(EXTRA_RUNNING / rate);
            let unseen = UNSEEN.min(arrival.timeout / 4);
            own >= QUEUE_MIN && wait + run.mul_f64(SLOW_FACTOR) + unseen > arrival.timeout
        };
        self.of_key(arrival).waiting >= self.per_key_max
            || (is_saturated && self.estimate.rate().is_some_and(exceeds))
    }
}
