//! `atoll transfers accept-loss`: lets partitions without a holder start over.
//!
//! A worker forgets an acceptance when it restarts or the ring changes, and may not have the newest
//! ring yet. It also accepts nothing while it copies the partition's other buckets. So the request
//! is repeated until the ring shows a holder for every partition.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, TransferState};
use dynamo_core::id::PartitionId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::messages::operations::{LossAccepted, NodeReport};
use dynamo_core::repair::messages::worker::TransfersDocument;
use dynamo_core::ring::RingVersion;

use super::obstacles::Obstacles;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Pause between two polls.
const POLL: Duration = Duration::from_millis(500);

/// Time within which the next partition must have a holder.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Accepts the loss of `partitions`, or of all that have no holder if there are none.
pub(super) async fn run(client: &Client, partitions: &[u32], output: Output) -> Done {
    let known = &reported(client).await? | &without_holder(&view(client).await?);
    let named: BTreeSet<PartitionId> = partitions.iter().copied().map(PartitionId).collect();
    if let Some(PartitionId(other)) = named.difference(&known).next() {
        let message = format!("no reachable node reports partition {other} as lost");
        return Err(Failure::new(exit::CONFLICT, message));
    }
    let lost = if named.is_empty() { known } else { named };
    if lost.is_empty() {
        return Err(Failure::new(exit::FAILURE, "no partition is without a holder"));
    }
    let nodes = until_held(client, lost.clone(), RingVersion::default(), output).await?;
    let accepted = LossAccepted { partitions: lost.into_iter().collect(), nodes };
    if output.is_json() {
        output.document(&accepted)?;
    } else {
        let count = accepted.partitions.len();
        output.line(format!("{count} partitions start again without the data that no host has"))?;
    }
    Ok(exit::OK)
}

/// Accepts the loss of `lost` until each has a holder under `ring` or a later one. Returns the last
/// responses of the workers.
pub(super) async fn until_held(
    client: &Client,
    mut lost: BTreeSet<PartitionId>,
    ring: RingVersion,
    output: Output,
) -> Result<Vec<NodeReport<TransfersDocument>>, Failure> {
    let (mut progressed, mut obstacles) = (Instant::now(), Obstacles::of_hosts(client, output));
    let mut nodes = Vec::new();
    loop {
        if let Ok(view) = view(client).await
            && !view.is_behind(Some(ring), None)
            && let Ok(reported) = reported(client).await
        {
            let left = &lost & &(&without_holder(&view) | &reported);
            if left.is_empty() {
                return Ok(nodes);
            }
            if left.len() < lost.len() {
                progressed = Instant::now();
            }
            lost = left;
            let due = Vec::from_iter(&lost & &reported);
            // The state of a partition may have changed meanwhile. The next poll shows what is left.
            if !due.is_empty() {
                match client.cluster().accept_loss(&due).await.map_err(Failure::from) {
                    Ok(accepted) => nodes = accepted.nodes,
                    Err(failure) if [exit::CONFLICT, exit::UNAVAILABLE].contains(&failure.exit) => {
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }
        if progressed.elapsed() >= TIMEOUT {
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
