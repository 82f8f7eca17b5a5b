//! The readiness condition `member`: a pod must not be ready while it stands in the place of a
//! replica whose data it lacks. Otherwise a disruption budget would release the next pod.
//!
//! A marker file records that the store began empty and has never been complete. It is durable before
//! the empty inventory is. Missing partitions alone are no reason to be unready: every member lacks
//! some during a scale-down.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::replacement::{is_rebuilt, unready_reason};
use dynamo_core::repair::transfer::Inventory;
use service_kit::disk::datadir::write_atomic;
use service_kit::readiness::Readiness;

use crate::engine::space::{DirVolume, with_reserve};

/// Name of the readiness condition.
pub const MEMBER_READY: &str = "member";

/// Name of the marker in the data directory. It has no content.
pub const REBUILDING_FILE: &str = "rebuilding";

/// The marker, and the readiness condition that depends on it.
#[derive(Debug)]
pub struct Standing {
    marker: PathBuf,
    is_rebuilding: AtomicBool,
    readiness: Readiness,
}

impl Standing {
    /// Looks for the marker in `data_dir`.
    pub fn open(data_dir: &Path, readiness: Readiness) -> Self {
        let marker = data_dir.join(REBUILDING_FILE);
        Self { is_rebuilding: marker.exists().into(), marker, readiness }
    }

    /// True if this and all other conditions of the process hold.
    pub fn is_ready(&self) -> bool {
        self.readiness.is_ready()
    }

    /// Records durably that the store is empty.
    pub async fn begin_rebuild(&self) -> io::Result<()> {
        self.is_rebuilding.store(true, Ordering::Release);
        self.readiness.clear(MEMBER_READY, "the store is empty");
        let marker = self.marker.clone();
        let write =
            move || with_reserve(&DirVolume::of_file(&marker), 0, || write_atomic(&marker, &[]));
        tokio::task::spawn_blocking(write).await?
    }

    /// Follows a new view or inventory. The inventory must be durable.
    pub async fn update(&self, view: &ClusterView, me: NodeId, inventory: &Inventory) {
        if self.is_rebuilding.load(Ordering::Acquire) && is_rebuilt(view, me, inventory) {
            self.is_rebuilding.store(false, Ordering::Release);
            tracing::info!("the store holds all of its partitions");
            if let Err(error) = tokio::fs::remove_file(&self.marker).await {
                // The next start tries again.
                tracing::warn!(%error, "the marker of the rebuild could not be removed");
            }
        }
        match unready_reason(view, me, self.is_rebuilding.load(Ordering::Acquire)) {
            Some(reason) => self.readiness.clear(MEMBER_READY, reason),
            None => self.readiness.set(MEMBER_READY),
        }
    }
}
