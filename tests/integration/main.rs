//! Scenarios with real processes. `atoll dev` starts them, and the tests use plain HTTP.
//!
//! Each test has its own cluster on its own ports. Checks that inject no fault share one test.
//! `#[ignore]` marks the tests of the nightly run.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

mod anti_entropy;
mod backups;
mod bad_days;
mod bad_input;
mod batch;
mod buckets;
mod commands;
mod copies;
mod departure;
mod dev;
mod direct_deletes;
mod durability;
mod expiries;
mod feed;
mod growth;
mod large;
mod listing;
mod load;
mod local_buckets;
mod modes;
mod old_backups;
mod operations;
mod operators;
mod proxy;
mod redis;
mod regions;
mod replacements;

mod retries;
mod rolling;
mod scene;
mod security;
mod session_buckets;
mod settling;
mod third_regions;
mod tls;

mod tracing;
mod types;

mod watch;
