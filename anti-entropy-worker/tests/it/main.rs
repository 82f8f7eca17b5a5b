//! Workers in one process, over real sockets. Agents and storage nodes are simulated by small
//! servers, because services never depend on each other. The workspace has tests with the real
//! ones.

#![allow(clippy::unwrap_used, reason = "a test fails where its setup does")]

mod comparing;
mod control;
mod moving;
mod reaping;
mod scene;
mod store;
