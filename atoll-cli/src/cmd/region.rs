//! `atoll region`.

use std::time::{Duration, Instant, UNIX_EPOCH};

use atoll_client::{Client, RegionStatus};
use clap::Subcommand;
use dynamo_core::limits::{OUTBOX_REFUSED_RETRY, REGION_TROUBLE_MAX};
use serde_json::json;

use super::confirm::{can_ask, is_agreed};
use super::obstacles::Obstacles;
use crate::exit;
use crate::global::Global;
use crate::human::{rfc3339, time};
use crate::output::{Done, Failure, Output, table};
use crate::retry::with_retries;

/// Polling interval for a running sync.
const SYNC_POLL: Duration = Duration::from_millis(500);

/// The other regions of this cluster.
#[derive(Debug, Subcommand)]
pub enum RegionCommand {
    /// Link this cluster with another, so that each replicates its writes to the other
    ///
    /// Needs an admin key of each cluster, and no restart. It checks versions, clocks and the network,
    /// exchanges credentials and CAs, and waits for the first sync. Run it again to renew the
    /// credentials, or to change URLs or CAs. With three or more regions, link every pair.
    #[command(
        after_help = "Example:\n  atoll region link us https://atoll.us.example:7700 --local-name eu \\\n    --remote-api-key-file us-admin.key --remote-ca us-ca.crt"
    )]
    Link(super::region_link::Link),
    /// List the other regions and their replication lag
    List,
    /// Compare this region with others, and send missing writes in both directions
    Sync {
        /// Name of the region. Default: all.
        name: Option<String>,
        /// Wait until the regions are in sync. Exit code 75 if a link is down, or records are held
        /// back.
        #[arg(long)]
        wait: bool,
    },
    /// Remove a region permanently
    ///
    /// Writes and tombstones are no longer kept for it, and its cluster is refused until it is
    /// wiped and bootstrapped again. Run this in every remaining region.
    Forget {
        /// Name of the region
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// Forget the region even if its link is up.
        #[arg(long)]
        force: bool,
    },
}

impl RegionCommand {
    pub(crate) async fn run(self, client: &Client, global: &Global, output: Output) -> Done {
        let (name, yes, force) = match self {
            Self::Link(link) => return link.run(global, output).await,
            Self::List => return list(client, output).await,
            Self::Sync { name, wait } => return sync(client, name, wait, output).await,
            Self::Forget { name, yes, force } => (name, yes, force),
        };
        if !client.cluster().ring().await?.links.iter().any(|link| link.name == name) {
            return Err(Failure::new(
                exit::NOT_FOUND,
                format!("no region is named {name} here; see `atoll region list`"),
            ));
        }
        let is_up = |region: &RegionStatus| region.region == name && region.reachable;
        if !force && client.cluster().regions().await?.iter().any(is_up) {
            let message =
                format!("the link to {name} is up; to remove it permanently, add --force");
            return Err(Failure::new(exit::CONFLICT, message));
        }
        if !yes && !can_ask() {
            return Err(Failure::new(exit::USAGE, "this cannot be undone; confirm it with --yes"));
        }
        let question = format!(
            "Forget {name}? Writes that only that region has will never be replicated here."
        );
        if !yes && !is_agreed(&question)? {
            return Err(Failure::new(exit::CONFLICT, "not forgotten"));
        }
        client.cluster().forget_region(&name).await?;
        if output.is_json() {
            output.document(&json!({ "forgotten": name }))?;
        } else {
            output
                .line(format!("{name} is forgotten; if it is in the settings, remove it there"))?;
        }
        Ok(exit::OK)
    }
}

async fn sync(client: &Client, name: Option<String>, wait: bool, output: Output) -> Done {
    let links = client.cluster().ring().await?.links.into_iter().filter(|link| !link.forgotten);
    let names = name.map_or_else(|| links.map(|link| link.name).collect(), |name| vec![name]);
    if names.is_empty() {
        return Err(Failure::new(exit::CONFLICT, "this cluster has no other region"));
    }
    for name in &names {
        with_retries(|| async { client.cluster().sync_region(name, true).await }).await?;
    }
    for name in names.iter().filter(|_| wait) {
        wait_for_sync(client, name, output).await?;
    }
    if output.is_json() {
        output.document(&json!({ "regions": names, "in_sync": wait }))?;
    } else {
        let state = if wait { "in sync" } else { "syncing" };
        output.line(format!("{state} with {}", names.join(", ")))?;
    }
    Ok(exit::OK)
}

