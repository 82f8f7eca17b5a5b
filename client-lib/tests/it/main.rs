//! The client against servers of the tests.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall end")]

mod calls;
mod conditions;
mod connections;
mod direct;
mod fallback;
mod many;
mod readme;
mod retry_cases;
mod retry_servers;
mod server;
mod traces;
mod warnings;
