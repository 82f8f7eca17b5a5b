//! Waits until every earlier write is on replicas that respond. A rollback can undo only those.

use std::time::{Duration, Instant};

use atoll_client::Cluster;
use dynamo_core::membership::cluster_view::ClusterView;

use super::Job;
use crate::archive::{HINTS_WAIT_S, POLL, undelivered_hints};
use crate::retry::with_retries;

/// Time to wait for rebalancing, and for each region. Restoring the `n` of a deleted bucket starts a
/// short rebalancing.
const WAIT: Duration = Duration::from_secs(60);

/// The number of hosts; `None` if writes to `bucket` may still arrive.
pub(super) async fn settled_hosts(
    job: &Job<'_>,
    view: &ClusterView,
    bucket: &str,
) -> Option<usize> {
    let (cluster, began) = (job.client.cluster(), Instant::now());
    let mut health = with_retries(|| cluster.health()).await.ok()?;
    if health.pending_moves > 0 {
        job.output.note("waiting for rebalancing");
    }
    while health.pending_moves > 0 && began.elapsed() < WAIT {
        tokio::time::sleep(POLL).await;
        health = with_retries(|| cluster.health()).await.ok()?;
    }
    for link in view.links().filter(|_| !job.target.is_local(bucket)) {
        receive_writes(&cluster, &link.name).await?;
    }
    undelivered_hints(&cluster, HINTS_WAIT_S).await.filter(|hints| *hints == 0)?;
    health = with_retries(|| cluster.health()).await.ok()?;
    // A cluster with fewer hosts than replicas is never healthy.
    let is_settled = health.status == "healthy"
        || (health.nodes_reachable == health.nodes
            && health.pending_moves == 0
            && !health.more.contains_key("region_warnings"));
    usize::try_from(health.nodes).ok().filter(|_| is_settled)
}

/// Asks the region itself, because health shows a broken link only after a while.
async fn receive_writes(cluster: &Cluster, region: &str) -> Option<()> {
    let began = Instant::now();
    cluster.sync_region(region, true).await.ok()?;
    while began.elapsed() < WAIT {
        tokio::time::sleep(POLL).await;
        if cluster.sync_region(region, false).await.ok()?.received {
            return Some(());
        }
    }
    None
}
