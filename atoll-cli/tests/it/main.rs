//! What the command line does without a cluster.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall end")]

mod archive;
mod arguments;
mod kube_zone;
mod manifest;
