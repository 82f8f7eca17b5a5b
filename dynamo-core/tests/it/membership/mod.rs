//! Membership with one agent and with many: laws of the merge, the ring as a function of the
//! history, plans, gossip.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod auto_join;
mod golden;
mod gossip;
mod history;
mod host_addresses;
mod links;
mod plan;
mod shared;
mod support;
mod upgrade;
mod view;
