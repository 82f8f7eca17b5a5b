//! Waits until the replicas of a bucket have moved, and its former replicas have dropped their
//! copies.
//!
//! The ring shows only the first step. A former replica that has released a partition is no holder
//! any more, but refuses to be a fallback until the copy is deleted. Only its worker reports that.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{BucketDocument, BucketPatch, BucketProps, Client, TransferState};
use dynamo_core::id::PartitionId;
use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::moves::Moves;
use dynamo_core::repair::messages::worker::TransfersDocument;

use super::obstacles::Obstacles;
use crate::exit;
use crate::output::{Done, Failure, Output};
use crate::retry::with_retries;

/// Pause between two polls.
const POLL: Duration = Duration::from_millis(500);

/// The strict quorums that a bucket gets once its new replicas can meet them.
pub(super) struct LaterQuorums {
    pub(super) bucket: BucketDocument,
    pub(super) quorums: BucketPatch,
    /// The command that sets them.
    command: String,
}

impl LaterQuorums {
    /// Says how to complete the change after an interruption.
    pub(super) fn announce(bucket: BucketDocument, quorums: BucketPatch, output: Output) -> Self {
        let BucketProps { pr, pw, .. } = quorums.apply(bucket.props);
        let command = format!("atoll bucket set {} --pr {pr} --pw {pw}", bucket.bucket);
        // Only for a session bucket can the same command tell that it was interrupted.
        let rest = if bucket.delete_wins {
            "run it again".to_owned()
        } else {
            format!("wait for that with `atoll transfers --watch`, and run: {command}")
        };
        output.note(format!(
            "the strict quorums of {} are raised once the data has moved; if you interrupt this \
             command, {rest}",
            bucket.bucket
        ));
        Self { bucket, quorums, command }
    }

    /// Waits for the new replicas, also for those of the regions that will adopt the quorums.
    pub(super) async fn await_move(
        &self,
        client: &Client,
        timeout_s: u64,
        output: Output,
    ) -> Result<(), Failure> {
        let end = deadline(timeout_s);
        let waited = async {
            wait(client, &self.bucket, false, timeout_s, output).await?;
            self.await_regions(client, end, output).await
        };
        waited.await.map_err(|failure| {
            let message =
                format!("{}; once the data has moved, run: {}", failure.message, self.command);
            Failure { message, ..failure }
        })
    }

