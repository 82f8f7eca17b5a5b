//! Aging runs: years of a shop workload on one or two [regions](crate::regions), with default
//! settings. The clocks of the hosts differ, responses are lost, and customers retry.
//!
//! Time passes in periods of six hours. In each, faults begin and end, customers send some requests,
//! and the background work runs: hints, repair, replication between regions, the removal of
//! tombstones, and the retirement of old epochs.
//!
//! At the end of each period without a fault, all replicas must be equal. Every object must then
//! show what its [`reference`](mod@reference) demands, and its record and context must be within
//! bounds that follow from its content, not from its age.

mod faults;
mod following;
pub mod growth;
pub mod hot;
pub mod reference;
mod shop;

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::{CONTEXT_WHOLE_BYTES_MAX, TOMBSTONE_GRACE_MS_DEFAULT};
use dynamo_core::versions::clock::context::ContextKeys;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::encode_record;

use self::faults::Faults;
use self::following::Consumer;
use self::reference::{Shown, Violation};
use self::shop::{Kind, Object};
use crate::regions::cluster::Region;
use crate::regions::node::Node;
use crate::regions::world::World;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const PERIODS_OF_A_DAY: usize = 4;
const PERIOD: Duration = Duration::from_secs(DAY.as_secs() / PERIODS_OF_A_DAY as u64);
const GRACE: Duration = Duration::from_millis(TOMBSTONE_GRACE_MS_DEFAULT);

/// Visits of customers in one period.
const VISITS: usize = 18;

/// Passes of the background work after which all replicas must be equal.
const PASSES_MAX: usize = 8;

/// The bound of a record: its clock and the memory of recent changes, each item, and each counter
/// at each of its replicas.
const RECORD_BYTES: usize = 6 * 1024;
const ITEM_BYTES: usize = 100;
const SHARE_BYTES: usize = 500;

/// The bound of a context. A longer one is shortened.
const CONTEXT_BYTES: usize = CONTEXT_WHOLE_BYTES_MAX;

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "clock shortened",
    "crash",
    "dead record removed in all regions",
    "disk lost",
    "host replaced",
    "link between regions cut",
    "missed delete applied",
    "network partition",
    "old snapshot set aside",
    "region back from old snapshots",
    "region restored",
    "retry replayed",
    "touch skipped",
    "rolling upgrade",
    "session saved after its logout",
    "snapshot restored",
    "write acknowledged",
    "write of unknown outcome",
    "write refused",
];

/// The result of a run without a violation.
#[derive(Debug, Default)]
pub struct AgedReport {
    /// The behaviours that the run has reached.
    pub covered: BTreeSet<&'static str>,
    /// The bytes of the largest record and of the longest context.
    pub record_bytes: usize,
    pub context_bytes: usize,
    /// The bytes of one version of the map of busy counters at the end of each week, without the
    /// totals of replaced nodes.
    pub weekly_bytes: Vec<usize>,
}

/// The settings of a run.
#[derive(Debug, Clone, Copy)]
pub struct AgedConfig {
    pub seed: u64,
    pub days: usize,
    /// The busy counters in one map.
    pub counters: usize,
    /// True if a consumer follows the buckets of the first region.
    pub has_feeds: bool,
}

/// Runs one seed to its end.
pub fn run(config: AgedConfig) -> Result<AgedReport, String> {
    let AgedConfig { seed, days, counters, has_feeds } = config;
    let shape = [(1, 5), (2, 3), (1, 3), (2, 5)][(seed % 4) as usize];
    let mut run = Run {
        world: World::new(seed, shape, GRACE),
        faults: Faults::default(),
        consumer: Consumer::default(),
        kept_for: GRACE + PERIOD,
        objects: Vec::new(),
        counters,
        counting_nodes: BTreeSet::new(),
        numbers: 0,
        report: AgedReport::default(),
    };
    for kind in Kind::ALL.into_iter().flat_map(|kind| vec![kind; kind.count()]) {
        let object = Object::new(kind, run.number().0);
        run.objects.push(object);
    }
    if has_feeds {
        following::enable(
            &mut run.world.regions[0],
            run.objects.iter().map(|object| object.key.bucket()),
        );
        // Each rebuilt replica retains it anew.
        run.kept_for += 12 * following::FEED.retention();
    }
    let mut period = 0;
    while period < days * PERIODS_OF_A_DAY || !run.world.is_whole() {
        run.faults.strike(&mut run.world, period);
        period += 1;
        run.period().map_err(|broken| format!("day {}: {broken}", period / PERIODS_OF_A_DAY))?;
        if period.is_multiple_of(7 * PERIODS_OF_A_DAY) {
            run.measure_counters();
        }
    }
    Ok(AgedReport { covered: run.world.covered, ..run.report })
}

struct Run {
    world: World,
    faults: Faults,
    consumer: Consumer,
    /// Time after which a dead record must be gone.
    kept_for: Duration,
    objects: Vec<Object>,
    counters: usize,
    /// The nodes that have ever incremented the busy counters.
    counting_nodes: BTreeSet<NodeId>,
    numbers: u128,
    report: AgedReport,
}

impl Run {
    fn number(&mut self) -> PutId {
        self.numbers += 1;
        PutId(self.numbers)
    }

