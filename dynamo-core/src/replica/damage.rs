//! A replica that has found a record unreadable.
//!
//! Invariant: it counts as failed for that key until it has compared with enough holders, as after a
//! lost disk. No merge ends that, because the merged copy may lack a write that this replica has
//! acknowledged. Such a write may still be on its way to the others, so their copies must also have
//! every version that the replica remembers, until the requests that began before the loss have ended.
//!
//! It keeps storing merges, so that writes stay possible. Their join is a *fragment*, which may lack
//! anything. It coordinates no write of the key, and its record is not reaped. No transfer of the
//! partition from or to it completes: the new holder would count in its place without knowing of the
//! loss.
//!
//! A [`LossInquiry`] ends the loss. If no holder has an intact copy, the loss stays, and is reported,
//! until a record from a backup or from another region arrives. An operator's delete is such a record.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::id::{NodeId, PartitionId, PutId};
use crate::key::Bucket;
use crate::limits::{PUT_ID_MEMORY_S, TIMEOUT_MS_MAX};
use crate::repair::admission::Kind;
use crate::repair::transfer::Inventory;
use crate::repair::transfer::holders::Holders;
use crate::requests::quorum::ReplicaReply;
use crate::ring::ReplicaSets;
use crate::versions::idempotency::cache::PutsOf;
use crate::versions::messages::placement::Placement;
use crate::versions::record::Record;

/// The time after the arrival of a version in which an attempt of its put can be acknowledged.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(1_000 * PUT_ID_MEMORY_S + TIMEOUT_MS_MAX);

/// The time within which every request ends.
const REQUEST_MAX: Duration = Duration::from_millis(TIMEOUT_MS_MAX);

/// What has taken the place of an unreadable record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fragment {
    /// Merges of other nodes.
    Partial,
    /// These include a record from a backup or another region, which counts as an intact copy.
    Restored,
}

/// What a reader gets of a lost record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exposure {
    /// The read fails.
    Refusal,
    /// The fragment, as from a node that does not hold the partition.
    Fragment,
    /// Nothing, as from such a node. From a holder, that means "unreadable".
    Absence,
}

impl Exposure {
    /// For a read by background `work`, or by a request. The read of a write looks up a `put`. With
    /// sloppy quorums, it must not need more replicas than its put does.
    pub fn of(work: Option<Kind>, put: Option<PutId>) -> Self {
        match (work, put) {
            (Some(Kind::Transfer), _) | (None, None) => Self::Refusal,
            (Some(Kind::Backup | Kind::Verify), _) => Self::Absence,
            _ => Self::Fragment,
        }
    }
}

/// True if the Merkle tree shows lost records to `work`, with a digest that equals no other. Repair
/// sees only their fragments, so that the other replica sends what it has.
pub fn shows_losses(work: Option<Kind>) -> bool {
    matches!(work, Some(Kind::Backup | Kind::Verify | Kind::Transfer))
}

/// True if a replica with a fragment still lists the partition of a bucket with `n` copies. The only
/// replica does, and names the key as living. Otherwise it could confirm a stale value.
pub fn lists_with_fragment(n: u8) -> bool {
    n == 1
}

/// The put that the reads of an inquiry look up, so that they get the fragments of other replicas.
pub const INQUIRY_PUT: PutId = PutId(0);

/// The part of the damaged node in the key's partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stake {
    /// It holds the partition.
    Holder,
    /// It is still copying it.
    Pending,
    /// No reader counts on it: its record was left over, or kept for a hint.
    Outsider,
}

impl Stake {
    /// That of a store with this inventory.
    pub fn of(inventory: &Inventory, partition: PartitionId, bucket: &Bucket) -> Self {
        if inventory.holds(partition, bucket) {
            Self::Holder
        } else if inventory.accepts(partition, bucket) {
            Self::Pending
        } else {
            Self::Outsider
        }
    }
}

