//! The file with the newest snapshot.
//!
//! Invariant: nothing waits for a write. One runs at a time, and the next takes the newest snapshot.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use dynamo_core::limits::PEER_MESSAGE_BYTES_MAX;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::RingWatchMetrics;
use crate::disk::datadir::{read_bounded, write_atomic};

pub(super) fn read(path: &Path) -> Option<Bytes> {
    let read = read_bounded(path, PEER_MESSAGE_BYTES_MAX as u64);
    let read = read.inspect_err(|error| tracing::warn!(%error, "the cached ring cannot be read"));
    read.ok().flatten().map(Bytes::from)
}

/// Writes the snapshots that are sent, until the sender is dropped. A failure has no effect now: it
/// shows when the next start has no agent.
pub(super) fn start_writer(path: PathBuf, metrics: RingWatchMetrics) -> watch::Sender<Bytes> {
    let (sender, mut snapshots) = watch::channel(Bytes::new());
    tokio::spawn(async move {
        while snapshots.changed().await.is_ok() {
            let bytes = snapshots.borrow_and_update().clone();
            let path = path.clone();
            let written = spawn_blocking(move || write_atomic(&path, &bytes)).await;
            if let Err(error) = written.unwrap_or_else(|error| Err(error.into())) {
                metrics.count("cache_failed");
                tracing::warn!(%error, "the ring could not be cached");
            }
        }
    });
    sender
}
