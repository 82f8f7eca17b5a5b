//! The state of every partition in one store: the buckets of which it is held, and if something is
//! left over. This durable state decides which partitions the node advertises, and if its "absent"
//! is evidence.
//!
//! A node at place i of a preference list *needs* the partition of the buckets with more than i
//! copies. A change of the ring or of a bucket's N changes only what is needed. What is *held*
//! changes only by [`Inventory::hold`] and [`Inventory::release`], after comparisons.
//!
//! Invariant: a held partition of a bucket was compared with the holders before it, and has taken
//! writes ever since.
//!
//! Not here: records, and when to do which step.

mod form;

use serde::{Deserialize, Serialize};

pub use self::form::{ParseInventoryError, StoredInventory};
use crate::by_bucket::ByBucket;
use crate::id::{NodeId, PartitionId};
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::repair::messages::partition::PartitionInfo;
use crate::ring::{PartitionSet, Partitions};

/// A step that does not fit the state of the store, or its ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InventoryError {
    /// The node should not have the partition.
    #[error("partition {0} does not belong on this node")]
    NotWanted(u32),
    /// The node needs the whole part that it holds.
    #[error("partition {0} belongs on this node")]
    Needed(u32),
    /// Nothing is left over.
    #[error("partition {0} has no leftover data")]
    NothingLeft(u32),
    /// The owners may lack records of a bucket.
    #[error("partition {0} has data that was not handed over")]
    NotHandedOver(u32),
}

/// Changes by a new view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Adopted {
    /// The inventory changed: store it before the view is used.
    pub changed: bool,
    /// The node should now have keys that it did not need before. It may once have had some of
    /// them, coordinated their writes, and deleted them. So the actor epoch must end
    /// ([`crate::versions::clock::actor::Actor::on_loss`]) before the view is used. Then no counter is
    /// minted twice.
    pub gained: bool,
}

/// The state of a bucket in a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Share {
    /// Its N under the last view.
    n: u8,
    held: PartitionSet,
}

/// Needs, holdings and leftovers of all partitions of one store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inventory {
    /// For each partition, the least N of the buckets that the node needed under the last view; 0
    /// if it was not on the partition's list.
    needed: Vec<u8>,
    shares: ByBucket<Share>,
    /// [`Self::held_from`] of each partition, if only that was stored. The first view turns it into
    /// shares.
    depths: Option<Vec<u8>>,
    leftover: PartitionSet,
}

impl Inventory {
    /// A store that has nothing.
    pub fn empty(partitions: Partitions) -> Self {
        let none = PartitionSet::empty(partitions);
        let shares = ByBucket::all(Share { n: 0, held: none.clone() });
        Self { needed: vec![0; partitions.len()], shares, depths: None, leftover: none }
    }

    /// The store of a founder. It holds what it needs, as there is no data yet. A bucket may have
    /// got more copies than the default before a founder starts: these are copied like any others.
    pub fn founding(view: &ClusterView, me: NodeId) -> Self {
        let mut inventory = Self::empty(view.partitions());
        inventory.needed = needs(view, me);
        inventory.shares = view.replication().map(|bucket| {
            let n = bucket.n.min(view.defaults().n);
            Share { n: bucket.n, held: within(view.partitions(), &inventory.needed, n) }
        });
        inventory
    }

    /// True if the node has data that [`Self::advertised`] does not show, and that may have to go
    /// to other nodes.
    pub fn has_leftover(&self) -> bool {
        let advertised = self.advertised();
        let mut held = self.shares.values().flat_map(|share| share.held.iter());
        !self.leftover.is_empty() || held.any(|partition| !advertised.contains(partition))
    }

    /// True if there may be records that are neither needed nor held.
    pub fn is_leftover(&self, partition: PartitionId) -> bool {
        self.leftover.contains(partition)
    }

    /// True if "absent" for a key of `bucket` is evidence of absence: the partition is held, and
    /// writes still come to `me`.
    pub fn confirms(
        &self,
        view: &ClusterView,
        me: NodeId,
        partition: PartitionId,
        bucket: &Bucket,
    ) -> bool {
        self.holds(partition, bucket)
            && view.replication().get(Some(bucket)).writes_to(me, partition)
    }

    /// The partitions that it [confirms](Self::confirms).
    pub fn confirmed(&self, view: &ClusterView, me: NodeId, bucket: &Bucket) -> PartitionSet {
        let replication = view.replication().get(Some(bucket));
        self.shares
            .get(Some(bucket))
            .held
            .filtered(|partition| replication.writes_to(me, partition))
    }

