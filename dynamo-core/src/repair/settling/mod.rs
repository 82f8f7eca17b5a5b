//! The settled time, before which no write is missing anywhere.
//!
//! Invariant: a write from before the settled time is at every owner of its key, in every region that
//! has its bucket. So is every write that an owner has made without knowing it. A fallback can
//! coordinate without knowing anything at any time, so no such promise covers its later writes.
//!
//! A *sweep* has a time as its goal, and carries all earlier writes to all owners. Each step begins
//! when every host has ended the one before:
//!
//! | step | every host has | so the write is |
//! |---|---|---|
//! | [`Step::Hints`] | delivered the hints that it had | at one owner |
//! | [`Step::Regions`] | compared itself with every other region | at a host of each region |
//! | [`Step::Hints`] | done so again | at one owner in each region |
//! | [`Step::Owners`] | compared itself with every other owner | at all owners |
//!
//! Writes that did not know it were made before that sweep ended. So the goal of a sweep is settled
//! when a later sweep has passed its end. Region-local buckets have sweeps of their own, which leave
//! out the middle steps and wait for no link.
//!
//! Only comparisons count as evidence that a replica has a write. An empty outbox proves nothing: rows
//! are lost with a disk, dropped by a full outbox, and never written for the records of a lost third
//! region. For the same reason, a dropped hint needs no rule. A comparison need not end with equal
//! replicas, which a busy cluster never has. It must have repaired each difference once.
//!
//! A sweep counts under one *premise*: the rings, the bucket classes, and the stores and their
//! processes, in all regions. When that changes, a copy that a step has relied on may be gone, so the
//! sweep starts over. It waits while partitions move. A store that returns from a snapshot lacks
//! settled writes until it is repaired.
//!
//! The worker of the first member is the *leader*. Any host that is down stops the sweeps, so no other
//! needs to take over. Nothing is stored or gossiped.
//!
//! | module | subject |
//! |---|---|
//! | [`leader`] | the order of the steps, and the settled times that follow |
//! | [`comparisons`] | the part of a worker |
//! | [`board`] | the part of a storage node, through which the leader reaches its host |
//! | [`messages`] | between them, and between regions |
//! | [`obstacle`] | what holds the settled time back |

pub mod board;
pub mod comparisons;
pub mod leader;
pub mod messages;
pub mod obstacle;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::id::NodeId;
use crate::limits::{
    PUT_ID_MEMORY_S, SETTLE_INTERVAL_S_DEFAULT, SETTLE_LATE_INTERVALS, SETTLE_LATE_MIN,
    SETTLE_MARGIN, SETTLE_TICK_MIN, SETTLE_TICKS,
};
use crate::membership::cluster_view::ClusterView;
pub use crate::membership::settled_times::{Scope, SettledTimes};

/// What every host does in one step of a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Hints,
    Regions,
    Owners,
}

/// The steps of a sweep, in their order.
fn steps(scope: Scope) -> &'static [Step] {
    match scope {
        Scope::Local => &[Step::Hints, Step::Owners],
        Scope::Shared => &[Step::Hints, Step::Regions, Step::Hints, Step::Owners],
    }
}

/// The timing of sweeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// Goals are multiples of it, so that all regions choose the same ones.
    pub interval: Duration,
    /// See [`SETTLE_MARGIN`].
    pub margin: Duration,
}

impl Pace {
    pub fn new(interval: Duration) -> Self {
        Self { interval, margin: interval.min(SETTLE_MARGIN) }
    }

    /// The pause between two messages of a worker.
    pub fn tick(self) -> Duration {
        (self.interval / SETTLE_TICKS).max(SETTLE_TICK_MIN)
    }

    /// The time after a write in which it may be retried. It shrinks with an interval that is its own
    /// margin, which only suits tests.
    pub fn retry_period(self) -> Duration {
        let whole = Duration::from_secs(PUT_ID_MEMORY_S);
        if self.margin < SETTLE_MARGIN { whole.min(2 * self.interval) } else { whole }
    }

    /// The age beyond which a settled time is clearly late.
    pub fn late_after(self) -> Duration {
        self.interval.saturating_mul(SETTLE_LATE_INTERVALS).max(SETTLE_LATE_MIN)
    }
}

impl Default for Pace {
    fn default() -> Self {
        Self::new(Duration::from_secs(SETTLE_INTERVAL_S_DEFAULT))
    }
}

/// The scopes that have a settled time under `view`.
pub fn scopes(view: &ClusterView) -> &'static [Scope] {
    if view.links().next().is_some() { &[Scope::Local, Scope::Shared] } else { &[Scope::Local] }
}

/// The node whose worker leads the sweeps.
pub fn leader_of(view: &ClusterView) -> Option<NodeId> {
    view.members().next().map(|member| member.id)
}

/// The nodes that take part in a sweep.
pub fn hosts(view: &ClusterView) -> impl Iterator<Item = NodeId> + '_ {
    view.nodes().filter(|node| node.status.may_hold()).map(|node| node.id)
}

/// A number that is equal in two views of a cluster if they agree on where each write belongs.
pub fn layout(view: &ClusterView) -> u64 {
    hash(&(view.version(), view.classes_hash(), view.sharing_hash()))
}

fn hash(value: &impl Serialize) -> u64 {
    xxh3_64(&serde_json::to_vec(value).expect("ids and numbers are always JSON"))
}
