//! The stateless, partition-aware entry point of Atoll.
//!
//! A client request is parsed and checked here, sent once to a node that may coordinate it, and the
//! coordinator's response is put into the HTTP that the API promises. The router owns no data: any
//! router serves any request, and losing one loses nothing.
//!
//! | module | what it does |
//! |---|---|
//! | [`request`] | bytes of a request to checked values |
//! | [`operations`] | get, put, delete, change and touch, whoever asks for them |
//! | `listing` | one page of the keys of a bucket |
//! | [`dispatch`] | the hop to a coordinator |
//! | [`answer`], [`refused`] | a coordinator's answer to bytes for the client |
//! | [`guard`], [`audit`] | API keys and what each route needs; the log of changes |
//! | [`api`], [`routes`], [`openapi`] | the routes and their description |
//! | [`redis`] | the listener for session stores that speak the Redis protocol |
//! | [`console`] | the web console |
//! | [`agent`], [`fan_out`], [`node_reply`], [`merge`] | the membership agent, all nodes at once, records put back |
//! | `serving` | whether this router reaches quorums, for load balancers and Sentinel clients |
//! | `outcomes`, [`stats`], `top` | what clients get, and got lately; the busiest keys, buckets and API keys |
//! | [`ring_view`], [`state`], [`service`], [`config`] | what requests share, and how it starts |
//!
//! Architecture invariants:
//! - nothing here decides about replication, versions or ownership:
//!   [`dynamo_core::requests::routing`] chooses the nodes that may coordinate, their order, and
//!   when the next is asked;
//! - a refusal with a 4xx was decided before anything was sent, or by a coordinator that did
//!   nothing;
//! - a message between our own processes never reaches a client unchecked.

pub mod agent;
pub mod answer;
pub mod api;
pub mod audit;
pub mod config;
pub mod console;
pub mod dispatch;
pub mod fan_out;
pub mod guard;
pub mod limits;
mod listing;
pub mod merge;
pub mod metrics;
pub mod node_reply;
pub mod openapi;
pub mod operations;
mod outcomes;
pub mod redis;
pub mod refused;
mod regions;
mod replicas;
pub mod request;
pub mod ring_view;
pub mod routes;
pub mod service;
mod serving;
pub mod state;
pub mod stats;
mod top;

use std::path::PathBuf;
use std::process::ExitCode;

use service_kit::config::Override;
use service_kit::launch::{self, CommonFlags};

pub use service::RequestRouter;

/// The flags of the router.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Args {
    /// The flags that every service has.
    #[command(flatten)]
    pub common: CommonFlags,
    /// Address of the membership agent of this host
    #[arg(long, value_name = "HOST:PORT")]
    pub membership: Option<String>,
    /// Directory for the last ring seen
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Show clients the response of each replica (for development)
    #[arg(long)]
    pub expose_replicas: bool,
}

/// Runs a router until shutdown. Returns 0 after an orderly stop, 78 for refused settings, and 1
/// for everything else.
pub fn main(args: Args) -> ExitCode {
    let named = [
        ("membership", args.membership),
        ("data_dir", args.data_dir.map(|dir| dir.display().to_string())),
        ("expose_replicas", args.expose_replicas.then(|| "true".to_owned())),
    ];
    let extra = named
        .into_iter()
        .filter_map(|(key, value)| value.map(|value| Override::new(key, value)))
        .collect();
    launch::run::<RequestRouter>(&args.common, extra)
}
