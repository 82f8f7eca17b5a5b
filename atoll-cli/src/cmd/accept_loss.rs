//! `atoll transfers accept-loss`: lets partitions without a holder start over.
//!
//! A worker forgets an acceptance when it restarts or the ring changes, and may not have the newest
//! ring yet. So the request is repeated until the ring shows a holder for every partition.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, TransferState};
use dynamo_core::id::PartitionId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::ring::RingVersion;

use super::obstacles::Obstacles;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Pause between two polls.
const POLL: Duration = Duration::from_millis(500);

/// Time within which the partitions must have a holder. Nothing is copied for that.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Accepts the loss of `partitions`, or of all that have no holder if there are none.
pub(super) async fn run(client: &Client, partitions: &[u32], output: Output) -> Done {
    let mut lost: BTreeSet<PartitionId> = partitions.iter().copied().map(PartitionId).collect();
    let mut first = lost.clone();
    if partitions.is_empty() {
        first = reported(client).await?;
        lost = &first | &without_holder(&view(client).await?);
    }
    if first.is_empty() {
        return Err(Failure::new(exit::FAILURE, "no partition is without a holder"));
    }
    let mut accepted = client.cluster().accept_loss(&Vec::from_iter(first)).await?;
    accepted.partitions = lost.iter().copied().collect();
    until_held(client, lost, RingVersion::default(), output).await?;
    if output.is_json() {
        output.document(&accepted)?;
    } else {
        let count = accepted.partitions.len();
        output.line(format!("{count} partitions start again without the data that no host has"))?;
    }
    Ok(exit::OK)
}

/// Accepts the loss of `lost` until each has a holder under `ring` or a later one.
pub(super) async fn until_held(
    client: &Client,
    mut lost: BTreeSet<PartitionId>,
    ring: RingVersion,
    output: Output,
) -> Result<(), Failure> {
    let (started, mut obstacles) = (Instant::now(), Obstacles::of_hosts(client, output));
    loop {
        if let Ok(view) = view(client).await
            && !view.is_behind(Some(ring), None)
        {
            lost = &lost & &without_holder(&view);
            if lost.is_empty() {
                return Ok(());
            }
            let due = &lost & &reported(client).await.unwrap_or_default();
            if !due.is_empty() {
                // A partition may have got its holder meanwhile. The next poll shows what is left.
                client.cluster().accept_loss(&Vec::from_iter(due)).await.ok();
            }
        }
        if started.elapsed() >= TIMEOUT {
            let message = format!("{} lost partitions have not started again", lost.len());
            return Err(Obstacles::of_workers(client, output).timed_out(message).await);
        }
        obstacles.report(&indicatif::ProgressBar::hidden()).await;
        tokio::time::sleep(POLL).await;
    }
}

async fn view(client: &Client) -> Result<ClusterView, Failure> {
    let snapshot = client.cluster().ring().await?;
    ClusterView::from_snapshot(snapshot).map_err(|e| Failure::new(exit::FAILURE, e.to_string()))
}

/// The partitions of which no node advertises some bucket.
fn without_holder(view: &ClusterView) -> BTreeSet<PartitionId> {
    let is_lost = |partition: &PartitionId| {
        view.replication().values().any(|bucket| bucket.replica_sets(*partition).holders.is_empty())
    };
    view.partitions().iter().filter(is_lost).collect()
}

/// The partitions that some worker reports as lost.
async fn reported(client: &Client) -> Result<BTreeSet<PartitionId>, Failure> {
    let nodes = client.cluster().transfers().await?.nodes;
    let views = nodes.into_iter().flat_map(|node| node.report).flat_map(|report| report.partitions);
    let lost = views.filter(|view| view.state == TransferState::NoHolder);
    Ok(lost.map(|view| view.partition).collect())
}