    /// True if the partition of `bucket` is held.
    pub fn holds(&self, partition: PartitionId, bucket: &Bucket) -> bool {
        self.shares.get(Some(bucket)).held.contains(partition)
    }

    /// True if records of `bucket` belong here: they are needed, or still held. Others are refused
    /// (`not_owner`). Otherwise they would stay here unnoticed.
    pub fn accepts(&self, partition: PartitionId, bucket: &Bucket) -> bool {
        self.keeps(partition, self.shares.get(Some(bucket)))
    }

    /// True if some bucket with `n` copies is not [accepted](Self::accepts) in the partition.
    pub(crate) fn refuses_any(&self, partition: PartitionId, n: u8) -> bool {
        self.shares.values().any(|share| share.n == n && !self.keeps(partition, share))
    }

    fn keeps(&self, partition: PartitionId, share: &Share) -> bool {
        self.needs(partition, share) || share.held.contains(partition)
    }

    fn needs(&self, partition: PartitionId, share: &Share) -> bool {
        reaches(&self.needed, partition, share.n)
    }

    /// The partitions that are held of each bucket; `None` until that is known.
    pub fn held(&self) -> Option<ByBucket<PartitionSet>> {
        self.depths.is_none().then(|| self.shares.map(|share| share.held.clone()))
    }

    /// The partitions of which the node holds all that it needs, and those of which it needs
    /// nothing and holds something.
    pub fn advertised(&self) -> PartitionSet {
        let mut set = PartitionSet::empty(self.leftover.partitions());
        for partition in self.leftover.partitions().iter() {
            let held = self.held_from(partition);
            let is_advertised = match depth(&self.needed, partition) {
                Some(needed) => held.is_some_and(|held| held <= needed),
                None => held.is_some() || self.shares.values().any(|s| s.held.contains(partition)),
            };
            if is_advertised {
                set.insert(partition);
            }
        }
        set
    }

    /// A *depth*: all buckets with at least so many copies are held. Nodes that do not know
    /// [`Self::held`] go by it.
    pub fn held_from(&self, partition: PartitionId) -> Option<u8> {
        if let Some(depths) = &self.depths {
            return depth(depths, partition);
        }
        let lacked = self.shares.values().filter(|share| !share.held.contains(partition));
        let lacked = lacked.map(|share| share.n).max().unwrap_or(0);
        let least = self.shares.values().map(|share| share.n).filter(|n| *n > lacked).min();
        match depth(&self.needed, partition).filter(|needed| *needed > lacked) {
            Some(needed) => Some(least.map_or(needed, |least| least.min(needed))),
            None => least.map(|_| lacked + 1),
        }
    }

    /// The state of every partition of which the node has data or should have some.
    pub fn infos(&self) -> Vec<PartitionInfo> {
        let info = |partition| PartitionInfo {
            partition,
            wanted: depth(&self.needed, partition).is_some(),
            held_from: self.held_from(partition),
            leftover: self.is_leftover(partition),
            records: None,
        };
        let some = |info: &PartitionInfo| info.wanted || info.held_from.is_some() || info.leftover;
        self.leftover.partitions().iter().map(info).filter(some).collect()
    }

    /// True if everything that is needed is held.
    pub fn is_complete(&self) -> bool {
        self.leftover.partitions().iter().all(|partition| {
            self.shares.values().all(|s| !self.needs(partition, s) || s.held.contains(partition))
        })
    }

    /// True if nothing is held and nothing left over.
    pub fn is_empty(&self) -> bool {
        self.leftover.is_empty()
            && self.shares.values().all(|share| share.held.is_empty())
            && self.depths.iter().flatten().all(|held| *held == 0)
    }

