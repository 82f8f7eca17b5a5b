//! The admission of routers in front of a cluster that shares its capacity among all running
//! operations. Work on an operation that misses its deadline is wasted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::requests::admission::{Arrival, Decision, End, Lane, Running, Ticket};
use dynamo_core::time::Mono;

const ROUTERS: usize = 4;
const CEILING: usize = 4096;
/// Operations per millisecond.
const CAPACITY: u64 = 4;
const DURATION_MS: u64 = 20_000;
const BURST_INTERVAL_MS: u64 = 4_000;

/// Clients that behave alike.
#[derive(Clone, Copy)]
struct Group {
    /// Arrivals per second, whatever becomes of them.
    per_s: u64,
    /// Clients that each send their next operation when the last has ended.
    looping: usize,
    /// Arrivals at one moment, every [`BURST_INTERVAL_MS`].
    burst: u64,
    timeout_ms: u64,
    keys: u64,
    /// Time that an operation waits without using capacity, as for a disk. It varies up to twofold.
    delay_ms: u64,
    /// The time at which they begin.
    from_ms: u64,
    prefers_waiting: bool,
}

const USUAL: Group = Group {
    per_s: 0,
    looping: 0,
    burst: 0,
    timeout_ms: 300,
    keys: 1 << 20,
    delay_ms: 1,
    from_ms: 0,
    prefers_waiting: false,
};

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    in_time: u64,
    late: u64,
    refused_at_once: u64,
    refused_later: u64,
}

impl Counts {
    fn unserved(&self) -> u64 {
        self.late + self.refused_at_once + self.refused_later
    }

    fn share_of_capacity(&self) -> f64 {
        self.in_time as f64 / (CAPACITY * DURATION_MS) as f64
    }
}

#[derive(Clone, Copy)]
struct Operation {
    group: usize,
    router: usize,
    arrived_ms: u64,
}

struct World {
    rng: SplitMix,
    groups: Vec<Group>,
    counts: Vec<Counts>,
    idle: Vec<usize>,
    lanes: Vec<Lane<Operation>>,
    give_ups: BTreeSet<(Mono, usize, Ticket)>,
    /// The groups of delayed refusals, by their time.
    refusals: BTreeMap<Mono, Vec<usize>>,
    /// Operations in their delay, by its end.
    delayed: BTreeMap<u64, Vec<(Operation, Running)>>,
    /// Operations that compete for the capacity, with the steps of work that they still need.
    working: Vec<(Operation, Running, u32)>,
    /// The cost of messages and commits: with so many working operations it is half of the capacity.
    overhead: u64,
    now_ms: u64,
}

/// Steps of work of one operation. Each is done at a random time, so latencies vary.
const STEPS: u32 = 4;

impl World {
    fn now(&self) -> Mono {
        Mono(self.now_ms * 1000)
    }

    fn arrive(&mut self, group: usize) {
        let Group { timeout_ms, keys, prefers_waiting, .. } = self.groups[group];
        let router = self.rng.below(ROUTERS as u64) as usize;
        let (operation, now) = (Operation { group, router, arrived_ms: self.now_ms }, self.now());
        let timeout = Duration::from_millis(timeout_ms);
        let arrival = Arrival { key: self.rng.below(keys), timeout, prefers_waiting };
        match self.lanes[router].arrive(arrival, || operation, now) {
            Decision::Start(running) => self.start(operation, running),
            Decision::Wait { ticket, until } => {
                self.give_ups.extend(until.map(|at| (at, router, ticket)));
            }
            Decision::Refuse { after: Duration::ZERO } => self.end(group).refused_at_once += 1,
            Decision::Refuse { after } => {
                self.refusals.entry(now.plus(after)).or_default().push(group)
            }
        }
    }

    fn start(&mut self, operation: Operation, running: Running) {
        let delay_ms = self.groups[operation.group].delay_ms;
        let until = self.now_ms + delay_ms + self.rng.below(delay_ms);
        self.delayed.entry(until).or_default().push((operation, running));
    }

    fn end(&mut self, group: usize) -> &mut Counts {
        self.idle[group] += usize::from(self.groups[group].looping > 0);
        &mut self.counts[group]
    }

