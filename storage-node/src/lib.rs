//! The storage node: redb persistence, replica operations, request coordination and hinted handoff
//! (paper sections 4.5, 4.6 and 5).
//!
//! | module | what |
//! |---|---|
//! | [`service`], `opening`, [`config`], [`args`] | start and stop, opening the data, settings, command line |
//! | [`node`] | state that all requests share |
//! | [`api`] | the HTTP routes |
//! | [`coordinator`] | client gets and puts: performs the effects of the quorum machines |
//! | [`replica`] | operations of other coordinators on this node's replica |
//! | `claims` | the keys that conditional writes have claimed here |
//! | [`peers`] | sends to the other nodes, and watches if they are up |
//! | [`handoff`] | delivers hints |
//! | [`freshness`] | estimates how fresh reads are, from the requests coordinated here |
//! | [`possession`], [`partitions`] | the state of each partition on this node, and its changes |
//! | [`background`] | permits for background work, and the scrub |
//! | [`host`], [`standing`] | the report on this host; readiness during a rebuild |
//! | [`cluster`] | follows the ring, and reports the store to the membership agent |
//! | [`store`], [`engine`] | records and hints; below them the files, one writer each |
//! | [`data_dir`], [`node_file`], [`epoch`] | the owner of the data, and the actor that mints |
//! | `damage` | repairs lost records from the other replicas |
//! | [`last_copy`] | giving up damaged records only while other hosts have them |
//! | [`background::age`] | noticing a store from an old snapshot |
//! | `put_ids` | keeping the ids of recent puts, and handing them over |
//! | `settling` | this node's part in the settled time |
//! | [`metrics`], [`limits`] | metrics for operators, and all limits |
//!
//! Decisions about replication, versions or ownership are in `dynamo-core`. This crate performs
//! them.

pub mod api;
pub mod args;
pub mod background;
mod claims;
pub mod cluster;
pub mod config;
pub mod coordinator;
mod damage;
pub mod data_dir;
pub mod engine;
pub mod epoch;
pub mod freshness;
pub mod handoff;
pub mod host;
pub mod last_backup;
pub mod last_copy;
pub mod limits;
pub mod metrics;
pub mod node;
pub mod node_file;
mod opening;
pub mod partitions;
pub mod peers;
pub mod possession;
mod put_ids;
mod readiness;
pub mod replica;
pub mod service;
mod settling;
pub mod standing;
pub mod store;
pub mod vault;

pub use args::{Args, main};
