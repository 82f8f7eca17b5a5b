//! Clients that race for the same keys with conditional writes, and send them again.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::claims::Basis;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::digest::Etag;

use crate::cluster::faults::Fault;
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World};
use crate::config::{ClockErrors, SimConfig, Workload};
use crate::mutant::Mutant;
use crate::values::put;
use crate::workloads::editing::change;

/// Behaviours that the runs of [`SimConfig::racing`] must reach.
pub(crate) const RACING_MUST_COVER: &[&str] = &[
    "claim lapsed",
    "condition failed",
    "conditional write hinted",
    "conditional write paused",
    "coordinator cut off after its mint",
    "hedge won",
    "node joined",
    "retry proved its success",
    "retry unproven",
    "success remembered after a later write",
    "two active sets",
    "value expired",
    "write sent to another router",
];

/// The key that holds a set.
const SET: Key = 1;

impl SimConfig {
    /// The run of a seed with such clients. In turn, the cluster is healthy, has all faults and sloppy quorums,
    /// has them with strict quorums, or also changes its ring.
    #[must_use]
    pub fn racing(seed: u64) -> Self {
        let run = match seed % 4 {
            0 => Self { nodes: 3, delay_us: 500, flush_us: 2_000, ..Self::calm(seed) },
            1 => Self { strict: false, stalls: true, ..Self::of(seed).settled() },
            2 => Self { strict: true, stalls: true, ..Self::of(seed).settled() },
            _ => Self::strict(seed / 4),
        };
        let is_lww = !seed.is_multiple_of(5);
        Self {
            seed,
            workload: Workload::Racing,
            reconciliation: if is_lww { Reconciliation::Lww } else { Reconciliation::Siblings },
            r: 2,
            w: 2,
            durability: Durability::Fsync,
            amnesiac: None,
            keys: 2,
            clients: 4,
            requests: 100,
            pause_ms: if seed.is_multiple_of(4) { 5 } else { 60 },
            loss: run.loss.min(50),
            delay_us: run.delay_us.min(5_000),
            flush_us: run.flush_us.min(5_000),
            hedges: true,
            expiry: true,
            skew: true,
            clock_errors: if seed % 7 < 2 {
                ClockErrors::Any
            } else {
                ClockErrors::WithinTolerance
            },
            ..run
        }
    }

    /// True if such clients send a write again after its response. A clock that is far off would make its put
    /// id look ten minutes old.
    pub(crate) fn repeats_races(&self) -> bool {
        self.workload == Workload::Racing && self.clock_errors == ClockErrors::WithinTolerance
    }

    /// True for a run of such clients in which nothing fails.
    pub(crate) fn is_healthy_race(&self) -> bool {
        self.repeats_races() && self.seed.is_multiple_of(4)
    }
}

impl World {
    /// The next write of a client whose last read gave `etag` and `context`; `None` for a read.
    pub(crate) fn racing_write(
        &mut self,
        host: usize,
        key: Key,
        etag: Option<Etag>,
        context: Option<CausalContext>,
    ) -> Option<(PutCommand, Condition)> {
        if self.rng.chance(1, 2) {
            return None;
        }
        let id = PutId(u128::from(self.number()));
        let context = context.filter(|_| self.rng.chance(1, 2));
        let named = etag.map(|etag| Condition::Matches(vec![etag.to_string()]));
        let mut condition = named.unwrap_or(Condition::Absent);
        let mut command = if etag.is_some() && self.rng.chance(1, 3) {
            if context.is_none() && self.rng.chance(1, 3) {
                condition = Condition::Exists;
            }
            PutCommand { action: Action::Delete, ..put(id.0, context) }
        } else if key == SET {
            change(id, &format!(r#"{{"add":["{}"]}}"#, id.0))
        } else {
            put(id.0, context)
        };
        if let Action::Put(value) = &mut command.action
            && self.rng.chance(1, 4)
        {
            value.expires_at =
                Some(self.wall(host).plus(Duration::from_millis(self.rng.below(300))));
            self.covered("value expired");
        }
        command.reconciliation = self.config.reconciliation;
        Some((command, condition))
    }

    /// Sometimes cuts a coordinator off just before it sends its version, so that the write appears late.
    pub(crate) fn strike_after_mint(&mut self, at: usize) {
        let may_cut = self.config.workload == Workload::Racing && self.config.cuts && !self.healed;
        if may_cut && self.rng.chance(1, 10) {
            self.covered("coordinator cut off after its mint");
            (0..self.nodes.len()).for_each(|other| self.network.cut(at, other));
            let lasts = Duration::from_millis(100 + self.rng.below(1_500));
            self.after(lasts, Event::Fault(Fault::Join));
        }
    }

    /// The command that a mutant stores instead of `command`.
    pub(crate) fn unchecked(&self, mut command: PutCommand) -> PutCommand {
        match (self.config.mutant, &mut command.claim) {
            (Some(Mutant::MintsOnUnchecked), Some(claim)) if claim.basis != Basis::Replay => {
                claim.basis = Basis::Any;
            }
            (Some(Mutant::RetryMintsAgain), Some(claim)) if claim.basis == Basis::Replay => {
                claim.basis = Basis::Any;
            }
            (Some(Mutant::CreationSparesTombstone), Some(_))
                if matches!(command.action, Action::Put(_)) =>
            {
                command.context = None;
            }
            _ => {}
        }
        command
    }
}