    fn work(&mut self) {
        let ready = self.delayed.remove(&self.now_ms).unwrap_or_default();
        self.working
            .extend(ready.into_iter().map(|(operation, running)| (operation, running, STEPS)));
        let sharing = self.working.len().max(1) as u64;
        for _ in 0..CAPACITY * u64::from(STEPS) {
            if self.overhead > 0 && self.rng.below(sharing + self.overhead) >= sharing {
                continue;
            }
            let at = self.rng.below(self.working.len().max(1) as u64) as usize;
            let Some((_, _, steps)) = self.working.get_mut(at) else { return };
            *steps -= 1;
            if *steps == 0 {
                let ((operation, running, _), now) = (self.working.swap_remove(at), self.now());
                self.lanes[operation.router].finish(running, End::Succeeded, now);
                let Group { timeout_ms, prefers_waiting, .. } = self.groups[operation.group];
                let is_in_time =
                    prefers_waiting || self.now_ms - operation.arrived_ms <= timeout_ms;
                let counts = self.end(operation.group);
                *(if is_in_time { &mut counts.in_time } else { &mut counts.late }) += 1;
            }
        }
    }

    fn tick(&mut self) {
        self.work();
        let now = self.now();
        while let Some(&(_, router, ticket)) = self.give_ups.first().filter(|due| due.0 <= now) {
            self.give_ups.pop_first();
            if let Some(operation) = self.lanes[router].withdraw(ticket) {
                self.end(operation.group).refused_later += 1;
            }
        }
        while let Some(due) = self.refusals.first_entry().filter(|due| *due.key() <= now) {
            due.remove().into_iter().for_each(|group| self.end(group).refused_later += 1);
        }
        for router in 0..ROUTERS {
            while let Some((operation, running)) = self.lanes[router].start_next(now) {
                self.start(operation, running);
            }
        }
        let mut arrivals = Vec::new();
        for (index, group) in
            self.groups.iter().enumerate().filter(|(_, group)| group.from_ms <= self.now_ms)
        {
            let burst = group.burst * u64::from(self.now_ms.is_multiple_of(BURST_INTERVAL_MS));
            let open = burst + (group.per_s + self.rng.below(1000)) / 1000;
            let returning = self.idle[index].min(50);
            self.idle[index] -= returning;
            arrivals.extend(std::iter::repeat_n(index, open as usize + returning));
        }
        while !arrivals.is_empty() {
            let at = self.rng.below(arrivals.len() as u64) as usize;
            self.arrive(arrivals.swap_remove(at));
        }
        self.now_ms += 1;
    }
}

fn simulate<const N: usize>(groups: [Group; N], holds: impl Fn([Counts; N]) -> bool) {
    simulate_with_overhead(0, groups, holds);
}

/// Runs the groups with a few seeds, and checks the counts of each run.
fn simulate_with_overhead<const N: usize>(
    overhead: u64,
    groups: [Group; N],
    holds: impl Fn([Counts; N]) -> bool,
) {
    for seed in 0..3 {
        let mut world = World {
            rng: SplitMix::new(seed),
            groups: groups.into(),
            counts: vec![Counts::default(); N],
            idle: groups.map(|group| group.looping).into(),
            lanes: (0..ROUTERS).map(|_| Lane::new(CEILING)).collect(),
            give_ups: BTreeSet::new(),
            refusals: BTreeMap::new(),
            delayed: BTreeMap::new(),
            working: Vec::new(),
            overhead,
            now_ms: 0,
        };
        (0..DURATION_MS).for_each(|_| world.tick());
        let counts = std::array::from_fn(|group| world.counts[group]);
        assert!(holds(counts), "seed {seed}: {counts:?}");
    }
}

#[test]
fn overload_keeps_the_goodput_and_refuses_the_rest_at_once() {
    for (per_s, timeout_ms) in [(8_000, 300), (14_000, 300), (8_000, 2_000)] {
        simulate([Group { per_s, timeout_ms, ..USUAL }], |[all]| {
            all.share_of_capacity() > 0.9 && 10 * all.refused_at_once > 9 * all.unserved()
        });
    }
}

#[test]
fn overload_does_not_shrink_the_batches() {
    // 200 clients that wait for their responses get half of the capacity.
    for group in [Group { looping: 200, ..USUAL }, Group { per_s: 4_000, ..USUAL }] {
        simulate_with_overhead(200, [group], |[all]| all.share_of_capacity() > 0.48);
    }
}

#[test]
fn clients_that_can_be_served_in_time_get_no_error() {
    let queued = Group { looping: 3_000, timeout_ms: 2_000, ..USUAL };
    let slow_disks = Group { looping: 600, timeout_ms: 2_000, delay_ms: 200, ..USUAL };
    for group in [Group { per_s: 3_600, ..USUAL }, queued, Group { keys: 20, ..queued }, slow_disks]
    {
        // The slowest of a long queue are late with or without admission.
        simulate([group], |[all]| {
            all.unserved() == all.late
                && 10_000 * all.late < all.in_time
                && all.share_of_capacity() > 0.4
        });
    }
}

