//! Scope and results of an exchange.

use std::collections::BTreeSet;

use crate::by_bucket::ByBucket;
use crate::class::Class;
use crate::id::{PartitionId, StoreId};
use crate::limits::EXCHANGE_BYTES_MAX;
use crate::repair::merkle::exchange::event::Side;
use crate::repair::merkle::prefix::Prefix;
use crate::ring::{Partitions, RingVersion};

/// The keys of one class in one partition: the unit in which the replicas of two nodes overlap.
pub type ClassPart = (Class, PartitionId);

/// The direction in which differences are repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExchangeMode {
    /// Both sides end equal.
    Both,
    /// The far side ends with everything that the near side has; the near side takes nothing. For a
    /// node that gives up its copy.
    PushOnly,
    /// The reverse. For a node that gets a copy: the far side may have only some buckets of a class.
    PullOnly,
}

impl ExchangeMode {
    /// True if `side` gets what the other has.
    pub fn fills(self, side: Side) -> bool {
        match side {
            Side::Near => self != Self::PushOnly,
            Side::Far => self != Self::PullOnly,
        }
    }
}

/// The scope of an exchange.
#[derive(Debug, Clone)]
pub struct ExchangePlan {
    pub(super) partitions: Partitions,
    pub(super) scope: BTreeSet<ClassPart>,
    pub(super) mode: ExchangeMode,
    pub(super) bytes_max: u64,
    pub(super) skipped: ByBucket<bool>,
}

impl ExchangePlan {
    /// Compares the given parts, which the two nodes have in common, within [`EXCHANGE_BYTES_MAX`].
    /// A partition beyond the count is taken modulo the count.
    pub fn new(
        partitions: Partitions,
        common: impl IntoIterator<Item = ClassPart>,
        mode: ExchangeMode,
    ) -> Self {
        let part = |(class, partition)| {
            (class, PartitionId(Prefix::of_partition(partitions, partition).index()))
        };
        let scope = common.into_iter().map(part).collect();
        Self {
            partitions,
            scope,
            mode,
            bytes_max: EXCHANGE_BYTES_MAX,
            skipped: ByBucket::all(false),
        }
    }

    /// The same without these buckets: their keys count as equal.
    pub fn skipping(self, skipped: ByBucket<bool>) -> Self {
        Self { skipped, ..self }
    }

    /// True if the part is compared.
    pub fn covers(&self, part: ClassPart) -> bool {
        self.scope.contains(&part)
    }

    /// The same with another limit for the bytes of records that may move. Beyond it the exchange
    /// ends with differences left.
    pub fn with_bytes_max(self, bytes_max: u64) -> Self {
        Self { bytes_max, ..self }
    }
}

/// Counts of an exchange so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ExchangeCounts {
    /// Passes: each compares everything that is not known to be equal, from the roots down.
    pub passes: u32,
    /// Requests to either side.
    pub requests: u64,
    /// Subtrees whose digests were compared, partitions included.
    pub prefixes: u64,
    /// Leaves that differed, so that their keys were compared.
    pub leaves: u64,
    /// Keys whose digests were compared.
    pub keys: u64,
    /// Keys that differed in the lists.
    pub differing: u64,
    /// Number of these keys that no longer differed when they were read again: writes in flight.
    pub settled: u64,
    /// Keys with a record that was sent to the far side.
    pub pushed: u64,
    /// Keys with a record that was sent to the near side.
    pub pulled: u64,
    /// Keys that differ and could not be read or merged.
    pub refused: u64,
    /// Bytes of records sent to the far side, about.
    pub bytes_pushed: u64,
    /// Bytes of records that the far side sent, about.
    pub bytes_pulled: u64,
}

impl ExchangeCounts {
    /// Bytes of records that went from one side to the other, about.
    pub fn bytes_moved(&self) -> u64 {
        self.bytes_pushed.saturating_add(self.bytes_pulled)
    }
}

/// The reason why an exchange cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeFailure {
    /// The side did not respond.
    #[error("no response: {0}")]
    Unanswered(String),
    /// Its tree is still being built, so its digests are no evidence.
    #[error("its tree is being built")]
    Building,
    /// Its store was replaced during the exchange.
    #[error("its store was replaced")]
    StoreReplaced,
    /// Its response does not fit the request.
    #[error("malformed response: {0}")]
    Malformed(&'static str),
}

/// The way in which an exchange ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeEnd {
    /// Everything was found equal: the roots, or every key in which they differed. (In a
    /// partition that is written to, roots are hardly ever equal at one instant.)
    Agreed,
    /// A limit was reached, or keys could not be repaired. The next exchange goes on.
    DifferencesLeft,
    /// One side failed.
    Failed {
        /// The side that failed.
        side: Side,
        /// The reason.
        failure: ExchangeFailure,
    },
}

/// The ring and the stores for which the result holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExchangeWitness {
    /// The ring that both sides had throughout.
    pub ring: RingVersion,
    /// The same for the classes of the buckets; `None` if neither side tells them.
    pub classes: Option<u64>,
    pub near: StoreId,
    pub far: StoreId,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExchangeResult {
    /// The way in which it ended.
    pub end: ExchangeEnd,
    /// Parts that are not known to be equal; empty if the exchange ended in agreement. All other
    /// parts of the plan are equal.
    pub left: BTreeSet<ClassPart>,
    /// Absent if the rings differed or changed, or nothing was compared.
    pub witness: Option<ExchangeWitness>,
    /// The counts of the whole exchange.
    pub counts: ExchangeCounts,
}
