//! Scenarios with real processes. `atoll dev` starts them, and the tests use plain HTTP.
//!
//! As many scenarios run at the same time as there are test threads. Each has its own cluster on
//! its own ports.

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
mod feed;
mod growth;
mod large;
mod listing;
mod load;
mod modes;
mod operations;
mod operators;
mod proxy;
mod redis;
mod regions;
mod restart;
mod retries;
mod rolling;
mod scene;
mod security;
mod third_regions;
mod tls;
mod tour;
mod tracing;
mod types;
mod versions;
mod watch;
