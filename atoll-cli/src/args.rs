//! The commands of the command line. Each has its own options, in its module.

use clap::{Parser, Subcommand};

use crate::archive::{backup, restore};
use crate::cmd::membership;
use crate::global::Global;
use crate::{cmd, dev, exit, load, verify};

/// The whole command line.
#[derive(Debug, Parser)]
#[command(
    name = "atoll",
    version,
    about = "Atoll: an always-writeable, eventually consistent key-value store based on Amazon's Dynamo",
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
    /// These types are CRDTs: concurrent updates merge automatically. See docs/types.md for all
    /// operations.
    #[command(
        after_help = "Example:\n  atoll change carts alice '{\"update\":{\"book\":{\"increment\":1}}}'"
    )]
    Change(cmd::change::Change),
    /// Set the expiry of an object
    ///
    /// A touch never undoes a delete or a newer write. A plain value needs a lww bucket.
    #[command(after_help = "Example:\n  atoll touch sessions s1 --ttl-s 30m")]
    Touch(cmd::change::Touch),
    /// Delete an object, or all objects with a key prefix
    ///
    /// Deletes the versions that the context covers, or without one those that the coordinator
    /// sees. A concurrent put survives.
    ///
    /// With --prefix, deletes all objects whose keys have that prefix; with --all, every object. If
    /// interrupted, run it again.
    #[command(visible_alias = "rm")]
    Delete(cmd::delete::Delete),
    /// Print the keys of a bucket
    ///
    /// Prints one key per line, in byte order. Keys with control characters or non-text bytes are
    /// shell-quoted: $'a\nb'. For xargs, use -0. With --json all keys are exact: text in "keys",
    /// the others in "keys_base64".
    #[command(visible_alias = "ls")]
    List(cmd::list::List),
    /// Print an object's value, then watch for changes
    ///
    /// Runs until Ctrl-C, and retries if hosts go down. Appends a newline to values that lack one.
    /// Rapid changes may be coalesced. With --json, prints one line per update, with all siblings.
    Watch(cmd::watch::Watch),
    /// Follow the changes of a bucket
    ///
    /// Prints a line of JSON for each existing key, and then for each write, delete and expiry. A state
    /// may be printed more than once. Runs until Ctrl-C, and retries if hosts go down. Exits with 3 if the
    /// cursor has expired. Turn the feed on with `atoll bucket set BUCKET --feed-s 1d`.
    Feed(cmd::feed::Feed),
    /// Load records from a JSON, CSV or TSV file
    ///
    /// Each JSON object is stored unchanged, under the key in one of its fields. The input is a
    /// sequence or an array of objects. Each row of a table becomes a JSON object of strings, with
    /// field names from the header. The file may be gzip-compressed and may use UTF-16. Reloading a
    /// file creates no siblings for unchanged values.
    ///
    /// Lines with the same key are stored in file order. With --replace, or in a last-write-wins
    /// bucket, the last line wins. Otherwise they become siblings.
    #[command(
        override_usage = "atoll load [OPTIONS] --key <FIELD> <BUCKET> [FILE]",
        after_help = "Examples:\n  atoll load people people.csv --key email\n  atoll load orders orders.json --key '_id.$oid'"
    )]
    Load(load::args::Load),
    /// Export the objects of a bucket, for `atoll import`
    ///
    /// Writes one JSON object per line: key, value, content type, metadata and expiry. Each sibling
    /// has its own line, and `atoll import` restores all siblings.
    ///
    /// A successful export contains every object that existed throughout the run. It is not a
    /// snapshot: objects written during the run may be missing. For a whole cluster, use `atoll
    /// backup`. `atoll load --key key` also accepts an export, and stores each line verbatim.
    Export(cmd::export::Export),
    /// Import objects from an export, or keys from a running Redis
    ///
    /// Preserves content types, metadata, expiry and siblings. Expired objects are skipped. The
    /// file may be gzip-compressed. Importing it again creates no siblings for unchanged values.
    ///
    /// With --replace, each imported object ends up with exactly the versions in the file. The
    /// bucket's TTL applies only to lines without an expiry.
    ///
    /// From Redis or Valkey it copies strings, hashes and sets with their expiries, and skips every
    /// key that Atoll has, has deleted, or has imported before. The password is read from the URL
    /// or the environment variable REDISCLI_AUTH.
    Import(load::args::Import),

    /// Show the nodes and their states
    #[command(visible_alias = "nodes")]
    Status,
    /// Show the ring: the number of partitions that each node owns
    Ring(cmd::ring::Ring),
    /// Show an object's placement and the versions on each replica
    Explain(cmd::explain::Explain),
    /// Stage a membership change, or discard staged changes
    #[command(subcommand)]
    Stage(cmd::stage::Stage),
    /// Show the effect of committing the staged changes
    Plan,
    /// Commit the staged changes
    Commit(cmd::commit::Commit),
    /// Check that every partition can be read and written
    Health(cmd::health::Health),
    /// Show pending hints (hinted handoff)
    Hints(cmd::hints::Hints),
    /// Show partition transfers (rebalancing)
    Transfers(cmd::transfers::Transfers),
    /// Show anti-entropy progress, or pause the workers
    AntiEntropy(cmd::anti_entropy::AntiEntropy),
    /// Show the busiest keys, buckets and API keys
    ///
    /// Rates cover the last 15 to 30 seconds, are summed over all routers, and include batches and
    /// Redis commands. The second line counts requests as clients sent them, with the shares that
    /// failed or were abandoned. Requires the admin scope.
    Top(cmd::top::TopArgs),
    /// Find a slow node by the latency that its peers measure
    Peers,
    /// Show and finalize an upgrade
    #[command(subcommand)]
    Upgrade(cmd::upgrade::UpgradeCommand),
    /// Link, list and forget other regions
    #[command(subcommand)]
    Region(cmd::region::RegionCommand),
    /// Compare all replicas now and repair differences
    Repair(cmd::repair::Repair),
    /// Compact the data files to reclaim disk space
    Compact(cmd::compact::Compact),
    /// Read all replicas and report differences
    Verify(verify::Verify),
    /// Back up to object storage or a directory; list, verify and prune
    Backup(backup::Backup),
    /// Undo a span of time, roll a bucket back, or merge a backup
    Restore(restore::Restore),
    /// Check whether a node can be stopped safely
    SafeToStop(cmd::safe_to_stop::SafeToStop),
    /// Add a running node: stage, plan and commit in one step
    Join(membership::join::Join),
    /// Remove a member: stage, plan and commit in one step
    Leave(membership::leave::Leave),
    /// Replace a member: stage, plan and commit in one step
    Replace(membership::replace::Replace),
    /// Remove several members at once
    Decommission(membership::decommission::Decommission),
    /// Keep three replicas in a cluster that began with one or two hosts
    RaiseReplicas(membership::raise_replicas::RaiseReplicas),
    /// Smoke-test a cluster as a client, using one key
    Smoke(cmd::smoke::Smoke),
    /// Show or change the log levels of the processes
    LogLevel(cmd::log_level::LogLevel),
    /// List and delete buckets, show or change their properties
    #[command(subcommand)]
    Bucket(cmd::bucket::BucketCommand),

    /// Write the settings, secrets and certificates of hosts
    ///
    /// The first run creates a cluster's CA and secrets, and one bundle for each host. Hosts that
    /// start from their bundles form the cluster, with TLS and API keys. Later runs add hosts, or
    /// renew the certificates.
    #[command(
        after_help = "Example:\n  atoll prepare host-1=10.0.0.1@rack-1 host-2=10.0.0.2@rack-2 host-3=10.0.0.3@rack-3"
    )]
    Prepare(cmd::prepare::Prepare),

    /// Create, list and revoke API keys
    #[command(subcommand)]
    Keys(cmd::keys::Keys),

    /// Verify a router's audit log
    #[command(subcommand)]
    Audit(cmd::audit::Audit),

    /// Benchmark a cluster
    Bench(cmd::bench::Bench),

    /// Run a request router
    Router(cmd::service::Router),
    /// Run a storage node
    StorageNode(cmd::service::StorageNode),
    /// Run a membership agent
    Membership(cmd::service::Membership),
    /// Run an anti-entropy worker
    AntiEntropyWorker(cmd::service::AntiEntropyWorker),

    /// Archive a removed node's data, so that its machine can rejoin
    SetAside(cmd::set_aside::SetAside),
    /// Give up damaged files that a storage node keeps
    #[command(subcommand)]
    Damaged(cmd::damaged::Damaged),
    /// Write the zone of a Kubernetes node to a file, for the membership agent of its pod
    KubeZone(cmd::kube_zone::KubeZone),
    /// Sleep until terminated, for containers
    Idle,
    /// Print a completion script for a shell
    Completions(cmd::completions::Completions),
    /// Write a manual page for each command
    Man(cmd::man::Man),
    /// Print the version
    Version,
}
