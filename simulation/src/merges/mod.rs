//! A seeded simulation of how CRDT changes, deletes and expiries merge, in one or two
//! [regions](crate::regions).
//!
//! A run is a series of rounds. Each splits the hosts into two sides, lets clients on both use one
//! object, and heals. The reference knows which versions each record and each context has seen, and
//! nothing about the state of a CRDT. Every read must show what these versions promise.
//!
//! A difference is a violation, unless a bound explains it. No bound explains a lost entry.
//!
//! | module | subject |
//! |---|---|
//! | `objects` | the objects, and values in which increments can be told apart |
//! | `stories` | what the clients do in a round |
//! | `clients` | their requests |
//! | `faults` | splits, restarts and the heal |
//! | `reference` | what a record must show |
//! | `duplicates` | until when the attempts of a write must be recognized as one |
//! | `leases` | what must not have expired |
//! | `causes` | the name of a difference |
//! | [`bounds`] | histories on either side of each bound |

pub mod bounds;
mod causes;
mod clients;
mod duplicates;
mod faults;
mod leases;
mod objects;
mod reference;
mod stories;

use std::collections::BTreeMap;
use std::time::Duration;

use dynamo_core::time::WallMs;

use self::objects::{Kind, Object, Use};
use crate::regions::world::World;

/// Time for which deleted and expired records stay. It is longer than any round.
const GRACE: Duration = Duration::from_secs(24 * 60 * 60);

const ROUNDS: usize = 14;

/// A region, and the index of a host there.
type Host = (usize, usize);

/// A way to merge wrongly, as a mutant does, or a history beyond a bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// A removal leaves increments that it has seen, or is refused again and again.
    ResetOfBusyCounter,
    /// An expiry ends a change that was accepted after it.
    ChangeMissesExpiry,
    /// A conversion brings a deleted value back, or the delete takes the change that converted it.
    ConversionUndoesDelete,
    /// A delete that has seen no value takes a new CRDT.
    DeleteOfAbsentKeyWins,
    /// Both attempts of an increment count.
    IncrementCountsTwice,
    /// A removal takes only the attempt that it has seen.
    RemovedChangeReturns,
    /// A renewal brings back what was removed before a mistaken expiry.
    RenewalUndoesRemoval,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::ResetOfBusyCounter,
        Self::ChangeMissesExpiry,
        Self::ConversionUndoesDelete,
        Self::DeleteOfAbsentKeyWins,
        Self::IncrementCountsTwice,
        Self::RemovedChangeReturns,
        Self::RenewalUndoesRemoval,
    ];
}

/// A fault in the driver that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeMutant {
    /// Contexts lose the totals of counters.
    ContextWithoutTotals,
    /// Everything up to the present counts as settled.
    SettledTooEarly,
    /// A tombstone does not record what it has observed.
    TombstoneObservesNothing,
    /// A change without a TTL is dated like the version that it follows.
    ChangeKeepsOldTime,
    /// A coordinator forgets the IDs of all earlier writes.
    IdsForgotten,
    /// A change takes all that its coordinator has for replicated.
    ReadConfirmsAll,
    /// A retry does not say that it is one.
    RetryUnmarked,
}

/// The settings of a run.
#[derive(Debug, Clone, Copy)]
pub struct MergeConfig {
    pub seed: u64,
    pub mutant: Option<MergeMutant>,
}

/// The kind of a difference between a read and the reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Anomaly {
    /// The bug whose cause the history has, if any.
    pub bug: Option<Bug>,
    /// True if something is missing that no removal has seen.
    pub is_loss: bool,
}

/// The result of a run. It has the details of the first difference of each kind.
#[derive(Debug, Default)]
pub struct MergeReport {
    /// The differences that nothing excuses.
    pub violations: BTreeMap<Anomaly, String>,
    /// The bugs that have shown beyond their bounds.
    pub beyond_bounds: BTreeMap<Bug, String>,
    /// The number of times that each behaviour was reached.
    pub covered: BTreeMap<&'static str, u64>,
}

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "assignment",
    "change after an expiry that its host has missed",
    "clock shortened",
    "context from the other side",
    "conversion",
    "delete with the context of a 404",
    "disk replaced",
    "duplicate found by its ID",
    "duplicate in another region",
    "duplicate in one region",
    "duplicate still listed",
    "hint delivered",
    "host replaced",
    "life begun after an expiry",
    "old context",
    "removal saw one of two attempts",
    "restart",
    "settled time of the sweeps",
];

/// Runs one seed to its end.
#[must_use]
pub fn run(config: MergeConfig) -> MergeReport {
    let mut run = Run::new(config, 1 + (config.seed % 2) as usize);
    for _ in 0..ROUNDS {
        run.round();
    }
    let mut report = run.report;
    report.covered.extend(run.world.covered.iter().map(|what| (*what, 1)));
    report
}

struct Run {
    config: MergeConfig,
    world: World,
    /// The object of this round.
    object: Object,
    /// The objects that later rounds may use again.
    idle: Vec<Object>,
    /// The routers on each side of this round's split.
    sides: [Vec<Host>; 2],
    /// A settled time that is right, and later than the sweeps of the regions can know.
    settled: WallMs,
    /// The last number that has named a key or a write.
    numbers: u64,
    report: MergeReport,
}

impl Run {
    fn new(config: MergeConfig, regions: usize) -> Self {
        let hosts = if regions == 1 { 5 } else { 4 };
        let all = (0..regions).flat_map(|region| (0..hosts).map(move |host| (region, host)));
        let world = World::new(config.seed, (regions, hosts), GRACE);
        Self {
            config,
            world,
            object: Object::new(0, Kind::Set, Use::Busy, false),
            idle: Vec::new(),
            sides: [all.clone().collect(), all.collect()],
            settled: WallMs(0),
            numbers: 0,
            report: MergeReport::default(),
        }
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn is(&self, mutant: MergeMutant) -> bool {
        self.config.mutant == Some(mutant)
    }

    fn cover(&mut self, what: &'static str) {
        *self.report.covered.entry(what).or_default() += 1;
    }

    /// True in one of `cases`.
    fn one_in(&mut self, cases: usize) -> bool {
        self.world.below(cases) == 0
    }

    fn any_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.world.below(all.len())]
    }

    /// Reports a difference in the object of this round, which no later round then uses.
    fn note(&mut self, anomaly: Anomaly, what: &str) {
        self.object.is_spoiled = true;
        let details = || self.object.describe(what, self.world.now);
        self.report.violations.entry(anomaly).or_insert_with(details);
    }

    fn note_unexplained(&mut self, what: &str) {
        self.note(Anomaly { bug: None, is_loss: false }, what);
    }
}
