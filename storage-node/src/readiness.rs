//! The open store in `/readyz`.

use std::sync::Arc;

use service_kit::readiness::Readiness;
use service_kit::shutdown::Shutdown;

use crate::limits::{AGENT_RETRY, STORE_READY_GRACE};
use crate::node::Node;

/// Readiness condition: the store serves reads. A store that accepts no writes, or on a full disk
/// only deletes, is still ready. It can be read, and coordinators and routers send writes to other
/// nodes. A store that has failed to reopen its files is not ready.
pub(crate) const STORE_READY: &str = "store";

/// Keeps readiness in step with the state of the store. After the store began empty, it records the
/// new inventory and reports it to the agent at once.
pub(crate) async fn watch_store(node: Arc<Node>, readiness: Readiness, stop: Shutdown) {
    let mut states = node.store.watch_state();
    let mut life = node.store.life();
    loop {
        let state = *states.borrow_and_update();
        if let Some(reason) = node.store.reopen_failure() {
            readiness.clear(STORE_READY, reason);
        } else if state.serves_reads() {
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
