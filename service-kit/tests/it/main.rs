//! Tests of this crate over real sockets on free ports: a server that gets hostile bytes, a client
//! with a failing peer, and the start, monitoring and end of a process.

#![allow(clippy::unwrap_used, reason = "a broken assumption is a failed test")]

mod error_docs;
#[cfg(target_os = "linux")]
mod floods;
mod harness;
mod idle_connections;
mod launch;
mod middleboxes;
mod peer;
mod pipes;
mod raw_requests;
mod ring_watch;
mod server_life;
mod tls;
mod unread_bodies;
