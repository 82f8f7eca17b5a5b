//! The router as a process would run it, over real sockets. Its membership agent and storage nodes
//! speak the real messages, and keep real records in memory.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

mod admin;
mod answers;
mod audit;
#[path = "../bad_input/mod.rs"]
mod bad_input;
mod bad_requests;
mod batch;
mod bulk;
mod console;
mod listing;
mod messages;
mod openapi;
mod operations;
mod origins;
mod outcomes;
mod permissions;
mod properties;
mod refusals;
mod routing;
mod serving;
mod support;
mod watch;