    /// Takes a new view of the cluster. The result says if the inventory must be stored, and the
    /// actor epoch ended, before the view is used. A view of another ring size is ignored: no
    /// cluster changes it.
    #[must_use = "the inventory must be stored, and the epoch may have to end, before the view is used"]
    pub fn adopt(&mut self, view: &ClusterView, me: NodeId) -> Adopted {
        let partitions = self.leftover.partitions();
        if view.partitions() != partitions {
            return Adopted::default();
        }
        let before = self.clone();
        let copies = view.replication().map(|bucket| bucket.n);
        if let Some(depths) = self.depths.take() {
            self.shares = copies.map(|n| Share { n: *n, held: within(partitions, &depths, *n) });
            // The release that stored depths did not note the copies that a lower N left behind.
            for partition in within(partitions, &self.needed, u8::MAX).iter() {
                self.leftover.insert(partition);
            }
        }
        let needed = needs(view, me);
        let changes = self.shares.zip(&copies);
        let mut gained = false;
        for (share, n) in changes.values() {
            for partition in partitions.iter().filter(|p| !share.held.contains(*p)) {
                let was_needed = reaches(&self.needed, partition, share.n);
                let is_needed = reaches(&needed, partition, **n);
                gained |= is_needed && !was_needed;
                if was_needed && !is_needed {
                    self.leftover.insert(partition);
                }
            }
        }
        self.shares = changes.map(|(share, n)| Share { n: **n, held: share.held.clone() });
        self.needed = needed;
        // Data that is needed again is brought up to date, not deleted.
        for partition in partitions.iter() {
            if self.shares.values().all(|share| self.keeps(partition, share)) {
                self.leftover.remove(partition);
            }
        }
        Adopted { changed: *self != before, gained }
    }

    /// The worker says that a partition of these buckets is complete. Returns true if that is new.
    pub fn hold(
        &mut self,
        partition: PartitionId,
        buckets: &ByBucket<bool>,
    ) -> Result<bool, InventoryError> {
        depth(&self.needed, partition).ok_or(InventoryError::NotWanted(partition.0))?;
        Ok(self.follow_need(partition, buckets, true))
    }

    /// The worker says that every owner has a partition of these buckets. Unless this node needs
    /// it, it is left over from now on. Returns true if that is new.
    ///
    /// Returns [`InventoryError::Needed`] if the node needs all that it holds.
    pub fn release(
        &mut self,
        partition: PartitionId,
        buckets: &ByBucket<bool>,
    ) -> Result<bool, InventoryError> {
        let is_news = self.follow_need(partition, buckets, false);
        if !is_news && !self.is_leftover(partition) {
            return Err(InventoryError::Needed(partition.0));
        }
        self.leftover.insert(partition);
        Ok(is_news)
    }

    /// Holds the `buckets` that are needed, or stops holding those that are not. Returns true if
    /// anything changed.
    fn follow_need(
        &mut self,
        partition: PartitionId,
        buckets: &ByBucket<bool>,
        hold: bool,
    ) -> bool {
        let shares = self.shares.zip(buckets).map(|(share, is_meant)| {
            let mut share = (*share).clone();
            if **is_meant && self.needs(partition, &share) == hold {
                if hold {
                    share.held.insert(partition)
                } else {
                    share.held.remove(partition)
                };
            }
            share
        });
        std::mem::replace(&mut self.shares, shares) != self.shares
    }

    /// The records that may be deleted, after those of the buckets `pushed` went to their owners:
    /// those of buckets with fewer copies than the result. `None` for all of the partition.
    pub fn may_drop(
        &self,
        partition: PartitionId,
        pushed: &ByBucket<bool>,
    ) -> Result<Option<u8>, InventoryError> {
        if !self.is_leftover(partition) {
            return Err(InventoryError::NothingLeft(partition.0));
        }
        let is_safe = |(share, pushed): &(&Share, &bool)| {
            self.needs(partition, share) || **pushed && !share.held.contains(partition)
        };
        if !self.shares.zip(pushed).values().all(is_safe) {
            return Err(InventoryError::NotHandedOver(partition.0));
        }
        Ok(depth(&self.needed, partition))
    }

    /// Everything that [`Inventory::may_drop`] allows has been deleted.
    pub fn dropped(&mut self, partition: PartitionId) {
        self.leftover.remove(partition);
    }
}

fn needs(view: &ClusterView, me: NodeId) -> Vec<u8> {
    view.partitions().iter().map(|partition| view.needs_from(me, partition).unwrap_or(0)).collect()
}

fn depth(depths: &[u8], partition: PartitionId) -> Option<u8> {
    depths.get(partition.0 as usize).copied().filter(|depth| *depth > 0)
}

/// True if the depth of the partition includes the buckets with `n` copies.
fn reaches(depths: &[u8], partition: PartitionId, n: u8) -> bool {
    depth(depths, partition).is_some_and(|from| from <= n)
}

/// The partitions whose depth includes the buckets with `n` copies.
fn within(partitions: Partitions, depths: &[u8], n: u8) -> PartitionSet {
    let mut set = PartitionSet::empty(partitions);
    for partition in partitions.iter().filter(|partition| reaches(depths, *partition, n)) {
        set.insert(partition);
    }
    set
}
