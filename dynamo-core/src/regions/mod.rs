//! Regions: clusters that merge each other's records.
//!
//! A region sends the keys that its clients have written, from an outbox. It also compares its
//! trees with those of the others, and sends what they lack. Writes received from another region's
//! outbox are not forwarded. Records carry their clocks, so one that arrives twice changes nothing.
//!
//! To the workers of a cluster, another region is like one node that holds everything. Its routers
//! play that part. A comparison with it is an [`Exchange`](crate::repair::merkle::exchange::Exchange)
//! that only pushes. A [`ReapRound`](crate::repair::reap::ReapRound) asks it like one more owner.
//!
//! | module | subject |
//! |---|---|
//! | [`outbox`] | the keys that wait to be sent |
//! | [`sending`] | which of them travel, and at what pace |
//! | [`compare`] | what a node compares with another region, and when |
//! | [`outages`] | the comparisons that follow the loss of a third region |
//! | [`far`] | a whole cluster that answers as one node |
//! | [`recovery`] | the return of a region from snapshots |
//! | [`removed`] | the refusal of nodes that another region has force-removed |
//! | [`restore`] | the check of any restored store, at its start |
//! | [`messages`], [`sync`] | between regions, and for operators |
//! | [`linking`] | making a link, and keeping it configured |
//! | [`mismatch`] | buckets whose properties differ |
//! | [`mismatched_links`] | third regions that only one end of a link is linked with |
//! | [`finalizing`] | links between regions whose cluster versions differ |
//!
//! Not here: which regions are linked ([`crate::membership::links`]).

pub mod compare;
pub mod far;
pub mod finalizing;
pub mod linking;
pub mod messages;
pub mod mismatch;
pub mod mismatched_links;
pub mod outages;
pub mod outbox;
pub mod recovery;
pub mod removed;
pub mod restore;
pub mod sending;
mod status;
pub mod sync;