/// Waits until this region and the region `name` have each other's writes.
pub(super) async fn wait_for_sync(
    client: &Client,
    name: &str,
    output: Output,
) -> Result<(), Failure> {
    let mut obstacles = Obstacles::of_region(client, output, name);
    let (cluster, bar) = (client.cluster(), output.progress(None, "{spinner} {msg} {elapsed}"));
    let (mut sent, mut received, mut partial) = (false, false, false);
    while !(sent && received) {
        let state = |is_done| if is_done { "done" } else { "running" };
        bar.set_message(format!("to {name}: {}, from {name}: {}", state(sent), state(received)));
        tokio::time::sleep(SYNC_POLL).await;
        obstacles.report(&bar).await;
        let progress = with_retries(|| cluster.sync_region(name, false)).await?;
        (sent, received) = (sent || progress.sent, received || progress.received);
        partial = progress.partial;
    }
    let is_held_back =
        |of: &RegionStatus| of.region == name && (of.is_partial() || !of.unlike.is_empty());
    let mut held_back = cluster.regions().await?.into_iter().find(is_held_back);
    // Records are refused for a while after a recovery, or a change of their bucket's properties. One
    // retry then sends them, and the next finds that none is left.
    let end = Instant::now() + REGION_TROUBLE_MAX + 2 * OUTBOX_REFUSED_RETRY;
    while (partial || held_back.is_some()) && Instant::now() < end {
        tokio::time::sleep(SYNC_POLL).await;
        partial = with_retries(|| cluster.sync_region(name, false)).await?.partial;
        held_back = cluster.regions().await?.into_iter().find(is_held_back);
    }
    bar.finish_and_clear();
    match held_back {
        Some(status) => Err(Failure::new(exit::UNAVAILABLE, status.warnings().join("; "))),
        None if partial => {
            let message = format!(
                "{name} is recovering, or cannot send some records; see `atoll region list` there"
            );
            Err(Failure::new(exit::UNAVAILABLE, message))
        }
        None => Ok(()),
    }
}

async fn list(client: &Client, output: Output) -> Done {
    let regions = client.cluster().regions().await?;
    if output.is_json() {
        output.document(&regions)?;
        return Ok(exit::OK);
    }
    if regions.is_empty() {
        output.line("this cluster has no other region")?;
        return Ok(exit::OK);
    }
    let mut rows = table(vec!["REGION", "LINK", "LAG", "WAITING", "LAST IN SYNC", "TOMBSTONES"]);
    let links = client.cluster().ring().await?.links;
    let is_forgotten = |of: &RegionStatus| {
        of.cluster.is_none() && links.iter().any(|link| link.forgotten && link.name == of.region)
    };
    rows.add_rows(regions.iter().map(|region| row(region, is_forgotten(region))));
    output.table(&rows)?;
    for status @ RegionStatus { region, silent, .. } in &regions {
        status.warnings().into_iter().for_each(|warning| output.note(warning));
        if !silent.is_empty() {
            output.note(format!("{region}: the figures of {} are missing", silent.join(", ")));
        }
    }
    Ok(exit::OK)
}

fn row(region: &RegionStatus, is_forgotten: bool) -> Vec<String> {
    let link = match (region.reachable, region.syncing) {
        (false, _) => "down",
        (true, true) => "syncing",
        (true, false) if region.is_partial() => "partial",
        (true, false) => "up",
    };
    let equal = region.last_equal_ms.map(|at| rfc3339(UNIX_EPOCH + Duration::from_millis(at.0)));
    vec![
        region.region.clone(),
        if is_forgotten { "forgotten" } else { link }.to_owned(),
        if region.lag_ms < 1000 { format!("{} ms", region.lag_ms) } else { time(region.lag_ms) },
        region.waiting.to_string(),
        equal.unwrap_or_else(|| "-".to_owned()),
        region.dead_kept.to_string(),
    ]
}
