//! Detects a stalled disk, also without traffic, by syncing a small file now and then.
//!
//! While the disk is stalled, its writers refuse new jobs at once. Coordinators and routers then use
//! other nodes instead of waiting. Reads from memory go on: all disks of a cluster may stall together.
//!
//! Time is counted in ticks of this process, so a pause of the whole machine counts as one.

use std::path::PathBuf;
use std::sync::Arc;

use service_kit::disk::damage::probe_writes;
use tokio::time::{sleep, timeout};

use crate::engine::space::Space;
use crate::limits::{DISK_PROBE_INTERVAL, DISK_PROBE_TICK, DISK_STALL_TICKS};

/// Probes the disk of `data_dir` until it is dropped.
pub(crate) async fn run(data_dir: PathBuf, space: Arc<Space>) {
    watch(&space, move || {
        // A failing or full disk is reported by the store's own writes.
        if let Err(error) = probe_writes(&data_dir) {
            tracing::debug!(%error, "the probe of the disk failed");
        }
    })
    .await;
}

async fn watch(space: &Space, probe: impl Fn() + Clone + Send + 'static) {
    loop {
        sleep(DISK_PROBE_INTERVAL).await;
        let (mut running, mut ticks) = (tokio::task::spawn_blocking(probe.clone()), 0);
        while timeout(DISK_PROBE_TICK, &mut running).await.is_err() {
            ticks += 1;
            if ticks >= DISK_STALL_TICKS && !space.set_stalled(true) {
                tracing::error!("the disk does not complete writes: other hosts get them");
            }
        }
        // A disk whose syncs all take long stays stalled between them.
        if ticks < DISK_STALL_TICKS && space.set_stalled(false) {
            tracing::info!("the disk completes writes again");
        }
    }
}
