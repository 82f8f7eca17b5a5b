//! Options of `atoll dev`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};

/// Maximum hosts of one development cluster. The processes of more hosts are too many for one
/// machine.
pub const HOSTS_MAX: u16 = 20;

/// Default directory of a cluster.
pub(super) const DATA_DEFAULT: &str = ".atoll-dev";

/// Ports that are reserved for one host.
pub const PORTS_PER_HOST: u16 = 100;

/// The `--base-port` that asks for free ports.
pub(super) const ANY_PORT: u16 = 0;

/// Starts a cluster on this machine and keeps it running until Ctrl-C. Each host has its real
/// processes, which keep their data. Everything listens on loopback only.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Dev {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

/// The cluster to run.
#[derive(Debug, Clone, Args)]
pub struct ClusterArgs {
    /// Number of hosts [default: 3, or the saved cluster's].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(HOSTS_MAX)))]
    pub hosts: Option<u16>,
    /// Port of the first host's router. Host K starts at this port + 100 × (K−1). With 0, a new
    /// cluster gets free ports, and the first line of output is the router's URL, printed when the
    /// cluster is ready. Default: 7700, or the saved cluster's.
    #[arg(long, value_parser = base_port)]
    pub base_port: Option<u16>,
    /// Directory of the cluster.
    #[arg(long, value_name = "DIR", default_value = DATA_DEFAULT)]
    pub data: PathBuf,
    /// Protect the cluster with API keys, signed messages between hosts, and TLS. The setting
    /// persists for the life of the cluster.
    #[arg(long)]
    pub secure: bool,
    /// Number of linked clusters, 1 or 2. The second has its ports 2,000 higher, and its data in
    /// the subdirectory region-2. Default: 1, or the saved cluster's.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub regions: Option<u8>,
    /// Simulated round-trip time between the regions in milliseconds, for this run.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    pub round_trip_ms: u16,
    /// Allow CORS requests from this origin, for this run. May be repeated.
    #[arg(long, value_name = "ORIGIN")]
    pub allow_origin: Vec<String>,
    /// Allow non-atomic Redis commands on keys with this prefix, in addition to session keys, for
    /// this run. May be repeated.
    #[arg(long, value_name = "PREFIX")]
    pub relaxed_prefix: Vec<String>,
    /// Give refused Redis commands error prefixes for which PHP throws. With false, they begin with
    /// ERR, for this run.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub distinct_errors: Option<bool>,
    /// Delete the directory's cluster first.
    #[arg(long)]
    pub fresh: bool,
}

fn base_port(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(port @ (ANY_PORT | 1024..=60000)) => Ok(port),
        _ => Err("expected a port from 1024 to 60000, or 0 for free ports".to_owned()),
    }
}

/// Acts on a cluster that `atoll dev` runs.
#[derive(Debug, Subcommand)]
pub enum Action {
    /// Stop a host
    Stop(StopArgs),
    /// Start a stopped host
    Start(HostArgs),
    /// Freeze a host: it keeps its connections and does not respond
    Pause(HostArgs),
    /// Resume a frozen host
    Resume(HostArgs),
    /// Start another host, for `atoll stage join`
    AddHost(DataArgs),
    /// Simulate a network partition between the two regions
    Cut(DataArgs),
    /// Heal the network partition between the two regions
    Heal(DataArgs),
    /// List hosts and processes
    List(DataArgs),
}

/// The cluster to act on.
#[derive(Debug, Clone, Args)]
pub struct DataArgs {
    /// Directory of the cluster.
    #[arg(long, value_name = "DIR", default_value = DATA_DEFAULT)]
    pub data: PathBuf,
}

/// The host to act on.
#[derive(Debug, Clone, Args)]
pub struct HostArgs {
    /// Number or name of the host: 2 or host-2.
    #[arg(value_parser = host_number)]
    pub host: u16,
    #[command(flatten)]
    pub(crate) data: DataArgs,
    /// Only this process of the host.
    #[arg(long)]
    pub service: Option<Service>,
}

fn host_number(text: &str) -> Result<u16, String> {
    let digits = text.strip_prefix("host-").unwrap_or(text);
    let number = digits.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| "expected the number or the name of a host: 2 or host-2".to_owned())
}

/// The host to stop.
#[derive(Debug, Clone, Args)]
pub struct StopArgs {
    #[command(flatten)]
    pub(crate) host: HostArgs,
    /// Stop with SIGKILL: requests are not finished and files are not closed.
    #[arg(long)]
    pub kill: bool,
}

/// The processes of a host.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// The membership agent.
    Membership,
    /// The storage node.
    StorageNode,
    /// The request router.
    Router,
    /// The anti-entropy worker.
    AntiEntropyWorker,
}

impl Service {
    /// All processes of a host, in the order in which they are started.
    pub const ALL: [Self; 4] =
        [Self::Membership, Self::StorageNode, Self::Router, Self::AntiEntropyWorker];

    /// The subcommand of the process, and its name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Membership => "membership",
            Self::StorageNode => "storage-node",
            Self::Router => "router",
            Self::AntiEntropyWorker => "anti-entropy-worker",
        }
    }
}
