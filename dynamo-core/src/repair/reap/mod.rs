//! Cluster-wide reaping of tombstones and expired records, and the shortening of long vector clocks.
//!
//! A tombstone protects against older values that may still exist somewhere. It may be removed if
//! there is no such value. Then every owner has exactly the same record, there is no other copy on
//! any disk of the cluster, and no node keeps a hint for the key.
//!
//! All nodes that may hold anything are asked, and all must respond under one ring. If one is down
//! or behind, nothing is removed. So a leftover or outdated copy blocks the removal, and cannot
//! bring back deleted data.
//!
//! Apart from [expired sessions](early), records younger than the grace period stay, as requests and
//! hints that are in flight are not on any disk. The age of a record is judged by the stamp of the write, and
//! so by the clock of its coordinator. If that clock was far behind, a second, shorter period protects the
//! record. It is not removed if any node remembers a write of it in the last
//! [`TOMBSTONE_GRACE_MS_MIN`](crate::limits::TOMBSTONE_GRACE_MS_MIN)
//! ([`crate::versions::idempotency::cache`]).
//!
//! A node that removes a record forgets the counters that it minted for the key. So its new records
//! begin above them ([`crate::versions::clock::actor::Actor::on_reaped`]).
//!
//! | module | subject |
//! |---|---|
//! | [`candidate`] | records that may be removed or shortened if all nodes agree |
//! | [`early`] | expired sessions, which need no grace period |
//! | [`retirement`] | the old epochs that a marker replaces in a long clock |
//! | [`age`] | stores from old snapshots, which have not taken part in a removal |
//! | [`spread`] | the time from which the grace period counts |
//! | [`round`] | the nodes to ask, the removals that the responses allow, and their order |
//!
//! Not here: requests, and when a round begins: after the owners of a partition agreed.

pub mod age;
pub mod candidate;
pub mod early;
pub mod pauses;
pub mod retirement;
pub mod round;
pub mod spread;

pub use candidate::{Candidate, must_end_epoch};
pub use round::{NotNow, ReapCounts, ReapEffect, ReapEvent, ReapRound};
