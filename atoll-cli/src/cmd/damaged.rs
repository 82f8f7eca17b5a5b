//! `atoll damaged`: gives up damaged records that a storage node keeps, because no other host vouches
//! for them.

use std::io;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;
use storage_node::last_copy::commands::{delete_set_aside, order_set_aside};

use crate::exit;
use crate::output::{Done, Failure, Output};

const UNCONFIRMED: &str = "nothing was deleted: these files may be the only copy of some data, for \
    example if `atoll transfers` shows no_holder, or a bucket has n=1. Confirm with --yes";

const ORDERED: &str = "the storage node sets its store aside within seconds, unless it can open it \
    after all. Repeat this on each waiting host, and then check `atoll transfers`";

/// Run these on the host, while its storage node runs.
#[derive(Debug, Subcommand)]
pub enum Damaged {
    /// Let a waiting storage node set its damaged store aside, and start empty under the same node ID
    SetAside {
        /// The data directory of the storage node
        dir: PathBuf,
    },
    /// Delete the files that were set aside, even if they are the only copy
    Delete {
        /// The data directory of the storage node
        dir: PathBuf,
        /// Confirm that no data in them is needed
        #[arg(long)]
        yes: bool,
    },
}

impl Damaged {
    pub(crate) fn run(self, output: Output) -> Done {
        match self {
            Self::SetAside { dir } => set_aside(&dir, output),
            Self::Delete { dir, yes: true } => delete(&dir, output),
            Self::Delete { yes: false, .. } => Err(Failure::new(exit::USAGE, UNCONFIRMED)),
        }
    }
}

fn failure(dir: &Path, error: &io::Error) -> Failure {
    Failure::new(exit::FAILURE, format!("{}: {error}", dir.display()))
}

fn set_aside(dir: &Path, output: Output) -> Done {
    if !order_set_aside(dir).map_err(|error| failure(dir, &error))? {
        let reason =
            "nothing was changed: no running storage node waits with a damaged store there";
        return Err(Failure::new(exit::FAILURE, reason));
    }
    if output.is_json() {
        output.document(&json!({ "ordered": true }))?;
    } else {
        output.line(ORDERED)?;
    }
    Ok(exit::OK)
}

fn delete(dir: &Path, output: Output) -> Done {
    let files = delete_set_aside(dir).map_err(|error| failure(dir, &error))?;
    if files.is_empty() {
        let reason = format!("{} has no file that was set aside", dir.display());
        return Err(Failure::new(exit::FAILURE, reason));
    }
    let names: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
    if output.is_json() {
        output.document(&json!({ "deleted": names }))?;
    } else {
        names.iter().try_for_each(|name| output.line(format!("deleted {name}")))?;
    }
    Ok(exit::OK)
}