/// The result of an inquiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// Too few holders have responded, or they have yet to receive a write.
    Open,
    /// Enough have, and none has an intact copy.
    NoCopy,
    /// The loss ends once these records are merged, unless the record was lost again meanwhile.
    Repair(Vec<Record>),
}

/// One attempt to read a lost key from the other replicas.
#[derive(Debug)]
pub struct LossInquiry {
    me: NodeId,
    n: u8,
    stake: Stake,
    /// The nodes that may have a write of the key.
    peers: BTreeSet<NodeId>,
    replied: BTreeSet<NodeId>,
    /// Those that have replied as holders with an intact record, or with none.
    holders: BTreeSet<NodeId>,
    is_restored: bool,
    has_intact_copy: bool,
    records: Vec<Record>,
}

impl LossInquiry {
    /// Begins the inquiry of the node `me`.
    pub fn new(me: NodeId, sets: &ReplicaSets, stake: Stake, fragment: Option<Fragment>) -> Self {
        let is_asked = |node: &NodeId| *node != me && stake != Stake::Outsider;
        Self {
            me,
            n: u8::try_from(sets.owners.len()).unwrap_or(u8::MAX),
            stake,
            peers: sets.write_targets().into_iter().filter(is_asked).collect(),
            replied: BTreeSet::new(),
            holders: BTreeSet::new(),
            is_restored: fragment == Some(Fragment::Restored),
            has_intact_copy: false,
            records: Vec::new(),
        }
    }

    /// The nodes to read from, with [`INQUIRY_PUT`]. None while too few are reachable.
    pub fn to_ask(&self, is_reachable: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let (known, silent) = self.peers.iter().partition(|node| is_reachable(**node));
        let holders = Holders { known, silent, ..Holders::default() };
        if self.suffice(&holders) { holders.known } else { Vec::new() }
    }

    /// Takes the key's nodes in the ring of a peer. Those that were not asked count as silent.
    pub fn on_placement(&mut self, Placement { owners, holders }: Placement) {
        self.peers.extend(owners.into_iter().chain(holders).filter(|node| *node != self.me));
    }

    /// Takes a reply. One from another damaged replica proves nothing, but is not waited for any more.
    pub fn on_reply(&mut self, from: NodeId, reply: ReplicaReply) {
        let (record, holds) = match reply {
            ReplicaReply::Record { record, holds }
            | ReplicaReply::Applied { record, holds, .. } => (record, holds),
            ReplicaReply::Absent { holds } => (Record::default(), holds),
            ReplicaReply::Same { .. } => return,
        };
        self.replied.insert(from);
        self.holders.extend(holds.then_some(from));
        if !record.is_empty() {
            self.has_intact_copy |= holds;
            self.records.push(record);
        }
    }

    /// The result, once no more replies are expected. `puts` are those that this node remembers of the key,
    /// and `lost_for` is the time from the finding of the loss to the start of this inquiry.
    pub fn finish(self, puts: PutsOf<'_>, lost_for: Duration) -> Finding {
        let known = self.holders.iter().copied().collect();
        let silent = self.peers.difference(&self.replied).copied().collect();
        if !self.suffice(&Holders { known, silent, ..Holders::default() }) {
            Finding::Open
        } else if self.is_restored || self.stake == Stake::Outsider {
            Finding::Repair(self.records)
        } else if !self.has_intact_copy && self.stake == Stake::Holder {
            Finding::NoCopy
        } else if lost_for < REQUEST_MAX && self.lacks_any(puts) {
            Finding::Open
        } else {
            Finding::Repair(self.records)
        }
    }

    fn lacks_any(&self, puts: PutsOf<'_>) -> bool {
        let none = Record::default();
        let clocks = || self.records.iter().chain([&none]).map(Record::clock);
        puts.received(IN_FLIGHT_MAX).any(|put| !clocks().any(|clock| put.is_within(clock)))
    }

    fn suffice(&self, holders: &Holders) -> bool {
        holders.silent.is_empty() || holders.suffice(self.n, |_| true)
    }
}
