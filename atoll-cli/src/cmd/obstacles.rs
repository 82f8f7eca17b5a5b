//! Tells an operator why a command is still waiting, and which command would end the wait.

use std::time::{Duration, Instant};

use atoll_client::{Client, ClusterTransfers, HostProblem, TransferState};
use dynamo_core::operators::hosts::Problem;
use indicatif::ProgressBar;

use crate::exit;
use crate::output::{Failure, Output};

/// Time before the first check, and between two. Most waits end sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The obstacles of one wait.
pub(crate) struct Obstacles<'a> {
    client: &'a Client,
    output: Output,
    /// False if the wait does not depend on the workers.
    needs_workers: bool,
    /// The other region that the wait depends on.
    region: Option<&'a str>,
    checked: Instant,
    printed: Vec<String>,
}

impl<'a> Obstacles<'a> {
    /// For a wait that the anti-entropy workers end: rebalancing or repair.
    pub(crate) fn of_workers(client: &'a Client, output: Output) -> Self {
        Self { needs_workers: true, ..Self::of_hosts(client, output) }
    }

    /// For a wait that the storage nodes end.
    pub(crate) fn of_hosts(client: &'a Client, output: Output) -> Self {
        let (checked, printed) = (Instant::now(), Vec::new());
        Self { client, output, needs_workers: false, region: None, checked, printed }
    }

    /// For a sync with another region.
    pub(crate) fn of_region(client: &'a Client, output: Output, region: &'a str) -> Self {
        Self { region: Some(region), ..Self::of_workers(client, output) }
    }

    /// Prints the obstacles that are new, if a check is due.
    pub(crate) async fn report(&mut self, progress: &ProgressBar) {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        let found = self.find().await;
        for new in found.iter().filter(|text| !self.printed.contains(text)) {
            progress.suspend(|| self.output.note(new));
        }
        (self.checked, self.printed) = (Instant::now(), found);
    }

    /// The failure of a wait that has timed out: `message`, followed by the obstacles.
    pub(crate) async fn timed_out(&self, message: String) -> Failure {
        let parts: Vec<String> = std::iter::once(message).chain(self.find().await).collect();
        Failure::new(exit::UNAVAILABLE, parts.join("; "))
    }

    async fn find(&self) -> Vec<String> {
        let cluster = self.client.cluster();
        let (hosts, transfers) = tokio::join!(cluster.hosts(), cluster.transfers());
        let mut problems = hosts.map(|hosts| hosts.problems).unwrap_or_default();
        let is_unrelated = |found: &HostProblem| {
            // Workers are checked below, if the wait depends on them.
            [
                Problem::NotMember,
                Problem::Removed,
                Problem::RouterUnavailable,
                Problem::WorkerUnresponsive,
            ]
            .iter()
            .any(|kind| kind.as_str() == found.problem)
        };
        problems.retain(|found| !is_unrelated(found));
        let transfers = transfers.ok().filter(|_| self.needs_workers);
        let of_workers = transfers.map(|all| of_workers(&all, &problems)).unwrap_or_default();
        let of_hosts = problems.into_iter().map(|found| found.detail);
        of_hosts.chain(of_workers).chain(self.link_problem().await).collect()
    }

    async fn link_problem(&self) -> Option<String> {
        let name = self.region?;
        let regions = self.client.cluster().regions().await.ok()?;
        let problem = regions.into_iter().find(|status| status.region == name)?.problem?;
        Some(format!(
            "the link to {name} is down ({problem}): repair it, or if that region is lost, run \
             `atoll region forget {name}`"
        ))
    }
}

/// The obstacles that the workers report, except for hosts with `known` problems.
fn of_workers(transfers: &ClusterTransfers, known: &[HostProblem]) -> Vec<String> {
    let mut found = Vec::new();
    for worker in &transfers.nodes {
        let name = &worker.name;
        match &worker.report {
            Some(report) if report.paused => found.push(format!(
                "the anti-entropy worker of {name} is paused: run `atoll anti-entropy resume`"
            )),
            None if known.iter().all(|problem| problem.node != worker.node) => {
                found.push(format!("the anti-entropy worker of {name} does not respond: start it"));
            }
            _ => {}
        }
    }
    if transfers.totals.contains_key(&TransferState::NoHolder) {
        found.push(
            "no host has some partitions: bring back one that had them, or run `atoll transfers \
             accept-loss --all --data-is-lost`"
                .to_owned(),
        );
    }
    found
}
