//! A cluster on one machine. Each host has its real processes, as children of one supervisor.
//!
//! | module | noun |
//! |---|---|
//! | [`args`] | the options |
//! | [`cluster_file`] | the description of the cluster in a data directory |
//! | [`layout`] | addresses and directories of the processes |
//! | `ports` | the choice of free ports |
//! | [`child`] | one process |
//! | [`supervisor`] | all processes and their states |
//! | [`control`] | requests of other `atoll dev` commands to the supervisor |
//! | `regions` | a second cluster, and the link between the two |
//! | `here` | the cluster of the current folder |
//! | [`founding`], [`ready`] | from processes to a cluster that answers |
//! | [`run`](mod@run), [`action`] | the commands |
//!
//! Invariants: children end with the supervisor, even if it is killed (each watches its stdin).
//! Only the supervisor signals children, so a signal never reaches a process that took over a pid.

mod action;
pub mod args;
mod child;
pub mod cluster_file;
mod control;
mod founding;
pub(crate) mod here;
pub mod layout;
mod ports;
mod ready;
mod regions;
mod run;
mod security;
mod supervisor;

use crate::output::{Done, Output};

/// Runs `atoll dev`, or one of its actions.
pub(crate) async fn run(args: args::Dev, output: Output) -> Done {
    match args.action {
        None => run::run(args.cluster, output).await,
        Some(action) => action::run(action, output).await,
    }
}
