//! A seeded simulation of a whole cluster: the real core on a simulated network, disk and clock.
//!
//! Every node drives the core exactly as a storage node does
//! ([`GetOp`](dynamo_core::requests::quorum::GetOp),
//! [`PutOp`](dynamo_core::requests::quorum::PutOp),
//! [`coordinate_put`](dynamo_core::versions::apply::put::coordinate_put),
//! [`FailureDetector`](dynamo_core::requests::failure_detector::FailureDetector),
//! [`HintSchedule`](dynamo_core::repair::handoff::HintSchedule)). Only the driver is simulated:
//!
//! - messages are delayed, lost, doubled or cut off in one direction;
//! - connections break, and their requests are resent;
//! - disks stall, and lose data that was not flushed;
//! - processes crash, freeze and come back;
//! - clocks disagree, and hosts start with wrong ones.
//!
//! Clients read, modify and write, and record the responses. The router of each client runs the
//! core's [`Race`](dynamo_core::requests::routing::Race), which retries and hedges with the same
//! put id.
//!
//! | module | what |
//! |---|---|
//! | [`config`], [`mutant`] | the settings of a seed; the bugs that the checks must catch |
//! | [`kinds`] | the kinds of random runs |
//! | `cluster` | the simulated hosts, network and faults |
//! | `workloads` | what the clients do |
//! | [`checks`] | what a run must satisfy |
//! | [`regions`] | several clusters with their links, in a simulation of their own |
//! | [`aged`] | years of a shop on such clusters, in accelerated time |
//! | [`merges`] | concurrent changes, deletes and expiries of CRDTs on such clusters |
//! | [`last_copy`] | hosts that give up damaged stores, in a simulation of their own |
//! | [`undo`] | the undo of a span of time, from backups of one key |
//! | [`feed_table`] | the feed indexes of a store |
//! | [`scripted`] | steps that random runs take too rarely |
//! | [`values`], [`strategy`], [`model`] | small values, random values and a naive model, for all tests |
//!
//! Every node uses the ring that its own agent computes from the history. So nodes and routers see
//! different rings at one time. Nodes join, leave, are replaced and removed during a run.
//! Partitions move as the core's [`TransferScheduler`](dynamo_core::repair::transfer::TransferScheduler) says. A node
//! copies a partition page by page, holds it after agreement, and gives it up once every owner
//! holds it.
//!
//! Nodes compare their replicas with [`Exchange`](dynamo_core::repair::merkle::exchange::Exchange),
//! round after round. So in the end all replicas are equal without any client, and then nothing
//! moves any more. The tree of each store matches its records at any time.
//!
//! # What is a violation
//!
//! The checks allow what Dynamo's model allows, and nothing else:
//!
//! - a read is stale after a fallback or during a move, and so is the read of a CRDT removal without a context;
//! - concurrent writes become siblings, or are ordered by timestamp if their quorums do not overlap;
//! - a write of unknown outcome appears at any later time, or never;
//! - a write is lost with all of its copies, as when a buffered write meets a power loss.
//!
//! Lost acknowledged data, a false success or refusal, an undone delete or removal, and a double count
//! are violations, whatever the manual says. A violation fails the run, unless the run has recorded
//! the cause of a [`checks::known::KnownIssue`] for it. It is then reported in [`SimReport::findings`].
//!
//! The simulation counts stale reads, including those that miss the reader's own write or report a
//! key as absent. It demands fresh reads where they are promised:
//!
//! - no key is absent once every node that must answer for it has it on its disk;
//! - no key is deleted if each of these nodes has a value that the delete has not seen;
//! - reads that all replicas answer never go backwards;
//! - reads and writes without fallbacks meet, unless the key is being moved;
//! - strict reads show strict writes, also while the ring changes and after a lost volume.
//!
//! Where the last write wins, a write with a majority and without fallbacks must win over all such
//! writes that were acknowledged before it began. With strict quorums, the ring may change meanwhile.
//!
//! One seed is one run: the same events in the same order, which the trace hash proves.

#![allow(clippy::indexing_slicing, reason = "indexes of simulated nodes come from the same world")]

pub mod aged;
pub mod checks;
mod cluster;
pub mod config;
pub mod feed_table;
pub mod kinds;
pub mod last_copy;
pub mod merges;
pub mod model;
pub mod mutant;
pub mod put_ids;
pub mod regions;
pub mod scripted;
pub mod strategy;
pub mod undo;
pub mod values;
mod workloads;

use std::collections::BTreeMap;
use std::time::Duration;

pub use checks::history::History;
pub use config::{SimConfig, Workload};
pub use mutant::Mutant;

/// The result of one run.
#[derive(Debug)]
pub struct SimReport {
    /// The first broken invariant, with details; `None` for a good run.
    pub violation: Option<String>,
    /// The violations that known issues explain.
    pub findings: checks::known::Findings,
    /// Number of times that each required behaviour was reached.
    pub coverage: BTreeMap<&'static str, u64>,
    /// Hash over every event in order.
    pub trace: u64,
    /// Events that were processed.
    pub events: u64,
    /// Virtual time from the end of all faults until everything was equal and in its place.
    pub settled_in: Duration,
    /// The operations as the clients saw them.
    pub history: History,
    /// The log of the run, if the settings asked for one.
    pub log: Vec<String>,
}

/// Runs one seed to its end.
#[must_use]
pub fn run(config: &SimConfig) -> SimReport {
    cluster::world::World::new(config.clone()).run()
}
