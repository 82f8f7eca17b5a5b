//! Background repair and rebalancing (paper sections 4.6 and 4.7).
//!
//! | module | subject |
//! |---|---|
//! | [`admission`] | the amount of this work that may run beside requests |
//! | [`handoff`] | hints: when they are delivered, and when they may be deleted |
//! | [`merkle`] | finding and repairing differences between replicas |
//! | [`transfer`] | moves of partitions between nodes |
//! | [`reap`] | when the tombstone of a deleted object may be removed |
//! | [`settling`] | the time before which every replica has every write |
//! | [`survey`] | every record once: backup, restore, verification |
//! | [`messages`] | between workers and storage nodes |

pub mod admission;
pub mod handoff;
pub mod merkle;
pub mod messages;
pub mod reap;
pub mod settling;
pub mod survey;
pub mod transfer;