    async fn await_regions(
        &self,
        client: &Client,
        end: Instant,
        output: Output,
    ) -> Result<(), Failure> {
        let name = &self.bucket.bucket;
        let mut said = None;
        while self.bucket.regions.is_all() {
            let regions = with_retries(async || client.cluster().regions().await).await?;
            let mut linked = regions.iter().filter(|it| it.cluster.is_some());
            let late = linked.find(|it| !it.reachable || it.awaiting_replicas.contains(name));
            let Some(late) = late else { break };
            let message = format!(
                "the region {} has not confirmed its replicas of {name}; see `atoll region list`",
                late.region
            );
            if Instant::now() >= end {
                return Err(Failure::new(exit::UNAVAILABLE, message));
            }
            if said.as_ref() != Some(&message) {
                output.note(format!("{message}; waiting"));
                said = Some(message);
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

fn deadline(timeout_s: u64) -> Instant {
    Instant::now() + Duration::from_secs(timeout_s.min(u32::MAX.into()))
}

/// Exit 75 after `timeout_s`. If N was lowered just now, any host may be a former replica, so one
/// that gives no report is waited for. Otherwise it only causes a warning.
pub(super) async fn wait(
    client: &Client,
    bucket: &BucketDocument,
    is_lowered: bool,
    timeout_s: u64,
    output: Output,
) -> Done {
    let progress = output.progress(None, "{elapsed} {msg}");
    let end = deadline(timeout_s);
    let mut obstacles = Obstacles::of_workers(client, output);
    let mut is_drop_announced = false;
    output.note("waiting for the replicas of the bucket to move");
    let unknown = loop {
        let left = match look(client, bucket, is_lowered).await {
            Err(why) => why,
            Ok(Left::Moves(count)) => format!("{count} partition replicas have not moved"),
            Ok(Left::Drops { count: 0, unknown }) if unknown.is_empty() || !is_lowered => {
                break unknown;
            }
            Ok(Left::Drops { count: 0, unknown }) => unconfirmed(&unknown),
            Ok(Left::Drops { count, .. }) => {
                if !is_drop_announced {
                    let note = "waiting for former replicas to drop their copies, which takes \
                                over a minute: keep all hosts running";
                    progress.suspend(|| output.note(note));
                    is_drop_announced = true;
                }
                format!("former replicas have not dropped {count} partition copies")
            }
        };
        if Instant::now() >= end {
            progress.finish_and_clear();
            let message = format!("not done after {timeout_s} s: {left}");
            return Err(obstacles.timed_out(message).await);
        }
        progress.set_message(left);
        obstacles.report(&progress).await;
        tokio::time::sleep(POLL).await;
    };
    progress.finish_and_clear();
    if !unknown.is_empty() {
        output.note(format!("warning: {}", unconfirmed(&unknown)));
    }
    Ok(exit::OK)
}

fn unconfirmed(hosts: &[String]) -> String {
    format!("cannot tell whether old copies remain on {}", hosts.join(", "))
}

/// What is still to happen.
enum Left {
    /// Copies of partitions that are not in their place.
    Moves(usize),
    /// Copies that former replicas still store, and the hosts of which that is not known.
    Drops { count: usize, unknown: Vec<String> },
}

/// The error says why the state is unknown.
async fn look(client: &Client, bucket: &BucketDocument, is_lowered: bool) -> Result<Left, String> {
    let cluster = client.cluster();
    let snapshot = cluster.ring().await.map_err(|error| error.to_string())?;
    let view = ClusterView::from_snapshot(snapshot).map_err(|error| error.to_string())?;
    let name = bucket.bucket.parse::<Bucket>().map_err(|error| error.to_string())?;
    let n = view.bucket(&name).n;
    if n != bucket.props.n {
        return Err(format!("the queried host has n={n}"));
    }
    let moves = Moves::of_bucket(&view, &name).of_members(&view).len();
    if moves > 0 {
        return Ok(Left::Moves(moves));
    }
    let transfers = cluster.transfers().await.map_err(|error| error.to_string())?;
    let replication = view.replication().get(Some(&name));
    let mut count = 0;
    let mut unknown = Vec::new();
    for member in view.members() {
        let is_foreign = |p: &PartitionId| !replication.owners(*p).contains(&member.id);
        let foreign: BTreeSet<_> = view.partitions().iter().filter(is_foreign).collect();
        if foreign.is_empty() {
            continue;
        }
        let has_data = view.partitions().iter().any(|p| view.needs_from(member.id, p).is_some());
        let worker = transfers.nodes.iter().find(|worker| worker.node == member.id);
        let report = worker.and_then(|worker| worker.report.as_ref());
        // A worker that has just started reports nothing until it has the ring and the inventory.
        let is_informed = |report: &&TransfersDocument| {
            report.ring == Some(view.version()) && !(has_data && report.totals.is_empty())
        };
        match report.filter(is_informed) {
            Some(report) => count += undropped(report, &foreign, is_lowered),
            None => unknown.push(member.name.clone()),
        }
    }
    Ok(Left::Drops { count, unknown })
}

/// True if the host is a former replica, and still has its copy.
pub(super) fn is_outgoing(state: TransferState) -> bool {
    use TransferState::{Dropping, Grace, Pushing, Releasing, WaitingForOwners};
    matches!(state, WaitingForOwners | Releasing | Grace | Pushing | Dropping)
}

/// How many of the `foreign` partitions a worker has yet to drop. A partition that it is copying
/// for another bucket is dropped afterwards, but its report shows only the copying.
fn undropped(
    report: &TransfersDocument,
    foreign: &BTreeSet<PartitionId>,
    is_lowered: bool,
) -> usize {
    let moving = report.partitions.iter().filter(|view| foreign.contains(&view.partition));
    moving.filter(|view| is_lowered || is_outgoing(view.state)).count()
}
