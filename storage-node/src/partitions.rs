//! The state of each partition on this node: adopting a new ring, holding, releasing, dropping.
//! [`Inventory`] makes the decisions. This module makes them durable before they are used.
//!
//! Invariant: one change at a time, so that memory always has the state that was written last.

use std::sync::Arc;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::messages::partition::{
    DropRequest, DropResponse, PartitionsDocument, PartitionsRequest,
};
use dynamo_core::repair::transfer::stand_ins::StandIn;
use dynamo_core::repair::transfer::{Inventory, InventoryError};
use dynamo_core::ring::RingVersion;
use service_kit::http::error::{ErrorCode, Problem};

use crate::node::{Node, store_problem};
use crate::possession::DropProgress;
use crate::put_ids::hand_over::hand_over;
use crate::store::StoreError;
use crate::store::partitions::DropPage;

impl Node {
    /// True if the store holds all keys of the object's bucket in its partition. Then "nothing
    /// here" is evidence of absence. Call it after reading the store, because the store may have
    /// begun empty in between.
    pub fn holds(&self, view: &ClusterView, object: &ObjectKey) -> bool {
        let partition = view.ring().partition_of(object.position());
        self.possession
            .inventory()
            .is_some_and(|inventory| inventory.confirms(view, self.me, partition, object.bucket()))
    }

    /// True if the object's partition is being given up and the object does not stay.
    pub fn is_dropping_partition(&self, view: &ClusterView, object: &ObjectKey) -> bool {
        let partition = view.ring().partition_of(object.position());
        let inventory = self.possession.inventory();
        inventory.is_some_and(|inventory| inventory.is_leftover(partition))
            && !self.takes(view, object)
    }

    /// Keeps the leftover records of the object's partition from being deleted during a write. Waits
    /// for a page that is being deleted.
    pub async fn protect_write(&self, view: &ClusterView, object: &ObjectKey) -> StandIn {
        let _no_deletion = self.possession.dropping.lock().await;
        self.possession.stand_ins.lock().begin(view.ring().partition_of(object.position()))
    }

    /// Updates the inventory and the classes of the tree for a new view, before the view is used.
    /// The deletion of leftovers goes by both, so they change under one lock.
    ///
    /// On error, the ring must not be used.
    pub async fn adopt_inventory(&self, view: &ClusterView) -> Result<(), StoreError> {
        let mut dropping = self.possession.dropping.lock().await;
        let life = self.possession.life();
        let known = self.possession.inventory();
        let founds = view.is_founding_store(self.me, self.epochs.file().store_id);
        let mut inventory = match &known {
            Some(inventory) => inventory.as_ref().clone(),
            // The cluster is new, so a founder lacks no data.
            None if founds => Inventory::founding(view, self.me),
            None => {
                self.standing.begin_rebuild().await.map_err(|error| {
                    tracing::warn!(%error, "the marker of the rebuild could not be written");
                    StoreError::Unavailable
                })?;
                Inventory::empty(view.partitions())
            }
        };
        let adopted = inventory.adopt(view, self.me);
        if adopted.gained {
            // Some of these keys may have been here before, and this epoch may have minted dots for
            // them.
            self.epochs.end_in_order("this node is fetching partitions");
        }
        if known.is_none() || adopted.changed {
            self.store.set_inventory(&inventory, life).await?;
            // The new inventory may allow other deletions.
            dropping.clear();
        }
        self.show_inventory(view, &inventory);
        self.standing.update(view, self.me, &inventory).await;
        self.possession.keep(inventory, life);
        self.store.sort_buckets(view).await
    }

    /// Marks partitions as complete, on the word of the worker.
    ///
    /// Returns 409 and holds none if any partition is not wanted or the ring version differs.
    pub async fn hold(&self, request: &PartitionsRequest) -> Result<(), Problem> {
        let view = self.same_ring(request.ring)?;
        // The source of the data may be the last host that knows of earlier removals.
        self.inherit(&view).await.map_err(store_problem)?;
        self.change_inventory(request, Inventory::hold).await
    }

    /// Releases partitions: the worker confirms that every owner has the data that this node no
    /// longer needs.
    ///
    /// Returns 409 and releases none if any partition is still fully needed or the ring version
    /// differs.
    pub async fn release(&self, request: &PartitionsRequest) -> Result<(), Problem> {
        self.change_inventory(request, Inventory::release).await
    }

    async fn change_inventory(
        &self,
        request: &PartitionsRequest,
        change: fn(&mut Inventory, PartitionId, &ByBucket<bool>) -> Result<bool, InventoryError>,
    ) -> Result<(), Problem> {
        let _one_at_a_time = self.possession.dropping.lock().await;
        let life = self.possession.life();
        let (view, mut inventory) = self.under(request.ring)?;
        let mut news = false;
        for partition in &request.partitions {
            news |= change(&mut inventory, *partition, &request.buckets).map_err(conflict)?;
        }
        if news {
            let before = self.possession.inventory().ok_or_else(unknown)?;
            self.store.before_hold(before).await.map_err(store_problem)?;
            self.store.set_inventory(&inventory, life).await.map_err(store_problem)?;
            self.show_inventory(&view, &inventory);
            self.possession.keep(inventory.clone(), life);
            self.possession.changed.notify_one();
            self.store.feed_wake().notify_one();
            self.standing.update(&view, self.me, &inventory).await;
        }
        Ok(())
    }

