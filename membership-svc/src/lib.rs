//! The membership agent of a host (paper sections 4.8.1 and 4.8.2).
//!
//! A thin shell around [`dynamo_core::membership`]. It keeps the known state in a file, gossips
//! once a second, and serves the ring to clients and to the processes of its host. Administrators
//! can make changes at any node.
//!
//! | module | what |
//! |---|---|
//! | [`config`] | settings |
//! | [`agent`] | the only module that changes the view: judge, make durable, apply, publish |
//! | [`store`] | the file: identity, history, registers, last known states |
//! | `cold_upgrade` | waits at the start until an old cluster may get the lowest usable version |
//! | `commit` | commits a plan, at a cluster version that all founders support |
//! | `gossip` | performs the effects of gossip, once a second |
//! | [`host_time`] | the clocks of the other hosts, and the time that this host uses |
//! | `join` | joins the ring or replaces a former self automatically, once, if configured |
//! | `majority` | exchanges bucket properties with a majority, before and after a change |
//! | `peers`, `callback`, `reservation` | requests to other hosts before a change |
//! | [`seeds`] | addresses of the seeds, from a list and from DNS; their errors until the host has joined |
//! | `removed` | tells if the node of a directory was removed, before any process starts |
//! | [`api`] | routes |
//! | [`metrics`] | metrics for Prometheus |
//!
//! Invariants: an event or a register is on the disk before it is acknowledged or passed on. The
//! storage node, router and worker of the host continue without this process.

pub mod agent;
pub mod api;
pub mod config;
pub mod host_time;
pub mod metrics;
pub mod seeds;
pub mod store;

mod callback;
mod cold_upgrade;
mod commit;
mod gossip;
mod join;
mod majority;
mod peers;
mod removed;
mod reservation;
mod service;

pub use config::Config;
pub use removed::{StoredNode, stored_node};
pub use service::{Args, MembershipService, main, run};
