//! The messages of sweeps.

use serde::{Deserialize, Serialize};

use super::obstacle::Obstacle;
use super::{Pace, Scope, SettledTimes, Step, steps};
use crate::id::{Incarnation, StoreId};
use crate::time::WallMs;

/// `POST` of a [`SettlingRequest`] to a storage node; returns its [`HostReport`].
pub const SETTLING_PATH: &str = "/v1/settling";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettlingRequest {
    /// Changes nothing.
    Read,
    /// From the leader.
    Post(Bulletin),
    /// From the worker of the node's own host.
    Work(Work),
}

/// One step of one sweep. A host counts only the work that it begins after it has seen the order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub scope: Scope,
    /// The place of the step in the sweep, from 0.
    pub place: usize,
    pub goal: WallMs,
    pub premise: u64,
    /// The [`layout`](super::layout) that is part of the premise.
    pub layout: u64,
}

impl Order {
    /// `None` if a sweep has no such step.
    pub fn step(self) -> Option<Step> {
        steps(self.scope).get(self.place).copied()
    }
}

/// What the leader tells all hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bulletin {
    /// The leader's [`layout`](super::layout).
    pub layout: u64,
    pub settled: SettledTimes,
    /// At most one for each scope.
    pub orders: Vec<Order>,
    /// What each scope waits for at present.
    pub obstacles: Vec<(Scope, Obstacle)>,
    /// For the other regions, whose leaders ask a router for it.
    pub progress: Option<RegionProgress>,
}

/// The state of an order at one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub order: Order,
    /// `None` if the host has ended the step.
    pub obstacle: Option<Obstacle>,
}

/// What a worker tells its storage node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    pub pace: Pace,
    pub outcomes: Vec<Outcome>,
    /// The times of another host, for a node that has started while the leader is down.
    pub settled: SettledTimes,
}

/// The state of a storage node's process and store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreFacts {
    pub store: StoreId,
    pub incarnation: Incarnation,
    /// True if its disk works, and it has no records left of partitions that it has released.
    pub is_steady: bool,
    pub now: WallMs,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    pub facts: StoreFacts,
    /// Its [`layout`](super::layout).
    pub layout: u64,
    pub settled: SettledTimes,
    /// One for each order that it has.
    pub outcomes: Vec<Outcome>,
}

/// How far a region has come with the sweeps of [`Scope::Shared`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionProgress {
    /// The region's own part of the premise.
    pub own_premise: u64,
    /// The premise of all regions, under which `passed` holds.
    pub premise: u64,
    /// For each step, the latest goal for which all its hosts have ended it.
    pub passed: Vec<WallMs>,
}
