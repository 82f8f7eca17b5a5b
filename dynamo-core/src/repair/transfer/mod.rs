//! Movement of partitions (paper section 4.9): a node copies the partitions that the ring gives it,
//! and gives up those that it no longer needs, while reads and writes go on. A change of a bucket's
//! N is the same move, for that bucket alone.
//!
//! The destination's background worker pulls. First it asks which nodes hold the partition (the
//! offer). Then it copies page by page from the least busy holder. Its cursor is durable, so that
//! no page is sent twice after a restart (the confirmation). Then it compares with the holders
//! until all agree. Only then the partition is held.
//!
//! The node that loses a partition waits until every owner holds it, and compares with each of
//! them. Then it gives the partition up and waits until requests in progress have ended. It pushes
//! late writes to the owners, and deletes its copy.
//!
//! | module | subject |
//! |---|---|
//! | [`inventory`] | the parts of partitions that a store holds, advertises, and has left over |
//! | [`holders`] | the nodes to copy a partition from, and those that must agree |
//! | [`progress`] | the state that survives a restart of the worker |
//! | [`incoming`], [`outgoing`] | the steps of one incoming and one outgoing transfer |
//! | [`stand_ins`] | the writes that a node coordinates before it has deleted its copy |
//! | [`scheduler`] | the transfer scheduler for all partitions of a node: limits, fairness, effects |
//!
//! Architecture invariants:
//! - a partition of a bucket is held only after agreement with the holders of that bucket, under
//!   one ring and one N;
//! - a copy is deleted only after every owner holds the partition and agreed;
//! - copying is an optimization: the comparison finds everything that a lost cursor, a dead source
//!   or a replaced store leaves out;
//! - stale copies are harmless: nothing dead is removed anywhere while a differing copy exists
//!   ([`crate::repair::reap`]). So a leftover copy may simply be brought up to date if the node
//!   should have the partition again.
//!
//! Not here: requests, files, the comparison of two stores ([`crate::repair::merkle::exchange`]).

pub mod holders;
pub mod incoming;
pub mod inventory;
pub mod outgoing;
pub mod progress;
pub mod retry;
pub mod scheduler;
pub mod stand_ins;

pub use inventory::{Adopted, Inventory, InventoryError, ParseInventoryError, StoredInventory};
pub use progress::{Progress, ProgressError};
pub use scheduler::{AcceptLossError, MoveEffect, MoveEvent, Ticket, TransferScheduler};
