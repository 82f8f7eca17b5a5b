//! `atoll man`.

use std::path::PathBuf;

use clap::{Args, Command};

use crate::exit;
use crate::output::{Done, Failure};

/// Writes a manual page for each command: atoll.1, atoll-get.1 and so on.
#[derive(Debug, Args)]
pub struct Man {
    /// The directory. It is created if it is missing.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
}

impl Man {
    pub(crate) fn run(self, atoll: Command) -> Done {
        std::fs::create_dir_all(&self.dir)
            .and_then(|()| clap_mangen::generate_to(atoll, &self.dir))
            .map_err(|error| {
                Failure::new(exit::FAILURE, format!("{}: {error}", self.dir.display()))
            })?;
        Ok(exit::OK)
    }
}
