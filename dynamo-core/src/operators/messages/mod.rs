//! Messages to and from operators.
//!
//! | module | subject |
//! |---|---|
//! | [`load`] | operations of each node |
//! | [`peers`] | response times and reachability, as the nodes measure them |
//! | [`top`] | the busiest keys, buckets and API keys |
//! | [`hosts`] | capacity and problems of each host |
//! | [`usage`] | buckets with their sizes |
//! | [`backup`] | the reads of an incremental backup, and its report |
//! | [`compaction`] | sizes of files, and their compaction |
//! | [`log_level`] | log levels, read and set |
//! | [`upgrade`] | the release of each process |
//! | [`operations`] | the workers of all nodes, backups, verification |

pub mod api_keys;
pub mod backup;
pub mod compaction;
pub mod hosts;
pub mod load;
pub mod log_level;
pub mod operations;
pub mod peers;
pub mod top;
pub mod upgrade;
pub mod usage;
