//! Runs in which the last write wins, clocks disagree and disks stall. Only the overlap of their
//! majorities lets a write win over the writes that were acknowledged before it began.

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::rank::Rank;
use dynamo_core::versions::crdt::stored::is_crdt;
use dynamo_core::versions::lww::proposal::Round;
use dynamo_core::versions::record::Record;

use crate::checks::edits::FIRST_SESSION;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::config::{ClockErrors, SimConfig, Workload};
use crate::mutant::Mutant;
use crate::values::put;
use crate::workloads::editing::{TTL_MS, change};

/// Behaviours that the runs of [`SimConfig::ordering`] must reach.
pub(crate) const ORDERING_MUST_COVER: &[&str] =
    &["host replaced itself", "proposal outranked during a move", "node joined", "node left"];

/// Behaviours that the runs of [`SimConfig::stalling`] must reach.
pub(crate) const STALLING_MUST_COVER: &[&str] = &[
    "hedge won",
    "proposal outranked",
    "put waited for a stalled disk",
    "read of a write used a fallback",
    "second round began beside a running attempt",
    "unwritable store refused a write",
    "write withdrawn",
];

/// Microseconds after which `delete_wins` is switched, and by which hosts may differ in that.
const SWITCH_US: u64 = 1_500_000;
const SWITCH_LAG_US: u64 = 300_000;

impl SimConfig {
    /// The run of a seed with such writes under one ring.
    #[must_use]
    pub fn last_write(seed: u64) -> Self {
        Self::of(seed).settled().with_majority_writes()
    }

    /// The run of a seed with such writes, while agents miss ring changes and volumes are lost.
    #[must_use]
    pub fn ordering(seed: u64) -> Self {
        let run = Self::strict(seed).with_majority_writes();
        if seed % 5 < 2 { Self { workload: Workload::AllWrites, ..run } } else { run }
    }

    /// The run of a seed with all kinds of writes in quick succession, and the default quorums. In
    /// half of these runs, only clocks and disks fail.
    #[must_use]
    pub fn stalling(seed: u64) -> Self {
        let run = if seed.is_multiple_of(2) { Self::calm(seed) } else { Self::of(seed).settled() };
        Self {
            workload: Workload::AllWrites,
            strict: false,
            loss: run.loss.min(50),
            delay_us: run.delay_us.min(5_000),
            flush_us: run.flush_us.min(5_000),
            requests: 120,
            pause_ms: 60,
            skew: !seed.is_multiple_of(5),
            ..run.with_majority_writes()
        }
    }

    /// Such a run in which clients change and delete sets, carts and sessions.
    #[must_use]
    pub fn stalling_edits(seed: u64) -> Self {
        let keeps_siblings = seed.is_multiple_of(3);
        Self {
            workload: Workload::Editing,
            reconciliation: if keeps_siblings {
                Reconciliation::Siblings
            } else {
                Reconciliation::Lww
            },
            keys: Self::editing(seed).keys.max(FIRST_SESSION + 1),
            requests: 60,
            ..Self::stalling(seed)
        }
    }

    fn with_majority_writes(self) -> Self {
        let is_far_off = self.seed % 7 < 2;
        Self {
            r: 2,
            w: 2,
            strict: true,
            reconciliation: Reconciliation::Lww,
            durability: Durability::Fsync,
            amnesiac: None,
            stalls: true,
            skew: true,
            clock_errors: if is_far_off { ClockErrors::Any } else { ClockErrors::WithinTolerance },
            ..self
        }
    }
}

impl World {
    /// The property `delete_wins` in a run with all kinds of writes, as the host `at` knows it. It is
    /// off, on, or switched again and again.
    pub(crate) fn switched_delete_wins(&self, at: usize) -> bool {
        let lag = at as u64 * 7_919 * self.config.seed % SWITCH_LAG_US;
        match self.config.seed % 3 {
            0 => false,
            1 => true,
            _ => ((self.now.0 + lag) / SWITCH_US).is_multiple_of(2),
        }
    }

    /// The command that a mutant stores instead of `command`.
    pub(crate) fn misranked(&self, local: &Record, command: &PutCommand) -> Option<PutCommand> {
        let deletes_crdt = command.action == Action::Delete && local.siblings().any(is_crdt);
        match self.config.mutant? {
            Mutant::CrdtDeleteStampedLate if deletes_crdt => {
                let attempt = Attempt { proposal: None, ..command.attempt };
                Some(PutCommand { attempt, ..command.clone() })
            }
            Mutant::ReadRankIgnored => {
                Some(PutCommand { read_rank: Rank::default(), ..command.clone() })
            }
            Mutant::RetryUnmarked => {
                let mut unmarked = command.clone();
                unmarked.attempt.proposal.as_mut()?.is_repeated = false;
                Some(unmarked)
            }
            Mutant::SuccessorRankedTooLow if matches!(command.action, Action::Put(_)) => {
                let mut lowered = command.clone();
                let proposal = lowered.attempt.proposal.as_mut()?;
                proposal.rank.stamp.0 = command.context.as_ref()?.stamp.0.checked_sub(1)?;
                proposal.round = Round::Only;
                Some(lowered)
            }
            Mutant::EditIgnoresBase => Some(PutCommand { base: None, ..command.clone() }),
            _ => None,
        }
    }

    /// The key for a client that has drawn `key`. Most writes of a client follow its last one.
    pub(crate) fn usual_key(&mut self, client: usize, key: Key) -> Key {
        if self.rng.chance(3, 4) { client % self.config.keys } else { key }
    }

    /// The next write of a client whose last read gave `context`; `None` for a read.
    pub(crate) fn any_write(
        &mut self,
        host: usize,
        context: Option<CausalContext>,
    ) -> Option<PutCommand> {
        let id = PutId(u128::from(self.number()));
        let delete = |context| PutCommand { action: Action::Delete, ..put(id.0, context) };
        let mut command = match self.rng.below(20) {
            0..4 => return None,
            4..9 => put(id.0, None),
            9 | 10 => put(id.0, context),
            11..14 => delete(None),
            14 | 15 => {
                let mut command = delete(context);
                command.deletes.hints.is_partial = command.context.is_some();
                command
            }
            16..19 => change(id, &format!(r#"{{"add":["{}"]}}"#, id.0)),
            _ => {
                let expires_at = Some(WallMs(self.wall(host).0 + TTL_MS));
                PutCommand::new(id, Action::Touch { expires_at })
            }
        };
        command.reconciliation = Reconciliation::Lww;
        Some(command)
    }
}
