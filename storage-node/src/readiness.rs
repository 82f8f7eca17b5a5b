//! The store in `/readyz`: while its files are opened, and afterwards. The check of a suspect file
//! may take hours, so probes and metrics are answered meanwhile.

use std::sync::Arc;

use prometheus::Gauge;
use service_kit::launch::{RunError, ServiceContext};
use service_kit::readiness::Readiness;
use service_kit::shutdown::Shutdown;

use crate::config::StorageConfig;
use crate::limits::{AGENT_RETRY, OPENING_TICK, STORE_READY_GRACE};
use crate::node::Node;
use crate::service::STORE_READY;

/// Waits for `opening`. If that takes long, the health port is served meanwhile, and `/readyz` shows
/// the fraction `checked`. `None` if the process is asked to stop during a check.
pub(crate) async fn await_opening<T>(
    context: &ServiceContext<StorageConfig>,
    checked: &Gauge,
    opening: impl Future<Output = T>,
) -> Result<Option<T>, RunError> {
    tokio::pin!(opening);
    if let Ok(opened) = tokio::time::timeout(OPENING_TICK, &mut opening).await {
        return Ok(Some(opened));
    }
    let waiting = async {
        loop {
            let part = checked.get();
            // The next start begins the check again.
            if part < 1.0 && context.shutdown.is_requested() {
                return None;
            }
            let reason = match part {
                1.0.. => "opening the files".to_owned(),
                _ => format!("checking a suspect file: {:.0} %", (100.0 * part).floor()),
            };
            context.readiness.clear(STORE_READY, reason);
            if let Ok(opened) = tokio::time::timeout(OPENING_TICK, &mut opening).await {
                return Some(opened);
            }
        }
    };
    context.serve_health_during(waiting).await
}

/// Keeps readiness in step with the state of the store. After the store began empty, it records the
/// new inventory and reports it to the agent at once.
pub(crate) async fn watch_store(node: Arc<Node>, readiness: Readiness, stop: Shutdown) {
    let mut states = node.store.watch_state();
    let mut life = node.store.life();
    loop {
        let state = *states.borrow_and_update();
        if state.serves_reads() {
            readiness.set(STORE_READY);
        }
        if node.store.life() != life {
            node.possession.changed.notify_one();
            if state.takes_writes() {
                life = node.store.life();
                if !hold_anew(&node, &stop).await {
                    return;
                }
            }
        }
        let changed = stop.unless_requested(states.changed());
        let changed = if state.serves_reads() {
            changed.await
        } else {
            match tokio::time::timeout(STORE_READY_GRACE, changed).await {
                Ok(changed) => changed,
                Err(_) => {
                    readiness.clear(STORE_READY, state.as_str());
                    stop.unless_requested(states.changed()).await
                }
            }
        };
        if !matches!(changed, Some(Ok(()))) {
            return;
        }
    }
}

/// Records that the empty store holds nothing, under the ring in use. Returns false at the stop.
async fn hold_anew(node: &Node, stop: &Shutdown) -> bool {
    let mut told = false;
    // Without a ring there is nothing to record. The first ring does it.
    while let Some(view) = node.view.load_full() {
        match node.adopt_inventory(&view).await {
            Ok(()) => break,
            Err(error) if !told => {
                told = true;
                tracing::error!(%error, "held partitions could not be cleared; trying again");
            }
            Err(error) => {
                tracing::debug!(%error, "held partitions could still not be cleared")
            }
        }
        if stop.unless_requested(tokio::time::sleep(AGENT_RETRY)).await.is_none() {
            return false;
        }
    }
    node.possession.changed.notify_one();
    true
}
