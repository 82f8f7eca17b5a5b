//! The upkeep of the [put ids](dynamo_core::versions::idempotency::cache) that this node remembers. The
//! store saves them in its commits. This task restores them at a start, tells the cache what has settled,
//! and removes old ids from the disk.
//!
//! | module | what |
//! |---|---|
//! | [`hand_over`] | the ids of keys that this node gives up |
//! | `version7` | the journal that has the ids until the upgrade is finalized |

pub(crate) mod hand_over;
mod version7;

use std::path::Path;
use std::sync::Arc;

use dynamo_core::cluster_version::Format;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::versions::rules::MergeRules;
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;

use self::version7::Journal;
use crate::limits::{
    DEDUP_JOURNAL_INTERVAL, PUT_IDS_DISK_FACTOR, PUT_IDS_FULL_DISK_BYTES, PUT_IDS_INTERVAL,
    PUT_IDS_TRIM_PAUSE,
};
use crate::node::Node;
use crate::store::StoreError;

pub(crate) struct PutIds {
    node: Arc<Node>,
    journal: Journal,
    disk_bytes_max: usize,
}

impl PutIds {
    /// Fills the cache of `node`, and limits it to `cache_bytes`. Blocks.
    pub(crate) fn restore(node: &Arc<Node>, data_dir: &Path, cache_bytes: usize) -> Self {
        let disk_bytes_max = cache_bytes.saturating_mul(PUT_IDS_DISK_FACTOR);
        let now = node.clock.mono();
        let mut cache = node.store.dedup_cache();
        cache.set_bytes_max(cache_bytes);
        // Only the first ring tells what may be forgotten.
        cache.follow(MergeRules::UNSETTLED, now, node.clock.wall());
        let wall = node.clock.own_wall();
        let journal = Journal::restore(data_dir, &mut cache, disk_bytes_max, now, wall);
        cache.list_changes();
        drop(cache);
        if let Err(error) = node.store.restore_puts() {
            tracing::warn!(%error, "some idempotency keys could not be read");
        }
        if is_finalized(node) {
            node.store.begin_saving_puts();
        }
        Self { node: Arc::clone(node), journal, disk_bytes_max }
    }

    /// Runs until `stop`. The last commit of the store saves the ids that come later.
    pub(crate) async fn run(self, stop: Shutdown) {
        let Self { node, mut journal, disk_bytes_max } = self;
        while !is_finalized(&node) {
            let pause = tokio::time::sleep(DEDUP_JOURNAL_INTERVAL);
            let is_running = stop.unless_requested(pause).await.is_some();
            follow_rules(&node);
            let Some(written) = journal.write(&node).await.filter(|_| is_running) else { return };
            journal = written;
        }
        node.store.begin_saving_puts();
        let upkeep = async {
            loop {
                follow_rules(&node);
                if let Err(error) = keep_up(&node, &mut journal, disk_bytes_max).await {
                    tracing::debug!(%error, "the upkeep of idempotency keys has failed");
                }
                tokio::time::sleep(PUT_IDS_INTERVAL).await;
            }
        };
        stop.unless_requested(upkeep).await;
    }
}

fn is_finalized(node: &Node) -> bool {
    let of_ring = node.view.load().as_deref().map(|view| view.cluster_version());
    of_ring.unwrap_or_else(|| node.epochs.file().cluster_version).allows(Format::SettledMerges)
}

fn follow_rules(node: &Node) {
    if let Some(view) = node.view.load().as_deref() {
        node.store.dedup_cache().follow(view.common_rules(), node.clock.mono(), node.clock.wall());
    }
}

async fn keep_up(
    node: &Arc<Node>,
    journal: &mut Journal,
    disk_bytes_max: usize,
) -> Result<(), StoreError> {
    node.store.save_puts().await?;
    journal.move_to(&node.store).await?;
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
