//! The change feed of a bucket. Each replica indexes the keys in the order in which it last changed
//! them ([`crate::replica::feed`]). A poll merges pages of these indexes, and reads the keys.
//!
//! Invariants:
//! - A poll asks all stores, and needs a majority of each partition. Silent stores keep their position.
//! - A position passes a row only after a read of its key from a majority of primaries. That read may be
//!   stale, but the replicas that it has asked then move their rows when they get the write.
//! - The store, the router and the coordinator of that read must agree about the number of owners.
//! - A cursor's `as_of` is a time up to which a majority of each partition has been read. It expires
//!   `feed_s` later, which is before any tombstone that it has yet to deliver can be removed.
//!
//! | module | subject |
//! |---|---|
//! | [`message`] | the request to a storage node, and its response |
//! | [`cursor`] | the state of a consumer |
//! | [`poll`] | the nodes to ask, the keys to read, and the next cursor |
//! | `select` | the keys of a poll, out of several pages |

pub mod cursor;
pub mod message;
pub mod poll;
mod select;