    fn period(&mut self) -> Result<(), String> {
        let end = self.world.now.plus(PERIOD);
        self.serve_customers();
        self.consumer.poll_all(&mut self.world)?;
        self.world.now = end;
        self.faults.take_snapshots(&self.world);
        if !self.world.is_whole() {
            self.background();
            return Ok(());
        }
        self.settle()?;
        self.audit()?;
        self.consumer.check(&mut self.world)?;
        self.consumer.may_expire |= self.faults.lose_data(&mut self.world) == Some(0);
        // A restored region lacks the latest logins and logouts, as if they were still on their way.
        for object in &mut self.objects {
            let latest = |region: &Region| {
                let all =
                    region.replicas(&object.key).into_iter().reduce(|all, one| all.sync(&one));
                all.unwrap_or_default().latest_stamp()
            };
            let regions = &self.world.regions;
            object.is_settled = regions.iter().all(|region| latest(region) == latest(&regions[0]));
        }
        Ok(())
    }

    fn serve_customers(&mut self) {
        for _ in 0..VISITS {
            // Mostly seconds, in which workers are between two of their steps.
            let most = if self.world.random.chance(1, 4) { 30 * 60_000 } else { 5_000 };
            let pause = Duration::from_millis(1 + self.world.random.below(most));
            self.world.now = self.world.now.plus(pause);
            // Some objects are far busier than others. Each kind has an equal share of the visits.
            let kind = Kind::ALL[self.world.below(Kind::ALL.len() + 2) % Kind::ALL.len()];
            let among = 1 + self.world.below(kind.count());
            let (index, id) = (self.world.below(among), self.number());
            let mut of_kind = self.objects.iter_mut().filter(|object| object.kind == kind);
            of_kind.nth(index).expect("the kind has so many").visit(
                &mut self.world,
                id,
                self.counters,
            );
            (0..self.world.below(24)).for_each(|_| self.world.work_anywhere());
            self.faults.upgrade(&mut self.world);
        }
    }

    fn background(&mut self) {
        let now = self.world.now;
        self.world.finish_work();
        self.world.regions.iter_mut().for_each(|region| region.repair(now));
        self.world.drop_reserves();
        self.world.reap_everywhere();
    }

    /// Runs the background work until all replicas are equal and old tombstones are gone.
    fn settle(&mut self) -> Result<(), String> {
        let mut at_rest = Ok(());
        for _ in 0..PASSES_MAX {
            self.background();
            at_rest = self.world.check_at_rest(self.kept_for);
            if at_rest.is_ok() {
                break;
            }
            self.world.forget_comparisons();
            self.world.now = self.world.now.plus(Duration::from_secs(120));
        }
        at_rest
    }

    fn audit(&mut self) -> Result<(), String> {
        for index in 0..self.objects.len() {
            let (object, now) = (&mut self.objects[index], self.world.now);
            let record = self.world.regions[0].replicas(&object.key).swap_remove(0);
            let shown = object.kind.shown(&record, now);
            if let Some(violation) = object.reference.compare(&shown, now).first() {
                let details = format!("{:?}: {violation:?}", object.key);
                return Err(match violation {
                    Violation::Lost(item) | Violation::Back(item) => {
                        details + &object.reference.history_of(item)
                    }
                    Violation::Miscounted { .. } => details,
                });
            }
            self.check_size(index, &record, &shown)?;
        }
        Ok(())
    }

    fn measure_counters(&mut self) {
        let views = self.objects.iter().filter(|object| object.kind == Kind::Views);
        // One region alone may lack most increments, after a restore or while its link is down.
        let regions = || self.world.regions.iter();
        let replicas = views.flat_map(|map| regions().flat_map(|region| region.replicas(&map.key)));
        let replicas: Vec<Record> = replicas.collect();
        let actors = replicas.iter().flat_map(|record| record.clock().vector());
        self.counting_nodes.extend(actors.map(|(actor, _)| actor.node));
        let present = regions().flat_map(|region| &region.nodes).map(Node::id).collect();
        let replaced = self.counting_nodes.difference(&present).count();
        // Each concurrent version is a whole map. `check_size` bounds their sum.
        let per_version = |record: &Record| record.payload_bytes() / record.sibling_count().max(1);
        let bytes = replicas.iter().map(per_version).max().unwrap_or(0);
        let left_behind = growth::left_behind(replaced, self.counters);
        self.report.weekly_bytes.push(bytes.saturating_sub(left_behind));
    }

    fn check_size(&mut self, index: usize, record: &Record, shown: &Shown) -> Result<(), String> {
        let Object { kind, key, .. } = &self.objects[index];
        let keys = ContextKeys::derive([&b"secret"[..]]).expect("one secret");
        let token = read_context(record, None).map(|context| keys.encode(key, &context));
        let context = token.map_or(0, |token| token.map_or(usize::MAX, |token| token.len()));
        if context > CONTEXT_BYTES {
            return Err(format!("the context of {key:?} has {context} bytes"));
        }
        let counters = shown.counts.len() + if *kind == Kind::Cart { shown.items.len() } else { 0 };
        let shares = counters * 3 * self.world.regions.len();
        let most = RECORD_BYTES + ITEM_BYTES * shown.items.len() + SHARE_BYTES * shares;
        let bytes = encode_record(&key.storage_key(), record).len();
        self.report.record_bytes = self.report.record_bytes.max(bytes);
        self.report.context_bytes = self.report.context_bytes.max(context);
        if bytes <= most {
            return Ok(());
        }
        Err(format!("{key:?} has {bytes} bytes, and its content explains {most}"))
    }
}
