//! Membership with one agent and with many: laws of the merge, the ring as a function of the
//! history, plans, gossip.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod api_keys;
mod auto_join;
mod capacity;
mod cluster;
mod golden;
mod gossip;
mod health;
mod history;
mod host_addresses;
mod host_status;
mod impact;
mod last_copy;
mod links;
mod majority;
mod plan;
mod raising;
mod removed;
mod replacement;
mod shared;
mod strict_quorums;
mod support;
mod upgrade;
mod view;
