//! The commands and options of the command line.

use std::path::PathBuf;

use atoll_client::Mode;
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::archive::{backup, restore};
use crate::cmd::membership;
use crate::{cmd, dev, exit, load, verify};

/// The whole command line.
#[derive(Debug, Parser)]
#[command(
    name = "atoll",
    version,
    about = "Atoll: an always-writeable, eventually consistent key-value store after Amazon's Dynamo",
    after_help = exit::HELP,
    propagate_version = true
)]
pub struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Heading of the connection's options in the help of each command.
const CONNECTION: &str = "Connection";

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Router to talk to. Give several, so that commands work if one is down [default: all those of
    /// `atoll dev` in this folder, or else http://127.0.0.1:7700].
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

    /// Time for one request in milliseconds, retries included.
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

    /// Route of requests for objects.
    #[arg(long, value_enum, default_value_t = Way::Routed, help_heading = CONNECTION, global = true)]
    pub mode: Way,

    /// API key to present.
    #[arg(long, value_name = "KEY", env = "ATOLL_API_KEY", hide_env_values = true, help_heading = CONNECTION, global = true)]
    pub api_key: Option<String>,

    /// File with the API key to present; `-` for standard input. Other users can see an argument,
    /// but not the file.
    #[arg(long, value_name = "FILE", env = "ATOLL_API_KEY_FILE", help_heading = CONNECTION, global = true)]
    pub api_key_file: Option<PathBuf>,

    /// PEM file with the CA of https:// endpoints. No other CA is trusted.
    #[arg(long, value_name = "FILE", env = "ATOLL_CA_FILE", help_heading = CONNECTION, global = true)]
    pub ca: Option<PathBuf>,
}

/// Route of requests for objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Way {
    /// Through a router.
    Routed,
    /// Straight to a node of the object's preference list.
    PartitionAware,
    /// Gets from the replicas themselves, puts as in partition-aware.
    ClientDriven,
}

