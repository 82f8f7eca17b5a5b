//! The tables of the main file.

use crate::engine::TableId;
pub(crate) use crate::engine::files::{META, NAMES};

/// Records by [`ObjectKey::storage_key`](dynamo_core::key::ObjectKey::storage_key).
pub(crate) const RECORDS: TableId = TableId(0);

/// The Merkle tree, see [`tree`](super::tree).
pub(crate) const TREE: TableId = TableId(2);

/// The expiry index, see [`expiries`](super::expiries).
pub(crate) const EXPIRIES: TableId = TableId(4);

/// The keys that wait for other regions, see [`outbox`](super::outbox).
pub(crate) const OUTBOX: TableId = TableId(5);

/// The indexes of change feeds, see [`feed`](super::feed).
pub(crate) const FEED: TableId = TableId(6);

/// The ids of recent puts, see [`saved_puts`](super::saved_puts).
pub(crate) const PUTS: TableId = TableId(7);

/// The version of the format that this build writes.
pub(crate) const STORE_FORMAT: u8 = 2;
