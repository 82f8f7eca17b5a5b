//! Status reports and safety checks for operators.
//!
//! | module | subject |
//! |---|---|
//! | [`hosts`], `remedies` | the problems that keep a host from doing its job; what to do about each |
//! | [`store_status`] | the operations that a store accepts |
//! | [`health`] | the partitions that have all their copies, and those that do not |
//! | [`impact`] | the reads and writes that fail |
//! | [`stopping`] | the nodes that may stop now |
//! | [`reachability`] | the running hosts that cannot reach each other |
//! | [`replacement`] | whether a host with an empty volume may replace its former self |
//! | [`last_copy`] | whether a host may give up a damaged store, or delete one that was set aside |
//! | [`upgrade`] | whether an upgrade can be finalized |
//! | [`cold_upgrade`] | when a stopped cluster of an older release gets the lowest usable version |
//! | [`survey`] | the reports of all hosts on other regions |
//! | [`evenness`] | balance of load over the nodes |
//! | [`usage`] | objects and bytes of each bucket |
//! | [`size`] | objects that are near a size limit |
//! | [`visibility`] | the ring without the buckets of others |
//! | [`duration`] | times as people write them |
//! | [`messages`] | between routers, storage nodes and operators |

pub mod api_keys;
pub mod cold_upgrade;
pub mod duration;
pub mod evenness;
pub mod health;
pub mod hosts;
pub mod impact;
pub mod last_copy;
pub mod messages;
pub mod reachability;
mod remedies;
pub mod replacement;
pub mod size;
pub mod stopping;
pub mod store_status;
pub mod survey;
pub mod upgrade;
pub mod usage;
pub mod visibility;
