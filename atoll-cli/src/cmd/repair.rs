//! `atoll repair`.

use std::time::{Duration, Instant};

use atoll_client::{Client, ClusterRepair, RepairRequest, RepairState};
use clap::Args;
use dynamo_core::id::PartitionId;
use dynamo_core::operators::hosts::Problem;

use super::health::host_problems;
use super::obstacles::Obstacles;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Pause between two polls while waiting.
const POLL: Duration = Duration::from_millis(250);

/// Time for the hosts to repair the damaged records that the comparison has found. It covers two attempts.
const DAMAGE_WAIT: Duration = Duration::from_secs(5);

/// Compares all replicas now, out of turn, and makes them equal. Covers everything, one bucket or
/// one partition. Exit code 1 if some replicas could not be made equal.
#[derive(Debug, Args)]
pub struct Repair {
    /// Only this bucket.
    #[arg(long, conflicts_with = "partition")]
    pub bucket: Option<String>,
    /// Only this partition.
    #[arg(long)]
    pub partition: Option<u32>,
    /// Wait until it is done.
    #[arg(long)]
    pub wait: bool,
    /// Maximum time to wait, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    pub timeout_s: u64,
}

impl Repair {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let scope = RepairRequest {
            partition: self.partition.map(PartitionId),
            bucket: self.bucket.clone(),
        };
        let mut repair = client.cluster().start_repair(&scope).await?;
        if client.cluster().anti_entropy().await.is_ok_and(|state| state.paused > 0) {
            output.note("the repair waits for paused workers; run `atoll anti-entropy resume`");
        }
        if !self.wait {
            if output.is_json() {
                output.document(&repair)?;
            } else {
                output.line(format!("repair {} is under way", repair.id))?;
            }
            return Ok(exit::OK);
        }
        let nodes = repair.nodes.len() as u64;
        let progress = output.progress(Some(nodes), "{bar:30} {pos}/{len} nodes {elapsed} {msg}");
        let (started, mut obstacles) = (Instant::now(), Obstacles::of_workers(client, output));
        // A repair that has failed at one node goes on at the others.
        while repair.ended + repair.silent < repair.nodes.len() {
            if started.elapsed() >= Duration::from_secs(self.timeout_s) {
                progress.finish_and_clear();
                let message =
                    format!("repair {} is still running after {} s", repair.id, self.timeout_s);
                return Err(obstacles.timed_out(message).await);
            }
            progress.set_position(repair.ended as u64);
            progress.set_message(format!("{} keys repaired", repair.keys_repaired));
            obstacles.report(&progress).await;
            tokio::time::sleep(POLL).await;
            repair = client.cluster().repair(&repair.id).await?;
        }
        progress.finish_and_clear();
        report(&repair, output)?;
        let damage = lasting_damage(client).await?;
        if self.bucket.is_none() && self.partition.is_none() && !damage.is_empty() {
            return Err(Failure::new(exit::FAILURE, damage.join("; ")));
        }
        // The damage may be in other buckets or partitions.
        damage.into_iter().for_each(|detail| output.note(detail));
        Ok(exit::OK)
    }
}

/// What the hosts report of records that they cannot repair. A comparison does not show these.
async fn lasting_damage(client: &Client) -> Result<Vec<String>, Failure> {
    let started = Instant::now();
    loop {
        let problems = host_problems(&client.cluster().health().await?).into_iter();
        let damage = problems.filter(|it| it.problem == Problem::RecordsUnreadable.as_str());
        let details: Vec<String> = damage.map(|problem| problem.detail).collect();
        if details.is_empty() || started.elapsed() >= DAMAGE_WAIT {
            return Ok(details);
        }
        tokio::time::sleep(POLL).await;
    }
}

fn report(repair: &ClusterRepair, output: Output) -> Done {
    if output.is_json() {
        output.document(repair)?;
    } else {
        let (compared, repaired) = (repair.keys_compared, repair.keys_repaired);
        output.line(format!("{compared} keys compared one by one, {repaired} repaired"))?;
    }
    if repair.state == RepairState::Done {
        return Ok(exit::OK);
    }
    let failures = repair.nodes.iter().filter_map(|node| match &node.report {
        None => Some(format!("{}: no report", node.name)),
        Some(report) => report.error.as_ref().map(|error| format!("{}: {error}", node.name)),
    });
    let failures: Vec<String> = failures.collect();
    let message = format!("not all replicas could be repaired: {}", failures.join("; "));
    Err(Failure::new(exit::FAILURE, message))
}
