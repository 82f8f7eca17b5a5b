//! Messages of background work.
//!
//! | module | between |
//! |---|---|
//! | [`tree`] | a worker and storage nodes: comparison of replicas |
//! | [`partition`], [`reap`] | a worker and storage nodes: partition moves, tombstone reaping |
//! | [`worker`] | a worker and operators |

pub mod partition;
pub mod reap;
pub mod tree;
pub mod worker;
