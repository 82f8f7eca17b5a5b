//! `atoll verify`: compares all replicas of everything. Each node lists its replicas from the
//! records themselves. Differences are checked again after a while, because a write may be under
//! way. Only lasting differences are reported.

mod listing;
mod run;

use clap::Args;

pub(crate) use run::run;

/// Reads all replicas of everything and reports those that differ. Exit code 1 if any differ or
/// are damaged, 75 if some replicas could not be reached.
#[derive(Debug, Args)]
pub struct Verify {
    /// Only this bucket.
    #[arg(long, conflicts_with = "quick")]
    pub bucket: Option<String>,
    /// Compare only the roots of the Merkle trees. This is quick, but misses damaged records, and
    /// other differences that a tree does not record.
    #[arg(long)]
    pub quick: bool,
    /// Number of partitions to compare concurrently.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub concurrency: u16,
}