    /// Deletes a page of the leftover data of a partition. Records to which a hint still refers
    /// stay until the hint is delivered. An owner gets the put ids of the others first.
    ///
    /// Returns 409 if nothing is left over or the ring is another one.
    pub async fn drop_page(
        self: &Arc<Self>,
        request: DropRequest,
    ) -> Result<DropResponse, Problem> {
        let DropRequest { ring, partition, buckets } = request;
        let mut dropping = self.possession.dropping.lock().await;
        let life = self.possession.life();
        let (view, mut inventory) = self.under(ring)?;
        let below = inventory.may_drop(partition, &buckets).map_err(conflict)?;
        let mut progress = dropping.remove(&partition).unwrap_or_default();
        if !self.possession.stand_ins.lock().admit_drop(partition) {
            // The deletion starts over, because the write may be behind its cursor.
            return Ok(DropResponse { done: false, dropped: 0, spared: true });
        }
        if progress.below != below {
            progress = DropProgress { below, ..DropProgress::default() };
        }
        let (node, cursor) = (Arc::clone(self), progress.cursor.take());
        let partitions = view.partitions();
        let reading = tokio::task::spawn_blocking(move || {
            let (all, next) = node.store.droppable(partitions, partition, below, cursor)?;
            let count = all.len();
            let mut objects = Vec::with_capacity(count);
            for object in all {
                if !node.hints.owes(&object)? {
                    objects.push(object);
                }
            }
            let spared = objects.len() < count;
            Ok::<_, StoreError>((objects, spared, next))
        });
        let (objects, some_spared, next) = reading
            .await
            .map_err(|error| Problem::new(ErrorCode::Internal, error.to_string()))?
            .map_err(store_problem)?;
        if !hand_over(self, &view, objects.clone()).await {
            let detail = "no owner has taken the idempotency keys of these records";
            return Err(Problem::new(ErrorCode::NotReady, detail));
        }
        progress.spared |= some_spared;
        let ends = next.is_none() && !progress.spared;
        let spared = next.is_none() && progress.spared;
        inventory.dropped(partition);
        let last = ends.then(|| inventory.clone());
        let page = DropPage { partition, partitions, below, objects, life, last };
        let dropped = self.store.drop_page(page).await.map_err(store_problem)?;
        self.metrics.store.partitions.dropped.inc_by(dropped.records);
        if dropped.done {
            self.show_inventory(&view, &inventory);
            self.possession.keep(inventory, life);
        } else {
            // At the end the deletion restarts, for records that were spared or arrived meanwhile.
            progress.spared &= next.is_some();
            progress.cursor = next;
            dropping.insert(partition, progress);
        }
        Ok(DropResponse { done: dropped.done, dropped: dropped.records, spared })
    }

    /// The state of every partition of which the node has data or should have some.
    ///
    /// Returns `not_ready` before a ring is known.
    pub fn partitions(&self) -> Result<PartitionsDocument, Problem> {
        let ring = self.ring()?.version();
        let store = self.epochs.file().store_id;
        let inventory = self.possession.inventory().ok_or_else(unknown)?;
        Ok(PartitionsDocument {
            ring,
            store,
            epoch: self.epochs.actor().epoch,
            tree: self.store.tree_stats().state,
            partitions: inventory.infos(),
            buckets: inventory.held(),
        })
    }

    /// Checks that a request was made under the ring in use.
    ///
    /// Returns 409 if it was made under another ring.
    pub fn same_ring(&self, ring: RingVersion) -> Result<Arc<ClusterView>, Problem> {
        let view = self.ring()?;
        if view.version() == ring {
            return Ok(view);
        }
        let detail = format!("this node uses ring {}, not {ring}", view.version());
        Err(Problem::new(ErrorCode::Conflict, detail).retryable(true))
    }

    fn under(&self, ring: RingVersion) -> Result<(Arc<ClusterView>, Inventory), Problem> {
        let view = self.same_ring(ring)?;
        let inventory = self.possession.inventory().ok_or_else(unknown)?;
        Ok((view, inventory.as_ref().clone()))
    }

    fn show_inventory(&self, view: &ClusterView, inventory: &Inventory) {
        let count = |of: &dyn Fn(PartitionId) -> bool| {
            let number = view.partitions().iter().filter(|partition| of(*partition)).count();
            i64::try_from(number).unwrap_or(i64::MAX)
        };
        let held = inventory.advertised();
        self.metrics.partitions_held.set(count(&|partition| held.contains(partition)));
        let partitions = &self.metrics.store.partitions;
        partitions.wanted.set(count(&|partition| view.wants(self.me, partition)));
        partitions.leftover.set(count(&|partition| inventory.is_leftover(partition)));
    }
}

fn unknown() -> Problem {
    Problem::new(ErrorCode::NotReady, "the ring is not known yet")
}

fn conflict(error: InventoryError) -> Problem {
    Problem::new(ErrorCode::Conflict, error.to_string())
}
