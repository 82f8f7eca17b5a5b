//! Events and effects of an exchange.

use crate::class::Class;
use crate::id::StoreId;
use crate::key::ObjectKey;
use crate::repair::merkle::digest::TreeDigest;
use crate::repair::merkle::exchange::outcome::ExchangeResult;
use crate::repair::merkle::keys::KeyEntry;
use crate::repair::merkle::prefix::{Leaf, Prefix};
use crate::repair::messages::tree::TreeState;
use crate::ring::RingVersion;
use crate::time::Mono;
use crate::versions::messages::replica::{PutsByKey, RecentPuts};
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// One of the two replicas that are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// The storage node on the host that runs the exchange.
    Near,
    /// Its peer.
    Far,
}

impl Side {
    /// Both, near first.
    pub const BOTH: [Self; 2] = [Self::Near, Self::Far];
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordRead {
    pub object: ObjectKey,
    /// If the replica's record has this digest, the response may be [`ReadResponse::Same`].
    pub unless: Option<RecordDigest>,
}

/// Result of one read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadResponse {
    /// The replica's record, and the remembered puts that it reflects without naming them.
    Record(Record, RecentPuts),
    /// Its record has the digest that `unless` named.
    Same,
    /// It has nothing under the key.
    Absent,
    /// This read was refused.
    Refused,
}

/// Result of one merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeResponse {
    /// Merged durably.
    Merged,
    /// This merge was refused.
    Refused,
}

/// An event of an exchange. Each effect but the last is answered by exactly one event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeEvent {
    /// The result of [`ExchangeEffect::AskDigests`].
    Digests {
        /// The side that responded.
        side: Side,
        /// The ring that the side works with.
        ring: RingVersion,
        /// The classes of the buckets in its tree, if it tells them.
        classes: Option<u64>,
        store: StoreId,
        state: TreeState,
        /// One per subtree, in the order of the request.
        digests: Vec<TreeDigest>,
    },
    /// The result of [`ExchangeEffect::AskKeys`].
    Keys {
        /// The side that responded.
        side: Side,
        /// The page, in scan order.
        keys: Vec<KeyEntry>,
        /// Start of the next page; `None` at the end.
        next: Option<ObjectKey>,
    },
    /// The time of [`ExchangeEffect::Wait`] has come.
    Timer,
    /// The result of [`ExchangeEffect::ReadRecords`].
    Records {
        /// The side that responded.
        side: Side,
        /// One per read, in their order.
        answers: Vec<ReadResponse>,
    },
    /// The result of [`ExchangeEffect::Merge`].
    Merged {
        /// The side that responded.
        side: Side,
        /// One per record, in their order.
        answers: Vec<MergeResponse>,
    },
    /// The result of [`ExchangeEffect::ReadRecords`] and [`ExchangeEffect::Merge`] if the request
    /// or the response would be larger than a message may be. The next request asks for fewer
    /// records.
    TooLarge {
        /// The side of the request.
        side: Side,
    },
    /// The side did not respond, or its response could not be read.
    Failed {
        /// The side that failed.
        side: Side,
        /// The reason, for the log and the status.
        reason: String,
    },
}

/// An action of the driver for an exchange. Effects returned together may run at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeEffect {
    /// Ask for the digests of subtrees.
    AskDigests {
        /// The side to ask.
        side: Side,
        class: Class,
        /// At most [`crate::limits::TREE_PREFIXES_MAX`] subtrees.
        prefixes: Vec<Prefix>,
    },
    /// Ask for the next page of the keys of leaves.
    AskKeys {
        /// The side to ask.
        side: Side,
        class: Class,
        /// At most [`crate::limits::TREE_LEAVES_MAX`] leaves, ascending.
        leaves: Vec<Leaf>,
        /// End of the previous page.
        after: Option<ObjectKey>,
    },
    /// Send [`ExchangeEvent::Timer`] at this time, not earlier.
    Wait {
        /// The time.
        until: Mono,
    },
    /// Read records of the replica itself. Hints that the node keeps for others must not count.
    /// They are not in its tree, and a record that exists only as a hint would pass for stored.
    ReadRecords {
        /// The side to read from.
        side: Side,
        /// At most [`crate::limits::REPLICA_BATCH_MAX`] reads.
        reads: Vec<RecordRead>,
    },
    /// Merge records into the replica, durably.
    Merge {
        /// The side to merge into.
        side: Side,
        /// At most [`crate::limits::REPLICA_BATCH_MAX`] records, together within
        /// [`crate::limits::EXCHANGE_BATCH_BYTES`] unless a single one is larger.
        records: Vec<(ObjectKey, Record)>,
        /// The puts that the other side returned with these records.
        puts: PutsByKey,
    },
    /// The exchange is over; no response is awaited any more.
    Done(ExchangeResult),
}

/// One value per side.
#[derive(Debug, Clone, Default)]
pub(super) struct Sides<T> {
    pub(super) near: T,
    pub(super) far: T,
}

impl<T> Sides<T> {
    pub(super) fn get(&self, side: Side) -> &T {
        match side {
            Side::Near => &self.near,
            Side::Far => &self.far,
        }
    }

    pub(super) fn get_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Near => &mut self.near,
            Side::Far => &mut self.far,
        }
    }
}
