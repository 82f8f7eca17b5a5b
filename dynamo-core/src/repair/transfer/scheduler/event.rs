//! Effects and events of the transfer scheduler.

use crate::by_bucket::ByBucket;
use crate::class::Class;
use crate::id::{NodeId, PartitionId};
use crate::key::ObjectKey;
use crate::repair::merkle::exchange::{ExchangeMode, ExchangeWitness};
use crate::repair::messages::partition::{Page, PartitionsDocument};
use crate::repair::transfer::Progress;
use crate::ring::RingVersion;
use crate::versions::messages::replica::PutsByKey;
use crate::versions::record::Record;

/// Names one step of one partition, so that late responses can be recognized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    pub partition: PartitionId,
    /// Number of the step.
    pub number: u64,
}

/// A loss that cannot be accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("partition {0} is not in the state no_holder")]
pub struct AcceptLossError(pub u32);

/// An action of the worker. "Near" is the storage node of this host.
#[derive(Debug, Clone, PartialEq)]
pub enum MoveEffect {
    /// Ask a node for its partitions ([`crate::repair::messages::partition::PARTITIONS_PATH`]); the
    /// result is [`MoveEvent::Offer`].
    AskOffer { node: NodeId },
    /// Fetch a page of the objects that this node should have; the result is [`MoveEvent::Page`].
    Fetch {
        /// The step.
        ticket: Ticket,
        /// The node to fetch from.
        source: NodeId,
        /// The object after which the page starts.
        after: Option<ObjectKey>,
    },
    /// Merge a page into the near store, durably, even if it is empty; the result is
    /// [`MoveEvent::Merged`].
    Merge {
        /// The step.
        ticket: Ticket,
        /// The page's records.
        records: Vec<(ObjectKey, Record)>,
        puts: PutsByKey,
    },
    /// Store the partition's progress durably; the result is [`MoveEvent::Saved`].
    Checkpoint {
        /// The step.
        ticket: Ticket,
        progress: Progress,
    },
    /// Compare the near store with a peer in these classes of the partition; the result is
    /// [`MoveEvent::Compared`].
    Compare {
        /// The step.
        ticket: Ticket,
        peer: NodeId,
        /// The classes, ascending.
        classes: Vec<Class>,
        /// The direction in which differences are repaired.
        mode: ExchangeMode,
    },
    /// Tell the near store that the partition is complete; the result is [`MoveEvent::Done`].
    Hold {
        /// The step.
        ticket: Ticket,
        /// The ring under which it was decided.
        ring: RingVersion,
        /// The buckets that were compared.
        buckets: ByBucket<bool>,
    },
    /// Tell the near store to release the partition; the result is [`MoveEvent::Done`].
    Release {
        /// The step.
        ticket: Ticket,
        /// The ring under which it was decided.
        ring: RingVersion,
        /// The buckets that were compared.
        buckets: ByBucket<bool>,
    },
    /// Let the near store delete a page of leftover records; the result is [`MoveEvent::Dropped`].
    Drop {
        /// The step.
        ticket: Ticket,
        /// The ring under which it was decided.
        ring: RingVersion,
        /// The buckets that were compared.
        buckets: ByBucket<bool>,
    },
    /// Delete the partition's stored progress. Not answered: it may be done at any time.
    Forget { partition: PartitionId },
}

/// An event for the scheduler.
#[derive(Debug, Clone, PartialEq)]
pub enum MoveEvent {
    /// The partitions of a node; `None` if it did not respond.
    Offer {
        node: NodeId,
        /// Its response.
        document: Option<PartitionsDocument>,
    },
    /// The page came.
    Page {
        /// The step.
        ticket: Ticket,
        page: Page,
    },
    /// The page is merged durably.
    Merged {
        /// The step.
        ticket: Ticket,
    },
    /// The progress is stored durably.
    Saved {
        /// The step.
        ticket: Ticket,
    },
    /// The comparison ended.
    Compared {
        /// The step.
        ticket: Ticket,
        /// The ring and stores under which both were found equal (or, one way, nothing is left to
        /// move); `None` if they were not.
        agreed: Option<ExchangeWitness>,
    },
    /// The near store has done it.
    Done {
        /// The step.
        ticket: Ticket,
    },
    /// A page was deleted.
    Dropped {
        /// The step.
        ticket: Ticket,
        /// True if nothing is left over any more.
        done: bool,
        /// Number of records deleted.
        dropped: u64,
        /// True if the rest has to wait for the delivery of hints, or for another push.
        spared: bool,
    },
    /// The step failed, or was refused.
    Failed {
        /// The step.
        ticket: Ticket,
        /// The reason, for status and log.
        reason: String,
    },
}