impl From<Way> for Mode {
    fn from(way: Way) -> Self {
        match way {
            Way::Routed => Self::Routed,
            Way::PartitionAware => Self::PartitionAware,
            Way::ClientDriven => Self::ClientDriven,
        }
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a cluster on this machine, for development
    Dev(dev::args::Dev),

    /// Print an object's bytes
    Get(cmd::get::Get),
    /// Store an object
    Put(cmd::put::Put),
    /// Change a counter, set, register or map
    ///
    /// Such values merge by themselves. docs/types.md has all changes.
    #[command(
        after_help = "Example:\n  atoll change carts alice '{\"update\":{\"book\":{\"increment\":1}}}'"
    )]
    Change(cmd::change::Change),
    /// Set the expiry of an object
    ///
    /// A touch never undoes a delete or a newer write. A plain value needs a lww bucket.
    #[command(after_help = "Example:\n  atoll touch sessions s1 --ttl-s 30m")]
    Touch(cmd::change::Touch),
    /// Delete an object, or all that begin alike
    ///
    /// Deletes the versions that the context covers, or without one those that the coordinator
    /// sees. A concurrent put survives.
    ///
    /// With --prefix, deletes all objects with keys that begin alike; with --all, every object. If
    /// it stops half way, run it again.
    #[command(visible_alias = "rm")]
    Delete(cmd::delete::Delete),
    /// Print the keys of a bucket
    ///
    /// One a line, in the order of their bytes. Keys with control characters, or with bytes that
    /// are no text, are quoted as for a shell: $'a\nb'. For xargs, use -0. With --json all keys are exact: text in
    /// "keys", the others in "keys_base64".
    #[command(visible_alias = "ls", alias = "list-keys", alias = "scan")]
    List(cmd::list::List),
    /// Print an object's value, and each new one
    ///
    /// Until Ctrl-C. Values without a line end get one. Several changes at once may show as one.
    /// Hosts that stop are waited out. With --json each state is one line, with all its versions.
    Watch(cmd::watch::Watch),
    /// Store the records of a file: JSON, CSV or TSV
    ///
    /// Each JSON object is stored unchanged, under the key in one of its fields. The objects follow
    /// each other, or are the elements of an array. Each row of a table becomes a JSON object of
    /// strings, named by the header. The file may be packed with gzip, and in UTF-16. Loading a
    /// file again makes no concurrent versions of values that are still the same.
    ///
    /// The lines of one key are stored in the order of the file. With --replace, or in a
    /// last-write-wins bucket, the last one stays. Otherwise they become concurrent versions.
    #[command(
        override_usage = "atoll load [OPTIONS] --key <FIELD> <BUCKET> [FILE]",
        after_help = "Examples:\n  atoll load people people.csv --key email\n  atoll load orders orders.json --key '_id.$oid'"
    )]
    Load(load::args::Load),
    /// Print the objects of a bucket, for `atoll import`
    ///
    /// One a line, as JSON: key, value, content type, metadata and expiry. An object with several
    /// concurrent versions has a line for each. `atoll import` stores them all, and the object has
    /// concurrent versions again.
    ///
    /// It has every object that exists all the time, or it fails. It is no snapshot: objects that
    /// are written meanwhile may be missing. For a whole cluster, use `atoll backup`.
    /// `atoll load --key key` takes the lines as well, and stores each as it is.
    #[command(alias = "dump")]
    Export(cmd::export::Export),
    /// Store the objects of an export, or the keys of a running Redis
    ///
    /// With their content types, metadata and expiry. An object with several concurrent versions
    /// has them again. Objects that have expired are left out. The file may be packed with gzip.
    /// Importing it again makes no concurrent versions of values that are still the same.
    ///
    /// With --replace, each object of the file has all its versions of the file afterwards, and no
    /// other. An expiry comes before the bucket's time to live, which is for lines without one.
    ///
    /// From Redis or Valkey it copies strings, hashes and sets with their expiries, and leaves alone
    /// every key that Atoll has, has deleted, or has imported before. The password is taken from
    /// the URL, or from the variable REDISCLI_AUTH.
    Import(load::args::Import),

    /// Show the members and their states
    #[command(visible_alias = "nodes")]
    Status,
    /// Show the ring: the number of partitions that each node owns
    Ring(cmd::ring::Ring),
    /// Show the nodes that an object belongs on, and the versions that each replica has
    Explain(cmd::explain::Explain),
    /// Stage a change of the membership, or drop what is staged
    #[command(subcommand)]
    Stage(cmd::stage::Stage),
    /// Show the effect of committing the staged changes
    Plan,
    /// Commit the staged changes
    Commit(cmd::commit::Commit),
    /// Check that every partition can be read and written
    Health(cmd::health::Health),
    /// Show the hints that wait for delivery
    Hints(cmd::hints::Hints),
    /// Show the partitions that are being moved
    Transfers(cmd::transfers::Transfers),
    /// Show the progress of the comparison of all replicas, or pause the workers
    AntiEntropy(cmd::anti_entropy::AntiEntropy),
    /// Show the busiest keys, buckets and API keys
    ///
    /// Rates are those of the last 15 to 30 seconds, summed over all routers, with batches and
    /// Redis commands. It needs the scope admin.
    Top(cmd::top::TopArgs),
    /// Show the response times of the nodes as their peers see them, to find a slow host
    Peers,
    /// Show and finalize an upgrade
    #[command(subcommand)]
    Upgrade(cmd::upgrade::UpgradeCommand),
    /// Link, list and forget other regions
    #[command(subcommand)]
    Region(cmd::region::RegionCommand),
    /// Compare all replicas now, and make them equal
    Repair(cmd::repair::Repair),
    /// Return the free space in the files to the file system
    Compact(cmd::compact::Compact),
    /// Read all replicas of everything, and report those that differ
    Verify(verify::Verify),
    /// Back up to object storage or a directory; list, verify and prune backups
    Backup(backup::Backup),
    /// Merge a backup into the cluster, or roll a bucket back to it
    Restore(restore::Restore),
    /// Check that a node may stop without harm
    SafeToStop(cmd::safe_to_stop::SafeToStop),
    /// Add a running node to the cluster: stage, plan and commit in one
    Join(membership::join::Join),
    /// Remove a member from the cluster: stage, plan and commit in one
    Leave(membership::leave::Leave),
    /// Replace a member with another node: stage, plan and commit in one
    Replace(membership::replace::Replace),
    /// Remove several members at once
    Decommission(membership::decommission::Decommission),
    /// Test a cluster with one key, from its client's side
    Smoke(cmd::smoke::Smoke),
    /// Show or change the log levels of the processes
    LogLevel(cmd::log_level::LogLevel),
    /// List and delete buckets, show or change their properties
    #[command(subcommand)]
    Bucket(cmd::bucket::BucketCommand),

    /// Manage the API keys of clients, in a file that routers read
    #[command(subcommand)]
    Keys(cmd::keys::Keys),

    /// Check the log of changes that a router keeps
    #[command(subcommand)]
    Audit(cmd::audit::Audit),

    /// Measure a cluster
    Bench(cmd::bench::Bench),

    /// Run a request router
    Router(cmd::service::Router),
    /// Run a storage node
    StorageNode(cmd::service::StorageNode),
    /// Run a membership agent
    Membership(cmd::service::Membership),
    /// Run an anti-entropy worker
    AntiEntropyWorker(cmd::service::AntiEntropyWorker),

    /// Move away the data of a removed node, so that its host can start as a new node
    SetAside(cmd::set_aside::SetAside),
    /// Write the zone of a Kubernetes node to a file, for the membership agent of its pod
    KubeZone(cmd::kube_zone::KubeZone),
    /// Do nothing until told to stop, for containers
    Idle,
    /// Print a completion script for a shell
    Completions(cmd::completions::Completions),
    /// Write a manual page for each command
    Man(cmd::man::Man),
    /// Print the version
    Version,
}
