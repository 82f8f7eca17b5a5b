//! `atoll transfers accept-loss`: lets partitions without a holder start over.
//!
//! A worker forgets an acceptance when it restarts or the ring changes, and may not have the newest
//! ring yet. It also accepts nothing while it copies the partition's other buckets. So the request
//! is repeated until the ring shows a holder for every partition.
//!
//! Invariant: what is lost is read only from a ring that the workers do not contradict. A worker
//! knows of an emptied store before gossip has told the router.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, TransferState};
use dynamo_core::id::{NodeId, PartitionId};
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
    let known = Losses::wait(client, output).await?.all;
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
    let numbers: Vec<String> = lost.iter().map(|partition| partition.0.to_string()).collect();
    loop {
        if let Ok(Some(Losses { all, reported })) = Losses::fetch(client, ring).await {
            let left = &lost & &all;
            if left.is_empty() {
                output.note(format!(
                    "to fill the lost partitions from a backup, run: atoll restore LOCATION --before TIME \
                     --partition {}",
                    numbers.join(",")
                ));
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

/// The partitions without a holder.
struct Losses {
    all: BTreeSet<PartitionId>,
    /// Those that a worker reports now. Only their loss can be accepted.
    reported: BTreeSet<PartitionId>,
}

impl Losses {
    /// Returns `None` if the router's ring is older than `ring`, or may hide a loss.
    async fn fetch(client: &Client, ring: RingVersion) -> Result<Option<Self>, Failure> {
        let view = ClusterView::from_snapshot(client.cluster().ring().await?)
            .map_err(|error| Failure::new(exit::FAILURE, error.to_string()))?;
        let nodes = client.cluster().transfers().await?.nodes;
        let reports = || nodes.iter().flat_map(|node| &node.report);
        let outdated = reports().filter(|report| contradicts(report, &view));
        let outdated: Vec<NodeId> = outdated.map(|report| report.node).collect();
        let unheld = without_holder(&view, &[]);
        if view.is_behind(Some(ring), None) || unheld != without_holder(&view, &outdated) {
            return Ok(None);
        }
        let reported: BTreeSet<PartitionId> = reports()
            .flat_map(|report| &report.partitions)
            .filter(|transfer| transfer.state == TransferState::NoHolder)
            .map(|transfer| transfer.partition)
            .collect();
        Ok(Some(Self { all: &unheld | &reported, reported }))
    }

    /// Fetches them as soon as the router's ring hides no loss.
    async fn wait(client: &Client, output: Output) -> Result<Self, Failure> {
        let (started, mut obstacles) = (Instant::now(), Obstacles::of_hosts(client, output));
        while started.elapsed() < TIMEOUT {
            if let Some(losses) = Self::fetch(client, RingVersion::default()).await? {
                return Ok(losses);
            }
            obstacles.report(&indicatif::ProgressBar::hidden()).await;
            tokio::time::sleep(POLL).await;
        }
        let message = "nothing was accepted: the router has not learned which partitions are lost";
        Err(obstacles.timed_out(message.to_owned()).await)
    }
}

/// True if a worker still wants a partition that is complete on its node according to `view`.
fn contradicts(report: &TransfersDocument, view: &ClusterView) -> bool {
    use TransferState::{Closing, Copying, NoHolder, Offered, Waiting};
    let is_complete = |partition| {
        view.replication().values().all(|bucket| {
            !bucket.owners(partition).contains(&report.node) || bucket.holds(report.node, partition)
        })
    };
    report.ring == Some(view.version())
        && report.partitions.iter().any(|transfer| {
            matches!(transfer.state, Waiting | NoHolder | Offered | Copying | Closing)
                && is_complete(transfer.partition)
        })
}

/// The partitions of which no node advertises some bucket, apart from the `ignored` nodes.
fn without_holder(view: &ClusterView, ignored: &[NodeId]) -> BTreeSet<PartitionId> {
    let is_lost = |partition: &PartitionId| {
        view.replication().values().any(|bucket| {
            bucket.replica_sets(*partition).holders.iter().all(|node| ignored.contains(node))
        })
    };
    view.partitions().iter().filter(is_lost).collect()
}
