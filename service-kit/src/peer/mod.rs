//! Calls between processes of one cluster. Every message states its sender, the cluster, the
//! sender's incarnation, and the remaining time. Every failed call tells what is known of its
//! outcome.
//!
//! Bodies are opaque bytes here; `dynamo_core::wire` defines their format.
//!
//! Invariants:
//! - A message for a specific node carries its ID, and other nodes reject it, because addresses get
//!   reassigned.
//! - An error without a `problem+json` body comes from a proxy, and counts as a connection failure.
//! - A running cluster does not need DNS. Names are resolved only when an address stops working.

pub mod auth;
pub mod gate;
pub mod probes;

mod answer;
mod call;
mod caller;
mod client;
mod config;
mod connecting;
mod connection;
mod connector;
mod identity;
mod json;
mod metrics;
mod names;
mod piped;
mod pool;

pub use crate::metrics::PeerMetrics;
pub use crate::pipe::BodySink;
pub use call::{NotSentReason, PeerError, PeerRequest, PeerResponse};
pub use client::PeerClient;
pub use config::PeerConfig;
pub use connector::{Connector, PeerStream, TcpConnector};
pub use identity::{
    LastHeader, OF_OLDER_RELEASE, PROTOCOL_MAX, PROTOCOL_MIN, PeerIdentity, ProcessRole,
    X_ATOLL_DEADLINE_MS, X_ATOLL_INCARNATION, X_ATOLL_RECEIVER, X_ATOLL_SENDER,
};
