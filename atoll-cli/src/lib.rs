//! The `atoll` command line: a development cluster, key-value commands, cluster administration,
//! every service as a subcommand, and the benchmark.
//!
//! | module | noun |
//! |---|---|
//! | [`args`], `help`, [`dispatch`] | the commands, their groups, and the call of the chosen one |
//! | [`global`] | the options that every command has |
//! | [`exit`] | exit codes |
//! | [`output`] | tables for people, JSON for programs |
//! | [`cmd`] | one file per command: parse, call the client library, print |
//! | [`load`] | loading files of JSON, CSV and exports |
//! | [`archive`] | backups: the form of their files, writing and merging them |
//! | [`verify`] | comparing all replicas of everything |
//! | [`dev`] | the development cluster: processes, founding, supervision |
//!
//! Architecture invariant: no protocol logic here. The commands use only `atoll-client` and the
//! entry points of the services.

pub mod archive;
pub mod args;
mod cmd;
mod connection;
pub mod dev;
mod dispatch;
pub mod exit;
pub mod global;
mod help;
mod human;
pub mod load;
mod output;
mod reading;
mod retry;
mod text;
pub mod verify;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::FromArgMatches;

/// Parses the command line and runs it.
pub fn main() -> ExitCode {
    let matches = help::grouped().try_get_matches();
    let cli = match matches.and_then(|matches| args::Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version go to stdout with code 0, errors to stderr with code 2. If neither
            // can be written, the failure cannot be reported.
            let has_controls = |word: OsString| word.to_string_lossy().contains(char::is_control);
            if error.use_stderr() && std::env::args_os().any(has_controls) {
                output::complain(error.render().to_string().trim_end());
            } else {
                drop(error.print());
            }
            return if error.use_stderr() { exit::USAGE.into() } else { ExitCode::SUCCESS };
        }
    };
    dispatch::run(cli)
}
