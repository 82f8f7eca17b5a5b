//! The anti-entropy worker (paper sections 4.7 and 4.9): keeps a node's replicas in sync with its
//! peers, rebalances partitions, and reaps tombstones.
//!
//! It has no data of its own: it reads and repairs everything through the storage nodes, the local
//! one and those of the other hosts. Killing it only delays repair.
//!
//! | module | what |
//! |---|---|
//! | [`service`], [`config`], [`args`] | the life of the process, its settings, its command line |
//! | [`worker`], [`pause`] | shared state of handlers and tasks, and pausing them |
//! | [`api`] | status and control over HTTP |
//! | [`agent`] | the local membership agent: identity and ring |
//! | [`peers`] | calls to storage nodes, and the failure detector |
//! | [`exchange`] | comparing replicas and repairing them |
//! | [`movement`], [`progress`] | transfers of partitions, and their saved progress |
//! | [`reaper`] | removing tombstones and old clock entries |
//! | [`regions`] | sending writes to other regions, and comparing with them |
//! | [`settling`] | the sweeps that advance the settled time |
//! | [`metrics`], [`limits`] | the metrics, and every bound |
//!
//! All decisions about replication, versions and ownership are in `dynamo-core`. This crate
//! performs them.

pub mod agent;
pub mod api;
pub mod args;
pub mod config;
pub mod exchange;
pub mod limits;
pub mod metrics;
pub mod movement;
pub mod pause;
pub mod peers;
pub mod progress;
pub mod reaper;
pub mod regions;
pub mod service;
pub mod settling;
mod spread;
pub mod worker;

pub use args::{Args, main};
