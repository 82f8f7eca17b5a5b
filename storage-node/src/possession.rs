//! The inventory of this node's partitions, in memory. `partitions` changes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use dynamo_core::id::PartitionId;
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::repair::transfer::stand_ins::StandIns;
use tokio::sync::{Mutex, Notify};

/// Progress of the deletion of a partition. It is kept in memory: after a restart the deletion
/// restarts.
#[derive(Debug, Clone, Default)]
pub(crate) struct DropProgress {
    pub(crate) below: Option<u8>,
    pub(crate) cursor: Option<Vec<u8>>,
    /// True if a record had to stay because a hint still refers to it.
    pub(crate) spared: bool,
}

/// The inventory, valid as long as the store is the same.
#[derive(Debug)]
struct InventoryOfLife {
    /// The number of the store, see [`crate::store::Store::life`].
    life: u64,
    inventory: Arc<Inventory>,
}

/// The inventory of this node.
#[derive(Debug)]
pub struct Possession {
    inventory: ArcSwapOption<InventoryOfLife>,
    /// The current number of the store. Data of an earlier one is gone.
    life: Arc<AtomicU64>,
    /// Locked for every change.
    pub(crate) dropping: Mutex<BTreeMap<PartitionId, DropProgress>>,
    /// Changed only while `dropping` is locked.
    pub(crate) stand_ins: parking_lot::Mutex<StandIns>,
    /// Notifies when there is something new to advertise.
    pub changed: Arc<Notify>,
}

impl Possession {
    /// Takes over the stored inventory. `life` counts how often the store began empty.
    pub fn new(stored: Option<Inventory>, life: Arc<AtomicU64>) -> Self {
        let now = life.load(Ordering::Acquire);
        let known = stored.map(|stored| InventoryOfLife { life: now, inventory: Arc::new(stored) });
        Self {
            inventory: ArcSwapOption::from(known.map(Arc::new)),
            life,
            dropping: Mutex::default(),
            stand_ins: Default::default(),
            changed: Arc::default(),
        }
    }

    /// The inventory. `None` before the node first knows a ring. Also `None` after the store began
    /// empty, until that is recorded.
    pub fn inventory(&self) -> Option<Arc<Inventory>> {
        let known = self.inventory.load();
        let known = known.as_ref().filter(|known| known.life == self.life());
        known.map(|known| Arc::clone(&known.inventory))
    }

    pub(crate) fn life(&self) -> u64 {
        self.life.load(Ordering::Acquire)
    }

    /// Uses an inventory that was made durable while the store had the number `life`.
    pub(crate) fn keep(&self, inventory: Inventory, life: u64) {
        self.inventory
            .store(Some(Arc::new(InventoryOfLife { life, inventory: Arc::new(inventory) })));
    }
}
