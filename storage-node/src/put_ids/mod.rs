//! The upkeep of the [put ids](dynamo_core::versions::idempotency::cache) that this node remembers. The
//! store saves them in its commits. This task restores them at a start, tells the cache what has settled,
//! and removes old ids from the disk.
//!
//! | module | what |
//! |---|---|
//! | [`hand_over`] | the ids of keys that this node gives up |
//! | [`journal`] | the files in which earlier releases have left their ids |

pub(crate) mod hand_over;
pub(crate) mod journal;

use std::sync::Arc;

use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::time::WallMs;
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;

use crate::limits::{
    PUT_IDS_DISK_FACTOR, PUT_IDS_FULL_DISK_BYTES, PUT_IDS_INTERVAL, PUT_IDS_TRIM_PAUSE,
};
use crate::node::Node;
use crate::store::StoreError;

pub(crate) struct PutIds {
    node: Arc<Node>,
    disk_bytes_max: usize,
}

impl PutIds {
    /// Fills the cache of `node`, and limits it to `cache_bytes`. Blocks.
    pub(crate) fn restore(node: &Arc<Node>, cache_bytes: usize) -> Self {
        let mut cache = node.store.dedup_cache();
        cache.set_bytes_max(cache_bytes);
        // Only the first ring tells what may be forgotten.
        cache.follow(WallMs::default(), node.clock.mono(), node.clock.wall());
        cache.list_changes();
        drop(cache);
        if let Err(error) = node.store.restore_puts() {
            tracing::warn!(%error, "some idempotency keys could not be read");
        }
        let disk_bytes_max = cache_bytes.saturating_mul(PUT_IDS_DISK_FACTOR);
        Self { node: Arc::clone(node), disk_bytes_max }
    }

    /// Runs until `stop`. The last commit of the store saves the ids that come later.
    pub(crate) async fn run(self, stop: Shutdown) {
        let upkeep = async {
            loop {
                if let Err(error) = keep_up(&self.node, self.disk_bytes_max).await {
                    tracing::debug!(%error, "the upkeep of idempotency keys has failed");
                }
                tokio::time::sleep(PUT_IDS_INTERVAL).await;
            }
        };
        stop.unless_requested(upkeep).await;
    }
}

async fn keep_up(node: &Arc<Node>, disk_bytes_max: usize) -> Result<(), StoreError> {
    if let Some(view) = node.view.load().as_deref() {
        let settled = view.earliest_settled_time();
        node.store.dedup_cache().follow(settled, node.clock.mono(), node.clock.wall());
    }
    node.store.save_puts().await?;
    loop {
        let is_full = node.store.state() == StoreStatus::Full;
        let bytes_max = if is_full { PUT_IDS_FULL_DISK_BYTES } else { disk_bytes_max };
        let trimming = Arc::clone(node);
        let step = spawn_blocking(move || trimming.store.trim_puts(bytes_max));
        if !step.await.unwrap_or(Err(StoreError::Closed))? {
            return Ok(());
        }
        tokio::time::sleep(PUT_IDS_TRIM_PAUSE).await;
    }
}
