//! The loops that measure the node: its load, the response times of its peers, the sizes of the
//! key index and the deduplication cache, and the freshness of reads.

use std::sync::Arc;
use std::time::Duration;

use service_kit::shutdown::Shutdown;

use super::counting;
use crate::freshness;
use crate::limits::FRESHNESS_INTERVAL;
use crate::node::Node;

/// Pause between two readings of the counters.
const TICK: Duration = Duration::from_secs(1);

/// Reads the counters, and counts the objects of the buckets, until the stop.
pub(crate) async fn count_load(node: Arc<Node>, shutdown: Shutdown) {
    tokio::join!(counting::run(Arc::clone(&node), shutdown.clone()), read_counters(node, shutdown));
}

async fn read_counters(node: Arc<Node>, shutdown: Shutdown) {
    loop {
        node.load.tick(&node.metrics);
        node.store.show_names();
        node.store.show_dedup_cache();
        let view = node.view.load();
        node.health.times.tick(|peer| Some(view.as_deref()?.node(peer)?.name.clone()));
        let weight = view.as_deref().and_then(|view| {
            view.members().find(|member| member.id == node.me).map(|member| member.weight)
        });
        drop(view);
        node.metrics.load.show(&node.load.windows(), weight);
        if shutdown.unless_requested(tokio::time::sleep(TICK)).await.is_none() {
            return;
        }
    }
}

/// Makes an estimate every few seconds until `stop`.
pub(crate) async fn estimate_freshness(node: Arc<Node>, stop: Shutdown) {
    loop {
        tokio::select! {
            () = stop.requested() => return,
            () = tokio::time::sleep(FRESHNESS_INTERVAL) => {}
        }
        for (n, sample) in node.noted.take() {
            // This computes for some milliseconds, so it runs apart from the requests.
            let metrics = node.metrics.freshness.clone();
            let done =
                tokio::task::spawn_blocking(move || freshness::show(n, &sample, &metrics)).await;
            if let Err(error) = done {
                tracing::error!(%error, "failed to estimate read freshness");
            }
        }
    }
}
