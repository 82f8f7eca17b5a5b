//! `atoll region`.

use std::time::{Duration, UNIX_EPOCH};

use atoll_client::{Client, RegionStatus};
use clap::Subcommand;
use serde_json::json;

use super::confirm::{can_ask, is_agreed};
use crate::exit;
use crate::human::{rfc3339, time};
use crate::output::{Done, Failure, Output, table};

/// The other regions of this cluster. The settings of the workers name them.
#[derive(Debug, Subcommand)]
pub enum RegionCommand {
    /// List the other regions, and how far each is behind
    List,
    /// Give up a region for good
    ///
    /// Nothing is kept for it any more, and its cluster is refused until it is wiped and founded
    /// anew. Run it in every region that stays.
    Forget {
        /// Name of the region
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
        /// Forget it although its link is up.
        #[arg(long)]
        force: bool,
    },
}

impl RegionCommand {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let Self::Forget { name, yes, force } = self else { return list(client, output).await };
        let is_up = |region: &RegionStatus| region.region == name && region.reachable;
        if !force && client.cluster().regions().await?.iter().any(is_up) {
            let message = format!("the link to {name} is up; to give it up for good, add --force");
            return Err(Failure::new(exit::CONFLICT, message));
        }
        if !yes && !can_ask() {
            return Err(Failure::new(exit::USAGE, "this cannot be undone; confirm it with --yes"));
        }
        let question =
            format!("Forget {name}? Writes that only that region has will never come here.");
        if !yes && !is_agreed(&question)? {
            return Err(Failure::new(exit::CONFLICT, "not forgotten"));
        }
        client.cluster().forget_region(&name).await?;
        if output.is_json() {
            output.document(&json!({ "forgotten": name }))?;
        } else {
            output.line(format!("{name} is forgotten; take it out of the settings, or wipe it"))?;
        }
        Ok(exit::OK)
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
    let mut rows = table(vec!["REGION", "LINK", "LAG", "WAITING", "LAST EQUAL", "DEAD KEPT"]);
    let links = client.cluster().ring().await?.links;
    let is_forgotten = |of: &RegionStatus| {
        of.cluster.is_none() && links.iter().any(|link| link.forgotten && link.name == of.region)
    };
    rows.add_rows(regions.iter().map(|region| row(region, is_forgotten(region))));
    output.table(&rows)?;
    for RegionStatus { region, problem, refusing, unlike, silent, .. } in &regions {
        if let Some(problem) = problem {
            output.note(format!("{region}: {problem}"));
        }
        if *refusing {
            output.note(format!(
                "{region}: it refuses some records, which keep waiting; look for a bucket that stays \
                 at home only there, for values beyond its limits, and at its health"
            ));
        }
        if !unlike.is_empty() {
            let names = unlike.join(", ");
            output.note(format!(
                "{region}: these buckets have another reconciliation, delete_wins or ttl_s there: {names}; \
                 give them the same with `atoll bucket set` in both regions"
            ));
        }
        if !silent.is_empty() {
            output.note(format!("{region}: the figures of {} are missing", silent.join(", ")));
        }
    }
    Ok(exit::OK)
}

fn row(region: &RegionStatus, is_forgotten: bool) -> Vec<String> {
    let link = if region.reachable { "up" } else { "down" };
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
