//! Runs in which one key is written before, in and after a span, while backups read it. Then the span is undone.
//!
//! The undo sees only the records of the backups and their times. The check knows the time of every write. No
//! write outside the span may be reverted, and a key with a write in it is restored or reported.

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::params::Reconciliation;
use dynamo_core::repair::survey::restore::rollback::{Rollback, Step};
use dynamo_core::repair::survey::restore::undo::evidence::{BackupRun, Span};
use dynamo_core::repair::survey::restore::undo::{Verdict, Witness};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::{Content, Record};

use crate::values::{node, put};

/// The first backup begins after one period, and the span is the fourth. The undo is after the last.
const PERIOD_MS: u64 = 10_000;
const PERIODS: u64 = 7;
const START: WallMs = WallMs(1_800_000_000_000);
const WRITES_MAX: u64 = 8;

/// A wrong statement about a backup, which the check must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UndoMutant {
    /// It has the writes that were in hints.
    HintsIgnored,
    /// It has the writes of other regions at once.
    LagIgnored,
    /// It has read every object at its end.
    ReadAtItsEnd,
}

/// The time of each write, and the record after it.
struct Writes(Vec<(WallMs, Record)>);

fn period(number: u64) -> WallMs {
    WallMs(START.0 + number * PERIOD_MS)
}

fn within_period(from: WallMs, random: &mut SplitMix) -> WallMs {
    WallMs(from.0 + random.below(PERIOD_MS))
}

impl Writes {
    fn random(rule: Reconciliation, random: &mut SplitMix) -> Self {
        let count = 1 + random.below(WRITES_MAX);
        let time = |_| WallMs(START.0 + random.below(PERIODS * PERIOD_MS));
        let mut times: Vec<WallMs> = (0..count).map(time).collect();
        times.sort_unstable();
        times.dedup();
        let mut actors = [1, 2].map(|host| Actor::resumed(node(host), 1));
        let mut record = Record::default();
        let mut all = Vec::new();
        for (id, at) in (1..).zip(times) {
            let command =
                PutCommand { reconciliation: rule, ..put(id, read_context(&record, None)) };
            let actor = &mut actors[usize::from(random.chance(1, 3))];
            record = coordinate_put(&record, &command, actor, at).expect("a valid put").record;
            all.push((at, record.clone()));
        }
        Self(all)
    }

    /// The record with the writes before `time`.
    fn before(&self, time: WallMs) -> Record {
        self.0.iter().rfind(|(at, _)| *at < time).map(|(_, it)| it.clone()).unwrap_or_default()
    }
}

fn values(record: &Record, now: WallMs) -> Vec<Content> {
    record.visible(now).into_iter().map(|version| version.content.clone()).collect()
}

/// Runs one seed. Returns what the undo has done with the key.
///
/// # Errors
/// A write that was reverted, or overlooked.
pub fn run(seed: u64, mutant: Option<UndoMutant>) -> Result<&'static str, String> {
    let random = &mut SplitMix::new(seed);
    let rule = if random.chance(1, 2) { Reconciliation::Lww } else { Reconciliation::Siblings };
    let writes = Writes::random(rule, random);
    let has_regions = random.chance(1, 4);
    let may_lag = has_regions && mutant != Some(UndoMutant::LagIgnored);
    let span = Span { from: period(3), to: period(4), stated_to: period(4), may_lag };

    let mut runs = Vec::new();
    let mut saved = Vec::new();
    for number in [1, 3, 4] {
        let began = within_period(period(number), random);
        let read = WallMs(began.0 + random.below(PERIOD_MS / 2));
        let ended = WallMs(read.0 + 1 + random.below(PERIOD_MS / 2));
        let has_hints = number > 1 && random.chance(1, 4);
        let lags = has_hints || (number > 1 && has_regions);
        saved.push(writes.before(if lags {
            WallMs(read.0 - random.below(PERIOD_MS))
        } else {
            read
        }));
        runs.push(BackupRun {
            began: if mutant == Some(UndoMutant::ReadAtItsEnd) { ended } else { began },
            ended,
            hints: Some((has_hints && mutant != Some(UndoMutant::HintsIgnored)).into()),
        });
    }

    let now = period(PERIODS);
    let witness = |index: usize| span.witness(runs[index + 1], saved[index + 1].clone());
    let mut later: Vec<_> = span.choose_witnesses(&runs[1..]).into_iter().map(witness).collect();
    later.push(Witness {
        record: writes.before(now),
        complete_until: now,
        ended_at: WallMs(u64::MAX),
    });
    let rollback = Rollback {
        saved_rule: rule,
        rule,
        delete_wins: false,
        saved_at: runs[0].ended,
        is_in_place: true,
        deletes: true,
        keeps_new: false,
        revival: None,
    };
    let verdict = span.undo(rollback, runs[0]).verdict(&saved[0], &later, now, random.next_u64());
    check(&writes, span, &verdict, now)
}

fn check(
    writes: &Writes,
    span: Span,
    verdict: &Verdict,
    now: WallMs,
) -> Result<&'static str, String> {
    let times = Vec::from_iter(writes.0.iter().map(|(at, _)| *at));
    let broken = |what| Err(format!("{what}: writes at {times:?}, and {span:?}"));
    match &verdict.step {
        Step::Restore(written) | Step::Delete(written) => {
            let shown = values(&writes.before(now).sync(written), now);
            if times.iter().any(|at| *at > span.to)
                || shown != values(&writes.before(span.from), now)
            {
                return broken("a write outside the span is reverted");
            }
            Ok("restored")
        }
        _ if verdict.left.is_some() => Ok("reported"),
        _ if times.iter().any(|at| (span.from..=span.to).contains(at)) => {
            broken("a write in the span is overlooked")
        }
        _ => Ok("left alone"),
    }
}
