//! Storage nodes in one process, over real sockets and real files. The membership agent is a mock
//! in this test, because services never depend on each other.

#![allow(clippy::unwrap_used, reason = "a test fails where its setup does")]

mod client;
mod cluster;
mod expired;
mod handoff;
mod late;
mod load;
mod movement;
mod names;
mod new_store;
mod objects;
mod operations;
mod permissions;
mod process;
mod put_ids;
mod quarantine;
mod restart;
mod sloppy;
mod snapshot;
mod tree;
mod watch;