#[test]
fn a_short_timeout_leaves_room_for_a_backlog() {
    for keys in [1, USUAL.keys] {
        simulate([Group { looping: 320, keys, ..USUAL }], |[all]| {
            100 * all.unserved() < all.in_time
        });
    }
}

#[test]
fn a_hot_key_gets_no_other_key_refused() {
    let hot = Group { per_s: 12_000, keys: 1, ..USUAL };
    simulate([hot, Group { per_s: 1_000, ..USUAL }], |[hot, others]| {
        hot.refused_at_once > 0
            && others.unserved() == others.late
            && 1_000 * others.late < others.in_time
    });
}

#[test]
fn operations_that_wait_for_a_slow_host_get_no_others_refused() {
    let stuck = Group { per_s: 1_000, timeout_ms: 2_000, delay_ms: 2_000, ..USUAL };
    simulate([stuck, Group { per_s: 2_000, ..USUAL }], |[_, others]| others.unserved() == 0);
}

#[test]
fn patient_operations_are_never_refused_and_starve_nobody() {
    let patient = Group { looping: 6_000, prefers_waiting: true, ..USUAL };
    simulate([patient, Group { per_s: 8_000, ..USUAL }], |[patient, timed]| {
        patient.unserved() == 0 && [patient, timed].iter().all(|all| all.share_of_capacity() > 0.4)
    });
}

#[test]
fn neither_long_nor_short_timeouts_shut_the_others_out() {
    for (flood_ms, other_ms) in [(2_000, 300), (5_000, 300), (30_000, 2_000), (300, 5_000)] {
        let flood = Group { looping: 16_000, timeout_ms: flood_ms, ..USUAL };
        simulate([flood, Group { per_s: 200, timeout_ms: other_ms, ..USUAL }], |[flood, other]| {
            flood.share_of_capacity() > 0.8 && 10 * other.unserved() < other.in_time
        });
    }
}

#[test]
fn a_timeout_that_the_disks_cannot_meet_does_not_slow_the_others() {
    let slow_disks = Group { looping: 600, timeout_ms: 2_000, delay_ms: 200, ..USUAL };
    let hasty = Group { per_s: 40, looping: 0, timeout_ms: 10, ..slow_disks };
    simulate([slow_disks, hasty], |[all, _]| all.unserved() == 0 && all.share_of_capacity() > 0.3);
}

#[test]
fn slow_disks_are_not_taken_for_a_queue() {
    for (delay_ms, timeout_ms, looping) in [(50, 300, 0), (20, 300, 100), (20, 2_000, 2_000)] {
        let quiet = Group { per_s: 20, delay_ms, timeout_ms, ..USUAL };
        let sudden = Group { per_s: 1_000, looping, from_ms: 5_000, ..quiet };
        let sudden = if looping > 0 { Group { per_s: 0, ..sudden } } else { sudden };
        simulate([quiet, sudden], |groups| groups.iter().all(|all| all.unserved() == 0));
    }
}

#[test]
fn a_quiet_cluster_serves_a_burst_that_fits_its_timeout() {
    for (delay_ms, timeout_ms, burst, keys) in [
        (50, 500, 400, USUAL.keys),
        (50, 500, 1_200, USUAL.keys),
        (50, 500, 400, 1),
        (50, 300, 400, USUAL.keys),
        (150, 500, 400, USUAL.keys),
        (200, 2_000, 4_000, USUAL.keys),
    ] {
        let quiet = Group { per_s: 20, delay_ms, timeout_ms, ..USUAL };
        let sudden = Group { per_s: 0, burst, keys, from_ms: 1, ..quiet };
        simulate([quiet, sudden], |[_, all]| all.in_time > 0 && all.unserved() == 0);
    }
}

#[test]
fn a_key_that_hangs_gets_no_other_key_refused() {
    for timeout_ms in [300, 2_000] {
        let stuck = Group {
            looping: 1_200,
            keys: 1,
            timeout_ms: 2_000,
            delay_ms: 2_000,
            from_ms: 2_000,
            ..USUAL
        };
        simulate([stuck, Group { per_s: 200, timeout_ms, ..USUAL }], |[_, others]| {
            others.unserved() == 0
        });
    }
}

#[test]
fn clients_that_retry_at_once_cannot_keep_a_router_refusing() {
    simulate([Group { looping: 2_000, ..USUAL }], |[all]| {
        all.share_of_capacity() > 0.9 && all.unserved() < 6 * all.in_time
    });
}
