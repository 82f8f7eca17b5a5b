//! Load generation against a running Atoll, and honest numbers about it.
//!
//! Closed loop: every client waits for its response before it sends the next request. This shows
//! the greatest throughput of the system. Open loop: requests are due at a constant rate, whatever
//! the responses do. Latency counts from when a request was *due*, so a stall is charged to every
//! request that waited behind it (no coordinated omission). Percentiles come from HDR histograms
//! with three digits.
//!
//! CPU per operation comes from the kernel's accounts of the server processes. So figures from a
//! busy machine can be compared with those from a quiet one.
//!
//! | module | what |
//! |---|---|
//! | [`options`] | the command-line options |
//! | [`workload`] | the choice of operations, keys and bytes |
//! | [`connection`] | one keep-alive connection to a router |
//! | [`tls`] | the same inside TLS |
//! | [`direct`] | requests that bypass the routers |
//! | [`driver`] | the loops |
//! | [`processes`] | CPU and memory of the server processes |
//! | [`report`] | the results, for people and as JSON |
//!
//! Not here: starting servers.

pub mod connection;
mod direct;
pub mod driver;
pub mod options;
pub mod processes;
pub mod report;
pub mod tls;
pub mod workload;

pub use driver::{BenchError, run};
pub use options::Options;
pub use report::Report;
