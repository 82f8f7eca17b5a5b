//! `atoll upgrade`.

use std::time::{Duration, Instant};

use atoll_client::{Client, ProcessState, UpgradeStatus};
use clap::Subcommand;
use dynamo_core::cluster_version::{OLDEST_PEER_RELEASE, RELEASE, Unsupported};
use dynamo_core::id::NodeId;
use dynamo_core::membership::buckets::quorums::session_warnings;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::messages::upgrade::ProcessUpgrade;
use serde_json::json;

use super::confirm::{can_ask, is_agreed};
use crate::exit;
use crate::output::{Done, Failure, Output, table};

/// The next step while an upgrade is not finalized.
pub(crate) fn unfinalized() -> String {
    format!(
        "the upgrade is not finalized, so hosts can still go back, but not beyond {OLDEST_PEER_RELEASE}; \
         once `atoll upgrade status` shows all hosts upgraded, run `atoll upgrade finalize`"
    )
}

/// Time for the new version to reach every process. Gossip takes a few seconds.
const SPREAD_TIME_MAX: Duration = Duration::from_secs(30);

/// Pause between two looks at the processes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The last step of a rolling upgrade.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show the cluster version, the release of each process, and the next step
    ///
    /// It also lists the session buckets that have no strict quorums.
    Status,
    /// Enable the new release's formats; you cannot downgrade afterwards
    ///
    /// Refused while a host runs an older release or does not respond. Afterwards older releases
    /// do not start on the data and cannot join. Repeating the command changes nothing.
    Finalize {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

impl UpgradeCommand {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let (status, too_old) = status_with_age(client).await?;
        match self {
            Self::Status => {
                let warnings = session_warnings(&client.cluster().ring().await?);
                show(&status, &warnings, too_old, output)
            }
            Self::Finalize { yes } => finalize(client, &status, yes, output).await,
        }
    }
}

/// The reason why a host of this release cannot work in the cluster.
async fn too_old(client: &Client) -> Result<Option<Unsupported>, Failure> {
    let view = ClusterView::from_snapshot(client.cluster().ring().await?).ok();
    Ok(view.and_then(|view| view.check_current().err()))
}

fn runs_this_release(process: &ProcessUpgrade) -> bool {
    process.release.as_deref() == Some(RELEASE)
}

/// Refuses a new host of this release that would only wait.
pub(crate) async fn check_joiner(client: &Client, node: NodeId) -> Result<(), Failure> {
    let Some(reason) = too_old(client).await? else { return Ok(()) };
    let status = client.cluster().upgrade_status().await?;
    if status.processes.iter().any(|it| it.node == node && runs_this_release(it)) {
        return Err(Failure::new(
            exit::CONFLICT,
            format!("the new host runs {RELEASE}, but {reason}"),
        ));
    }
    Ok(())
}

/// The status, and why the cluster is [too old](too_old). A host of this release then waits, and an older
/// router takes it for stopped.
async fn status_with_age(client: &Client) -> Result<(UpgradeStatus, Option<Unsupported>), Failure> {
    let mut status = client.cluster().upgrade_status().await?;
    let too_old = too_old(client).await?;
    for process in status.processes.iter().filter(|it| too_old.is_some() && runs_this_release(it)) {
        let name = &process.name;
        status.obstacles.retain(|obstacle| !obstacle.starts_with(&format!("{name} ")));
        status.obstacles.push(format!(
            "{name} runs {RELEASE} too early, and waits: install its previous release again, or \
             upgrade the stopped cluster as a whole"
        ));
    }
    Ok((status, too_old))
}

fn show(
    status: &UpgradeStatus,
    warnings: &[String],
    too_old: Option<Unsupported>,
    output: Output,
) -> Done {
    if output.is_json() {
        let mut document = json!(status);
        document["warnings"] = json!(
            warnings.iter().cloned().chain(too_old.map(|it| it.to_string())).collect::<Vec<_>>()
        );
        output.document(&document)?;
        return Ok(exit::OK);
    }
    let UpgradeStatus { cluster_version, latest, finalized, obstacles, processes } = status;
    output.line(if *finalized {
        format!("cluster version {cluster_version}, finalized")
    } else {
        format!(
            "cluster version {cluster_version}, not finalized; finalizing raises it to {latest}"
        )
    })?;
    let mut rows = table(vec!["NAME", "PROCESS", "RELEASE", "STATE"]);
    for one in processes {
        let release = one.release.as_deref().unwrap_or("-");
        rows.add_row(vec![&one.name, one.process.as_str(), release, one.state.as_str()]);
    }
    output.table(&rows)?;
    for warning in warnings {
        output.note(format!("warning: {warning}"));
    }
    for obstacle in obstacles {
        output.note(obstacle);
    }
    if let Some(reason) = too_old {
        output.note(reason.to_string());
    } else if !finalized && obstacles.is_empty() {
        output.note("all hosts are upgraded; to end downgrades, run `atoll upgrade finalize`");
    }
    Ok(exit::OK)
}

async fn finalize(client: &Client, before: &UpgradeStatus, yes: bool, output: Output) -> Done {
    // With obstacles there is nothing to confirm yet.
    if before.finalize_request().is_none() {
        let message = format!("the upgrade cannot be finalized: {}", before.obstacles.join("; "));
        return Err(Failure::new(exit::CONFLICT, message));
    }
    if !yes && !before.finalized {
        if !can_ask() {
            return Err(Failure::new(exit::USAGE, "this cannot be undone; confirm it with --yes"));
        }
        if !is_agreed("Finalize the upgrade? No host can be downgraded afterwards.")? {
            return Err(Failure::new(exit::CONFLICT, "not finalized"));
        }
    }
    let done = client.cluster().finalize_upgrade().await?;
    if !before.finalized {
        wait_for_processes(client).await?;
    }
    if output.is_json() {
        output.document(&done)?;
    } else {
        let already = if done.changed { "" } else { "already " };
        let version = done.cluster_version;
        output.line(format!("the upgrade is {already}finalized: cluster version {version}"))?;
        if !version.is_current() {
            output.note(Unsupported::Unfinalized(version).to_string());
        }
    }
    Ok(exit::OK)
}

/// Waits until every process has the new version. A host may have stopped, or been downgraded, at
/// the moment of finalizing.
async fn wait_for_processes(client: &Client) -> Result<(), Failure> {
    let deadline = Instant::now() + SPREAD_TIME_MAX;
    loop {
        let lagging = match client.cluster().upgrade_status().await {
            Ok(status) => {
                let lagging = status.processes.into_iter();
                let lagging = lagging.filter(|process| process.state != ProcessState::Finalized);
                let mut names: Vec<String> = lagging.map(|process| process.name).collect();
                names.dedup();
                if names.is_empty() {
                    return Ok(());
                }
                names.join(", ")
            }
            Err(error) => format!("any host ({error})"),
        };
        if Instant::now() >= deadline {
            let message = format!(
                "the upgrade is finalized, but that is not confirmed by {lagging}; see `atoll \
                 upgrade status`"
            );
            return Err(Failure::new(exit::UNAVAILABLE, message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
