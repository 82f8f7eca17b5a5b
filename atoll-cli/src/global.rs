//! The options that every command has.

use std::path::PathBuf;

use atoll_client::Mode;
use clap::{Args, ValueEnum};

/// Heading of the connection's options in the help of each command.
const CONNECTION: &str = "Connection";

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Router to connect to. Specify several for failover [default: the routers of `atoll dev` in
    /// this directory, then the one in /etc/atoll/client.env, otherwise http://127.0.0.1:7700].
    #[arg(
        long = "endpoint",
        value_name = "URL",
        env = "ATOLL_ENDPOINT",
        value_delimiter = ',',
        help_heading = CONNECTION,
        global = true
    )]
    pub endpoints: Vec<String>,

    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub json: bool,

    /// Request timeout in milliseconds, including retries.
    #[arg(
        long,
        value_name = "MS",
        env = "ATOLL_TIMEOUT_MS",
        default_value_t = dynamo_core::limits::TIMEOUT_MS_DEFAULT,
        value_parser = clap::value_parser!(u64).range(1..=dynamo_core::limits::TIMEOUT_MS_MAX),
        help_heading = CONNECTION,
        global = true
    )]
    pub timeout_ms: u64,

    /// How object requests are routed.
    #[arg(long, value_enum, default_value_t = RoutingMode::Routed, help_heading = CONNECTION, global = true)]
    pub mode: RoutingMode,

    /// API key to authenticate with.
    #[arg(long, value_name = "KEY", env = "ATOLL_API_KEY", hide_env_values = true, help_heading = CONNECTION, global = true)]
    pub api_key: Option<String>,

    /// File containing the API key; `-` for stdin. Safer than an argument, which other users can
    /// see.
    #[arg(long, value_name = "FILE", env = "ATOLL_API_KEY_FILE", help_heading = CONNECTION, global = true)]
    pub api_key_file: Option<PathBuf>,

    /// PEM file with the CA of https:// endpoints. No other CA is trusted.
    #[arg(long, value_name = "FILE", env = "ATOLL_CA_FILE", help_heading = CONNECTION, global = true)]
    pub ca: Option<PathBuf>,

    /// Trust the system's CAs for https:// endpoints, unless --ca is given.
    #[arg(long, env = "ATOLL_SYSTEM_CA", value_parser = clap::builder::BoolishValueParser::new(), help_heading = CONNECTION, global = true)]
    pub system_ca: bool,
}

/// Route of requests for objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoutingMode {
    /// Through a router.
    Routed,
    /// Directly to a node in the object's preference list.
    PartitionAware,
    /// Read directly from the replicas; write as in partition-aware.
    ClientDriven,
}

impl From<RoutingMode> for Mode {
    fn from(mode: RoutingMode) -> Self {
        match mode {
            RoutingMode::Routed => Self::Routed,
            RoutingMode::PartitionAware => Self::PartitionAware,
            RoutingMode::ClientDriven => Self::ClientDriven,
        }
    }
}
