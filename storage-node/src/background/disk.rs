//! Watches the disk. It is stalled while a write or sync of the records or their log has not
//! returned in time. To notice a stall without traffic, a small file is synced now and then.
//!
//! While the disk is stalled, its writers refuse new jobs at once. Coordinators and routers then use
//! other nodes instead of waiting. Reads from memory go on: all disks of a cluster may stall together.
//!
//! A late read, or a late call for the hints, is only reported. Writes that do not need it go on.
//!
//! Time is counted in ticks of this process, so a pause of the whole machine counts as one.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::statvfs;
use service_kit::disk::damage::{is_full, probe_writes};
use tokio::time::{sleep, timeout};

use crate::limits::{DISK_PROBE_INTERVAL, DISK_PROBE_TICK, DISK_STALL_TICKS};
use crate::node::Node;

/// The file that is created for a moment if the file system reports no free inode.
const INODE_PROBE_FILE: &str = "probe.new";

/// Watches the disk of `data_dir` until it is dropped.
pub(crate) async fn run(node: Arc<Node>, data_dir: PathBuf) {
    let is_probe_late = AtomicBool::new(false);
    tokio::join!(time_probes(&node, &data_dir, &is_probe_late), watch(&node, &is_probe_late));
}

async fn watch(node: &Node, is_probe_late: &AtomicBool) {
    loop {
        sleep(DISK_PROBE_TICK).await;
        let ages = node.store.tick_calls();
        let of_hints = node.hints.tick_calls();
        let oldest = ages.read.max(of_hints.read).max(of_hints.write);
        node.space.set_has_late_call(oldest >= DISK_STALL_TICKS);
        let is_stalled = ages.write >= DISK_STALL_TICKS || is_probe_late.load(Ordering::Relaxed);
        let was_stalled = node.space.set_stalled(is_stalled);
        if is_stalled && !was_stalled {
            tracing::error!("the disk does not respond: other hosts get the writes");
        } else if was_stalled && !is_stalled {
            tracing::info!("the disk responds again");
        }
    }
}

async fn time_probes(node: &Arc<Node>, data_dir: &Path, is_late: &AtomicBool) {
    loop {
        sleep(DISK_PROBE_INTERVAL).await;
        let node = Arc::clone(node);
        let data_dir = data_dir.to_owned();
        let mut running = tokio::task::spawn_blocking(move || probe(&node, &data_dir));
        let mut ticks = 0;
        while timeout(DISK_PROBE_TICK, &mut running).await.is_err() {
            ticks += 1;
            if ticks >= DISK_STALL_TICKS {
                is_late.store(true, Ordering::Relaxed);
            }
        }
        // A disk whose syncs all take long stays stalled between them.
        is_late.store(ticks >= DISK_STALL_TICKS, Ordering::Relaxed);
    }
}

fn probe(node: &Node, data_dir: &Path) {
    // A failing or full disk is reported by the store's own writes.
    if let Err(error) = probe_writes(data_dir) {
        tracing::debug!(%error, "the probe of the disk failed");
    }
    node.space.set_lacks_inodes(lacks_inodes(data_dir));
    // Routers avoid a node that refuses puts, so no put may come to try this again.
    node.epochs.retry_write();
}

/// Some file systems report no meaningful number of inodes, so only a failed attempt counts.
fn lacks_inodes(data_dir: &Path) -> bool {
    if !statvfs(data_dir).is_ok_and(|disk| disk.f_files > 0 && disk.f_favail == 0) {
        return false;
    }
    let path = data_dir.join(INODE_PROBE_FILE);
    File::create(&path).and_then(|_| std::fs::remove_file(&path)).is_err_and(|why| is_full(&why))
}
